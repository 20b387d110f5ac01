"""JetStream as a whole: accounts, recovery, and the interfaces between its packages."""

from __future__ import annotations

import errno
from collections.abc import Callable
from pathlib import Path
from random import Random

import pytest
from twisted.internet.defer import Deferred, succeed
from zope.interface.verify import verifyObject

from pubsub import steps
from pubsub.interfaces import ISubscriptionListener
from pubsub.jetstream.backups.filling import INCOMPLETE
from pubsub.jetstream.interfaces import (
    IAdvisories,
    IStreamAccount,
    IStreamObserver,
    IStreamReader,
)
from pubsub.jetstream.store.files.store import FileBackend, FileStore
from pubsub.jetstream.streams import ids
from pubsub.jetstream.streams.config import StreamConfig
from pubsub.router_interfaces import IOutlet
from pubsub.values.jetstream import JetStreamLimits
from tests.jetstream.world import World, file_store
from tests.support.disk import TestDisk


def test_the_contracts_are_kept(world: World) -> None:
    world.stream()
    world.consumer()
    account = world.jetstream.accounts["A"]
    assert verifyObject(ISubscriptionListener, world.jetstream)
    assert verifyObject(IStreamAccount, account)
    assert verifyObject(IStreamReader, account.find("S").consumers["c"])
    cursor = account.find("S").consumers["c"].sender.cursor
    assert verifyObject(IStreamObserver, cursor)
    assert verifyObject(IOutlet, account.client)
    assert verifyObject(IAdvisories, account.advisories)


def _in_thread(function: Callable[..., object], *arguments: object) -> Deferred[object]:
    return succeed(function(*arguments))


def test_streams_and_consumers_are_restored_after_a_restart(tmp_path: Path) -> None:
    def start() -> World:
        return World(files=lambda clock: FileBackend().open(str(tmp_path), clock, _in_thread))

    world = start()
    world.stream()
    for number in range(3):
        assert world.publish("S.a", b"%d" % number)["seq"] == number + 1
    world.consumer()
    (message,) = world.pull()
    world.send(message.reply)
    world.close()

    world = start()
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 3
    info = world.request("CONSUMER.INFO.S.c")
    assert (info["ack_floor"]["stream_seq"], info["num_pending"]) == (1, 2)
    assert world.pull()[0].payload == b"1"
    assert world.publish("S.a")["seq"] == 4
    world.close()


def test_a_stream_whose_restore_was_interrupted_is_removed(tmp_path: Path) -> None:
    def start() -> World:
        return World(files=lambda clock: FileBackend().open(str(tmp_path), clock, _in_thread))

    world = start()
    store = world.jetstream.accounts["A"].create_store(StreamConfig(name="S"), INCOMPLETE, 1)
    store.append(1, b"s", b"", b"")
    store.commit()
    world.close()
    world = start()
    assert world.refused("STREAM.INFO.S") == 10059
    world.stream()
    world.close()
    assert len(list((tmp_path / "streams/A").iterdir())) == 1


def test_limits_are_kept_after_a_crash(tmp_path: Path) -> None:
    """The last messages are on disk, but not the removal of those that they replaced."""

    def start() -> World:
        return World(files=lambda clock: FileBackend().open(str(tmp_path), clock, _in_thread))

    world = start()
    world.stream("S", max_msgs=2)
    world.stream("T", max_msgs_per_subject=1)
    world.stream("U", max_msgs_per_subject=2)
    for name in "STU":
        store = world.jetstream.accounts["A"].find(name).stream.store
        for _ in range(3):
            store.append(world.now(), b"%s.a" % name.encode(), b"", b"")
        store.append(world.now(), b"%s.b" % name.encode(), b"", b"")
    world.close()

    world = start()
    left = [world.request(f"STREAM.INFO.{name}")["state"]["messages"] for name in "STU"]
    assert left == [2, 2, 3]
    world.close()


def test_after_the_end_requests_have_no_responders(world: World) -> None:
    assert world.send("$JS.API.INFO")
    world.jetstream.close()
    assert world.send("$JS.API.INFO") == []


def test_account_without_jetstream_gets_an_error() -> None:
    world = World(accounts=("A",), limits=None)
    (answer,) = world.send("$JS.API.STREAM.NAMES")
    assert answer.json == {
        "type": "io.nats.jetstream.api.v1.stream_names_response",
        "error": {
            "code": 503,
            "err_code": 10039,
            "description": "JetStream not enabled for account",
        },
        "total": 0,
        "offset": 0,
        "limit": 0,
        "streams": None,
    }
    assert world.send("$JS.API.STREAM.nonsense") == []


