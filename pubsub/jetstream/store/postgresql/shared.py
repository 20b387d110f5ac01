"""Decides which server has the streams.

The active server shows that it lives: each commit changes the row in ``pubsub_writer``, and so does
a request twice a second. A waiting server takes over when

* the active one has stopped, which it announces (``NOTIFY``);
* its session has ended, as after ``kill -9``, and it has not connected again;
* it has shown no life for ``takeover`` seconds: its machine or network has failed, or the process
  is frozen.

With several *shards*, each one has an active server of its own. A server that has fewer shards than
another one wishes for one of them, in its row. The other server then releases it.

Before that time is over, an active server that does not reach the database stops by itself. If it
could not notice the time, because it was frozen, its next commit fails.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.internet.defer import Deferred, ensureDeferred, succeed
from twisted.internet.task import LoopingCall, deferLater
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.config.durations import parse_duration
from pubsub.errors import ConfigError
from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.postgresql import catalog, tables
from pubsub.jetstream.store.postgresql.balance import Balance
from pubsub.jetstream.store.postgresql.disk import DatabaseDisk
from pubsub.jetstream.store.postgresql.local_copy import LocalCopy
from pubsub.jetstream.store.postgresql.sessions import Sessions, connection_options
from pubsub.jetstream.store.postgresql.writer import FencedWriter
from pubsub.store_interfaces import IShard, ISharedStoreBackend, StoreExtras, StoreFailed

if TYPE_CHECKING:
    from psycopg import Connection
    from twisted.python.failure import Failure

    from pubsub.jetstream.store.postgresql.changes import FileName
    from pubsub.jetstream.store.postgresql.tables import WriterRow
    from pubsub.store_interfaces import CatalogPage, CatalogRecord, IStore

__all__ = ["PostgresqlBackend", "PostgresqlStreams"]

#: Seconds between two signs of life of an idle server.
LIFE = 0.5
#: Seconds without a sign of life after which a server has ended whose session has, too. After a
#: restart of the database, the active server connects again within this time.
GONE = 3 * LIFE
#: Seconds by which a server that does not reach the database gives up before it is replaced.
_MARGIN = 2 * LIFE
#: The default of :attr:`PostgresqlStreams.pause`.
_LOOK = 0.25
#: Seconds between two attempts to reach the database.
_AGAIN = 1.0
#: The default of ``takeover``.
_TAKEOVER = "10s"
#: Its minimum in seconds: a busy server may be slow.
_SHORTEST = 3.0
_OPTIONS = {"url", "takeover", "shards"}
#: The maximum of ``shards``: each needs several connections, and a copy of its streams.
_MOST_SHARDS = 64
#: Differs from all signs of life.
_UNKNOWN = (-1, -1, -1)
#: Threads that write: one for commits, and others that reclaim space meanwhile.
_WRITERS = 4


class Shard(NamedTuple):
    """One of the parts of the streams in a database."""

    number: int
    #: the number of shards
    total: int
    #: which server has which shard
    balance: Balance


class _Claimed(NamedTuple):
    """The streams that this server has just taken over."""

    epoch: int
    #: the number of the last block
    last: int
    #: the directory of the copied files
    root: str
    names: dict[int, FileName]


@implementer(IShard)
class PostgresqlStreams:
    """The streams in a database, or in one of its shards, of which this server has a copy.

    :param directory: for the files of this server.
    :param server: the name of this server.
    :param connect: opens sessions with a maximum number of threads.
    :param patience: the seconds without a sign of life after which a server is replaced.
    :param seconds: returns a monotonic time.
    :param shard: by default, the only one.
    """

    _log = Logger()

    def __init__(
        self,
        directory: str,
        clock: Any,
        server: str,
        connect: Callable[[int], Sessions],
        patience: float,
        sync_interval: float = 0.0,
        extras: StoreExtras | None = None,
        seconds: Callable[[], float] = time.monotonic,
        shard: Shard | None = None,
    ) -> None:
        self._shard = shard or Shard(0, 1, Balance(server))
        self._directory = directory
        self._clock = clock
        self._server = server
        self._connect = connect
        self._patience = patience
        self._sync_interval = sync_interval
        self._extras = extras
        self._seconds = seconds
        self._sessions: list[Sessions] = []
        self._lock = -1
        self._copy = LocalCopy(f"{directory}/files")
        #: seconds between two looks at the database, unless it notifies this server
        self.pause = _LOOK
        #: whether no server has the streams, as far as this one knows
        self.vacant = False
        #: the last sign of life of the active server, and when it was noticed
        self._life = _UNKNOWN
        self._noticed = 0.0
        self._reported = ""
        self._has_tables = False
        self._stopping = self._is_settled = False
        self._settling: list[Deferred[None]] = []
        #: the current ``acquire``
        self._acquiring: Deferred[Any] = succeed(None)
        self._living: LoopingCall | None = None
        self._lost: Deferred[str] = Deferred()
        #: the connection that shows that this server lives
        self._session: object = None
        #: the current request that shows it, and the last error
        self._shown: Deferred[Any] = succeed(None)
        self._trouble = ""

    # waiting

    def acquire(self) -> Deferred[IStore]:
        """Wait until this server has the streams, and return them as an open store."""
        acquired: Deferred[IStore] = Deferred()
        self._acquiring = ensureDeferred(self._acquire(acquired))
        return acquired

    async def _acquire(self, acquired: Deferred[IStore]) -> None:
        try:
            store = await self._wait()
        except Exception as error:  # noqa: BLE001  it is passed on
            self._settle()
            acquired.errback(error)
            return
        if store is not None and self._stopping:
            await store.close()
            await self._release()
        elif store is not None:
            acquired.callback(store)
            self._settle()
            if self._living is not None:
                self._begin_to_show()

    async def _wait(self) -> IStore | None:
        """Copy the files until this server can take over; return ``None`` if it stops."""
        if not self._sessions:
            self._open_directory()
            self._sessions = [self._connect(1), self._connect(_WRITERS)]
        keeper = self._sessions[0]
        try:
            await keeper.in_thread(self._copy.clear)
        except OSError as error:
            raise StoreFailed(f"cannot use {self._directory}: {error}") from error
        while not self._stopping:
            try:
                claimed = await self._claim(keeper)
            except StoreFailed as error:
                self._report(f"no streams yet: {error}")
                self._settle()
                # the active server did not reach the database either, perhaps
                self._life = _UNKNOWN
                await deferLater(self._clock, _AGAIN)
                continue
            if claimed is not None:
                return await self._open(claimed)
        return None

    async def _claim(self, keeper: Sessions) -> _Claimed | None:
        """Copy the latest changes, and take over if no server has the streams.

        :raises StoreFailed: the database is unreachable, or the copy cannot be written.
        """
        row: WriterRow = await keeper.run(self._look)
        number, _, balance = self._shard
        balance.seen(number, row.wish or row.server)
        self.vacant = row.ended or not row.server or not row.life
        if self._is_free(row):
            epoch = await keeper.run(tables.claim, row, self._server)
            if not epoch:
                return None
            balance.seen(number, self._server)
            # until the streams are open, and again when this server has lost them
            self.vacant = True
            # a thread may still work on the files of an earlier turn
            root = f"{self._directory}/files/{epoch}"
            return _Claimed(epoch, row.change, root, await keeper.run(self._arrange, root))
        if not row.ended:
            self._report(f"{row.server or row.wish} has the streams, and this server waits")
            self._settle()
            if balance.is_wanted(number):
                balance.seen(number, self._server)
                await keeper.run(tables.make_wish, row.epoch, self._server)
        await keeper.run(tables.wait_for_release, self.pause)
        return None

    def _open_directory(self) -> None:
        """Lock the directory, which no other server may use.

        :raises StoreFailed: it is not usable.
        """
        disk, path = Disk(), f"{self._directory}/lock"
        try:
            os.makedirs(self._directory, 0o700, exist_ok=True)
            self._lock = disk.open(path, create=not os.path.exists(path))
            disk.lock(self._lock)
        except BlockingIOError:
            raise StoreFailed(f"{self._directory} is in use by another server") from None
        except OSError as error:
            raise StoreFailed(f"cannot open {path}: {error.strerror}") from error

    def _look(self, connection: Connection[Any]) -> WriterRow:
        if not self._has_tables:
            catalog.check_shards(connection, self._shard.total)
            tables.create_tables(connection)
            self._has_tables = True
        try:
            return self._copy.follow(connection)
        except OSError as error:
            raise StoreFailed(f"cannot copy the streams: {error}") from error

    def _arrange(self, connection: Connection[Any], root: str) -> dict[int, FileName]:
        try:
            return self._copy.arrange(connection, root)
        except OSError as error:
            raise StoreFailed(f"cannot use the copied streams: {error}") from error

    def _is_free(self, row: WriterRow) -> bool:
        """Whether no server has the streams."""
        life, now = (row.epoch, row.change, row.life), self._seconds()
        if life != self._life:
            self._life, self._noticed = life, now
        silence = now - self._noticed
        if not row.server and row.wish in ("", self._server):
            return True
        return silence >= (GONE if row.ended else self._patience)

    def _report(self, state: str) -> None:
        """Log a new state."""
        if state != self._reported:
            number, total, _ = self._shard
            shard = f" (shard {number + 1} of {total})" if total > 1 else ""
            self._log.info("JetStream{shard}: {state}", shard=shard, state=state)
            self._reported = state

    def _settle(self) -> None:
        self._is_settled = True
        settling, self._settling = self._settling, []
        for done in settling:
            done.callback(None)

    def settled(self) -> Deferred[None]:
        """Fires when this server has the streams, or has to wait for them."""
        if self._is_settled:
            return succeed(None)
        done: Deferred[None] = Deferred()
        self._settling.append(done)
        return done

    # being active

    async def _open(self, claimed: _Claimed) -> IStore:
        """Open the store in the copied files.

        :raises StoreFailed: this server cannot use them, for example without their encryption key.
        """
        keeper, writers = self._sessions
        epoch, last, root, names = claimed
        patience = self._patience - _MARGIN
        self._writer = FencedWriter(writers, epoch, last, patience, self._seconds)
        self._trouble = ""
        self._disk = disk = DatabaseDisk(root, names, (epoch << 32) + 1, self._writer.write)
        in_thread = partial(writers.in_thread, disk.run)
        try:
            store = FileStore(
                root, self._clock, in_thread, self._sync_interval, disk, extras=self._extras
            )
        except StoreFailed:
            # nothing was written to the database; another server may have the key
            await keeper.run(tables.release, epoch)
            raise
        self._lost = Deferred()
        self._living = LoopingCall(self._live)
        self._living.clock = self._clock
        self._living.start(LIFE, now=False)
        self._report(f"this server has the streams now (epoch {epoch})")
        return store

    def _live(self) -> None:
        """Show that this server lives, or give up the streams if that has failed for too long."""
        writer = self._writer
        if writer.silent:
            # another server will take over soon
            writer.end(self._trouble or "the database does not answer")
        if writer.ended:
            self._stop_living()
            self._report(f"this server has lost the streams: {writer.ended}")
            self._lose(writer.ended)
        elif self._shown.called:
            self._begin_to_show()

    def _begin_to_show(self) -> None:
        began = self._seconds()
        self._shown = self._sessions[0].run(self._show_life)
        self._shown.addCallbacks(self._has_shown, self._not_shown, callbackArgs=(began,))

    def _lose(self, reason: str) -> None:
        if not self._lost.called:
            self._lost.callback(reason)

    def _has_shown(self, wish: str, began: float) -> None:
        self._writer.contact = max(began, self._writer.contact)
        if wish:
            self._report(f"{wish} has fewer shards and will take over this one")
            self._lose(f"{wish} is taking them over")

    def _not_shown(self, failure: Failure) -> None:
        if failure.check(tables.Superseded):
            self._writer.end("another server has taken over")
        else:
            failure.trap(StoreFailed)
            self._trouble = failure.getErrorMessage()

    def _show_life(self, connection: Connection[Any]) -> str:
        if connection is not self._session:
            tables.hold_session(connection, self._writer.epoch)
            self._session = connection
        return tables.show_life(connection, self._writer.epoch)

    def _stop_living(self) -> None:
        living, self._living = self._living, None
        if living is not None:
            living.stop()

    def lost(self) -> Deferred[str]:
        """Fires with the reason when this server has lost the streams."""
        return self._lost

    # the catalog

    def read_catalog(self, version: int) -> Deferred[CatalogPage]:
        """Return the changes since a version."""
        return self._sessions[0].run(catalog.read_catalog, version)

    def write_catalog(self, version: int, records: Sequence[CatalogRecord]) -> Deferred[bool]:
        """Write records of this shard, unless there is a later version."""
        epoch, number = self._writer.epoch, self._shard.number
        return self._sessions[0].run(catalog.write_catalog, epoch, number, version, records)

    # the end

    def release(self) -> Deferred[None]:
        """Let another server have the streams, if this one still has them."""
        return ensureDeferred(self._release())

    async def _release(self) -> None:
        if self._living is None:
            return
        self._stop_living()
        keeper, writers = self._sessions
        try:
            await writers.in_thread(self._disk.flush)
            await keeper.run(tables.release, self._writer.epoch)
        except (OSError, StoreFailed) as error:
            # another server notices the silence
            self._log.warn("JetStream: cannot release the streams: {error}", error=str(error))

    def close(self) -> Deferred[None]:
        """End ``acquire``, and release all resources."""
        return ensureDeferred(self._close())

    async def _close(self) -> None:
        self._stopping = True
        # the end of a thread must not be awaited by the reactor
        await self._acquiring
        await self._shown
        sessions, self._sessions = self._sessions, []
        for each in sessions:
            each.close()
        if self._lock >= 0:
            os.close(self._lock)
            self._lock = -1
        self._settle()


@implementer(ISharedStoreBackend)
class PostgresqlBackend:
    """The plugin for ``backend: postgresql``."""

    name = "postgresql"

    def open_shared(
        self,
        directory: str,
        clock: Any,
        server: str,
        sync_interval: float,
        options: Mapping[str, Any],
        extras: StoreExtras,
    ) -> Sequence[PostgresqlStreams]:
        """Check the options ``url``, ``takeover`` and ``shards``.

        :raises ConfigError: one is invalid.
        """
        if not isinstance(options.get("url"), str) or not options.keys() <= _OPTIONS:
            text = "jetstream: backend_options requires url and also accepts takeover and shards"
            raise ConfigError(text)
        shards = options.get("shards", 1)
        if type(shards) is not int or not 0 < shards <= _MOST_SHARDS:
            raise ConfigError(f"jetstream: shards must be a number from 1 to {_MOST_SHARDS}")
        try:
            takeover = parse_duration(str(options.get("takeover", _TAKEOVER)))
        except ValueError as error:
            raise ConfigError(f"jetstream: error parsing takeover: {error}") from None
        if takeover < _SHORTEST:
            raise ConfigError(f"jetstream: takeover must be at least {_SHORTEST:g}s")
        if extras.archive is not None:
            raise ConfigError("jetstream: the store 'postgresql' supports no archive")
        connect = partial(Sessions, clock, connection_options(options["url"], takeover))
        own, rest = f"{directory}/postgresql", (takeover, sync_interval, extras)
        if shards == 1:
            return [PostgresqlStreams(own, clock, server, connect, *rest)]
        balance = Balance(server)
        return [
            PostgresqlStreams(
                f"{own}-{number + 1}",
                clock,
                server,
                partial(connect, shard=number),
                *rest,
                shard=Shard(number, shards, balance),
            )
            for number in range(shards)
        ]
