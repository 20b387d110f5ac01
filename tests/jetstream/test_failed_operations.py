"""A request whose file operation fails leaves one state: the one that its answer implies, both
before and after a restart."""

from __future__ import annotations

import errno
import itertools
from pathlib import Path
from random import Random
from typing import Any

import pytest
from twisted.internet.defer import fail, succeed
from twisted.internet.task import Clock

from pubsub.health.conditions import SYNC_FAILED, WRITE_FAILED, classified
from pubsub.jetstream.lifecycle.local import LocalHomes
from pubsub.jetstream.store.files import disk as disks
from pubsub.jetstream.store.files import stream as streams
from pubsub.jetstream.store.files.directories import StreamDirectories
from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.sqlite.store import SqliteStore
from pubsub.jetstream.store.sqlite.transactions import _Writer
from pubsub.store_interfaces import EncryptionKeys, IStore, StoreExtras, StoreFailed
from pubsub.values.jetstream import NO_LIMITS
from tests.jetstream.failed_operations import (
    REQUESTS,
    archive,
    fill,
    give,
    seen,
)
from tests.jetstream.store.stores import Threads
from tests.jetstream.world import World, example_store
from tests.support.disk import TestDisk
from tests.support.failing_disk import AFFECTED, Failing
from tests.support.thorough import THOROUGH


