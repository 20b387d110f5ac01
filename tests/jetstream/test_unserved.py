"""A stored stream that does not run keeps its name and its messages, and says why."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import Any

import pytest
from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.task import Clock
from zope.interface import implementer

from pubsub.errors import AccountEnded, CredentialsError
from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.memory import MemoryStore
from pubsub.jetstream.store.sqlite.store import SqliteBackend
from pubsub.jetstream.streams.config import FILE
from pubsub.store_interfaces import IReportingStore, IStore, IStreamStore, StoreProblem
from pubsub.values.jetstream import NO_LIMITS, JetStreamLimits
from tests.jetstream import world as worlds
from tests.jetstream.failed_operations import give
from tests.jetstream.store.stores import Threads
from tests.jetstream.world import World, file_store
from tests.support.disk import TestDisk

OFFLINE, NOT_ENABLED = 10194, 10039
Files = Callable[[Clock], IStore]


@pytest.fixture(params=["file", "sqlite"])
def files(request: pytest.FixtureRequest, tmp_path: Path, backend: None) -> Files:
    """Opens the same store again and again."""
    if request.param == "sqlite":
        return lambda clock: SqliteBackend().open(str(tmp_path), clock, Threads(clock))
    disk = TestDisk()
    return lambda clock: FileStore("/store", clock, Threads(clock), disk=disk)


def fill(world: World, **config: Any) -> None:
    """Three messages, of which a consumer has acknowledged one and received another."""
    world.stream(**config)
    world.consumer()
    for number in range(3):
        world.publish("S.a", b"%d" % number, f"Nats-Msg-Id: {number}")
    world.send(world.pull()[0].reply)
    world.pull()


def assert_whole(world: World) -> None:
    info = world.request("CONSUMER.INFO.S.c")
    assert (info["ack_floor"]["stream_seq"], info["num_ack_pending"]) == (1, 1)
    assert world.pull()[0].payload == b"2"
    assert world.publish("S.a", b"", "Nats-Msg-Id: 1")["duplicate"]
    assert world.publish("S.a")["seq"] == 4
    state = world.request("STREAM.INFO.S")["state"]
    assert state["messages"] == 4
    assert sum(world.jetstream.usage.stored.values()) == state["bytes"]


@pytest.mark.parametrize("storage", ["file", "memory"])
def test_streams_stop_without_jetstream_and_come_back_with_it(files: Files, storage: str) -> None:
    world = World(files=files)
    fill(world, storage=storage, max_bytes=10_000)
    used = dict(world.jetstream.usage.stored)
    give(world, None)
    world.advance()
    assert world.refused("STREAM.INFO.S") == NOT_ENABLED
    assert world.refused("STREAM.CREATE.T", {"name": "T"}) == NOT_ENABLED
    assert world.send("S.a") == []
    assert world.jetstream.usage.stored == used
    assert world.jetstream.problems() == []
    give(world, NO_LIMITS)
    assert_whole(world)
    assert world.jetstream.usage.reserved[storage] == 10_000
    world.close()


def test_push_consumers_and_mirrors_go_on_when_jetstream_is_back(files: Files) -> None:
    world = World(files=files)
    world.stream()
    world.request("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S"}})
    pushed = world.listen("deliver")
    world.consumer(deliver_subject="deliver", ack_policy="none")
    world.publish("S.a", b"before")
    world.advance(1)
    give(world, None)
    world.advance(60)
    give(world, NO_LIMITS)
    world.publish("S.a", b"after")
    for _ in range(5):
        world.advance(1)
    assert [message.payload for message in pushed] == [b"before", b"after"]
    assert world.request("STREAM.INFO.M")["state"]["messages"] == 2
    world.close()


def test_a_message_on_its_way_to_the_disk_is_acknowledged_and_kept(files: Files) -> None:
    world = World(files=files)
    world.stream()
    answers = world.begin("S.a", b"late")
    world.router.flush()
    give(world, None)
    # before the commit has ended
    give(world, NO_LIMITS)
    created = world.begin("$JS.API.STREAM.CREATE.S", b'{"name":"S"}')
    world.advance()
    assert [answer.json["seq"] for answer in answers] == [1]
    assert "error" in created[0].json
    assert world.publish("S.a")["seq"] == 2
    world.close()
    assert World(files=files).request("STREAM.INFO.S")["state"]["messages"] == 2


@pytest.mark.parametrize("turns", range(8))
def test_each_request_in_flight_gets_one_answer_when_jetstream_is_taken_away(
    files: Files, monkeypatch: pytest.MonkeyPatch, turns: int
) -> None:
    monkeypatch.setattr("pubsub.steps.TURN", 0)
    world = World(files=files)
    fill(world)
    world.stream("D")
    answers = [
        world.begin("$JS.API.STREAM.CREATE.T", b'{"name":"T"}'),
        world.begin("$JS.API.STREAM.UPDATE.S", b'{"name":"S","subjects":["S.>","U"]}'),
        world.begin("$JS.API.STREAM.DELETE.D"),
    ]
    for _ in range(turns):
        world.turn()
    give(world, None)
    for _ in range(5):
        world.advance()
    assert [len(each) for each in answers] == [1, 1, 1]
    assert world.send("T") == world.send("S.a") == []
    give(world, NO_LIMITS)
    names = world.request("STREAM.NAMES")["streams"]
    assert "T" in names or "error" in answers[0][0].json
    assert "D" not in names or "error" in answers[2][0].json
    assert_whole(world)
    world.close()


def test_the_server_stops_while_streams_are_stopping(files: Files) -> None:
    world = World(files=files)
    world.stream()
    answers = world.begin("S.a")
    world.router.flush()
    give(world, None)
    world.close()
    assert answers[0].json["seq"] == 1
    assert World(files=files).request("STREAM.INFO.S")["state"]["messages"] == 1


def test_streams_wait_at_the_start_until_their_account_has_jetstream(files: Files) -> None:
    world = World(files=files)
    fill(world)
    world.close()
    World(files=files, limits=None).close()
    world = World(files=files, limits=None)
    assert world.jetstream.usage.stored[FILE] > 0
    give(world, NO_LIMITS)
    assert_whole(world)
    world.close()


def test_streams_of_an_unknown_account_are_a_problem_until_they_are_purged(files: Files) -> None:
    world = World(files=files)
    fill(world)
    world.close()
    world = World(accounts=(), files=files)
    (problem,) = world.jetstream.problems()
    assert (problem.account, problem.stream) == ("A", "")
    assert world.request("ACCOUNT.PURGE.A", account="SYS")["initiated"]
    assert world.jetstream.problems() == []
    assert world.jetstream.usage.stored[FILE] == 0
    world.close()
    assert World(files=files).request("STREAM.NAMES")["total"] == 0


@pytest.mark.parametrize(
    ("error", "healthy"), [(CredentialsError("no route"), False), (AccountEnded("expired"), True)]
)
def test_an_account_is_fetched_until_the_resolver_has_it(
    monkeypatch: pytest.MonkeyPatch, error: Exception, healthy: bool
) -> None:
    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    fill(world)
    world.close()
    attempts: list[str] = []

    def missing(_: object, name: str) -> Deferred[Any]:
        attempts.append(name)
        if len(attempts) < 4:
            return fail(error)
        world.accounts.add(name)
        return succeed(None)

    monkeypatch.setattr(worlds._Accounts, "missing", missing)
    world = World(accounts=(), files=lambda clock: file_store(clock, disk))
    assert [str(error) in each.text for each in world.jetstream.problems()] == [True] * (
        not healthy
    )
    for _ in range(4):
        world.advance(1)
    assert world.jetstream.problems() == []
    assert_whole(world)
    world.advance(100)
    assert attempts == ["A"] * 4


def _stream_record(**changes: Any) -> Callable[[IStreamStore], None]:
    return lambda store: store.update(json.dumps(json.loads(store.config) | changes).encode())


UNREADABLE: dict[str, Callable[[IStreamStore], object]] = {
    "not JSON": lambda store: store.update(b"{"),
    "an unknown policy": _stream_record(retention="forever"),
    "another name": _stream_record(name="T"),
    "a newer API level": _stream_record(metadata={"_nats.req.level": "99"}),
    "a consumer that is not JSON": lambda store: store.add_consumer("bad", b"{"),
}


@pytest.mark.parametrize("fault", UNREADABLE)
def test_a_stream_with_an_unreadable_configuration_is_offline(files: Files, fault: str) -> None:
    world = World(files=files)
    fill(world)
    world.stream("OTHER")
    store = world.jetstream.accounts["A"].find("S").stream.store
    UNREADABLE[fault](store)
    world.close()

    world = World(files=files, limits=JetStreamLimits(max_streams=2))
    (problem,) = world.jetstream.problems()
    assert problem[1:] == ("A", "S", True)
    for api, body in (
        ("STREAM.INFO.S", None),
        ("STREAM.CREATE.S", {"name": "S"}),
        ("STREAM.UPDATE.S", {"name": "S"}),
        ("CONSUMER.INFO.S.c", None),
    ):
        error = world.request(api, body)["error"]
        assert (error["err_code"], error["description"]) == (
            OFFLINE,
            f"stream is offline: {problem.text}",
        )
    assert world.refused("STREAM.RESTORE.S", {"config": {"name": "S"}}) == 10130
    assert world.refused("STREAM.CREATE.T", {"name": "T"}) == 10027
    assert world.send("S.a") == []
    assert world.request("STREAM.NAMES")["streams"] == ["OTHER", "S"]
    assert world.request("STREAM.LIST")["missing"] == ["S"]
    assert world.publish("OTHER.a")["seq"] == 1

    assert world.request("STREAM.DELETE.S")["success"]
    assert world.jetstream.problems() == []
    world.stream()
    assert world.publish("S.a")["seq"] == 1
    world.close()


@implementer(IReportingStore)
class Reporting(MemoryStore):
    """A store that cannot open S."""

    def recover(self) -> Iterable[tuple[str, IStreamStore]]:
        return ()

    def problems(self) -> Sequence[StoreProblem]:
        return [StoreProblem("format 9 needs a newer version", "A", "S", unopened=True)]


def test_a_stream_that_its_store_cannot_open_keeps_its_name() -> None:
    world = World(files=lambda clock: Reporting())
    assert world.jetstream.closed == [("A", "S", "format 9 needs a newer version")]
    for storage in ("file", "memory"):
        error = world.request("STREAM.CREATE.S", {"name": "S", "storage": storage})["error"]
        assert error["description"] == "stream is offline: format 9 needs a newer version"
    assert world.refused("STREAM.DELETE.S") == OFFLINE
    assert world.refused("ACCOUNT.PURGE.A", account="SYS") == OFFLINE
    give(world, None)
    assert world.refused("ACCOUNT.PURGE.A", account="SYS") == OFFLINE
    give(world, NO_LIMITS)
    assert world.refused("STREAM.INFO.S") == OFFLINE
