"""Removes expired messages: by ``max_age`` of the stream, or by ``Nats-TTL`` of the message."""

from __future__ import annotations

import heapq
from bisect import bisect_left
from collections.abc import Callable
from typing import TYPE_CHECKING

from pubsub.config.durations import format_duration
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.context import BY_LIMITS
from pubsub.jetstream.streams.notes import MessageTtls
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.steps import Steps

__all__ = ["Expiry"]

_SECOND = 1_000_000_000
#: The shortest interval between two checks in seconds, as many messages expire together.
_SHORTEST = 0.25
#: The longest one: the reactor cannot wait for months.
_LONGEST = 24 * 3600.0
#: Seconds until the next check if some consumers have not seen the last expired messages yet.
_BEHIND = 0.005
#: The maximum number of messages to remove in one turn of the reactor.
_AT_ONCE = 500

#: stores a marker in place of the last message of a subject: subject, headers
Mark = Callable[[bytes, bytes], object]


class Expiry:
    """The expiry timer of one stream.

    :param mark: stores a marker when the last message of a subject expires.
    """

    def __init__(self, stream: StreamContext, mark: Mark) -> None:
        self._stream = stream
        self._mark = mark
        self._timer: IDelayedCall | None = None
        self.ttls = MessageTtls()
        #: all earlier messages are removed or kept
        self._aging = 0
        #: the end of the stream's backlog of removals after the last ones that expired
        self._noticed = 0

    def recall(self) -> Steps[None]:
        """Find the messages with a TTL in the store, in steps."""
        self.free()
        self._aging = 0
        self.ttls = MessageTtls.of(self._stream.config, self._stream.store)
        yield from self.read()

    def read(self) -> Steps[None]:
        """Read the TTLs that are only in the store, in steps, and set the timer."""
        stream = self._stream
        while self.ttls.unread and not stream.closed:
            first = self.ttls.ends[:1]
            self.ttls.read_some(stream.store)
            if self.ttls.ends[:1] != first:
                self._hasten()
            self.plan()
            yield
        while not stream.closed and self._first_aging() in self.ttls.kept:
            yield
        if not stream.closed:
            self.plan()

    def prolonged(self, headers: bytes, ttl: int) -> tuple[bytes, int]:
        """Return the headers and the TTL with which to store a message that has a TTL.

        A message must not expire before an earlier marker of its subject, or it would leave none of
        its own. The longer TTL is written to the header, from which a start reads it.
        """
        config = self._stream.config
        seconds = config.subject_delete_marker_ttl // _SECOND
        if ttl >= seconds * _SECOND or config.max_msgs_per_subject == 1:
            return headers, ttl
        headers = h.without_headers(headers, [h.TTL])
        return h.add_headers(headers, [(h.TTL, b"%d" % seconds)]), seconds * _SECOND

    def add(self, seq: int, stored: int, ttl: int) -> None:
        """Add a message with a TTL; ``stored`` and ``ttl`` are nanoseconds."""
        self.ttls.add(seq, stored, ttl)
        if ttl != h.NO_EXPIRY and self.ttls.ends[0][1] == seq:
            self._hasten()

    def _hasten(self) -> None:
        """Move the timer if it is too late for the first message with a TTL."""
        if self._timer is not None:
            left = self._timer.getTime() - self._stream.clock.seconds()
            if left > max((self.ttls.ends[0][0] - self._stream.now()) / _SECOND, _SHORTEST):
                self.stop()
                self.plan()

    def plan(self) -> None:
        """Set the timer for the next message that expires."""
        if self._timer is not None or not (self.ttls.ends or self._stream.config.max_age):
            return
        ends = self._next_end()
        if ends:
            seconds = min(max((ends - self._stream.now()) / _SECOND, _SHORTEST), _LONGEST)
            self._timer = self._stream.clock.callLater(seconds, self._expire)

    def _next_end(self) -> int:
        """When the next message expires; 0 for never."""
        ends = [self.ttls.ends[0][0]] if self.ttls.ends else []
        age = self._stream.config.max_age
        seq = self._first_aging() if age else 0
        if seq:
            ends.append(self._stream.store.time_of(seq) + age)
        elif age and ends:
            # a new message does not move the timer
            ends.append(self._stream.now() + age)
        return min(ends, default=0)

    def _first_aging(self) -> int:
        """The oldest message that ``max_age`` can remove; 0 if there is none.

        After many kept messages, the result is one of these, and the next call continues there.
        """
        store = self._stream.store
        seq = store.next_seq(None, max(store.first_seq, self._aging))
        for _ in range(_AT_ONCE):
            if seq not in self.ttls.kept:
                break
            seq = store.next_seq(None, seq + 1)
        self._aging = seq or store.last_seq + 1
        return seq

    def _expire(self) -> None:
        self._timer = None
        now, notices = self._stream.now(), self._stream.notices
        if not notices.has_passed(self._noticed):
            self._timer = self._stream.clock.callLater(_BEHIND, self._expire)
            return
        left = _AT_ONCE if notices.defers(1) else _AT_ONCE // (1 + len(self._stream.readers))
        while left and self.ttls.ends and self.ttls.ends[0][0] <= now:
            self._remove(heapq.heappop(self.ttls.ends)[1])
            left -= 1
        if left and self._stream.config.max_age:
            left -= self._expire_oldest(now, left)
        self._stream.count()
        self._noticed = notices.end
        if left:
            self.plan()
        else:
            # storing a marker has set the timer
            self.stop()
            self._timer = self._stream.clock.callLater(0, self._expire)

    def _expire_oldest(self, now: int, most: int) -> int:
        """Remove messages that are older than ``max_age``; return ``most`` if there may be more."""
        store, seq = self._stream.store, self._first_aging()
        end = store.seq_at(now - self._stream.config.max_age + 1) if seq else 0
        kept, unread = self.ttls.kept, self.ttls.unread
        if unread:
            # some of these may have to be kept
            end = min(end, unread.start)
        if seq >= end:
            return 0
        found, _ = store.search(None, seq, most)
        expired = [each for each in found[: bisect_left(found, end)] if each not in kept]
        if self._stream.config.subject_delete_marker_ttl:
            for each in expired:
                self._remove(each)
        else:
            self._stream.remove_all(expired, BY_LIMITS)
        return most

    def _remove(self, seq: int) -> None:
        stream = self._stream
        marker_ttl = stream.config.subject_delete_marker_ttl
        if marker_ttl:
            subject = stream.store.subject_of(seq)
            known = stream.store.subject_state(subject) if subject else None
            if known is not None and known.messages == 1 and not _is_marker(self._headers(seq)):
                fields = [
                    (h.MARKER_REASON, b"MaxAge"),
                    (h.TTL, format_duration(marker_ttl / _SECOND).encode()),
                    (h.ROLLUP, b"sub"),
                ]
                self._mark(subject, h.add_headers(b"", fields))
        stream.remove(seq)

    def _headers(self, seq: int) -> bytes:
        """The headers of a message. One that cannot be read has none, and expires like others."""
        try:
            message = self._stream.store.load(seq)
        except StoreFailed:
            return b""
        return message.headers if message is not None else b""

    def stop(self) -> None:
        """Stop the timer."""
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None

    def free(self) -> None:
        """Forget the messages with a TTL, and free the memory in steps."""
        self.ttls.free(self._stream.account.slices)
        self.ttls = MessageTtls()


def _is_marker(headers: bytes) -> bool:
    """Whether a message is itself a marker for a deleted subject."""
    return b"\r\nNats-Marker-Reason:" in headers or b"\r\nKV-Operation: PURGE" in headers
