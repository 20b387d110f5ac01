"""The database for all streams of a server: ``streams.sqlite`` in ``store_dir``."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Sequence
from typing import TYPE_CHECKING

from twisted.internet.interfaces import IReactorFromThreads
from twisted.plugin import IPlugin
from zope.interface import implementer

from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.interfaces import IUpgradableStore
from pubsub.jetstream.store.revocable import RevocableIndex
from pubsub.jetstream.store.sqlite.findings import DatabaseFindings
from pubsub.jetstream.store.sqlite.opening import DATABASE, OpenDatabase, connect, lock_database
from pubsub.jetstream.store.sqlite.reading import FoundStream, Unopened
from pubsub.jetstream.store.sqlite.rows import LEAST_WRITTEN, VERSION
from pubsub.jetstream.store.sqlite.stream import SqliteStream
from pubsub.jetstream.store.sqlite.transactions import Transactions
from pubsub.jetstream.store.threads import PatientThreads
from pubsub.store_interfaces import (
    IReportingStore,
    IReservingStore,
    IStoreBackend,
    IStreamStore,
    StoreFailed,
    StoreProblem,
)

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

__all__ = ["SqliteBackend", "SqliteStore", "report_unopened"]


def report_unopened(streams: Iterable[Unopened], findings: DatabaseFindings) -> None:
    """Report the streams that cannot be opened."""
    for key, account, name, reason in streams:
        text = f"not opened, as {reason}; pubsub-admin repair makes its messages readable"
        findings.report(key, StoreProblem(text, account, name, unopened=True))


@implementer(IReservingStore, IReportingStore, IUpgradableStore)
class SqliteStore:
    """The store for all streams in one database."""

    def __init__(
        self,
        directory: str,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[object]],
        sync_interval: float = 0.0,
    ) -> None:
        self._directory = directory
        path = f"{directory}/{DATABASE}"
        self._findings = DatabaseFindings(path, seconds=clock.seconds)
        self._lock = lock_database(path)
        try:
            self._open = OpenDatabase(path, self._lock, not sync_interval, self._findings)
        except StoreFailed:
            self._unlock()
            raise
        self._database = self._open.writer
        self._reader = connect(path)
        self._thread: PatientThreads | None = None
        if IReactorFromThreads.providedBy(clock):
            # A commit must not wait for a thread of the pool, and gets to its own one sooner.
            self._thread = PatientThreads(clock, 1, "pubsub sqlite")
            in_thread = self._thread.run
        self._in_thread = in_thread
        self._transactions = Transactions(
            self._database, self._open.upkeep, self._findings, clock, in_thread, sync_interval
        )
        report_unopened(self._open.unopened, self._findings)
        if self._reader.execute("PRAGMA user_version").fetchall()[0][0] < LEAST_WRITTEN:
            self._raise_format(LEAST_WRITTEN)

    def _stream(self, found: FoundStream) -> SqliteStream:
        return SqliteStream(found, self._reader, self._transactions, self._findings)

    def upgrade(self) -> None:
        """Keep out the earlier releases, with the first transaction."""
        self._raise_format(VERSION)

    def _raise_format(self, version: int) -> None:
        self._transactions.repeat_until_written([(f"PRAGMA user_version = {version}", ())])

    def recover(self) -> Iterable[tuple[str, IStreamStore]]:
        """Recover the existing streams."""
        found, self._open.streams = self._open.streams, []
        return [(each.account, self._stream(each)) for each in found]

    def problems(self) -> Sequence[StoreProblem]:
        """What is lost or unavailable."""
        return [*self._findings.problems.values(), *self._findings.recent.problems()]

    def create(
        self, account: str, name: str, config: bytes, created: int, first_seq: int
    ) -> SqliteStream:
        """Create a stream without messages."""
        for each in self._open.unopened:
            if (each.account, each.name) == (account, name):
                raise StoreFailed(self._findings.problems[each.key].text)
        # a random id: a stream that is deleted and created again gets another one
        key = int.from_bytes(os.urandom(8), "big") >> 1
        index = RevocableIndex(first_seq)
        stream = self._stream(FoundStream(key, account, name, config, created, index))
        stream.insert()
        return stream

    def is_full(self) -> bool:
        """Whether messages have to be refused."""
        return self._open.upkeep.is_short and self._transactions.is_full()

    def free_bytes(self) -> int:
        """The free space in the file system."""
        return Disk().free_bytes(self._directory)

    def close(self) -> Deferred[None]:
        """Close the database; all streams are closed."""
        return self._transactions.stop().addCallback(self._close)

    def _close(self, _: object) -> Deferred[None]:
        self._reader.close()
        closed = self._in_thread(self._open.close)
        if self._thread is not None:
            self._thread.close()
        return closed.addCallback(lambda _: self._unlock())

    def _unlock(self) -> None:
        Disk().unlock(self._lock)
        os.close(self._lock)


@implementer(IPlugin, IStoreBackend)
class SqliteBackend:
    """The plugin for ``backend: sqlite``."""

    name = "sqlite"

    def open(
        self,
        directory: str,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[object]],
        sync_interval: float = 0.0,
    ) -> SqliteStore:
        """Open the database in a directory."""
        return SqliteStore(directory, clock, in_thread, sync_interval)
