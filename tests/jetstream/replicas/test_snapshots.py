"""A cluster starts from volume snapshots that were taken a moment apart."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from copy import deepcopy
from itertools import permutations
from typing import Any

import pytest

from pubsub.jetstream.replicas.transfer import Transfer
from tests.jetstream.catalog.kit import health, stored
from tests.jetstream.replicas.recovering import (
    converge,
    lost_and_found,
    payloads,
    publish,
    published,
    remove,
    replica_of,
    text,
    use_short_logs,
)
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


def restore(cluster: Cluster, machines: Iterable[Machine], work: Callable[[int], object]) -> None:
    """Take a snapshot of each machine after some work; then stop all, and give them those disks."""
    images = {}
    for number, machine in enumerate(machines):
        work(number)
        cluster.advance(1.5)
        images[machine] = deepcopy(machine.disk)
    for machine, image in images.items():
        machine.crash()
        image.crash(cluster.scheduler.chance)
        machine.disk = image


def write_old(cluster: Cluster) -> None:
    """Publish six messages, which only their contents tell from later ones."""
    client = cluster.client(cluster.leader_of())
    for _ in range(6):
        seq = stored(cluster, client.machine) + 1
        client.publish(f"S.{seq % 5}", text(seq).upper(), f"Nats-Msg-Id: {seq}")


def history(old: int, new: int) -> dict[int, bytes]:
    return published(old + new) | {seq: text(seq).upper() for seq in range(1, old + 1)}


def start(machines: Iterable[Machine]) -> None:
    for machine in machines:
        machine.start()


def finish(cluster: Cluster, forked: Sequence[Machine]) -> None:
    """Exactly these servers report a copy, and all are healthy without their notices."""
    cluster.settle()
    assert {each for each in cluster if "lost+found" in health(each)} == {*forked}
    for machine in forked:
        remove(machine, "set-aside/")
    cluster.until(lambda: not any(map(health, cluster)))
    cluster.advance(2)
    first, *others = (sorted(each.meta.catalog.streams()) for each in cluster)
    assert others == [first] * len(others)
    assert cluster.failures == []


@pytest.mark.parametrize(("size", "replicas"), [(3, 2), (3, 3), (5, 3), (5, 5)])
@pytest.mark.slow
def test_the_runbook_keeps_all_that_any_snapshot_has(size: int, replicas: int) -> None:
    with Cluster(size) as cluster:
        cluster.client().stream(num_replicas=replicas)
        cluster.client().stream("M", storage="memory")
        cluster.client().consumer()
        old = 6 * max(number for number, each in enumerate(cluster, 1) if replica_of(each))
        restore(cluster, cluster, lambda _: write_old(cluster))
        for machine in reversed(cluster.machines):
            machine.start()
            cluster.advance(10)
        publish(cluster, old + 1, old + 2)
        assert payloads(converge(cluster, replicas)) == history(old, 2)
        finish(cluster, [])
        assert cluster.client().publish("M.a")["seq"] == 1
        assert cluster.client().pull()[0].payload == text(1).upper()


@pytest.mark.parametrize(
    ("ages", "new", "elections"),
    [
        *((ages, (1, 12)[n % 2], n // 2) for n, ages in enumerate(permutations(range(3)))),
        ((4, 0, 3, 1, 2), 8, 1),
    ],
)
@pytest.mark.slow
def test_newer_snapshots_that_start_late_give_way(ages: Any, new: int, elections: int) -> None:
    """The older ones reuse indexes and sequences, and have forgotten elections and restarts."""

    def work(number: int) -> None:
        if elections == 2:
            for machine in cluster:
                machine.restart()
            cluster.settle()
            cluster.leader_of()
        for _ in range(elections):
            assert cluster.client().request("STREAM.LEADER.STEPDOWN.S")["success"]
            # From a third server, the request could reach the successor after its election.
            (leader,) = (each for each in cluster if each.meta.leads)
            assert cluster.client(leader, "SYS").request("META.LEADER.STEPDOWN")["success"]
        write_old(cluster)

    with Cluster(len(ages)) as cluster:
        cluster.client().stream(num_replicas=len(ages))
        machines, quorum = [cluster.machines[age] for age in ages], len(ages) // 2 + 1
        restore(cluster, machines, work)
        start(machines[:quorum])
        publish(cluster, 6 * quorum + 1, 6 * quorum + new, each=1)
        cluster.client(machines[0]).stream("NEW")
        start(machines[quorum:])
        assert payloads(converge(cluster, len(ages))) == history(6 * quorum, new)
        assert all(len(lost_and_found(each)) == 1 for each in machines[quorum:])
        finish(cluster, machines[quorum:])


@pytest.mark.parametrize("variant", ["plain", "without its Raft log", "control"])
def test_a_fork_before_the_leaders_log_shows_in_the_messages(
    monkeypatch: pytest.MonkeyPatch, variant: str
) -> None:
    use_short_logs(monkeypatch)
    if variant == "control":
        monkeypatch.setattr(Transfer, "_compare", lambda *_, is_exact: ())
    with Cluster(3) as cluster:
        cluster.client().stream()
        restore(cluster, cluster, lambda _: write_old(cluster))
        start(cluster.others("n3"))
        publish(cluster, 13, 72, each=1)
        cluster.advance(11)
        if variant == "without its Raft log":
            remove(cluster["n3"], "raft")
        cluster["n3"].start()
        if variant == "control":
            cluster.advance(5)
            store = replica_of(cluster["n3"]).store
            assert (store.last_seq, store.load(13).payload) == (72, text(13).upper())
        else:
            assert payloads(converge(cluster)) == history(12, 60)
            finish(cluster, [cluster["n3"]])


@pytest.mark.parametrize("late", ["n1", "n3"])
@pytest.mark.parametrize("change", ["created", "scaled up", "scaled down", "deleted"])
@pytest.mark.slow
def test_a_stream_that_has_changed_before_the_last_snapshot(change: str, late: str) -> None:
    before, after = {"created": (0, 3), "scaled up": (1, 3), "scaled down": (3, 1)}.get(
        change, (3, 0)
    )

    def work(number: int) -> None:
        client = cluster.client()
        if number == (0 if before else 2):
            client.stream(num_replicas=before or after)
            write_old(cluster)
        elif number == 2 and after:
            config = {"name": "S", "subjects": ["S.>"], "num_replicas": after}
            assert "error" not in client.request("STREAM.UPDATE.S", config)
        elif number == 2:
            assert client.request("STREAM.DELETE.S")["success"]

    with Cluster(3) as cluster:
        restore(cluster, cluster, work)
        start(cluster.others(late))
        cluster.advance(10)
        cluster[late].start()
        cluster.advance(10)
        if replicas := before if late == "n3" else after:
            publish(cluster, 7, 8)
            assert replicas == 1 or payloads(converge(cluster)) == history(6, 2)
        else:
            assert cluster.client(late).refused("STREAM.INFO.S") == 10059
            assert before or "lost+found" in health(cluster[late])
        finish(cluster, [each for each in cluster if "lost+found" in health(each)])


@pytest.mark.parametrize("replicas", [1, 2])
def test_a_stream_that_is_newer_than_all_its_snapshots_can_be_deleted(replicas: int) -> None:
    with Cluster(3, more="server_tags: [{name}]") as cluster:
        config = {"num_replicas": replicas, "placement": {"tags": ["!n3"]}}
        restore(cluster, cluster, lambda number: number == 2 and cluster.client().stream(**config))
        for machine in reversed(cluster.machines):
            machine.start()
            cluster.advance(10)
        assert any("delete the stream" in health(each) for each in cluster)
        assert cluster.client().request("STREAM.DELETE.S")["success"]
        finish(cluster, [])


def test_restarts_with_wrong_clocks_lose_nothing() -> None:
    """Terms follow the clocks for the sake of snapshots, but must never fall with them."""
    with Cluster(3) as cluster:
        cluster.client().stream()
        terms = []
        for seq, years in enumerate([(0, 0, 0), (30, 20, 10), (-30, 0, -50), (0, 0, 0)], 1):
            for machine, wrong in zip(cluster, years, strict=True):
                machine.power_cut()
                machine.skew = wrong * 365 * 86400
            start(cluster)
            publish(cluster, seq, seq)
            terms.append(replica_of(cluster.leader_of()).group.term)
        assert terms == sorted({*terms})
        assert terms[-1] < 2**53, "JSON readers would round it"
        assert payloads(converge(cluster)) == published(4)
        finish(cluster, [])
