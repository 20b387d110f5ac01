"""The open store: all streams of a server in one key-value database."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.interfaces import IReactorFromThreads
from zope.interface import implementer

from pubsub.jetstream.store.files.disk import lock_failed
from pubsub.jetstream.store.keyvalue.cache import MessageCache
from pubsub.jetstream.store.keyvalue.database import Database, SavedStream, failure_of
from pubsub.jetstream.store.keyvalue.scheduler import DatabaseScheduler
from pubsub.jetstream.store.keyvalue.stream import KeyValueStream
from pubsub.jetstream.store.keyvalue.thread import DatabaseThread
from pubsub.jetstream.store.revocable import RevocableIndex
from pubsub.runtime.portable_files import free_bytes, lock, unlock
from pubsub.store_interfaces import IReportingStore, IStore, IStreamStore, StoreProblem

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

    from pubsub.jetstream.store.keyvalue.interfaces import IOrderedDatabase

__all__ = ["KeyValueStore"]


def _locked(path: str) -> int:
    """Keep out other servers, which a database may well admit; return a descriptor to close."""
    descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
    try:
        lock(descriptor)
    except OSError as error:
        os.close(descriptor)
        raise lock_failed(os.path.dirname(path), error) from error
    return descriptor


@implementer(IStore, IReportingStore)
class KeyValueStore:
    """Opens a database, and reads its streams.

    :param name: that of the backend.
    :param in_thread: used only with a clock that is no reactor, as in the offline tools.
    :raises StoreFailed: the database cannot be used.
    """

    def __init__(
        self,
        plugin: IOrderedDatabase,
        name: str,
        directory: str,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[Any]],
    ) -> None:
        self._directory, self._database = directory, Database(plugin)
        self._thread: DatabaseThread | None = None
        wait_for: Callable[[Callable[[], Any]], Any] = lambda function: function()  # noqa: E731
        self._lock = _locked(path := os.path.join(directory, f"{name}.lock"))
        # The lock has a size once the database exists.
        missing = f"the database is empty: put it back, or remove {path} to start without streams"
        is_used = os.fstat(self._lock).st_size > 0
        try:
            if IReactorFromThreads.providedBy(clock):
                self._thread = DatabaseThread(clock)
                in_thread, wait_for = self._thread.run, self._thread.wait_for
            self._saved = wait_for(partial(self._database.open, directory, missing * is_used))
            if not is_used:
                os.ftruncate(self._lock, 1)
        except Exception as error:
            self._release(None)
            raise failure_of("open", error) from error
        self._in_thread = in_thread
        self._scheduler = DatabaseScheduler(self._database, clock, in_thread, wait_for)
        self._cache = MessageCache()

    def recover(self) -> Iterable[tuple[str, IStreamStore]]:
        """Return the existing streams."""
        saved, self._saved = self._saved, []
        return [(each.account, self._stream(each, is_new=False)) for each in saved]

    def create(
        self, account: str, name: str, config: bytes, created: int, first_seq: int
    ) -> KeyValueStream:
        """Create a stream, which its first commit writes."""
        index = RevocableIndex(first_seq)
        saved = SavedStream(os.urandom(8), account, name, config, created, index)
        return self._stream(saved, is_new=True)

    def _stream(self, saved: SavedStream, *, is_new: bool) -> KeyValueStream:
        return KeyValueStream(saved, self._scheduler, self._cache, is_new=is_new)

    def problems(self) -> Sequence[StoreProblem]:
        """What is lost or unavailable."""
        return self._scheduler.problems()

    def free_bytes(self) -> int:
        """The free space in the file system of the directory."""
        return free_bytes(self._directory)

    def close(self) -> Deferred[None]:
        """Close the database; all streams are closed."""
        done = self._scheduler.stop()
        done.addCallback(lambda _: self._in_thread(self._database.close))
        return done.addBoth(self._release)

    def _release(self, outcome: Any) -> Any:
        if self._thread is not None:
            self._thread.close()
        unlock(self._lock)
        os.close(self._lock)
        return outcome
