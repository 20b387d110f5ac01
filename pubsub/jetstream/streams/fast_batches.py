"""Fast batches: many messages with few acknowledgements.

All instructions are in the reply subject of each message::

    <prefix>.<batch id>.<flow>.<gap: ok or fail>.<number in the batch>.<operation>.$FI

The stream stores each message at once. It acknowledges every N-th one, and decides about N: a
publisher gets more acknowledgements while others have batches, too. With ``fail``, a missing or
refused message ends the batch.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.grants.batches import plain_batch_id
from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.limits import API_LEVEL
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.batches import render_ack
from pubsub.jetstream.streams.checks import Duplicate, check_max_msg_size, check_sealed
from pubsub.jetstream.streams.open_batches import LONGEST_ID, BatchTable, OpenBatch
from pubsub.router.requester_info import read_requester
from pubsub.router.restrictions import namespace_of
from pubsub.wire.gojson import go_json

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext

__all__ = ["SUFFIX", "FastBatches", "FastReply", "fast_reply", "read_reply"]

SUFFIX = b".$FI"

#: The defaults of ``limits.batch``.
_MOST_OF_STREAM = 1000
_MOST = 50_000
#: The highest number of messages for one acknowledgement, for all batches together; and for a
#: client that requests no number, or more than the protocol allows.
_FLOW = 500
_DEFAULT_FLOW, _MOST_FLOW = 10, 65_535

_START, _APPEND, _COMMIT, _END, _PING = range(5)


class FastReply(NamedTuple):
    """The instructions in a reply subject."""

    batch_id: bytes
    #: the highest number of messages that the client sends without an acknowledgement
    flow: int
    #: whether messages may be missing
    gaps: bool
    number: int
    operation: int

    @property
    def commits(self) -> bool:
        """Whether the batch ends with this message."""
        return self.operation in (_COMMIT, _END)


def fast_reply(reply: bytes, headers: bytes) -> bytes:
    """The publisher's reply subject, which an import replaces, if a message is part of a fast
    batch; else ``b""``."""
    if SUFFIX in headers and (requester := read_requester(reply, headers)):
        reply = requester[1]
    return reply if reply.endswith(SUFFIX) else b""


def read_reply(reply: bytes) -> FastReply | None:
    """Read a reply subject that ends with :data:`SUFFIX`; return ``None`` if it is invalid."""
    parts = reply[: -len(SUFFIX)].rsplit(b".", 5)
    if len(parts) != 6:
        return None
    _, batch_id, flow, gap, number, operation = parts
    count, kind = h.read_number(number), h.read_number(operation)
    if not 0 < count < h.NOT_A_NUMBER or kind > _PING or gap not in (b"ok", b"fail"):
        return None
    if (kind == _START and count > 1) or (kind in (_APPEND, _END) and count == 1):
        return None
    wanted = min(int(flow), _MOST_FLOW) if flow.isdigit() and len(flow) < 19 else 0
    batch_id = namespace_of(reply) + batch_id
    return FastReply(batch_id, wanted or _DEFAULT_FLOW, gap == b"ok", count, kind)


class _Batch(OpenBatch):
    """An open batch.

    :ivar last: the number of the last message.
    :ivar seq: the sequence of the last stored one.
    :ivar acknowledged: the number of the last acknowledged one.
    :ivar every: how many messages to acknowledge together, at most ``most``.
    """

    __slots__ = ("acknowledged", "every", "gaps", "last", "most", "seq")

    def __init__(self, time: int, first: FastReply, *, alone: bool) -> None:
        super().__init__(time)
        self.gaps = first.gaps
        self.most = first.flow
        self.every = min(_FLOW, first.flow) if alone else 1
        self.last = self.seq = self.acknowledged = 0


class FastBatches(BatchTable[_Batch]):
    """The open batches of one stream.

    :param store: stores a message, and returns its sequence: subject, headers, payload, the
        instructions in the headers, time. It raises ``Duplicate`` for a repeated message, and
        ``ApiError`` for one that is refused.
    :param send: sends an answer when all changes so far are durable: reply subject, payload.
    :param ack: returns the start of the answer for a stored message.
    """

    kind = "fast"

    def __init__(
        self,
        stream: StreamContext,
        store: Callable[[bytes, bytes, bytes, Mapping[bytes, bytes], int], int],
        send: Callable[[bytes, bytes], object],
        ack: Callable[[], bytes],
    ) -> None:
        super().__init__(stream)
        self._store = store
        self._send = send
        self._ack = ack

    def receive(
        self, subject: bytes, reply: bytes, headers: bytes, payload: bytes, now: int
    ) -> None:
        """Handle a message of a batch.

        :raises ApiError: the message is refused, and is no part of an open batch.
        """
        info = read_reply(fast_reply(reply, headers))
        given = h.read_headers(headers) if headers else {}
        self._check(headers, payload, info)
        assert info is not None
        batch = self.open.get(info.batch_id) or self._begin(info, now, reply)
        level = given.get(h.REQUIRED_API_LEVEL)
        if level:
            if h.read_number(level) > API_LEVEL:
                self._remove(info.batch_id)
                raise ApiError(errors.REQUIRED_API_LEVEL)
            headers = h.without_headers(headers, [h.REQUIRED_API_LEVEL])
        batch.time = now
        if info.operation == _PING:
            self._answer_ping(batch, info, reply)
            return
        if info.number != batch.last + 1:
            self._tell(reply, "gap", last_seq=batch.last + 1, seq=info.number)
            if not batch.gaps or info.number <= batch.last:
                self._end(batch, info, reply)
                return
        if info.operation == _END:
            batch.last = info.number - 1
            self._end(batch, info, reply)
            return
        batch.last = info.number
        if info.number == 1 and not info.commits and not self._stream.config.no_ack:
            self._tell(reply, "ack", seq=0, msgs=batch.every)
        try:
            batch.seq = self._store(subject, headers, payload, given, now)
        except Duplicate as known:
            self._skip(batch, info, reply, known)
        except ApiError as error:
            self._refuse(batch, info, reply, error)
        else:
            if info.commits:
                self._end(batch, info, reply)
            else:
                self._acknowledge(batch, reply)

    def _check(self, headers: bytes, payload: bytes, info: FastReply | None) -> None:
        """Check what does not depend on the batch.

        :raises ApiError: the message is refused.
        """
        config = self._stream.config
        check_sealed(config)
        check_max_msg_size(headers, payload, self._stream)
        if not config.allow_batched:
            raise ApiError(errors.BATCH_PUBLISH_DISABLED)
        if info is None:
            raise ApiError(errors.BATCH_PUBLISH_INVALID_PATTERN)
        if len(plain_batch_id(info.batch_id)) > LONGEST_ID:
            raise ApiError(errors.BATCH_PUBLISH_INVALID_BATCH_ID)

    def _begin(self, first: FastReply, now: int, reply: bytes = b"") -> _Batch:
        """Begin a batch with its first message.

        :raises ApiError: it is not the first one, or there are too many batches.
        """
        if first.number != 1 or first.operation == _PING:
            raise ApiError(errors.BATCH_PUBLISH_UNKNOWN_BATCH_ID)
        self._check_user(first.batch_id, errors.BATCH_PUBLISH_TOO_MANY_INFLIGHT)
        limits, totals = self._stream.account.server_limits, self._stream.account.open_batches
        if len(self.open) >= (
            limits.max_batch_inflight_per_stream or _MOST_OF_STREAM
        ) or totals.fast >= (limits.max_batch_inflight_total or _MOST):
            self._stream.overload.add(
                "batches", "it refuses fast batches, as too many are open", sender=reply
            )
            raise ApiError(errors.BATCH_PUBLISH_TOO_MANY_INFLIGHT)
        totals.fast += 1
        return self._put(first.batch_id, _Batch(now, first, alone=not self.open))

    # handovers

    def save(self) -> dict[str, list[int]]:
        """The open batches, as JSON."""
        return {
            name.hex(): [each.most, each.gaps, each.every, each.last, each.seq, each.acknowledged]
            for name, each in self.open.items()
        }

    def restore(self, saved: Mapping[str, list[int]]) -> None:
        """Go on with the batches of the previous leader."""
        for name, (most, gaps, *progress) in saved.items():
            first = FastReply(bytes.fromhex(name), most, bool(gaps), 1, _START)
            # beyond the limits of this server, its next message gets an error
            with suppress(ApiError):
                batch = self._begin(first, self._stream.now())
                batch.every, batch.last, batch.seq, batch.acknowledged = progress

    # answers

    def _tell(self, reply: bytes, kind: str, **fields: Any) -> None:
        """Send a message about the batch to its client."""
        self._send(reply, go_json({"type": kind, **fields}))

    def _answer_ping(self, batch: _Batch, info: FastReply, reply: bytes) -> None:
        """Answer a client that has not received an acknowledgement: tell what is stored."""
        if info.number > batch.last:
            self._tell(reply, "gap", last_seq=batch.last + 1, seq=info.number + 1)
            if not batch.gaps:
                self._end(batch, info, reply)
                return
            batch.last = info.number
            if self._acknowledge(batch, reply):
                return
        self._tell(reply, "ack", seq=batch.acknowledged, msgs=batch.every)

    def _acknowledge(self, batch: _Batch, reply: bytes) -> bool:
        """Acknowledge the messages so far if these are enough; return whether they are."""
        every = batch.every
        if batch.last < batch.acknowledged + every:
            return False
        batch.acknowledged += (batch.last - batch.acknowledged) // every * every
        # all clients together get about the same number of acknowledgements
        most = min(max(_FLOW // len(self.open), 1), batch.most)
        batch.every = min(2 * every, most) if every < most else max(every // 2, most)
        self._tell(reply, "ack", seq=batch.acknowledged, msgs=batch.every)
        return True

    def _skip(self, batch: _Batch, info: FastReply, reply: bytes, known: Duplicate) -> None:
        """Handle a message that is already stored: it counts as a part of the batch."""
        self._acknowledge(batch, reply)
        if not info.commits:
            return
        if info.gaps or batch.last > 1:
            self._end(batch, info, reply)
        else:
            batch.seq = known.seq
            self._end(batch, info, reply, b',"duplicate": true')

    def _refuse(self, batch: _Batch, info: FastReply, reply: bytes, error: ApiError) -> None:
        """Handle a refused message.

        :raises ApiError: it is the only one, so the answer is that for a single message.
        """
        if not info.gaps and batch.last == 1:
            self._remove(info.batch_id)
            config = self._stream.config
            if config.no_ack:
                # the end of a batch is always answered
                answer = {"error": error.to_json(), "stream": config.name, "seq": 0}
                self._send(reply, go_json(answer))
            raise error
        self._tell(reply, "err", seq=info.number, error=error.to_json())
        if not info.gaps or info.commits:
            batch.last -= 1
            self._end(batch, info, reply)

    # the end

    def _end(self, batch: _Batch, info: FastReply, reply: bytes, more: bytes = b"") -> None:
        """End a batch with an acknowledgement."""
        self._remove(info.batch_id)
        self._send(
            reply, render_ack(self._ack() + b"%d%b" % (batch.seq, more), info.batch_id, batch.last)
        )

    def _remove(self, batch_id: bytes) -> None:
        """Forget a batch; its messages stay."""
        self._take(batch_id)
        self._stream.account.open_batches.fast -= 1

    def _expire(self, batch_id: bytes) -> None:
        """Forget a batch whose client is silent."""
        self._remove(batch_id)
