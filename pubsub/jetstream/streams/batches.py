"""Atomic batches: messages that a stream stores together, or not at all (ADR-50).

The messages of a batch have the same ``Nats-Batch-Id``, and consecutive numbers in
``Nats-Batch-Sequence``. They wait in memory until one of them has the header
``Nats-Batch-Commit``. A batch ends without a trace if a message is missing, if it is too large, or
if its client is silent for too long.

The limits are those of nats-server, and in addition the waiting messages have a maximum size, as
nats-server writes them to disk.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from json.encoder import encode_basestring
from typing import TYPE_CHECKING, NamedTuple

from pubsub.grants.batches import plain_batch_id
from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError, Problem
from pubsub.jetstream.limits import API_LEVEL
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.checks import check_max_msg_size, check_sealed
from pubsub.jetstream.streams.open_batches import LONGEST_ID, BatchTable, OpenBatch
from pubsub.jetstream.streams.space import NewMessage, Space

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext

__all__ = ["AtomicBatches", "WaitingMessage", "render_ack"]

#: The defaults of ``limits.batch``.
_MOST_OF_STREAM = 50
_MOST = 1000
_MOST_MESSAGES = 1000
#: The maximum bytes of one batch, which is written at once, and of all open batches of a server.
_LARGEST = 64 * 1024 * 1024
_LARGEST_ALL = 4 * _LARGEST

#: the value of ``Nats-Batch-Commit`` in a message that only ends the batch, and is not stored
_END = b"eob"
_COMMIT = b"1"
#: the headers that only concern the batch
_OWN = frozenset((h.BATCH_ID, h.BATCH_SEQUENCE, h.BATCH_COMMIT, h.REQUIRED_API_LEVEL))


class WaitingMessage(NamedTuple):
    """A message that will be stored with the others of its batch."""

    subject: bytes
    headers: bytes
    payload: bytes
    #: the instructions in the headers, except for those about the batch itself
    given: Mapping[bytes, bytes]


def render_ack(head: bytes, batch_id: bytes, count: int) -> bytes:
    """The acknowledgement of a batch.

    :param head: the start of the acknowledgement, with the sequence of the last message.
    """
    name = encode_basestring(plain_batch_id(batch_id).decode(errors="replace"))
    return b'%b,"batch":%b,"count":%d}' % (head, name.encode(), count)


class _Batch(OpenBatch):
    """An open batch.

    :ivar most: the maximum number of its messages.
    """

    __slots__ = ("messages", "most", "size")

    def __init__(self, time: int, most: int) -> None:
        super().__init__(time)
        self.most = most
        self.messages: list[WaitingMessage] = []
        self.size = 0


class AtomicBatches(BatchTable[_Batch]):
    """The open batches of one stream."""

    kind = "atomic"

    def __init__(self, stream: StreamContext) -> None:
        super().__init__(stream)
        self._space = Space(stream)

    def add(
        self,
        subject: bytes,
        headers: bytes,
        payload: bytes,
        given: Mapping[bytes, bytes],
        now: int,
        reply: bytes = b"",
    ) -> Sequence[WaitingMessage] | None:
        """Add a message to its batch; return all messages of the batch if this one commits it.

        :param given: the instructions in the headers.
        :param reply: identifies the sender in a warning.
        :raises ApiError: the message is refused.
        """
        number = self._check(subject, headers, payload, given)
        batch_id, commit = given[h.BATCH_ID], given.get(h.BATCH_COMMIT)
        # a message that only ends the batch does not count
        count = number - 1 if commit == _END else number
        batch = self.open.get(batch_id) or self._begin(batch_id, number, count, now, reply)
        if commit not in (None, _COMMIT, _END):
            self._remove(batch_id)
            raise ApiError(errors.ATOMIC_PUBLISH_INVALID_BATCH_COMMIT)
        level = given.get(h.REQUIRED_API_LEVEL)
        if level:
            if h.read_number(level) > API_LEVEL:
                raise self._abandon(batch_id, "unsupported", errors.REQUIRED_API_LEVEL)
            headers = h.without_headers(headers, [h.REQUIRED_API_LEVEL])
        batch.time = now
        if number != len(batch.messages) + 1 or not count:
            raise self._abandon(batch_id, "incomplete", errors.ATOMIC_PUBLISH_INCOMPLETE_BATCH)
        if count > batch.most:
            problem = errors.ATOMIC_PUBLISH_TOO_LARGE_BATCH
            raise self._abandon(batch_id, "large", problem, batch.most)
        if commit != _END:
            others: dict[bytes, bytes] = {}
            if not _OWN.issuperset(given):
                others = {name: value for name, value in given.items() if name not in _OWN}
            if h.REQUEST_INFO in others:
                headers = h.without_headers(headers, [h.REQUEST_INFO])
            # the constructor of a named tuple is Python code
            message = tuple.__new__(WaitingMessage, (subject, headers, payload, others))
            self._keep(batch_id, batch, message, reply)
        if commit is None:
            return None
        self._remove(batch_id)
        if commit == _END:
            last = batch.messages[-1]
            headers = h.add_headers(last.headers, [(h.BATCH_COMMIT, _COMMIT)])
            batch.messages[-1] = last._replace(headers=headers)
        return batch.messages

    def _check(
        self, subject: bytes, headers: bytes, payload: bytes, given: Mapping[bytes, bytes]
    ) -> int:
        """Return the number of a message in its batch.

        :raises ApiError: the message is refused, but its batch continues.
        """
        config, space, store = self._stream.config, self._space, self._stream.store
        check_sealed(config)
        if not space.can_be_freed:
            # otherwise only the whole batch shows whether it fits
            size = store.size_of(subject, headers, payload)
            if store.size + size > space.ceiling():
                space.check([NewMessage(subject, size, {})])
        check_max_msg_size(headers, payload, self._stream)
        if not config.allow_atomic:
            raise ApiError(errors.ATOMIC_PUBLISH_DISABLED)
        batch_id = given[h.BATCH_ID]
        if len(batch_id) > LONGEST_ID and len(plain_batch_id(batch_id)) > LONGEST_ID:
            raise ApiError(errors.ATOMIC_PUBLISH_INVALID_BATCH_ID)
        number = h.read_number(given.get(h.BATCH_SEQUENCE, b""))
        if number >= h.NOT_A_NUMBER:
            raise ApiError(errors.ATOMIC_PUBLISH_MISSING_SEQ)
        return number

    # limits

    def _begin(self, batch_id: bytes, number: int, count: int, now: int, reply: bytes) -> _Batch:
        """Begin a batch with its first message.

        :raises ApiError: it is not the first one, or there are too many batches.
        """
        limits, totals = self._stream.account.server_limits, self._stream.account.open_batches
        most = limits.max_batch_size or _MOST_MESSAGES
        if number != 1:
            if not 0 <= count <= most:
                raise ApiError(errors.ATOMIC_PUBLISH_TOO_LARGE_BATCH, most)
            raise ApiError(errors.ATOMIC_PUBLISH_INCOMPLETE_BATCH)
        self._check_user(batch_id, errors.ATOMIC_PUBLISH_TOO_MANY_INFLIGHT)
        if (
            len(self.open) >= (limits.max_batch_inflight_per_stream or _MOST_OF_STREAM)
            or totals.atomic >= (limits.max_batch_inflight_total or _MOST)
            or totals.size >= _LARGEST_ALL
        ):
            self._stream.overload.add(
                "batches", "it refuses atomic batches, as too many are open", sender=reply
            )
            raise ApiError(errors.ATOMIC_PUBLISH_TOO_MANY_INFLIGHT)
        totals.atomic += 1
        return self._put(batch_id, _Batch(now, most))

    def _keep(self, batch_id: bytes, batch: _Batch, message: WaitingMessage, reply: bytes) -> None:
        """Keep a message until the end of its batch.

        :raises ApiError: this needs too much memory.
        """
        size, totals = sum(map(len, message[:3])), self._stream.account.open_batches
        if batch.size + size > _LARGEST:
            problem = errors.ATOMIC_PUBLISH_TOO_LARGE_BATCH
            raise self._abandon(batch_id, "large", problem, f"{_LARGEST} bytes")
        if totals.size + size > _LARGEST_ALL:
            self._stream.overload.add(
                "batches", "it refuses atomic batches, as too many are open", sender=reply
            )
            raise self._abandon(batch_id, "large", errors.ATOMIC_PUBLISH_TOO_MANY_INFLIGHT)
        batch.messages.append(message)
        batch.size += size
        totals.size += size

    # the end

    def _remove(self, batch_id: bytes) -> None:
        """End a batch."""
        totals = self._stream.account.open_batches
        totals.atomic -= 1
        totals.size -= self._take(batch_id).size

    def _abandon(
        self, batch_id: bytes, reason: str, problem: Problem, *details: object
    ) -> ApiError:
        """End a batch, and publish the reason as an advisory; return the error to raise."""
        self._remove(batch_id)
        name = self._stream.config.name
        fields = {"stream": name, "batch": batch_id.decode(errors="replace"), "reason": reason}
        self._stream.account.advisories.publish(
            "stream_batch_abandoned", f"STREAM.BATCH_ABANDONED.{name}", fields
        )
        return ApiError(problem, *details)

    def _expire(self, batch_id: bytes) -> None:
        """End a batch without new messages."""
        self._abandon(batch_id, "timeout", errors.ATOMIC_PUBLISH_INCOMPLETE_BATCH)
