"""After a failed sync, no answer relies on a change that the disk may lack, and the operator learns
of the failure."""

from __future__ import annotations

import errno
import sqlite3
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest
from twisted.internet.task import Clock
from twisted.logger import formatEvent, globalLogPublisher

from pubsub.health.conditions import classified
from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.sqlite.store import SqliteStore
from pubsub.jetstream.store.sqlite.transactions import _Writer
from pubsub.jetstream.store.sqlite.upkeep import Upkeep
from pubsub.store_interfaces import EncryptionKeys, StoreExtras
from pubsub.values.jetstream import NO_LIMITS
from tests.jetstream.clustered.looking import holders, problems
from tests.jetstream.failed_operations import give
from tests.jetstream.store.stores import Threads
from tests.jetstream.world import World, example_store
from tests.simulation.cluster import Cluster
from tests.support.disk import TestDisk
from tests.support.needs.router import native_backend

NOT_STORED, OFFLINE = 10077, 10194
ID = "Nats-Msg-Id: refused"


@pytest.fixture
def lines() -> Iterator[list[str]]:
    found: list[str] = []

    def observe(event: Any) -> None:
        found.append(formatEvent(event))

    globalLogPublisher.addObserver(observe)  # type: ignore[arg-type]
    yield found
    globalLogPublisher.removeObserver(observe)  # type: ignore[arg-type]


def refuse(disk: TestDisk, *operations: str, below: str = "/streams/A/S.") -> None:
    def check(name: str, path: str) -> None:
        if name in operations and below in path:
            raise OSError(errno.EIO, "Input/output error")

    disk.on_call = check


def conditions(world: World) -> list[str]:
    return sorted(classified(each).condition.name for each in world.jetstream.problems())


def code(answer: Any) -> int:
    return int(answer.get("error", {}).get("err_code", 0))


def wait(world: World, seconds: int = 10) -> None:
    for _ in range(seconds):
        world.advance(1)


class Site:
    """The stream S with one message, beside the stream T, in one kind of store."""

    def __init__(self, kind: str, directory: Path, patch: pytest.MonkeyPatch, **config: Any):
        self._kind, self._directory, self._patch = kind, directory, patch
        self.disk = TestDisk()
        if kind == "compiled":
            patch.setattr(World, "backend", native_backend())
        self.world = World(files=self.open)
        self.world.stream("T")
        self.world.stream(allow_direct=True, **config)
        self.world.consumer()
        first = ["Nats-Incr: +1"] if config.get("allow_msg_counter") else []
        assert self.world.publish("S.a.1", b"" if first else b"kept", *first)["seq"] == 1

    def open(self, clock: Clock) -> Any:
        if self._kind == "sqlite":
            return SqliteStore(str(self._directory), clock, Threads(clock))
        if self._kind == "plugin":
            self._patch.setattr("os.fsync", lambda descriptor: None)
            return example_store(clock, self._directory)
        extras = StoreExtras(EncryptionKeys("a secret") if self._kind == "encrypted" else None)
        interval = 60.0 if self._kind == "interval" else 0.0
        return FileStore("/store", clock, Threads(clock), interval, self.disk, extras=extras)

    def fail(self, *, reads: bool) -> None:
        """Let the syncs of S fail, or those of all streams in the other stores."""
        execute = _Writer._execute

        def fail_commit(*arguments: Any) -> None:
            execute(*arguments)
            raise sqlite3.OperationalError("disk I/O error")

        def fail_sync(descriptor: int) -> None:
            raise OSError(errno.EIO, "Input/output error")

        refuse(self.disk, "sync", *["read"] * reads)
        self._patch.setattr(_Writer, "_execute", fail_commit)
        self._patch.setattr("os.fsync", fail_sync)


def _batch(world: World) -> list[Any]:
    world.send("S.a.2", b"", ["Nats-Batch-Id: b", "Nats-Batch-Sequence: 1", ID])
    return world.send(
        "S.a.3", b"", ["Nats-Batch-Id: b", "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: 1"]
    )


_QUOTA = {"pubsub.max_msgs_per_prefix": "1", "pubsub.prefix_tokens": "2"}
#: the configuration of S, and a change that it would remember
CHANGES: dict[str, tuple[dict[str, Any], Callable[[World], list[Any]]]] = {
    "id": ({}, lambda world: world.send("S.a.2", b"", [ID])),
    "key": ({"max_msgs_per_subject": 1}, lambda world: world.send("S.a.1", b"refused")),
    "counter": (
        {"allow_msg_counter": True},
        lambda world: world.send("S.a.1", b"", ["Nats-Incr: +5", ID]),
    ),
    "quota": ({"metadata": _QUOTA}, lambda world: world.send("S.a.2", b"", [ID])),
    "batch": ({"allow_atomic": True}, _batch),
    "purge": ({}, lambda world: world.send("$JS.API.STREAM.PURGE.S")),
}


