"""The catalog with the streams of all shards."""

from __future__ import annotations

from collections import Counter

import pytest

from pubsub.jetstream.lifecycle.members import INTERVAL
from pubsub.jetstream.shards.catalog import Shards
from pubsub.steps import Steps, complete
from pubsub.store_interfaces import CatalogRecord, StoreFailed
from tests.jetstream.shards.database import Database, Shard, ShardedWorld


def test_streams_are_distributed_over_the_shards() -> None:
    database = Database(4)
    shards = Shards([Shard(database, n, "one") for n in range(4)], database.clock)
    found = Counter(shards.shard_of("A", f"stream{number}") for number in range(1000))
    assert sorted(found) == [0, 1, 2, 3]
    assert min(found.values()) > 150
    # all versions of the server have to find the same shard
    assert [shards.shard_of("A", name) for name in ("S", "T", "ORDERS", "é")] == [1, 2, 1, 1]


def test_server_reads_only_changes() -> None:
    database = Database()
    one, two = ShardedWorld(database, "one", 0), ShardedWorld(database, "two", 1)
    for name in "ABC":
        one.stream(name)
    two.request("STREAM.DELETE.B")
    one.request("STREAM.UPDATE.C", {"name": "C", "subjects": ["other"]})
    for world in (one, two):
        complete(_without_waiting(world.shards.refresh()))
        known = world.shards.known("A")
        assert sorted(known.configs) == ["A", "C"]
        assert known.subjects.selecting("other") == {"C"}
        assert known.subjects.selecting("C.x") == set()
    assert two.shards.known("none").configs == {}


def test_change_is_repeated_until_it_has_the_latest_version() -> None:
    """Two servers create streams at the same time, and both succeed."""
    database = Database()
    one, two = ShardedWorld(database, "one", 0), ShardedWorld(database, "two", 1)
    names = [f"stream{number}" for number in range(20)]
    answers = [world.begin(f"$JS.API.STREAM.CREATE.{name}", b'{"name":"%s"}' % name.encode())
               for world, name in zip([one, two] * 10, names, strict=True)]  # fmt: skip
    one.advance()
    assert all("error" not in answer.json for (answer,) in answers)
    assert sorted(database.catalog()) == sorted(names)


def test_catalog_is_corrected_after_a_takeover() -> None:
    database = Database(1)
    one = ShardedWorld(database, "one", 0)
    for name in "ABC":
        one.stream(name)
    # the server failed between the change of a stream and that of the catalog
    ghost = CatalogRecord("A", "GHOST", 0, b'{"name":"GHOST","subjects":["free"]}')
    database.records["A", "GHOST"] = database.version, ghost
    del database.records["A", "B"]
    database.records["A", "C"] = 1, ghost._replace(stream="C")
    one.leave(0)
    two = ShardedWorld(database, "two")
    database.unreachable = True
    two.take(0)
    two.advance(1)
    assert "GHOST" in database.catalog()
    assert two.refused("STREAM.NAMES") == 10008
    database.unreachable = False
    two.advance(1)
    assert sorted(database.catalog()) == ["A", "B", "C"]
    two.stream("D", "free")
    config = {"name": "E", "subjects": ["C.other"]}
    assert two.refused("STREAM.CREATE.E", config) == 10065


@pytest.mark.parametrize("fault", ["refuses_writes", "loses_answers"])
def test_catalog_is_corrected_after_writes_that_have_failed(fault: str) -> None:
    database = Database(1)
    one = ShardedWorld(database, "one", 0)
    for name in "AB":
        one.stream(name)
    setattr(database, fault, True)
    assert one.refused("STREAM.CREATE.C", {"name": "C", "subjects": ["free"]}) == 10008
    assert one.refused("STREAM.UPDATE.A", {"name": "A", "subjects": ["unused"]}) == 10008
    assert one.refused("STREAM.DELETE.B") == 10008
    setattr(database, fault, False)
    one.advance(INTERVAL)
    assert one.request("STREAM.NAMES")["streams"] == ["A"]
    one.stream("D", "free")
    one.stream("E", "unused")
    assert one.refused("STREAM.CREATE.F", {"name": "F", "subjects": ["A.x"]}) == 10065


def test_server_without_shards_cannot_read_the_catalog() -> None:
    database = Database()
    shards = Shards([Shard(database, n, "one") for n in range(2)], database.clock)
    with pytest.raises(StoreFailed, match="has lost the streams"):
        complete(_without_waiting(shards.refresh()))


def _without_waiting(steps: Steps[None]) -> Steps[None]:
    """The same steps, if everything that they wait for has happened already."""
    for _ in steps:
        yield


def test_permissions_cover_the_streams_of_other_servers() -> None:
    database = Database()
    one, two = ShardedWorld(database, "one", 0), ShardedWorld(database, "two", 1)
    stored = [each.jetstream._outlines._outlines.stored("A") for each in (one, two)]
    for change, expected in ((one.stream, True), (lambda: one.request("STREAM.DELETE.S"), False)):
        change()
        for world in (one, two):
            complete(_without_waiting(world.shards.refresh()))
        assert [each.includes(b"S.a") for each in stored] == [expected] * 2