def test_a_leaf_node_may_have_the_streams_of_an_account_without_jetstream() -> None:
    world = World(accounts=("A",), limits=None)
    world.accounts.leafs = 1
    assert world.send("$JS.API.INFO") == []


def test_an_account_gets_other_limits() -> None:
    world = World(limits=None)
    world.limits = JetStreamLimits(max_storage=1000, max_streams=1)
    world.jetstream.account_changed("A")
    world.stream(max_bytes=1000)
    assert world.refused("STREAM.CREATE.T", {"name": "T"}) == 10027
    world.limits = JetStreamLimits(max_storage=2000)
    world.jetstream.account_changed("A")
    world.stream("T", max_bytes=1000)
    assert world.refused("STREAM.CREATE.U", {"name": "U", "max_bytes": 1}) == 10047


def test_ids_of_messages_are_known_after_a_restart(tmp_path: Path) -> None:
    def start() -> World:
        return World(files=lambda clock: FileBackend().open(str(tmp_path), clock, _in_thread))

    world = start()
    world.stream()
    for name in "ab":
        assert "duplicate" not in world.publish("S.a", b"", f"Nats-Msg-Id: {name}")
    world.close()

    world = start()
    assert world.publish("S.a", b"", "Nats-Msg-Id: c")["seq"] == 3
    for seq, name in enumerate("abc", 1):
        answer = world.publish("S.a", b"", f"Nats-Msg-Id: {name}")
        assert (answer["seq"], answer["duplicate"]) == (seq, True)
    assert world.publish("S.a", b"", "Nats-Expected-Last-Msg-Id: c")["seq"] == 4
    world.close()

    world = start()
    assert world.publish("S.a", b"", "Nats-Expected-Last-Msg-Id: c")["error"]["err_code"] == 10070
    world.close()


def test_one_id_may_have_several_messages_in_the_window_after_a_restart(tmp_path: Path) -> None:
    """If the window was shorter when they were published."""

    def start() -> World:
        return World(files=lambda clock: FileBackend().open(str(tmp_path), clock, _in_thread))

    world = start()
    world.stream(duplicate_window=10**9)
    for seq in 1, 2:
        assert world.publish("S.a", b"", "Nats-Msg-Id: a")["seq"] == seq
        world.advance(1)
    update = {"name": "S", "subjects": ["S.>"], "duplicate_window": 60 * 10**9}
    assert "error" not in world.request("STREAM.UPDATE.S", update)
    world.close()

    world = start()
    assert world.publish("S.a", b"", "Nats-Msg-Id: a")["seq"] == 2
    world.advance(70)
    for duplicate in False, True:
        answer = world.publish("S.a", b"", "Nats-Msg-Id: a")
        assert answer == {"stream": "S", "seq": 3} | ({"duplicate": True} if duplicate else {})
    world.close()


