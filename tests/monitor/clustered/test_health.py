"""/healthz on the members of a cluster."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING

import pytest

from pubsub.jetstream.replicas.assignments import Assignments
from tests.jetstream.clustered.looking import clustered
from tests.jetstream.replicas.recovering import damage, publish
from tests.monitor.clustered.pages import error, errors, get, metrics

if TYPE_CHECKING:
    from tests.simulation.cluster import Cluster
    from tests.simulation.machine import Machine

NO_LEADER = "JetStream has not established contact with a meta leader"
NOT_CURRENT = "JetStream stream 'A > S' is not current: "


def errors_until_healthy(cluster: Cluster, machine: Machine) -> set[str]:
    """Look after each event. The readiness and liveness probes of the Helm chart always pass."""
    seen = set()

    def is_healthy() -> bool:
        if not machine.is_ready:
            return False
        assert error(machine, "js-server-only=true") == error(machine, "js-enabled-only=true") == ""
        found = errors(machine)
        seen.update(found)
        return not found

    cluster.until(is_healthy)
    return seen


def has_everything(machine: Machine, last_seq: int) -> bool:
    replica = clustered(machine).homes.replica("A", "S")
    assert replica is not None
    assert replica.group is not None
    assert replica.store is not None
    return replica.group.replica in replica.group.members.voters and (
        replica.store.last_seq == last_seq
    )


def test_followers_know_their_streams_and_consumers(cluster: Cluster) -> None:
    cluster.client().stream("ONE", num_replicas=1)
    holder = cluster.leader_of("ONE")
    for machine in cluster:
        assert error(machine) == error(machine, "account=A&stream=S&consumer=c") == ""
        assert get(machine, "/healthz?account=A&stream=S&consumer=d")[0] == 404
        assert error(machine, "account=B") == 'JetStream account "B" not found'
        assert error(machine, "account=B&js-meta-only=1") == ""
        assert error(machine, "account=A&stream=ONE") == (
            "" if machine is holder else 'JetStream stream "ONE" not found on account "A"'
        )


def test_rolling_restart_that_waits_for_health_leaves_no_replica_behind(cluster: Cluster) -> None:
    cluster.client().stream("M", storage="memory")
    cluster.client().stream("ONE", num_replicas=1)
    for machine in cluster:
        machine.stop()
        cluster.until(lambda machine=machine: not machine.is_up)  # type: ignore[misc]
        client = cluster.client(cluster.leader_of())
        last_seq = [client.publish("S.a", b"x" * 1000)["seq"] for _ in range(5)][-1]
        assert [error(other) for other in cluster.others(machine)] == ["", ""]
        machine.start()
        assert NO_LEADER in errors_until_healthy(cluster, machine)
        assert has_everything(machine, last_seq)
        assert all(each.group.is_current for each in clustered(machine).homes.replicas())  # type: ignore[union-attr]


def test_wiped_server_is_healthy_only_when_it_has_its_streams_again(cluster: Cluster) -> None:
    machine = cluster.others(cluster.leader_of())[0]
    machine.wipe()
    machine.start()
    seen = errors_until_healthy(cluster, machine)
    assert any(each.startswith(f"{NOT_CURRENT}stream catching up") for each in seen)
    assert has_everything(machine, 1)


def test_lost_raft_log_shows_until_the_server_votes_again(cluster: Cluster) -> None:
    machine = cluster.others(cluster.leader_of())[0]
    machine.crash()
    for name in machine.disk.list("/store/pubsub/raft"):
        machine.disk.remove(f"/store/pubsub/raft/{name}")
    # otherwise it may vote again before it is ready
    cluster.links(machine, delay=0.05)
    machine.start()
    seen = errors_until_healthy(cluster, machine)
    log = clustered(machine).meta.log
    assert log is not None
    assert log.lost
    assert any(log.lost in each for each in seen)
    assert has_everything(machine, 1)
    assert metrics(machine)["pubsub_raft_log_lost"] == {(): 1}


def test_server_without_a_quorum_says_so(cluster: Cluster) -> None:
    alone = cluster.leader_of()
    cluster.partition(alone)
    cluster.advance(5)
    assert error(alone) == error(alone, "js-meta-only=true") == NO_LEADER
    assert errors(alone) == [
        NO_LEADER, f"{NOT_CURRENT}group node unhealthy: its group has no leader",
    ]  # fmt: skip
    assert error(alone, "js-server-only=true") == ""
    assert [error(other) for other in cluster.others(alone)] == ["", ""]
    cluster.heal()
    cluster.until(lambda: not error(alone))


def test_broken_replica_concerns_only_requests_for_its_stream(cluster: Cluster) -> None:
    cluster.client().stream("T")
    machine = cluster.others(cluster.leader_of())[0]
    replica = clustered(machine).homes.replica("A", "S")
    assert replica is not None
    with machine.process.entered():
        replica.recovery.rebuild("it is damaged")
    for query in ("", "account=A", "account=A&stream=S&consumer=c"):
        assert error(machine, query).startswith(
            f"{NOT_CURRENT}stream catching up: the replica is being rebuilt (it is damaged)"
        )
    assert error(machine, "account=A&stream=T") == error(machine, "js-meta-only=1") == ""
    cluster.until(lambda: not error(machine))


def test_message_that_no_replica_has_shows_until_a_restart(cluster: Cluster) -> None:
    publish(cluster, 2, 5)
    cluster.advance(11)
    for machine in cluster:
        damage(machine, 3)
        machine.restart()
    cluster.advance(40)
    reporting = [machine for machine in cluster if error(machine)]
    assert reporting
    for machine in reporting:
        assert error(machine).startswith(f"{NOT_CURRENT}no replica has 1 of its messages")
        machine.restart()
        errors_until_healthy(cluster, machine)
    assert cluster.client().request("STREAM.INFO.S")["state"]["lost"]["msgs"] == [3]


def test_system_account_gets_the_same(cluster: Cluster) -> None:
    def ask(**options: object) -> list[int]:
        request = json.dumps(options).encode()
        answers = cluster.client("n1", "SYS").send("$SYS.REQ.SERVER.PING.HEALTHZ", request)
        return [each.json["data"]["status_code"] for each in answers]

    assert ask(account="A", stream="S", consumer="c") == [200] * 3
    assert ask(account="A", stream="X") == [404] * 3
    assert ask(account="A", stream="X", **{"js-meta-only": True}) == [200] * 3


@pytest.mark.parametrize(
    ("query", "checked"), [("", 4), ("account=A&stream=S", 1), ("js-meta-only=1", 0)]
)
def test_only_the_requested_streams_are_checked(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, query: str, checked: int
) -> None:
    for name in "TUV":
        cluster.client().stream(name)
    homes: list[object] = []
    monkeypatch.setattr(Assignments, "problem", lambda _, home: homes.append(home))
    assert error(cluster["n1"], query) == ""
    assert len(homes) == checked