def shown(world: World) -> Any:
    """What clients see of S."""
    state = world.request("STREAM.INFO.S")["state"]
    (got,) = world.send("$JS.API.DIRECT.GET.S.S.a.1")
    return state, got[2:], world.request("CONSUMER.INFO.S.c")["num_pending"]


@pytest.mark.parametrize("kind", ["plain", "compiled", "encrypted"])
@pytest.mark.parametrize("change", CHANGES)
def test_a_stream_that_cannot_reread_its_files_is_offline_until_it_can(
    change: str, kind: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lines: list[str]
) -> None:
    config, attempt = CHANGES[change]
    site = Site(kind, tmp_path, monkeypatch, **config)
    world, before = site.world, shown(site.world)
    site.fail(reads=True)
    assert code(attempt(world)[0].json)
    wait(world)
    assert all(code(each.json) for each in attempt(world))
    assert not world.send("$JS.API.DIRECT.GET.S.S.a.1")
    assert world.refused("STREAM.INFO.S") == world.refused("CONSUMER.INFO.S.c") == OFFLINE
    assert world.refused("STREAM.CREATE.S", {"name": "S"}) == OFFLINE
    assert world.refused("STREAM.CREATE.N", {"name": "N", "subjects": ["S.a.2"]}) == 10065
    assert conditions(world)[-2:] == ["stream_unopened", "write_failed"]
    assert sum("offline until its files can be read" in line for line in lines) == 1
    assert world.publish("T.a")["seq"] == 1
    refuse(site.disk)
    wait(world)
    assert shown(world) == before
    assert code(attempt(world)[0].json)
    assert conditions(world) == ["write_failed"]
    site.disk.crash(Random(1))
    world = World(files=site.open)
    assert shown(world) == before
    assert attempt(world)[0].json.keys().isdisjoint({"error", "duplicate"})


@pytest.mark.parametrize("kind", ["plain", "sqlite", "plugin"])
@pytest.mark.parametrize("change", CHANGES)
def test_each_store_forgets_a_change_whose_sync_has_failed_and_reports_that(
    change: str, kind: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lines: list[str]
) -> None:
    config, attempt = CHANGES[change]
    site = Site(kind, tmp_path, monkeypatch, **config)
    world, before = site.world, shown(site.world)
    site.fail(reads=False)
    for _ in range(2):
        assert code(attempt(world)[0].json)
        wait(world, 2)
        assert shown(world) == before
    (problem,) = world.jetstream.problems()
    text = "disk I/O error" if kind == "sqlite" else "Input/output error"
    assert text in problem.text
    assert any(text in line for line in lines)
    world.close()


def test_a_plugin_that_cannot_reread_its_file_answers_nothing_from_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, logged_failures: Any
) -> None:
    site = Site("plugin", tmp_path, monkeypatch)
    site.fail(reads=True)
    stream: Any = site.world.jetstream.accounts["A"].streams["S"].stream.store
    stream.read = (tmp_path / "unreadable").read_bytes
    assert [code(site.world.publish("S.a.1", b"refused", ID)) for _ in "12"] == [NOT_STORED] * 2
    assert b"refused" not in [
        each.payload for each in site.world.send("$JS.API.DIRECT.GET.S.S.a.1")
    ]
    assert conditions(site.world) == ["store_fault"]
    assert logged_failures.flush(OSError)


@pytest.mark.parametrize("reads", [False, True])
@pytest.mark.parametrize("kind", ["interval", "async"])
def test_a_message_that_a_deferred_sync_has_lost_is_no_duplicate(
    kind: str, reads: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lines: list[str]
) -> None:
    mode = "async" if kind == "async" else "default"
    site = Site(kind, tmp_path, monkeypatch, persist_mode=mode, duplicate_window=3600 * 10**9)
    world = site.world
    wait(world, 130)
    before = shown(world)
    assert world.publish("S.a.1", b"lost", ID)["seq"] == 2
    site.fail(reads=reads)
    wait(world, 130)
    assert conditions(world) == ["stream_unopened"] * reads + ["write_failed"]
    assert any("cannot sync" in line for line in lines)
    refuse(site.disk)
    wait(world)
    assert code(world.publish("S.a.1", b"lost", ID)) == NOT_STORED
    assert shown(world) == before


