"""A database with shards in memory, and the servers that share it."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from twisted.internet.defer import Deferred, fail, succeed
from zope.interface import implementer

from pubsub.interfaces import IRouter, RouterSettings
from pubsub.jetstream.shards.catalog import Shards
from pubsub.router.python.backend import PythonBackend
from pubsub.store_interfaces import CatalogPage, CatalogRecord, IShard, IStore, StoreFailed
from tests.jetstream.world import SlowClock, World, file_store
from tests.support.disk import TestDisk

__all__ = ["Database", "Shard", "ShardedWorld"]


class Database:
    """What all servers see.

    :ivar records: the catalog, with the version of each record.
    """

    def __init__(self, shards: int = 2) -> None:
        self.disks = [TestDisk() for _ in range(shards)]
        self.records: dict[tuple[str, str], tuple[int, CatalogRecord]] = {}
        self.version = 0
        #: the name of the server that has a shard; ``""`` if there is none
        self.servers = [""] * shards
        self.unreachable = False
        #: whether writes fail, and whether they have an effect nevertheless
        self.refuses_writes = self.loses_answers = False
        self.worlds = 0
        self.clock = SlowClock()
        self.router: IRouter = PythonBackend().create(RouterSettings())

    def catalog(self) -> dict[str, int]:
        """The existing streams and their shards."""
        found = [record for _, record in self.records.values() if record.config]
        return {record.stream: record.shard for record in found}


@implementer(IShard)
class Shard:
    """A shard as one server sees it. The tests decide which server has it."""

    def __init__(self, database: Database, number: int, server: str) -> None:
        self._database = database
        self._number = number
        self._server = server

    @property
    def vacant(self) -> bool:
        return not self._database.servers[self._number]

    def read_catalog(self, version: int) -> Deferred[CatalogPage]:
        database = self._database
        if database.unreachable:
            return fail(StoreFailed("the database is unreachable"))
        found = [each for written, each in database.records.values() if written > version]
        return succeed(CatalogPage("test", database.version, version < 0, found))

    def write_catalog(self, version: int, records: Sequence[CatalogRecord]) -> Deferred[bool]:
        database = self._database
        if database.servers[self._number] != self._server:
            return fail(StoreFailed("another server has taken over the stream"))
        if database.refuses_writes:
            return fail(StoreFailed("the database is full"))
        if version != database.version:
            return succeed(False)
        database.version += 1
        for record in records:
            assert record.shard == self._number
            database.records[record.account, record.stream] = database.version, record
        return fail(StoreFailed("no answer")) if database.loses_answers else succeed(True)

    def acquire(self) -> Deferred[IStore]:
        raise NotImplementedError

    settled = lost = release = close = acquire


class ShardedWorld(World):
    """A server that shares a database. Its clients are connected to it, but the router of all
    servers is the same, as if they were a cluster."""

    def __init__(self, database: Database, name: str, *shards: int, **options: Any) -> None:
        self.server_name = name
        self.database = database
        count = len(database.disks)
        self.shards = Shards([Shard(database, n, name) for n in range(count)], database.clock)
        super().__init__(
            router=database.router, shards=self.shards, clock=database.clock, **options
        )
        # their clients must not have the same inboxes
        self._inboxes = database.worlds = database.worlds + 1000
        for number in shards:
            self.take(number)

    def take(self, number: int) -> None:
        """Give this server a shard."""
        self.database.servers[number] = self.server_name
        store = file_store(self.clock, self.database.disks[number])
        self.jetstream.add_shard(number, store)
        self.advance()

    def leave(self, number: int) -> None:
        """Take a shard away from this server, as another one will have it."""
        done: list[object] = []
        self.jetstream.remove_shard(number).addCallback(done.append)
        self.advance()
        assert done
        self.database.servers[number] = ""
