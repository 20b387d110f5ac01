"""The batches that clients have begun, and how long they stay open."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import Counter
from typing import TYPE_CHECKING, ClassVar, Generic, TypeVar

from pubsub.grants.batches import batch_user
from pubsub.jetstream.errors import ApiError, Problem

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.jetstream.streams.context import StreamContext

__all__ = ["LONGEST_ID", "BatchTable", "OpenBatch", "OpenBatches"]

#: The maximum length of the id of a batch.
LONGEST_ID = 64

_SECOND = 1_000_000_000
#: The default of ``limits.batch.timeout``, in nanoseconds.
_TIMEOUT = 10 * _SECOND


class OpenBatches:
    """The batches that clients have begun, in all streams of a server.

    :ivar atomic: the number of atomic batches.
    :ivar size: the bytes of their messages.
    :ivar fast: the number of fast batches.
    :ivar of_users: the number of each restricted user's, by their kind and its prefix.
    """

    def __init__(self) -> None:
        self.atomic = self.size = self.fast = 0
        self.of_users: Counter[tuple[str, bytes]] = Counter()


class OpenBatch:
    """A batch that a client has begun.

    :ivar time: when its last message arrived, in nanoseconds since 1970.
    :ivar user: the prefix of its id, if its user is restricted.
    """

    __slots__ = ("time", "user")

    def __init__(self, time: int) -> None:
        self.time = time
        self.user = b""


_Batch = TypeVar("_Batch", bound=OpenBatch)


class BatchTable(ABC, Generic[_Batch]):
    """The open batches of one kind in one stream. A batch ends if its client is silent for too
    long.

    :ivar open: the batches by their ids.
    """

    #: ``atomic`` or ``fast``
    kind: ClassVar[str]

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream
        self.open: dict[bytes, _Batch] = {}
        #: Due no later than any batch. A timer for each would take longer than a short batch.
        self._timer: IDelayedCall | None = None
        #: the timeout with which it was set, in nanoseconds
        self._timeout = 0

    def _check_user(self, batch_id: bytes, problem: Problem) -> None:
        """Check that the user of a new batch may have another one.

        :raises ApiError: it has reached its limit.
        """
        account = self._stream.account
        if (most := account.server_limits.max_batch_inflight_per_user) <= 0:
            return
        user = batch_user(batch_id)
        if most <= account.open_batches.of_users[self.kind, user]:
            text = f"max_inflight_per_user ({most}) is reached"
            account.rejections.report(
                "max_inflight_per_user",
                f"a batch of the user with the inboxes {user.decode()}> was rejected: {text}",
                account.name,
                self._stream.config.name,
            )
            raise ApiError(problem._replace(text=f"{problem.text}: {text}"))

    def _put(self, batch_id: bytes, batch: _Batch) -> _Batch:
        """Add a batch, and return it. It counts even without a limit, which a reload may set."""
        account = self._stream.account
        self.open[batch_id] = batch
        if user := batch_user(batch_id):
            batch.user = user
            account.open_batches.of_users[self.kind, user] += 1
        timeout = account.server_limits.max_batch_timeout or _TIMEOUT
        # a reload may have shortened it
        if self._timer is None or timeout < self._timeout:
            self._set_timer(timeout, timeout)
        return batch

    def _set_timer(self, left: int, timeout: int) -> None:
        if self._timer is not None:
            left = min(left, int((self._timer.getTime() - self._stream.clock.seconds()) * _SECOND))
            self._timer.cancel()
        self._timeout = timeout
        self._timer = self._stream.clock.callLater(max(left, 0) / _SECOND, self._check_times)

    def _check_times(self) -> None:
        """End the batches that have got no message for some time."""
        self._timer, now = None, self._stream.now()
        timeout = self._stream.account.server_limits.max_batch_timeout or _TIMEOUT
        for batch_id, batch in [*self.open.items()]:
            # the clock may have been set back
            batch.time = min(batch.time, now)
            if now - batch.time >= timeout and batch_id in self.open:
                self._expire(batch_id)
        if self.open:
            oldest = min(batch.time for batch in self.open.values())
            self._set_timer(oldest + timeout - now, timeout)

    def _take(self, batch_id: bytes) -> _Batch:
        """Remove a batch, and return it."""
        batch = self.open.pop(batch_id)
        if batch.user:
            counts, key = self._stream.account.open_batches.of_users, (self.kind, batch.user)
            counts[key] -= 1
            if not counts[key]:
                del counts[key]
        return batch

    def clear(self) -> None:
        """End all batches: the stream was stopped, or does not allow them any more."""
        for batch_id in [*self.open]:
            self._remove(batch_id)
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    @abstractmethod
    def _remove(self, batch_id: bytes) -> None:
        """End a batch."""

    @abstractmethod
    def _expire(self, batch_id: bytes) -> None:
        """End a batch whose client is silent."""
