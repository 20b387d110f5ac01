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

No request to the database waits for ever: twice a second, the reactor interrupts those that have
made no progress for too long.

This is one file, although it is long: waiting, being active and stopping are states of one machine,
whose time limits depend on each other.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from threading import Event
from typing import TYPE_CHECKING, Any, NamedTuple
from urllib.parse import unquote

from twisted.internet.defer import Deferred, ensureDeferred, succeed
from twisted.internet.task import LoopingCall, deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.config.durations import parse_duration
from pubsub.errors import ConfigError
from pubsub.jetstream.store.files.disk import Disk, lock_failed
from pubsub.jetstream.store.postgresql import catalog, tables
from pubsub.jetstream.store.postgresql.balance import Balance
from pubsub.jetstream.store.postgresql.disk import DatabaseDisk
from pubsub.jetstream.store.postgresql.key_files import KeyFiles
from pubsub.jetstream.store.postgresql.local_copy import LocalCopy
from pubsub.jetstream.store.postgresql.primary_keys import PrimaryKeys
from pubsub.jetstream.store.postgresql.schemas import Unusable
from pubsub.jetstream.store.postgresql.sessions import (
    NO_ANSWER,
    DatabaseAccess,
    Sessions,
    connection_options,
)
from pubsub.jetstream.store.postgresql.store import DatabaseStore
from pubsub.jetstream.store.postgresql.writer import FencedWriter
from pubsub.runtime.threads import OwnedThread
from pubsub.store_interfaces import (
    IHurriedStore,
    IIdentifiedStore,
    IReportingStore,
    IShard,
    ISharedStoreBackend,
    StoreExtras,
    StoreFailed,
    StoreProblem,
)

if TYPE_CHECKING:
    from psycopg import Connection

    from pubsub.jetstream.store.postgresql.catalog_rows import RowCodec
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
#: Seconds without progress after which a request of a waiting server fails, unless ``takeover`` is
#: shorter. It loses nothing by trying again.
_ANSWER = 10.0
#: Seconds without progress after which a request is reported as a problem.
_SLOW = 5.0
#: Seconds without progress after which a server that stops gives up the database.
_HURRY = 3.0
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


