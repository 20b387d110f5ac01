"""A follower whose disk is full cannot apply the purge that would free it."""

from __future__ import annotations

import errno
from typing import Any

import pytest
from twisted.internet.defer import succeed

from pubsub.jetstream.replicas.replica import Replica
from pubsub.jetstream.store.files import startup, store
from tests.jetstream.catalog.kit import health
from tests.jetstream.replicas.failover import failover
from tests.jetstream.replicas.recovering import (
    converge,
    logged,
    payloads,
    publish,
    published,
    segments,
    use_short_logs,
)
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.disk import TestDisk
from tests.support.needs.engine import needs_engine


def limit_segments(machine: Machine, most: int) -> None:
    """Let the segments of a machine have so many bytes together."""
    disk, write = machine.disk, machine.disk.write

    def limited(descriptor: int, data: Any, offset: int) -> None:
        used = sum(len(disk.file(path).data) for path in segments(machine))
        if descriptor in opened and used + len(data) > most:
            raise OSError(errno.ENOSPC, "No space left on device")
        write(descriptor, data, offset)

    def noting(path: str, create: bool = False) -> int:
        descriptor = open_file(path, create)
        (opened.add if path.endswith(".log") else opened.discard)(descriptor)
        return descriptor

    opened: set[int] = set()
    open_file, disk.open, disk.write = disk.open, noting, limited  # type: ignore[method-assign]


@pytest.mark.parametrize("is_far_behind", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_it_begins_again_when_a_quorum_has_a_smaller_stream(
    monkeypatch: pytest.MonkeyPatch, is_far_behind: bool
) -> None:
    if is_far_behind:
        use_short_logs(monkeypatch)
    with failover() as world:
        cluster, small = world.cluster, world.cluster["n3"]
        limit_segments(small, 14_000)
        world.stream()
        if world.leader() is small:
            world.step_down(to=cluster["n2"])
        publish(cluster, 1, 160)
        cluster.advance(11)
        assert "No space left" in health(small)

        (other,) = cluster.others(small, world.leader())
        other.pause()
        cluster.client(world.leader()).send("$JS.API.STREAM.PURGE.S", b'{"seq":156}')
        cluster.advance(11)
        assert not logged(cluster, "will be deleted and copied again")

        other.pause(False)
        cluster.advance(5)
        world.client.request("STREAM.PURGE.S", {"seq": 156})
        assert payloads(converge(cluster, seconds=15)) == published(160, *range(156))
        assert len(logged(cluster, "will be deleted and copied again")) == 1
        assert health(small) == ""


@pytest.mark.parametrize("then", ["room", "power cut", "deletion"])
def test_a_disk_that_fills_while_a_group_ends(monkeypatch: pytest.MonkeyPatch, then: str) -> None:
    def refusing(disk, descriptor, data, offset):
        path, file = disk._open[descriptor]
        if is_full and "/streams/" in path and offset + len(data) > len(file.data):
            raise OSError(errno.ENOSPC, "No space left on device")
        return write(disk, descriptor, data, offset)

    def filling(replica):
        nonlocal is_full
        is_full = is_full is None
        return dissolve(replica)

    is_full, write, dissolve = None, TestDisk.write, Replica.dissolve
    monkeypatch.setattr(TestDisk, "write", refusing)
    monkeypatch.setattr(Replica, "dissolve", filling)
    with failover() as world:
        cluster = world.cluster
        config = cluster.client().stream()["config"]
        publish(cluster, 1, 8)
        last = cluster.leader_of()
        cluster.client().request("STREAM.UPDATE.S", {**config, "num_replicas": 1})
        cluster.advance(5)
        assert "No space left" in health(last)
        assert last.meta.host.closed_groups()
        if then == "deletion":
            cluster.client().request("STREAM.DELETE.S")
        elif then == "power cut":
            last.power_cut()
            last.start()
        is_full = False
        cluster.advance(10)
        assert health(last) == ""
        assert not last.meta.host.closed_groups()
        if then == "deletion":
            assert segments(last) == []
        else:
            publish(cluster, 9, 12)
            cluster.client().request("STREAM.UPDATE.S", config)
            assert payloads(converge(cluster)) == published(12)


@pytest.mark.parametrize("tries_again", [True, False])
@needs_engine
def test_replicas_that_all_have_started_on_full_disks_open_when_there_is_room(
    monkeypatch: pytest.MonkeyPatch, tries_again: bool
) -> None:
    def no_space(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    if not tries_again:
        monkeypatch.setattr(store.FileStore, "open_late", lambda *_: succeed(None))
    with Cluster() as cluster:
        cluster.client().stream()
        publish(cluster, 1, 20)
        for machine in cluster:
            machine.crash()
        with monkeypatch.context() as patch:
            for module in startup, store:
                patch.setattr(module, "write_again", no_space)
            for machine in cluster:
                machine.start()
            cluster.advance(5)
            assert cluster.serving() == []
        cluster.advance(15)
        assert bool(cluster.serving()) == tries_again
        if tries_again:
            publish(cluster, 21, 25)
            assert payloads(converge(cluster)) == published(25)
            assert [machine.server.jetstream_problems() for machine in cluster] == [[]] * 3
