"""Finds the messages that contain a text, the newest first.

One request searches a part of the stream, and its answer says where the next one begins. So the
server keeps nothing between them, and a client stops a search by sending no more.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from urllib.parse import unquote_to_bytes

from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.streams.fetching import NotCached, load_now, prefetch, retrying
from pubsub.jetstream.streams.search import is_lost_after
from pubsub.steps import awaited
from pubsub.store_interfaces import StoreFailed
from pubsub.wire.gojson import omit_empty

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.jetstream.streams.direct import GetRequest
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoredMessage

__all__ = ["SEARCH", "TextSearch"]

#: The header that turns a get into a search. Its value is the text, percent-encoded.
SEARCH = b"Pubsub-Search"
#: The bytes of that text. They bound the time for a payload that almost matches everywhere.
_MAX_TEXT = 256
#: A request ends with so many matches, which fill a page of the dashboard; after so many seconds,
#: so that progress shows; or after so many look-ups, which cross the widest gap of sequences.
_MAX_MATCHES, _MAX_SECONDS, _MAX_LOOKUPS = 25, 0.2, 512
#: The messages of one look-up.
_WINDOW = 512
#: The bytes that are compared in one step, and what a message counts beyond its payload. Both make
#: a step about a millisecond.
_STEP, _PER_MESSAGE = 256 * 1024, 2048


class TextSearch:
    """One request. ASCII letters match in either case.

    :param request: ``next_by_subj`` is the filter. The range begins at ``seq`` or ``start_time``,
        and ends with ``up_to_seq`` or before ``up_to_time``.
    :raises ApiError: the text is empty or too long, or the request has other fields.
    """

    def __init__(self, stream: StreamContext, request: GetRequest, header: bytes) -> None:
        self._stream, self._request = stream, request
        self._text = unquote_to_bytes(header[: 3 * _MAX_TEXT + 1]).lower()
        others = request.last_by_subj or request.multi_last or request.batch or request.max_bytes
        if others or request.is_contradictory or not 0 < len(self._text) <= _MAX_TEXT:
            raise ApiError(errors.BAD_REQUEST)
        self._matches: list[int] = []
        self._searched = self._damaged = self._time = 0
        #: the sequences that are left
        self._low = self._high = 0
        self._room = _STEP
        self._deadline = stream.clock.seconds() + _MAX_SECONDS

    def run(self) -> Steps[dict[str, Any]]:
        """Return the answer. Each step queues behind the other requests for the stream, so that
        those do not wait for the search."""
        steps, stream = self._search(), self._stream
        while step := (yield from awaited(stream.work.run_request(_advance, stream, steps))):
            yield step[0]
        found = {
            "matches": self._matches,
            "searched": self._searched,
            "next_seq": self._high if self._high >= self._low else 0,
            **omit_empty(time=self._time and render_moment(self._time), damaged=self._damaged),
        }
        return {"search": found}

    def _search(self) -> Steps[None]:
        """Stores only search forward. So this doubles a range below ``_high`` while one look-up
        covers it, and halves it otherwise."""
        stream, request = self._stream, self._request
        low, high = request.seq, min(request.up_to_seq or stream.visible, stream.visible)
        if request.start_time:
            low = yield from retrying(stream.seq_at, request.start_time)
        if request.up_to_time:
            high = min(high, (yield from retrying(stream.seq_at, request.up_to_time)) - 1)
        self._high, selected, length = high, request.selection(), _WINDOW
        for _ in range(_MAX_LOOKUPS):
            self._low = max(low, stream.store.first_seq, 1)
            if self._high < self._low or self._is_over():
                return
            start = max(self._high - length + 1, self._low)
            found, following = stream.store.search(selected, start, _WINDOW)
            if 0 < following <= self._high:
                length = (self._high - start + 1) // 2
            else:
                seqs = [seq for seq in found if seq <= self._high]
                length *= 1 if len(seqs) > _WINDOW // 2 else 2
                if (yield from self._read(seqs)):
                    self._high = start - 1
            yield

    def _is_over(self) -> bool:
        is_late = self._searched > 0 and self._stream.clock.seconds() >= self._deadline
        return is_late or len(self._matches) == _MAX_MATCHES

    def _read(self, seqs: list[int]) -> Steps[bool]:
        """Search messages from the last one on; return whether that has reached the first."""
        store, text = self._stream.store, self._text
        while seqs:
            try:
                message = load_now(store, seqs[-1])
            except NotCached as miss:
                if miss.is_new:
                    prefetch(store, seqs)
                if not (yield from is_lost_after(miss, store, seqs[-1])):
                    continue
                message, self._damaged = None, self._damaged + 1
            except StoreFailed:
                if seqs[-1] not in store.lost:
                    raise
                message, self._damaged = None, self._damaged + 1
            self._high = seqs.pop() - 1
            if message is None:
                continue
            self._searched, self._time = self._searched + 1, message.time
            size = len(message.payload) + len(message.headers)
            if size > _STEP:
                is_match = yield from self._is_in_large(message)
            else:
                is_match = (
                    text in message.payload.lower()
                    or text in message.subject.lower()
                    or (size > len(message.payload) and text in _fields(message).lower())
                )
            if is_match:
                self._matches.append(message.seq)
            self._room -= size + _PER_MESSAGE
            if is_match or self._room < 0:
                if self._is_over():
                    return False
                self._room = _STEP
                yield
        return True

    def _is_in_large(self, message: StoredMessage) -> Steps[bool]:
        for data in message.subject, _fields(message), message.payload:
            for at in range(0, len(data), _STEP):
                yield
                if self._text in data[at : at + _STEP + _MAX_TEXT].lower():
                    return True
        return False


def _fields(message: StoredMessage) -> bytes:
    """The headers without the line ``NATS/1.0``."""
    return message.headers.partition(b"\r\n")[2]


def _advance(stream: StreamContext, steps: Steps[None]) -> tuple[object, ...]:
    """Do one step; return what it waits for, or nothing at the end."""
    if stream.closed:
        # In a cluster, the request then goes to the next leader.
        raise ApiError(errors.STREAM_NOT_FOUND)
    try:
        return (next(steps),)
    except StopIteration:
        return ()