@implementer(IShard, IReportingStore, IIdentifiedStore, IHurriedStore)
class PostgresqlStreams:
    """The streams in a database, or in one of its shards, of which this server has a copy.

    :param directory: for the files of this server.
    :param server: the name of this server.
    :param connect: opens sessions with a maximum number of threads.
    :param patience: the seconds without a sign of life after which a server is replaced.
    :param seconds: returns a monotonic time.
    :param shard: by default, the only one.
    :ivar neighbours: all shards of this server, including this one.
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
        self._server = tables.storable(server)
        self._shard = shard or Shard(0, 1, Balance(self._server))
        self.neighbours: Sequence[PostgresqlStreams] = [self]
        self.identity = ""
        self._directory = directory
        self._clock = clock
        self._connect = connect
        self._patience = patience
        self._sync_interval = sync_interval
        self._extras = extras or StoreExtras()
        self._seconds = seconds
        self._sessions: list[Sessions] = []
        self._lock = -1
        self._copy = LocalCopy(f"{directory}/files", lambda found: self._key_files.check(found))
        #: seconds between two looks at the database, unless it notifies this server
        self.pause = _LOOK
        #: whether no server has the streams, as far as this one knows
        self.vacant = False
        #: the last sign of life of the active server, and when it was noticed
        self._life = _UNKNOWN
        self._noticed = 0.0
        self._reported = ""
        self._has_tables = False
        self._primary_keys = PrimaryKeys(seconds)
        #: the connection from which ``identity`` is
        self._identified: object = None
        self._stopping = self._is_settled = False
        self._settling: list[Deferred[None]] = []
        #: the current ``acquire``
        self._acquiring: Deferred[Any] = succeed(None)
        self._watching = LoopingCall(self._watch)
        self._watching.clock = clock
        #: that of the latest turn
        self._writer: FencedWriter
        #: from the opening of the streams to their loss or release
        self._is_active = False
        #: set while the writer may be at work: also during a release
        self._may_write = False
        self._is_hurried = False
        self._lost: Deferred[str] = Deferred()
        #: the connection that shows that this server lives
        self._session: object = None
        #: the current request that shows it
        self._shown: Deferred[Any] = succeed(None)
        #: the connection that has read the catalog, and the codec of its rows
        self._catalog: tuple[object, RowCodec] | None = None
        #: the last error, until this server or another one has shown life
        self._trouble = ""
        #: why the catalog could not be read the last time
        self._refusal = ""
        #: what was last reported to be wrong
        self._problem = ""

    @property
    def _key_files(self) -> KeyFiles:
        return KeyFiles(self._extras.keys, self._directory)

    # time limits and problems

    def _watch(self) -> None:
        """Interrupt requests that are stuck, show life, and report problems."""
        if not self._sessions:
            return
        keeper, writers = self._sessions
        limit = self._writer.patience if self._may_write else min(self._patience, _ANSWER)
        if self._is_hurried:
            limit = min(limit, _HURRY)
        if self._may_write:
            self._writer.patience = limit
            if writers.waiting >= limit:
                self._writer.end(self._writer.trouble or NO_ANSWER)
        elif writers.waiting >= limit:
            writers.interrupt()
        if keeper.waiting >= limit:
            keeper.interrupt()
        if self._is_active:
            self._live()
        self._check_health()

    def _check_health(self) -> None:
        """Log a new problem, or the end of one."""
        problem = self._trouble or self._refusal
        if self._is_active:
            problem = self._writer.trouble or problem
        if not problem and any(each.waiting >= _SLOW for each in self._sessions):
            problem = NO_ANSWER
        if problem and problem != self._problem:
            self._log.warn("JetStream{shard}: {problem}", shard=self._label, problem=problem)
            self._reported = ""
        elif self._problem and not problem:
            self._report("the database is usable again")
        self._problem = problem

    def problems(self) -> Sequence[StoreProblem]:
        """Return why this server cannot use the database. The open store reports its own
        problems."""
        return [StoreProblem(self._problem)] if self._problem else []

    def hurry(self) -> None:
        """Wait only briefly for a database that does not answer."""
        self._is_hurried = True

    @property
    def _label(self) -> str:
        number, total, _ = self._shard
        return f" (shard {number + 1} of {total})" if total > 1 else ""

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
            if not self._stopping:
                # first, so that a server that starts knows the failure
                acquired.errback(error)
            self._settle()
            return
        if store is not None and self._stopping:
            await store.close()
            await self._release()
        elif store is not None:
            self._hand_over(acquired, store)
            self._settle()
            if self._is_active:
                self._begin_to_show()
                # the keys of a new store, and the proof that this server can write
                self._sessions[1].in_thread(self._flush)

    def _hand_over(self, acquired: Deferred[IStore], store: IStore) -> None:
        """Let JetStream recover the streams.

        That may block the reactor for longer than ``takeover``, and the next server would fare no
        better. So a thread shows meanwhile that this server lives.
        """
        recovered = Event()
        active = [(each._sessions[0], each._writer) for each in self.neighbours if each._is_active]
        OwnedThread(target=self._show_opening, args=(active, recovered)).start()
        try:
            acquired.callback(store)
        finally:
            recovered.set()

    def _show_opening(self, active: Sequence[tuple[Sessions, FencedWriter]], end: Event) -> None:
        while not end.wait(LIFE):
            for keeper, writer in active:
                began = self._seconds()
                # the next sign of life reports the trouble
                with suppress(StoreFailed):
                    if keeper.use(tables.show_opening, writer.epoch):
                        writer.contact = began

    def _flush(self) -> None:
        # the writer knows the failure
        with suppress(OSError):
            self._disk.flush()

    async def _wait(self) -> IStore | None:
        """Copy the files until this server can take over; return ``None`` if it stops."""
        if not self._sessions:
            self._open_directory()
            self._sessions = [self._connect(1), self._connect(_WRITERS)]
            self._watching.start(LIFE, now=False)
        keeper = self._sessions[0]
        try:
            await keeper.in_thread(self._copy.clear)
        except OSError as error:
            raise StoreFailed(f"cannot use {self._directory}: {error}") from error
        while not self._stopping:
            try:
                claimed = await self._claim(keeper)
            except Unusable:
                raise
            except StoreFailed as error:
                if self._stopping:
                    break
                self._trouble = f"no streams yet: {error}"
                self._check_health()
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
        self.vacant = row.ended or not row.server or row.life <= 0
        if not self.vacant and self._life[0] == row.epoch and self._life[2] != row.life:
            # that the database can be read does not show that it commits
            self._trouble = self._refusal = ""
        if self._is_free(row) and not self._stopping:
            # first: a published table without a key cannot be updated
            await keeper.run(self._primary_keys.add)
            epoch = await keeper.run(tables.claim, row, self._server)
            if not epoch:
                return None
            balance.seen(number, self._server)
            # until the streams are open, and again when this server has lost them
            self.vacant = True
            # a thread may still work on the files of an earlier turn
            root = f"{self._directory}/files/{epoch:x}"
            return _Claimed(epoch, row.change, root, await keeper.run(self._arrange, root))
        if not row.ended:
            if not self._problem:
                active = unquote(row.server or row.wish)
                self._report(f"{active} has the streams, and this server waits")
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
        except OSError as error:
            raise StoreFailed(f"cannot open {path}: {error.strerror}") from error
        try:
            disk.lock(self._lock)
        except OSError as error:
            raise lock_failed(self._directory, error) from error

    def _look(self, connection: Connection[Any]) -> WriterRow:
        if not self._has_tables:
            catalog.check_shards(connection, self._shard.total)
            tables.create_tables(connection)
            self._has_tables = True
        keeper = self._sessions[0]
        if connection is not self._identified:
            self.identity = keeper.access.schema.identify(connection)
            self._identified = connection
        try:
            return self._copy.follow(connection, self._has_copied)
        except OSError as error:
            raise StoreFailed(f"cannot copy the streams: {error}") from error

    def _has_copied(self) -> None:
        if self._stopping:
            raise StoreFailed("the server stops")
        self._sessions[0].progress()

    def _arrange(self, connection: Connection[Any], root: str) -> dict[int, FileName]:
        try:
            return self._copy.arrange(connection, root, self._sessions[0].progress)
        except OSError as error:
            # the end of the session lets another server take over
            connection.close()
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
            self._log.info("JetStream{shard}: {state}", shard=self._label, state=state)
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
        turn = tables.turn_of(epoch)
        # a long turn may have used the numbers of later ones
        first = max([turn << 32, *names]) + 1
        self._disk = disk = DatabaseDisk(root, names, first, self._writer.write)
        try:
            store = DatabaseStore(
                root, self._clock, writers.in_thread, self._sync_interval, disk, self._extras
            )
        except StoreFailed:
            # nothing was written to the database; another server may have the key
            with suppress(StoreFailed):
                await keeper.run(tables.release, epoch)
            raise
        self._lost = Deferred()
        self._is_active = self._may_write = True
        self._trouble = self._refusal = ""
        self._check_health()
        self._report(f"this server has the streams now (turn {turn})")
        return store

    def _live(self) -> None:
        """Show that this server lives, or give up the streams if that has failed for too long."""
        writer = self._writer
        # If nothing has failed or waits, the server itself was too busy. The fence decides then.
        if writer.silent and (self._trouble or not self._shown.called):
            # another server will take over soon
            writer.end(self._trouble or NO_ANSWER)
        if writer.ended:
            self._is_active = self._may_write = False
            # its end is a sign for the other servers
            self._sessions[0].interrupt(writer.ended)
            self._trouble = f"this server has lost the streams: {writer.ended}"
            self._check_health()
            self._lose(writer.ended)
        elif self._shown.called:
            self._begin_to_show()

    def _begin_to_show(self) -> None:
        began = self._seconds()
        self._shown = self._sessions[0].run(self._show_life, self._writer)
        self._shown.addCallbacks(self._has_shown, self._not_shown, callbackArgs=(began,))

    def _lose(self, reason: str) -> None:
        if not self._lost.called:
            self._lost.callback(reason)

    def _has_shown(self, wish: str, began: float) -> None:
        if not self._is_active:
            return
        self._writer.contact = max(began, self._writer.contact)
        self._trouble = ""
        if wish:
            self._report(f"{unquote(wish)} has fewer shards and will take over this one")
            self._lose(f"{unquote(wish)} is taking them over")

    def _not_shown(self, failure: Failure) -> None:
        failure.trap(tables.Superseded, StoreFailed)
        if not self._is_active:
            return
        if isinstance(failure.value, tables.Superseded):
            self._writer.end(failure.value.reason)
        else:
            self._trouble = failure.getErrorMessage()

    def _show_life(self, connection: Connection[Any], writer: FencedWriter) -> str:
        if self._session != (connection, writer.epoch):
            tables.hold_session(connection, writer.epoch)
        self._session = connection, writer.epoch
        self._primary_keys.add(connection)
        return tables.show_life(connection, writer.epoch, writer.last)

    def lost(self) -> Deferred[str]:
        """Fires with the reason when this server has lost the streams."""
        return self._lost

    # the catalog

    def read_catalog(self, version: int) -> Deferred[CatalogPage]:
        """Return the changes since a version."""
        return self._sessions[0].run(self._read_catalog, version).addBoth(self._has_read)

    def _read_catalog(self, connection: Connection[Any], version: int) -> CatalogPage:
        if self._catalog is None or self._catalog[0] is not connection:
            # after a failover, the same version may be another catalog
            version = -1
        codec = self._codec(connection)
        page = catalog.read_catalog(connection, version, codec)
        self._catalog = connection, codec
        return page

    def _codec(self, connection: Connection[Any]) -> RowCodec:
        if self._catalog is not None and self._catalog[0] is connection:
            return self._catalog[1]
        return catalog.open_catalog(connection, self._key_files)

    def _has_read(self, result: CatalogPage | Failure) -> CatalogPage | Failure:
        if self._is_active:
            failed = isinstance(result, Failure) and result.getErrorMessage()
            self._refusal = f"cannot read the catalog: {failed}" if failed else ""
        return result

    def write_catalog(self, version: int, records: Sequence[CatalogRecord]) -> Deferred[bool]:
        """Write records of this shard, unless there is a later version."""
        return self._sessions[0].run(self._write_catalog, self._writer.epoch, version, records)

    def _write_catalog(
        self,
        connection: Connection[Any],
        epoch: int,
        version: int,
        records: Sequence[CatalogRecord],
    ) -> bool:
        codec, number = self._codec(connection), self._shard.number
        return catalog.write_catalog(connection, epoch, number, version, records, codec)

    # the end

    def release(self) -> Deferred[None]:
        """Let another server have the streams, if this one still has them."""
        return ensureDeferred(self._release())

    async def _release(self) -> None:
        if not self._is_active:
            return
        self._is_active = False
        keeper, writers = self._sessions
        try:
            await writers.in_thread(self._disk.flush)
            await keeper.run(tables.release, self._writer.epoch)
        except (OSError, StoreFailed) as error:
            # another server notices the silence
            self._log.warn("JetStream: cannot release the streams: {error}", error=str(error))
            keeper.interrupt(str(error))
        self._may_write = False

    def close(self) -> Deferred[None]:
        """End ``acquire``, and release all resources."""
        return ensureDeferred(self._close())

    async def _close(self) -> None:
        self._stopping = self._is_hurried = True
        await self._acquiring
        if self._watching.running:
            self._watching.stop()
        sessions, self._sessions = self._sessions, []
        for each in sessions:
            each.close()
        if self._lock >= 0:
            Disk().unlock(self._lock)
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
        given = connection_options(options["url"], takeover)
        connect = partial(Sessions, clock, given, access=DatabaseAccess(given, takeover))
        own, rest = f"{directory}/postgresql", (takeover, sync_interval, extras)
        if shards == 1:
            return [PostgresqlStreams(own, clock, server, connect, *rest)]
        balance = Balance(tables.storable(server))
        stores = [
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
        for each in stores:
            each.neighbours = stores
        return stores
