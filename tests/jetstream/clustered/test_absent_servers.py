"""A stream works while most of its servers run, also if it has got them while some were down."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from pubsub.consensus.members import FollowerProgress, Members, next_change
from pubsub.jetstream.catalog.meta import MetaGroup
from pubsub.jetstream.replicas.catchup import Recovery
from tests.jetstream.clustered.looking import clustered, config, messages, problems, record
from tests.mqtt.device import text
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.simulation.mqtt.connection import PORT, MqttConnection

slow = pytest.mark.slow


def group(machine: Machine, name: str = "S") -> Any:
    replica = clustered(machine).homes.replica("A", name)
    return replica and replica.group


def stop(cluster: Cluster, *names: str | Machine) -> None:
    for name in names:
        cluster[name].crash()
    cluster.advance(1)


def works(cluster: Cluster, machine: str | Machine = "n1", seconds: int = 15) -> bool:
    """Whether the stream soon takes a message behind its first one."""
    for _ in range(seconds):
        answers = cluster.client(machine).begin("S.a", b"", ["Nats-Msg-Id: second"])
        cluster.advance(1)
        if answers and answers[0].payload:
            assert answers[0].json["seq"] == messages(cluster.client(machine)) == 2
            return True
    return False


def created(cluster: Cluster, storage: str = "file") -> None:
    stop(cluster, "n3")
    cluster.client().stream(storage=storage)


def just_after_a_power_cut(cluster: Cluster, storage: str) -> None:
    cluster["n3"].power_cut()
    cluster.client().stream(storage=storage)


def before_a_shutdown(cluster: Cluster, storage: str) -> None:
    cluster.client().stream(storage=storage)
    cluster["n3"].stop()
    cluster.advance(2)


def scaled(cluster: Cluster, storage: str) -> None:
    stop(cluster, "n3")
    cluster.client().stream(storage=storage, num_replicas=1)
    assert "error" not in cluster.client().request("STREAM.UPDATE.S", config(storage=storage))


def scaled_down_and_up(cluster: Cluster, storage: str) -> None:
    cluster.client().stream(storage=storage)
    stop(cluster, "n3")
    for count in 2, 3:
        changed = config(storage=storage, num_replicas=count)
        assert "error" not in cluster.client().request("STREAM.UPDATE.S", changed)


def restored(cluster: Cluster, storage: str) -> None:
    client = cluster.client()
    client.stream()
    chunks = client.listen("backup")
    head = client.request("STREAM.SNAPSHOT.S", {"deliver_subject": "backup"})
    cluster.until(lambda: chunks and not chunks[-1].payload)
    client.request("STREAM.DELETE.S")
    stop(cluster, "n3")
    answer = client.request("STREAM.RESTORE.S", {key: head[key] for key in ("config", "state")})
    for chunk in chunks:
        assert client.send(answer["deliver_subject"], chunk.payload)


@pytest.mark.parametrize("loses_leader", [False, pytest.param(True, marks=slow)])
@pytest.mark.parametrize(
    ("make", "storage"),
    [
        (created, "file"),
        (created, "memory"),
        (before_a_shutdown, "memory"),
        (scaled, "file"),
        pytest.param(scaled, "memory", marks=slow),
        pytest.param(just_after_a_power_cut, "file", marks=slow),
        pytest.param(scaled_down_and_up, "file", marks=slow),
        pytest.param(restored, "file", marks=slow),
    ],
)
def test_the_returning_server_makes_a_quorum(
    cluster: Cluster, make: Callable[[Cluster, str], None], storage: str, loses_leader: bool
) -> None:
    make(cluster, storage)
    assert cluster.client().publish("S.a")["seq"] == 1
    leader = cluster.leader_of()
    (follower,) = cluster.others(leader, "n3")
    lost, kept = (leader, follower) if loses_leader else (follower, leader)
    stop(cluster, lost)
    cluster["n3"].start()
    assert works(cluster, kept)
    lost.start()
    cluster.until(lambda: len(record(kept).present) == 3 and not record(kept).reserved)
    cluster.settle()
    cluster.until(lambda: not any(map(problems, cluster)))


def test_it_does_not_without_a_reserved_id(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in ("creation", "home"):
        monkeypatch.setattr(f"pubsub.jetstream.replicas.{module}.reserve", lambda _, it, *__: it)
    with Cluster(3) as cluster:
        created(cluster)
        cluster.client().publish("S.a")
        stop(cluster, "n2")
        cluster["n3"].start()
        assert not works(cluster, seconds=5)
        cluster["n2"].start()
        assert works(cluster)


@slow
def test_two_returning_servers_of_five_make_a_quorum() -> None:
    with Cluster(5) as cluster:
        stop(cluster, "n4", "n5")
        cluster.client().stream(num_replicas=5)
        cluster.client().publish("S.a")
        stop(cluster, "n2", "n3")
        cluster["n4"].start()
        cluster["n5"].start()
        assert works(cluster)


@slow
def test_the_session_of_the_first_mqtt_client_goes_on_with_the_returning_server() -> None:
    def connack() -> bytes:
        got: list[bytes] = []
        hello = text("MQTT") + b"\x04\xc0\x00\x00" + text("lamp") + text("A") + text("secret")
        MqttConnection(cluster["n1"], hello, lambda _, body: got.append(body))
        return bytes(cluster.until(got.copy)[0])

    with Cluster(3, more=f"mqtt {{ port: {PORT}, stream_replicas: 3 }}") as cluster:
        stop(cluster, "n3")
        assert connack() == b"\x00\x00"
        stop(cluster, "n2")
        cluster["n3"].start()
        cluster.advance(5)
        assert connack() == b"\x01\x00"


@slow
def test_a_server_that_is_down_replaces_a_dead_one() -> None:
    with Cluster(7, more="server_tags: [{name}]") as cluster:
        cluster.client().stream(placement={"tags": ["!n4", "!n5", "!n6", "!n7"]})
        cluster.client().publish("S.a")
        stop(cluster, "n3", "n4")
        moved = config(placement={"tags": ["!n3", "!n5", "!n6", "!n7"]})
        assert "error" not in cluster.client().request("STREAM.UPDATE.S", moved)
        cluster.advance(1)
        stop(cluster, "n2")
        cluster["n4"].start()
        assert works(cluster)


@slow
def test_a_replica_that_still_copies_makes_a_quorum(cluster: Cluster) -> None:
    cluster.client().stream(num_replicas=2)
    cluster.client().publish("S.a")
    kept, lost = filter(group, cluster)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Recovery, "catch_up", lambda self: None)
        info = cluster.client().request("STREAM.UPDATE.S", config())["cluster"]
        assert info["desired"]["status"]["type"] == "catchup"
        stop(cluster, lost)
    assert works(cluster, kept)


@slow
def test_a_server_that_has_not_got_the_catalog_yet_makes_a_quorum() -> None:
    with Cluster(2) as cluster:
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(MetaGroup, "catch_up", lambda self: None)
            cluster.add().start()
            cluster.advance(3)
            stop(cluster, "n3", "n2")
        cluster["n3"].start()
        cluster.settle()
        cluster.client().stream()


def test_learners_in_reach_do_not_raise_the_quorum_before_they_are_current() -> None:
    a, b, c, d, e = (server << 32 | 1 for server in range(1, 6))
    current = FollowerProgress(9, True, True, True, False, 0)
    behind = FollowerProgress(0, False, False, False, False, 0)
    members, progress = (
        Members((a, b, c), (), (d, e)),
        {b: current, c: current, d: behind, e: behind},
    )
    assert next_change(members, a, progress, range(1, 6), (), (), {}) == []
    assert len(next_change(members, a, progress, range(1, 6), (), (d, e), {})) == 2


def test_a_reserved_id_replaces_only_a_voter_that_is_out_of_reach() -> None:
    a, b, c, d = (server << 32 | 1 for server in range(1, 5))
    current = FollowerProgress(9, True, True, True, False, 0)
    progress = {b: current, c: current._replace(is_recent=False)}
    assert next_change(Members((a, b, c)), a, progress, (1, 2, 4), (), (), {4: d}) == []
    assert len(next_change(Members((a, b, c)), a, progress, (1, 2, 4), (), (c,), {4: d})) == 2


def test_a_reserved_id_does_not_return_without_its_log(cluster: Cluster) -> None:
    created(cluster)
    ((reserved, _),) = record(cluster["n1"]).reserved
    stop(cluster, "n2")
    cluster["n3"].start()
    cluster.settle()
    cluster.until(lambda: group(cluster["n3"]) and group(cluster["n3"]).is_current)
    cluster.leader_of()
    assert group(cluster["n3"]).replica == reserved
    cluster.client().publish("S.a")
    cluster["n3"].wipe()
    cluster["n3"].start()
    cluster["n2"].start()
    cluster.settle()
    assert cluster.until(lambda: group(cluster["n3"])).replica != reserved
    assert works(cluster)


@slow
def test_a_rescued_catalog_has_no_reservations(cluster: Cluster) -> None:
    created(cluster)
    stop(cluster, "n2")
    cluster.advance(15)
    assert "error" not in cluster.client("n1", "SYS").request("META.RESCUE", {"quorum_needed": 1})
    cluster.until(lambda: cluster["n1"].meta.is_current)
    assert record(cluster["n1"]).reserved == ()


@slow
@pytest.mark.parametrize("calls", range(1, 40, 3))
def test_a_power_cut_while_it_takes_its_id_does_not_end_that(cluster: Cluster, calls: int) -> None:
    created(cluster)
    cluster.client().publish("S.a")
    stop(cluster, "n2")
    late = cluster["n3"]
    late.start()
    cluster.until(lambda: late.is_ready and late.meta.is_current)
    late.crash_at(calls)
    cluster.until(lambda: not late.is_up)
    late.start()
    assert works(cluster)