@pytest.fixture(autouse=True)
def _impatient(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(disks, "_ATTEMPTS", 1)


class Server:
    """A server with the stream S, which has a message and a consumer."""

    def __init__(self, kind: str = "plain") -> None:
        self.disk = TestDisk()
        self._extras = StoreExtras(EncryptionKeys("a secret") if kind == "encrypted" else None)
        self.start()
        fill(self.world)
        self.faults = Failing(self.disk, overlay=kind == "overlay")

    def _open(self, clock: Clock) -> IStore:
        self.threads = Threads(clock)
        self.store = FileStore("/store", clock, self.threads, disk=self.disk, extras=self._extras)
        return self.store

    def start(self) -> None:
        self.world = World(files=self._open)

    def ask(self, request: str) -> Any:
        """Make a request. If its answer waits for the end of a shortage, end that."""

        def send(*arguments: Any) -> Any:
            if not (answers := World.send(self.world, *arguments)):
                self.faults.heal()
                self.world.advance(0.25)
            return answers

        self.world.send = send  # type: ignore[assignment,method-assign]
        return REQUESTS[request](self.world)

    def restart(self, how: str = "kill") -> None:
        if how == "stop":
            self.world.close()
        self.disk.crash(Random(self.disk.calls)) if how == "power" else self.disk.kill()
        self.faults.heal()
        self.start()

    def directories(self) -> list[str]:
        # a start removes the directory of an account without streams
        has_account = "A" in self.disk.list("/store/streams")
        return self.disk.list("/store/streams/A") if has_account else []


def check_each_operation(request: str, kind: str, error: str, *, lasts: bool, then: str) -> None:
    server = Server(kind)
    before = seen(server.world)
    assert "error" not in REQUESTS[request](server.world)
    after = seen(server.world)
    assert before != after
    for number in itertools.count(1):
        server = Server(kind)
        server.faults.fail(number, error, lasts=lasts)
        answer = server.ask(request)
        if not server.faults.failed:
            assert number > 2
            return
        case = f"{error} at {number}, {server.faults.failed}, {lasts=}, {then}: {answer}"
        # no time passes, so nothing is retried
        server.faults.heal()
        shown = seen(server.world)
        assert shown == (before if "error" in answer else after), f"wrong answer: {case}"
        if then == "recreate":
            for name in sorted({"S", "N"} - shown.keys()):
                server.world.stream(name)
                assert server.world.publish(f"{name}.a", b"new")["seq"] == 1, case
            shown = seen(server.world)
        elif then == "stop":
            server.world.advance(1)
            # A failed sync or truncation is reported for longer.
            kinds = {classified(each).condition for each in server.store.problems()}
            assert kinds <= {SYNC_FAILED, WRITE_FAILED}, case
            assert len(server.directories()) == len(shown), case
        server.restart(then)
        assert seen(server.world) == shown, f"changed by the restart: {case}"
        assert (len(server.directories()), server.store.problems()) == (len(shown), []), case


KINDS, ENDINGS = ("plain", "encrypted", "overlay"), ("kill", "recreate", "stop", "power")
#: each error once and lasting, with each kind of store and each ending at least once
USUAL = [
    ("EXDEV", False, "encrypted", "kill"),
    ("EXDEV", True, "plain", "recreate"),
    ("EMFILE", False, "overlay", "recreate"),
    ("EMFILE", True, "encrypted", "stop"),
    ("ENOSPC", False, "plain", "power"),
    ("ENOSPC", True, "overlay", "kill"),
]
ALL = [*itertools.product(AFFECTED, (False, True), KINDS, ENDINGS)]


@pytest.mark.parametrize(("error", "lasts", "kind", "then"), ALL if THOROUGH else USUAL)
@pytest.mark.parametrize("name", REQUESTS)
def test_a_failed_file_operation_leaves_one_state(
    name: str, error: str, lasts: bool, kind: str, then: str
) -> None:
    check_each_operation(name, kind, error, lasts=lasts, then=then)


@pytest.mark.parametrize(
    ("name", "owner", "guard", "finding"),
    [
        ("delete", streams.FileStream, "mark_deleted", "wrong answer"),
        ("create", LocalHomes, "_undo_creation", "wrong answer"),
        ("update", streams, "_cut_unsynced", "changed by the restart"),
    ],
)
def test_the_table_notices_a_missing_guard(
    name: str, owner: object, guard: str, finding: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(owner, guard, lambda *_: succeed(None) if name == "delete" else None)
    with pytest.raises(AssertionError, match=finding):
        check_each_operation(name, "plain", "ENOSPC", lasts=True, then="kill")


def test_a_deletion_that_cannot_become_durable_is_reported_until_it_is() -> None:
    server = Server()
    server.faults.fail(5, "EMFILE", lasts=True)
    answers = server.world.send("$JS.API.STREAM.DELETE.S")
    assert server.faults.failed == "sync_directory /store/deleted"
    for _ in range(20):
        server.world.advance(0.25)
    assert "its stream has ended" in answers[0].json["error"]["description"]
    assert (seen(server.world), len(server.store.problems())) == ({}, 1)
    server.faults.heal()
    server.world.advance(1)
    assert server.store.problems() == []
    server.restart("power")
    assert seen(server.world) == {}


def test_a_refused_deletion_is_invisible_to_consumers() -> None:
    server = Server()
    got, advisories = server.world.pull(2), server.world.listen("$JS.EVENT.ADVISORY.*.DELETED.>")
    server.faults.fail(1, "EMFILE", lasts=False)
    assert server.world.refused("STREAM.DELETE.S") == 10077
    server.world.publish("S.a", b"new")
    assert ([each.payload for each in got], advisories) == ([b"old", b"new"], [])


def test_a_stream_whose_creation_fails_acknowledges_nothing() -> None:
    server = Server()
    server.faults.fail(1, "EXDEV", lasts=False)
    answers = [server.world.begin("$JS.API.STREAM.CREATE.N", b'{"name":"N"}')]
    for _ in range(20):
        answers.append(server.world.begin("N"))
        server.world.turn()
    server.world.advance()
    errors = ["error" in each.json for got in answers for each in got]
    assert len(errors) > 1
    assert all(errors)


def test_a_deletion_that_the_account_interrupts_does_not_happen_at_the_next_start() -> None:
    server = Server()
    server.threads.hold()
    answers = server.world.send("$JS.API.STREAM.DELETE.S")
    give(server.world, None)
    server.threads.release()
    server.world.advance()
    give(server.world, NO_LIMITS)
    assert "error" in answers[0].json
    assert server.world.publish("S.a", b"new")["seq"] == 2
    shown = seen(server.world)
    server.restart()
    assert seen(server.world) == shown


@pytest.mark.parametrize("kind", ["plain", "overlay"])
def test_a_power_failure_during_a_deletion_leaves_all_or_nothing(kind: str) -> None:
    for number in itertools.count(1):
        server = Server(kind)
        before = seen(server.world)
        server.disk.last_call = server.disk.calls + number
        answers = server.world.send("$JS.API.STREAM.DELETE.S")
        server.restart("power")
        assert seen(server.world) in ([{}] if answers else [{}, before])
        assert server.store.problems() == []
        if answers:
            break


def test_an_unfinished_restore_does_not_replace_an_older_stream_of_its_name() -> None:
    server = Server()
    subject = server.world.request("STREAM.RESTORE.N", {"config": {"name": "N"}, "state": {}})
    fill(server.world, "N")
    server.world.advance(1)
    server.world.send(subject["deliver_subject"], archive())
    shown = seen(server.world)
    assert len(server.directories()) == 3
    server.restart()
    assert seen(server.world) == shown


def with_two_directories() -> tuple[Server, dict[str, Any], dict[str, bytes]]:
    """What release 0.3.0 left on an overlayfs after a deletion and a creation: the stopped server,
    what its clients saw, and the files of the first stream."""
    server = Server("overlay")
    (old,) = server.directories()
    store: Any = server.world.jetstream.accounts["A"].streams["S"].stream.store
    store.renew()
    with pytest.MonkeyPatch.context() as patch:
        for method in "mark_deleted", "remove":
            patch.setattr(StreamDirectories, method, lambda *_: None)
        server.world.request("STREAM.DELETE.S")
    server.world.advance(1)
    server.world.stream()
    server.world.publish("S.a", b"new")
    shown = seen(server.world)
    server.world.close()
    server.disk.sync_all()
    return server, shown, files_in(server.disk, f"/store/streams/A/{old}")


def files_in(disk: TestDisk, directory: str) -> dict[str, bytes]:
    paths = [path for path in disk.tree if path.startswith(directory) and path.endswith(".log")]
    return {path.rpartition("/")[2]: disk.copy_of(path) for path in paths}


def test_a_store_with_two_directories_for_one_name_starts_and_keeps_both() -> None:
    for number in itertools.count(1):
        server, shown, old = with_two_directories()
        has_ended = server.disk.crash_at(number, server.start)
        server.restart()
        assert (seen(server.world), server.store.problems()) == (shown, []), number
        assert (len(old), len(server.directories())) == (2, 1)
        assert files_in(server.disk, "/store/lost+found") == old
        if has_ended:
            break


def test_a_replaced_stream_that_cannot_be_moved_is_reported_and_never_returns() -> None:
    def refuse(name: str, path: str) -> None:
        if name == "rename" and "/streams/" in path:
            raise PermissionError

    server, shown, old = with_two_directories()
    server.disk.on_call = refuse
    server.start()
    assert "keeps trying" in server.store.problems()[0].text
    assert "error" in server.world.request("STREAM.DELETE.S")
    assert seen(server.world) == shown
    server.faults.heal()
    assert server.world.request("STREAM.DELETE.S")["success"]
    server.restart()
    assert (seen(server.world), files_in(server.disk, "/store/lost+found")) == ({}, old)


@pytest.mark.parametrize("name", REQUESTS)
def test_a_failed_transaction_of_sqlite_leaves_one_state(
    name: str, tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    def execute(writer: _Writer, group: Any, original: Any = _Writer._execute) -> None:
        nonlocal left
        if (left := left - 1) < 0:
            raise OSError(24, "Too many open files")
        original(writer, group)

    def start() -> World:
        return World(files=lambda clock: SqliteStore(str(directory), clock, Threads(clock)))

    monkeypatch.setattr(_Writer, "_execute", execute)
    for number in itertools.count():
        directory, left = tmp_path_factory.mktemp("store"), 1000
        fill(world := start())
        before, left = seen(world), number
        answer = REQUESTS[name](world)
        has_failed, shown = left < 0, seen(world)
        assert (shown == before) == ("error" in answer)
        world.close()
        left = 1000
        world = start()
        assert seen(world) == shown
        world.close()
        if not has_failed:
            assert number
            break


def test_a_stream_that_a_plugin_cannot_destroy_is_offline(tmp_path: Path) -> None:
    world = World(files=lambda clock: example_store(clock, tmp_path))
    fill(world)
    store: Any = world.jetstream.accounts["A"].streams["S"].stream.store
    store.destroy = lambda: fail(StoreFailed("no luck"))
    for _ in range(2):
        assert world.refused("STREAM.DELETE.S") == 10077
        assert world.refused("STREAM.INFO.S") == 10194
        assert world.refused("STREAM.CREATE.S", {"name": "S"}) == 10194
    del store.destroy
    assert world.request("STREAM.DELETE.S")["success"]
    assert seen(world) == {}
    world.close()


@pytest.mark.parametrize("kind", ["plain", "encrypted"])
@pytest.mark.parametrize("failing", [{"write"}, {"sync"}, {"sync", "map"}, {"sync", "truncate"}])
def test_a_refused_message_is_never_delivered(kind, failing) -> None:
    """One is published in each turn, so also while the store returns to its last sync."""

    def check(name, path):
        if name in failing:
            raise OSError(errno.EIO, "Input/output error")

    server = Server(kind)
    world, answers = server.world, []
    got = world.pull(100)
    server.disk.on_call = check
    for _ in range(20):
        answers.append(world.begin("S.a", b"refused"))
        world.turn()
    world.advance(1)
    assert all("error" in answer.json for (answer,) in answers)
    assert [each.payload for each in got] == [b"old"]


@pytest.mark.parametrize("turns", range(1, 10))
def test_a_message_that_arrives_just_after_a_failed_sync_is_not_counted(turns) -> None:
    def check(name, path):
        if name == "sync":
            server.faults.heal()
            raise OSError(errno.EIO, "Input/output error")

    server = Server()
    before = server.world.request("STREAM.INFO.S")["state"]
    server.disk.on_call = check
    for _ in range(turns):
        server.world.begin("S.a", b"refused")
        server.world.turn()
    server.world.advance()
    assert server.world.request("STREAM.INFO.S")["state"] == before