@pytest.mark.parametrize("then", ["delete", "fail to delete", "stop", "disable"])
def test_a_stream_that_is_offline_for_its_disk_can_end(
    then: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Site("plain", tmp_path, monkeypatch)
    world, before = site.world, shown(site.world)
    site.fail(reads=True)
    assert code(world.publish("S.a.1", b"refused")) == NOT_STORED
    if then == "stop":
        world.close()
        refuse(site.disk, "read", "open", below="")
        calls = site.disk.calls
        wait(world)
        assert site.disk.calls == calls
    elif then == "delete":
        refuse(site.disk)
        assert world.request("STREAM.DELETE.S")["success"]
        wait(world)
        world.stream()
        assert (world.publish("S.a.1")["seq"], conditions(world)) == (1, [])
    elif then == "fail to delete":
        assert world.refused("STREAM.DELETE.S") == NOT_STORED
        refuse(site.disk)
        wait(world)
        assert shown(world) == before
    else:
        give(world, None)
        wait(world)
        give(world, NO_LIMITS)
        assert world.refused("STREAM.INFO.S") == OFFLINE
        refuse(site.disk)
        wait(world)
        assert shown(world) == before


def test_a_stream_whose_sync_fails_while_it_waits_for_its_account_does_not_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Site("interval", tmp_path, monkeypatch)
    world = site.world
    wait(world, 70)
    world.publish("S.a.1", b"lost", ID)
    give(world, None)
    site.fail(reads=True)
    wait(world, 70)
    give(world, NO_LIMITS)
    assert world.refused("STREAM.INFO.S") == OFFLINE
    refuse(site.disk)
    wait(world)
    assert world.request("STREAM.INFO.S")["state"]["last_seq"] == 1


@pytest.mark.parametrize("is_lasting", [False, True])
def test_a_failed_sync_that_fails_no_commit_is_reported(
    is_lasting: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, lines: list[str]
) -> None:
    """Each stream's own sync replaces that of the journal. When the journal ends, it is the other
    way round, and the journal has to stay."""
    site = Site("plain", tmp_path, monkeypatch)
    world = site.world
    refuse(site.disk, "sync", below="/streams/A/S." if is_lasting else ".journal")
    answers = [world.begin(subject) for subject in ("S.a", "T.a")]
    world.advance()
    assert [code(each[0].json) for each in answers] == [0, 0]
    store: Any = world.jetstream.stores["file"]
    store._group.forget_journal().addErrback(lambda failure: failure.trap(OSError))
    world.advance()
    assert conditions(world) == ["write_failed" if is_lasting else "sync_failed"]
    assert any("cannot sync" in line for line in lines)
    world.advance(60)
    assert conditions(world) == ["write_failed"] * is_lasting


@pytest.mark.parametrize("work", ["transact", "tidy"])
def test_sqlite_reports_a_failed_sync_until_a_minute_after_a_success(
    work: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def fail(*_: object) -> None:
        raise sqlite3.OperationalError("disk I/O error")

    world = Site("sqlite", tmp_path, monkeypatch).world
    with monkeypatch.context() as patch:
        patch.setattr(Upkeep, work, fail)
        world.publish("S.a")
        wait(world, 3)
        assert conditions(world) == ["write_failed"]
    assert not code(world.publish("S.a"))
    assert conditions(world) == ["sync_failed"]
    world.advance(60)
    assert conditions(world) == []
    world.close()


@pytest.mark.parametrize("replicas", [1, 3])
def test_in_a_cluster_a_retry_is_a_duplicate_only_of_a_stored_message(replicas: int) -> None:
    with Cluster(3) as cluster:
        cluster.client().stream(num_replicas=replicas)
        cluster.client().publish("S.a")
        cluster.advance(15)
        home = cluster.leader_of() if replicas > 1 else holders(cluster)[0]
        client = cluster.client(next(each for each in cluster if each is not home))
        refuse(home.disk, "sync", "read")
        assert code(client.publish("S.a", b"", ID)) == (NOT_STORED if replicas == 1 else 0)
        cluster.advance(15)
        assert any("Input/output error" in text for text in problems(home))
        if replicas == 1:
            assert code(client.request("STREAM.INFO.S")) == OFFLINE
        refuse(home.disk)
        cluster.advance(15)
        retry = client.publish("S.a", b"", ID)
        assert code(retry) == NOT_STORED if replicas == 1 else retry["duplicate"]
        assert client.request("STREAM.INFO.S")["state"]["messages"] == 1 + (replicas > 1)
