"""Turns JetStream on while this server has the streams that it shares with others."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred, DeferredLock, ensureDeferred
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.errors import PubSubError
from pubsub.health.conditions import JETSTREAM_OFF
from pubsub.store_interfaces import (
    IHurriedStore,
    IIdentifiedStore,
    IReportingStore,
    StoreFailed,
    StoreProblem,
)

if TYPE_CHECKING:
    from pubsub.store_interfaces import ISharedStore, IStore

__all__ = ["SharedStreams"]


@implementer(IReportingStore)
class SharedStreams:
    """The turns of this server with the shared streams.

    :param turn_on: starts JetStream with the open store; raises :class:`StoreFailed` if it cannot
        read the streams.
    :param turn_off: stops JetStream, and closes the store.
    """

    _log = Logger()

    def __init__(
        self,
        store: ISharedStore,
        turn_on: Callable[[IStore], None],
        turn_off: Callable[[], Deferred[None]],
    ) -> None:
        self._store = store
        self._turn_on = turn_on
        self._turn_off = turn_off
        self._closing = False
        #: held while JetStream stops
        self._turning_off = DeferredLock()
        #: why this server cannot have the streams
        self._failure: StoreFailed | None = None

    def start(self) -> Deferred[None]:
        """Wait for the streams. The Deferred fires when this server has them, or when another one
        does; it fails with :class:`StoreFailed` if this server cannot have them."""
        ensureDeferred(self._take_turns())
        return self._store.settled().addCallback(lambda _: self._check())

    def _check(self) -> None:
        if self._failure is not None:
            raise self._failure

    @property
    def identity(self) -> str:
        """The same on all servers that share these streams; ``""`` while it is not known."""
        identified: IIdentifiedStore | None = IIdentifiedStore(self._store, None)
        return "" if identified is None else identified.identity

    def problems(self) -> Sequence[StoreProblem]:
        """Return why this server could not have the streams. The open store reports its own
        problems."""
        if self._failure is not None:
            return [JETSTREAM_OFF.problem(f"JetStream stays off: {self._failure}")]
        reporting: IReportingStore | None = IReportingStore(self._store, None)
        return () if reporting is None else reporting.problems()

    async def _take_turns(self) -> None:
        try:
            while not self._closing:
                self._turn_on(await self._store.acquire())
                await self._store.lost()
                await self._turning_off.run(self._turn_off)
                if not self._closing:
                    await self._store.release()
        except Exception as error:  # noqa: BLE001  no other server would take over otherwise
            if not isinstance(error, (StoreFailed, PubSubError)):
                self._log.failure("JetStream failed")
            self._failure = error if isinstance(error, StoreFailed) else StoreFailed(str(error))
            self._log.error("JetStream stays off: {error}", error=str(error))
            await self._turning_off.run(self._turn_off)
            await self._store.release()

    def close(self) -> Deferred[None]:
        """Stop JetStream, and let another server have the streams."""
        return ensureDeferred(self._close())

    async def _close(self) -> None:
        self._closing = True
        hurried: IHurriedStore | None = IHurriedStore(self._store, None)
        if hurried is not None:
            hurried.hurry()
        await self._turning_off.run(self._turn_off)
        await self._store.release()
        await self._store.close()