def test_messages_wait_until_the_ids_of_older_ones_are_read(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def start() -> World:
        return World(files=lambda clock: FileBackend().open(str(tmp_path), clock, _in_thread))

    world = start()
    world.stream()
    for number in range(40):
        world.publish("S.a", b"", f"Nats-Msg-Id: {number}")
    world.close()

    monkeypatch.setattr(steps, "TURN", 0.0)
    monkeypatch.setattr(ids, "_SHORT", 1)
    world = start()
    answers = [
        world.begin("S.a", b"", [f"Nats-Msg-Id: {name}"] if name else [])
        for name in ("39", "", "new", "new")
    ]
    world.turn()
    answers.append(world.begin("S.a", b""))
    world.turn()
    assert answers == [[]] * 5
    world.advance()
    assert [answer[0].json["seq"] for answer in answers] == [40, 41, 42, 42, 43]
    assert [answer[0].json.get("duplicate", False) for answer in answers] == [
        True, False, False, True, False,
    ]  # fmt: skip
    world.close()


def test_consumer_is_not_created_when_the_disk_is_full() -> None:
    disk = TestDisk()
    world = World(files=lambda clock: FileStore("/store", clock, _in_thread, disk=disk))
    world.stream()
    request = {"stream_name": "S", "config": {"durable_name": "c", "ack_policy": "explicit"}}
    disk.free = 0
    assert world.refused("CONSUMER.DURABLE.CREATE.S.c", request) == 10023
    disk.free = 2**40
    assert world.refused("CONSUMER.INFO.S.c") == 10014
    assert "error" not in world.request("CONSUMER.DURABLE.CREATE.S.c", request)
    assert world.request("CONSUMER.INFO.S.c")["name"] == "c"
    world.close()


def test_stream_whose_files_cannot_be_removed_is_reported() -> None:
    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    world.stream()

    def fail(name: str, path: str) -> None:
        if name in ("rename", "make_directory"):
            raise OSError(errno.EIO, "Input/output error")

    disk.on_call = fail
    answer = world.request("STREAM.DELETE.S")
    assert answer["error"]["err_code"] == 10077
    assert answer["error"]["description"].endswith(": Input/output error")
    assert world.publish("S.a")["seq"] == 1


def test_ids_of_removed_messages_are_known_after_a_refused_message() -> None:
    disk = TestDisk()
    world = World(files=lambda clock: FileStore("/store", clock, _in_thread, disk=disk))
    world.stream()
    assert world.publish("S.a", b"", "Nats-Msg-Id: a")["seq"] == 1
    world.request("STREAM.MSG.DELETE.S", {"seq": 1})
    disk.free = 0
    assert "error" in world.publish("S.a", b"", "Nats-Msg-Id: b")
    disk.free = 2**40
    assert world.publish("S.a", b"", "Nats-Msg-Id: a")["duplicate"]
    assert "duplicate" not in world.publish("S.a", b"", "Nats-Msg-Id: b")
    world.close()


def test_stream_that_a_full_disk_refused_is_on_disk_when_it_is_made_again() -> None:
    disk = TestDisk()

    def start() -> World:
        return World(files=lambda clock: FileStore("/store", clock, _in_thread, disk=disk))

    world = start()
    request = {"name": "S", "subjects": ["S.>"]}
    disk.free = 0
    assert world.refused("STREAM.CREATE.S", request) == 10023
    disk.free = 2**40
    assert "error" not in world.request("STREAM.CREATE.S", request)
    disk.crash(Random(1))
    assert start().request("STREAM.INFO.S")["config"]["subjects"] == ["S.>"]


@pytest.mark.parametrize("turns", range(1, 8))
def test_a_crash_deletes_a_stream_with_all_its_consumers_or_not_at_all(
    monkeypatch: pytest.MonkeyPatch, turns: int
) -> None:
    # one step in each turn
    monkeypatch.setattr("pubsub.steps.TURN", 0)
    disk = TestDisk()

    def start() -> World:
        return World(files=lambda clock: FileStore("/store", clock, _in_thread, disk=disk))

    world = start()
    world.stream()
    for name in "abc":
        world.consumer(name)
    world.begin("$JS.API.STREAM.DELETE.S")
    for _ in range(turns):
        # the commit of an acknowledged message makes earlier changes durable
        world.begin("S.a")
        world.turn()
    disk.crash(Random(turns))
    world = start()
    if world.request("STREAM.NAMES")["streams"]:
        assert world.request("CONSUMER.NAMES.S")["consumers"] == ["a", "b", "c"]


@pytest.mark.parametrize("subjects", [2, 30])
@pytest.mark.parametrize("operation", ["write", "sync"])
@pytest.mark.parametrize("number", [1, 3, 4])
def test_purge_is_refused_if_the_disk_refuses_a_part(
    monkeypatch: pytest.MonkeyPatch, subjects: int, operation: str, number: int
) -> None:
    # one step in each turn
    monkeypatch.setattr("pubsub.steps.TURN", 0)
    disk, left = TestDisk(), number
    world = World(files=lambda clock: FileStore("/store", clock, _in_thread, disk=disk))
    world.stream()
    for each in range(1500):
        world.publish(f"S.{each % subjects}", b"")

    def fail(name: str, path: str) -> None:
        nonlocal left
        left -= name == operation
        if name == operation and not left:
            raise OSError(errno.EIO, "Input/output error")

    disk.on_call = fail
    answer = world.begin("$JS.API.STREAM.PURGE.S", b'{"filter":"S.0"}')
    for _ in range(20):
        world.turn()
    messages = world.request("STREAM.INFO.S")["state"]["messages"]
    assert "error" in answer[0].json or messages == 1500 - 1500 // subjects
    assert "error" in answer[0].json or number > 1
