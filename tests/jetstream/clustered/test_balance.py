"""Leaders even out by themselves, unless that would harm a client or overrule an operator."""

from __future__ import annotations

from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.replicas import balance
from pubsub.jetstream.replicas.replica import Replica
from tests.jetstream.catalog.kit import reload
from tests.jetstream.clustered.looking import clustered
from tests.jetstream.clustered.steering import prefer
from tests.jetstream.replicas.failover import seq_of
from tests.simulation.client import Client
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.simulation.routine import Routine

slow = pytest.mark.slow


@pytest.fixture
def cluster():
    with Cluster(3, jetstream="balance_leaders: true") as cluster:
        yield cluster


def counts(cluster: Cluster) -> list[int]:
    return [len(each.server.jetstream.accounts["A"].streams) for each in cluster]


def crowd(cluster: Cluster, names: str, **config: Any) -> Client:
    """Let n1 lead some streams, of which it may give one away after two seconds."""
    cluster.patch.setattr(balance, "_CALM", 2.0)
    cluster.patch.setattr(balance, "_LASTING", 1.0)
    prefer(cluster, cluster["n1"])
    for name in names:
        cluster.client().stream(name, **config)
    return cluster.client("n2")


def configure(machine: Machine, old: str, new: str) -> None:
    machine.config = machine.config.replace(old, new)
    reload(machine)


@slow
def test_leaders_even_out_after_a_rolling_restart_and_then_stay() -> None:
    with Cluster(5, jetstream="balance_leaders: true") as cluster:
        for number in range(20):
            cluster.client().stream(f"S{number}")
        for machine in cluster:
            machine.stop()
            cluster.until(lambda: not machine.is_up)  # noqa: B023
            machine.start()
            cluster.settle()
            cluster.advance(1)
        assert min(counts(cluster)) == 0
        cluster.advance(40)
        assert {*counts(cluster)} <= {3, 4, 5}
        elections = cluster.client().listen("$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.>")
        cluster.advance(20)
        assert elections == cluster.failures == []


def test_clients_do_not_notice(cluster: Cluster) -> None:
    cluster.patch.setattr(balance, "_LOOKS", 0)
    chosen(crowd(cluster, "T"), "T")
    routine = Routine(cluster, Random(1))
    for machine in cluster:
        routine.add_user(machine)
    assert routine.leader is cluster["n1"]
    cluster.patch.setattr(balance, "_LOOKS", 32)
    routine.during(lambda: cluster.until(lambda: not cluster.serving("R")))
    assert routine.leader is not cluster["n1"]


def test_a_busy_stream_stays_if_an_idle_one_can_move_soon(cluster: Cluster) -> None:
    client = crowd(cluster, "S")
    client.publish("S.a")
    cluster.advance(3)
    cluster.patch.setattr(balance, "_CALM", 4.0)
    client.stream("T")
    cluster.until(lambda: sorted(counts(cluster)) == [0, 1, 1])
    assert cluster.serving("S") == [cluster["n1"]]


def chosen(client: Client, name: str) -> None:
    for server in "n2", "n1":
        body = {"placement": {"preferred": server}}
        assert client.request(f"STREAM.LEADER.STEPDOWN.{name}", body)["success"]


def in_a_batch(client: Client, name: str) -> None:
    client.send(f"{name}.a", b"", ["Nats-Batch-Id: b", "Nats-Batch-Sequence: 1"])


def in_a_backup(client: Client, name: str) -> None:
    client.publish(f"{name}.a", client.machine.process.entropy.randbytes(8192))
    client.listen(f"backup{name}")
    body = {"deliver_subject": f"backup{name}", "chunk_size": 1024, "window_size": 1024}
    assert "error" not in client.request(f"STREAM.SNAPSHOT.{name}", body)


