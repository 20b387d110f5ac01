"""The file store of the active server."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred
from zope.interface import implementer_only

from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.interfaces import IUpgradableStore
from pubsub.store_interfaces import (
    ICompressingStore,
    IMeasuredStore,
    IReportingStore,
    IReservingStore,
)

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.jetstream.store.postgresql.disk import DatabaseDisk
    from pubsub.store_interfaces import StoreExtras

__all__ = ["DatabaseStore"]


@implementer_only(
    IMeasuredStore, ICompressingStore, IReportingStore, IReservingStore, IUpgradableStore
)
class DatabaseStore(FileStore):
    """A file store that closes only when its threads have nothing to do.

    Closing takes locks that they hold during a sync. If that hangs, the reactor must not wait for
    them: only the reactor can interrupt it. Its streams cannot be replicas. Nor can they be async:
    the database gets their writes only with a sync, so a killed process would lose messages.
    """

    def __init__(
        self,
        directory: str,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[Any]],
        sync_interval: float,
        disk: DatabaseDisk,
        extras: StoreExtras,
    ) -> None:
        self._run = in_thread
        self._database_disk = disk
        self._running = 0
        self._awaited: list[Deferred[None]] = []
        super().__init__(directory, clock, self._counted, sync_interval, disk, extras=extras)

    def _counted(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        done: Deferred[Any] = Deferred()
        self._running += 1
        self._run(self._database_disk.run, function, *arguments).addBoth(self._has_run, done)
        return done

    def _has_run(self, result: object, done: Deferred[Any]) -> None:
        self._running -= 1
        # this may begin further work
        done.callback(result)
        self._close_if_idle()

    def _close_if_idle(self) -> None:
        while self._awaited and not self._running:
            super().close().chainDeferred(self._awaited.pop())

    def close(self) -> Deferred[None]:
        """Close all files; all streams are closed."""
        closed: Deferred[None] = Deferred()
        self._awaited.append(closed)
        self._close_if_idle()
        return closed
