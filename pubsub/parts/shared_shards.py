"""JetStream on a server that has some of the shards of a database."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import FirstError, gatherResults, succeed
from zope.interface import implementer

from pubsub.jetstream.shards.catalog import Shards
from pubsub.parts.shared_streams import SharedStreams
from pubsub.store_interfaces import IReportingStore

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime
    from twisted.python.failure import Failure

    from pubsub.jetstream.service import JetStream
    from pubsub.store_interfaces import IShard, IStore, StoreProblem

__all__ = ["SharedShards"]


@implementer(IReportingStore)
class SharedShards:
    """The turns of this server with each of the shards.

    JetStream is on while this server has at least one of them.

    :param turn_on: starts JetStream without streams.
    :param turn_off: stops JetStream.
    :param added: called when JetStream has the streams of another shard.
    """

    def __init__(
        self,
        shards: Sequence[IShard],
        clock: IReactorTime,
        turn_on: Callable[[Shards], JetStream],
        turn_off: Callable[[], Deferred[None]],
        added: Callable[[], None],
    ) -> None:
        self._stores = shards
        self._clock = clock
        #: those of the current JetStream
        self._shards = Shards(shards, clock)
        self._turn_on = turn_on
        self._turn_off = turn_off
        self._added = added
        self._service: JetStream | None = None
        self._turns = [
            SharedStreams(shard, partial(self._add, number), partial(self._remove, number))
            for number, shard in enumerate(shards)
        ]

    def start(self) -> Deferred[None]:
        """Wait for shards. The Deferred fires when each one has a server, or fails with
        :class:`StoreFailed` if this server cannot have them."""
        return _all([turn.start() for turn in self._turns])

    @property
    def identity(self) -> str:
        """The same on all servers that share these streams; ``""`` while it is not known."""
        return next((turn.identity for turn in self._turns if turn.identity), "")

    def problems(self) -> Sequence[StoreProblem]:
        """Return why this server could not have shards. Their open stores report their own
        problems."""
        return [*dict.fromkeys(each for turn in self._turns for each in turn.problems())]

    def _add(self, number: int, store: IStore) -> None:
        if self._service is None:
            self._shards = Shards(self._stores, self._clock)
            self._service = self._turn_on(self._shards)
        self._service.add_shard(number, store)
        self._added()

    def _remove(self, number: int) -> Deferred[None]:
        parts = self._shards.store.parts
        if self._service is None or number not in parts:
            return succeed(None)
        if len(parts) > 1:
            return self._service.remove_shard(number)
        # another shard may arrive before JetStream has stopped; it starts anew then
        self._service, store = None, parts.pop(number)
        return self._turn_off().addCallback(lambda _: store.close())

    def close(self) -> Deferred[None]:
        """Stop JetStream, and let other servers have the shards."""
        return _all([turn.close() for turn in self._turns])


def _all(waiting: Sequence[Deferred[None]]) -> Deferred[None]:
    """Fires when all have fired, or fails with the first failure."""
    gathered: Deferred[Any] = gatherResults(waiting, consumeErrors=True)
    return gathered.addCallbacks(lambda _: None, _raise_first)


def _raise_first(failure: Failure) -> None:
    error = failure.value
    assert isinstance(error, FirstError), "gatherResults fails with it"
    error.subFailure.raiseException()