@pytest.mark.parametrize(
    "use",
    [
        chosen,
        *(pytest.param(each, marks=slow) for each in (in_a_batch, in_a_backup)),
    ],
)
def test_a_stream_stays(cluster: Cluster, use: Callable[[Client, str], None]) -> None:
    client = crowd(cluster, "STU", allow_atomic=True)
    for name in "ST":
        use(client, name)
    client.publish("U.a")
    cluster.advance(4.5)
    assert [name for name in "STU" if cluster.serving(name) == [cluster["n1"]]] == ["S", "T"]


def test_a_stream_with_a_quota_moves_only_while_it_is_small(cluster: Cluster) -> None:
    cluster.patch.setattr(balance, "_MAX_COUNTED", 1)
    quota = {"pubsub.max_msgs_per_prefix": "9", "pubsub.prefix_tokens": "2"}
    client = crowd(cluster, "STU", metadata=quota)
    for name in "SSTTU":
        client.publish(f"{name}.a")
    cluster.advance(4.5)
    assert [name for name in "STU" if cluster.serving(name) == [cluster["n1"]]] == ["S", "T"]


@slow
def test_a_stream_whose_worker_takes_long_moves_and_goes_on(cluster: Cluster) -> None:
    client = crowd(cluster, "ST")
    chosen(client, "T")
    client.consumer()
    for seq in 1, 2:
        client.publish("S.a")
        assert [*map(seq_of, client.pull())] == [seq]
        cluster.advance(4)
    assert sorted(counts(cluster)) == [0, 1, 1]


@slow
def test_only_a_difference_that_lasts_moves_a_stream(cluster: Cluster) -> None:
    prefer(cluster, cluster["n1"])
    cluster.client().stream("S")
    cluster.advance(15)
    cluster.client().stream("T")
    cluster.advance(50)
    assert counts(cluster) == [2, 0, 0]
    cluster.advance(15)
    assert sorted(counts(cluster)) == [0, 1, 1]


def test_a_reload_switches_it_off_and_on(cluster: Cluster) -> None:
    crowd(cluster, "ST")
    configure(cluster["n1"], "leaders: true", "leaders: false")
    cluster.advance(5)
    assert counts(cluster) == [2, 0, 0]
    configure(cluster["n1"], "balance_leaders: false", "balance_leaders: true")
    cluster.advance(5)
    assert sorted(counts(cluster)) == [0, 1, 1]


def behind(machine: Machine) -> None:
    for replica in clustered(machine).homes.replicas():
        machine.process.arrive(replica.group.pause, True)


_UNSUITABLE: dict[str, Callable[[Machine], object]] = {
    "behind": behind,
    "frozen": Machine.pause,
    "lame duck": lambda it: it.stop(gently=True),
    "slow disk": Machine.slow_syncs,
    "off": lambda it: configure(it, "leaders: true", "leaders: false"),
    "tag": lambda it: configure(it, "system_account", "server_tags: [hdd], system_account"),
}


@slow
@pytest.mark.parametrize("why", _UNSUITABLE)
def test_an_unsuitable_server_is_not_even_tried(cluster: Cluster, why: str) -> None:
    crowd(cluster, "STUV", placement={"tags": ["!hdd"]})
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(balance, "_LOOKS", 0)
        _UNSUITABLE[why](cluster["n3"])
        cluster.client().publish("S.a")
        cluster.advance(10)
    cluster.advance(15)
    # a frozen server may still have messages for the present leader
    moves = 0 if why == "frozen" else 2
    assert sum("is handed over to n2" in line for line in cluster.log) == moves
    assert not any("is handed over to n3" in line for line in cluster.log)


@slow
def test_a_check_looks_at_few_streams_however_many_must_stay(cluster: Cluster) -> None:
    looks: list[Replica] = []
    cluster.patch.setattr(balance, "_LOOKS", 2)
    cluster.patch.setattr(balance.LeaderBalance, "_successor", lambda _, it, __: looks.append(it))
    crowd(cluster, "STUVWX")
    assert len(cluster.until(looks.copy)) <= 2
    cluster.advance(8)
    assert len({*looks}) == 6
