"""A stream goes on when an operator removes the servers that its quorum needs."""

from __future__ import annotations

import pytest

from pubsub.jetstream.catalog import operations
from pubsub.jetstream.replicas import survivors
from tests.jetstream.catalog.kit import health
from tests.jetstream.replicas.recovering import (
    converge,
    logged,
    lost_and_found,
    payloads,
    publish,
    published,
    replica_of,
)
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

SERVER, STREAM = "SERVER.REMOVE", "STREAM.PEER.REMOVE.S"


@pytest.fixture(autouse=True)
def _short_ban(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(operations, "_BARRED", 10 * 10**9)


def holders(cluster: Cluster, replicas: int, storage: str = "file") -> list[Machine]:
    """Create a stream with four messages; return its servers, the leader first."""
    cluster.client().stream(num_replicas=replicas, storage=storage)
    publish(cluster, 1, 4)
    converge(cluster, replicas)
    leader = cluster.leader_of()
    return [leader, *filter(replica_of, cluster.others(leader))]


def lose(cluster: Cluster, *machines: Machine) -> None:
    for machine in machines:
        machine.crash()
    cluster.advance(6)


def peer_remove(cluster: Cluster, via: Machine, api: str, *machines: Machine) -> None:
    client = cluster.client(via, "SYS" if api == SERVER else "A")
    for machine in machines:
        answer = client.request(api, {"peer": machine.name})
        assert answer.get("success"), answer


@pytest.mark.parametrize(
    ("api", "size", "replicas", "storage"),
    [
        (SERVER, 3, 2, "file"),
        (SERVER, 5, 3, "file"),
        (SERVER, 5, 3, "memory"),
        (STREAM, 3, 2, "memory"),
        (STREAM, 5, 3, "file"),
        (STREAM, 5, 4, "file"),
    ],
)
@pytest.mark.slow
def test_it_goes_on_when_the_last_of_them_is_removed(
    api: str, size: int, replicas: int, storage: str
) -> None:
    with Cluster(size) as cluster:
        *others, survivor = holders(cluster, replicas, storage)
        *gone, last = others[: (replicas + 1) // 2]
        events = cluster.client(survivor).listen("$JS.EVENT.ADVISORY.STREAM.QUORUM_LOST.S")
        lose(cluster, *gone, last)
        peer_remove(cluster, survivor, api, *gone)
        cluster.advance(12)
        assert cluster.serving() == []

        peer_remove(cluster, survivor, api, last)
        publish(cluster, 5, 6)
        assert payloads(converge(cluster, min(replicas, 3))) == published(6)
        assert [each.json["last_seq"] for each in events if "last_seq" in each.json] == [4]
        assert len(logged(cluster, "at last sequence 4")) == 1
        cluster.until(lambda: not any(health(each) for each in cluster if each.is_up))


@pytest.mark.parametrize(("api", "size"), [(SERVER, 3), (SERVER, 5), (STREAM, 5)])
@pytest.mark.slow
def test_a_removed_server_that_returns_keeps_its_newer_copy(api: str, size: int) -> None:
    with Cluster(size) as cluster:
        *gone, survivor = holders(cluster, 3)
        survivor.crash()
        assert cluster.client(gone[0]).publish("S.a", b"only on two")["seq"] == 5
        lose(cluster, *gone)
        survivor.start()
        cluster.advance(6)
        if size == 3:
            admin = cluster.client(survivor, "SYS")
            assert "error" not in admin.request("META.RESCUE", {"quorum_needed": 1})
            cluster.advance(2)
        peer_remove(cluster, survivor, api, *gone)
        publish(cluster, 5, 8)
        cluster.advance(10)
        for machine in gone:
            machine.start()
        cluster.until(lambda: all("sequence 1 to 5" in health(each) for each in gone))
        assert payloads(converge(cluster)) == published(8)
        assert [len(lost_and_found(each)) for each in gone] == [1, 1]
        assert cluster.until(lambda: not survivor.meta.catalog.find("A", "S").copies)


@pytest.mark.parametrize(("storage", "is_control"), [("file", 0), ("memory", 0), ("file", 1)])
@pytest.mark.slow
def test_the_survivor_with_the_latest_log_is_chosen(
    monkeypatch: pytest.MonkeyPatch, storage: str, is_control: int
) -> None:
    """It has an entry of whose commit it has not heard."""
    if is_control:
        monkeypatch.setattr(survivors, "most_current", lambda it, **_: survivors.most_advanced(it))
    with Cluster(5) as cluster:
        *gone, one, other = holders(cluster, 5, storage)
        best, behind = sorted([one, other], key=lambda each: each.meta.server)
        cluster.block(gone, [behind])
        last = replica_of(best).group.log_range[1]
        cluster.links(delay=0.02)
        answers = cluster.client(gone[0]).begin("S.a")
        cluster.until(lambda: replica_of(best).group.log_range[1] > last)
        cluster.block(gone, [best])
        assert cluster.until(lambda: answers)[0].json["seq"] == 5
        lose(cluster, *gone)
        assert replica_of(best).store.last_seq == 4
        cluster.advance(3)
        cluster.client(best, "SYS").send("$JS.API.META.RESCUE", b'{"quorum_needed":2}')
        cluster.advance(3)
        peer_remove(cluster, best, SERVER, *gone)
        assert len(converge(cluster, 2).messages) == 5 - is_control
        assert logged(cluster, f"at last sequence {5 - is_control}")


def test_servers_that_are_removed_while_they_run_stop_serving_it() -> None:
    with Cluster(5) as cluster:
        *gone, survivor = holders(cluster, 3)
        for machine in gone:
            peer_remove(cluster, survivor, SERVER, machine)
            cluster.until(lambda: survivor.meta.leader not in (0, machine.meta.server))  # noqa: B023
        cluster.advance(6)
        assert cluster.leader_of() not in gone
        publish(cluster, 5, 6)
        assert payloads(converge(cluster)) == published(6)
