"""Followers apply everything, so a leader respects their memory budgets."""

import pytest

from pubsub.jetstream.replicas.room import ReplicaBudgets
from pubsub.jetstream.streams.memory_budget import MemoryRoom
from tests.jetstream.backups.copies import back_up
from tests.jetstream.catalog.kit import health
from tests.jetstream.replicas.recovering import converge, replica_of, use_short_logs
from tests.jetstream.world import World
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

#: Between the steps in which the tables of an index grow, at 16 and at 64 rows.
_MOST = 140_000


def _budget(machine):
    return machine.server.jetstream.usage.memory


def _limit(cluster, machine, most=_MOST):
    _budget(machine).configure(1 << 28, most)
    cluster.advance(2.5)


def _fill(client, prefix="S.a"):
    """Return the first error. All this takes less than the time between two reports."""
    answers = (client.publish(f"{prefix}.{i:03000}") for i in range(100))
    return next((each["error"]["description"] for each in answers if "error" in each), "")


@pytest.mark.parametrize(
    ("storage", "is_control"), [("file", False), ("memory", False), ("file", True)]
)
def test_a_leader_without_a_budget_stops_at_that_of_a_follower(monkeypatch, storage, is_control):
    if is_control:
        monkeypatch.setattr(ReplicaBudgets, "room", lambda *_: MemoryRoom())
    with Cluster(3) as cluster:
        client = cluster.client()
        client.stream(num_replicas=3, storage=storage)
        small = cluster.others(cluster.leader_of())[0]
        _limit(cluster, small)
        error = _fill(client)
        state = converge(cluster)
        if is_control:
            assert (error, len(state.messages)) == ("", 100)
            assert _budget(small).used > 2 * _MOST
            return
        assert error.endswith(f"the memory budget of server {small.name}")
        assert 0.8 * _MOST < _budget(small).used < 1.1 * _MOST
        assert "memory budget" in health(small)
        # Its own stream counts what the follower has counted until now.
        before = _budget(small).used
        client.request("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": small.name}})
        assert cluster.leader_of() is small
        assert (_budget(small).used, len(_budget(small).shares)) == (before, 1)
        assert _fill(client, "S.b") == error
        client.request("STREAM.LEADER.STEPDOWN.S")
        cluster.advance(2)
        assert client.request("STREAM.PURGE.S", {"filter": "S.a.>"})["purged"]
        assert "error" not in client.publish(f"S.c.{0:03000}")
        client.request("STREAM.DELETE.S")
        cluster.advance(2)
        assert (_budget(small).used, _budget(small).shares) == (0, {})


def test_a_full_server_stops_only_the_streams_that_it_has_and_gets_no_new_ones():
    with Cluster(3) as cluster:
        client = cluster.client()
        client.stream(num_replicas=1)
        client.stream("R", num_replicas=3)
        full = cluster.leader_of()
        _limit(cluster, full)
        assert _fill(client)
        cluster.advance(2)
        assert _fill(client, "R.a").endswith(full.name)
        for name in "ABCDEF":
            assert client.stream(name, num_replicas=1)["cluster"]["leader"] != full.name
        assert _fill(client, "A.a") == ""
        full.crash()
        cluster.advance(10)
        assert _fill(cluster.client(cluster.others(full)[0]), "R.a") == ""


def test_a_ring_has_to_fit_each_of_its_servers():
    with Cluster(3) as cluster:
        client = cluster.client()
        config = client.stream(storage="memory", num_replicas=3, max_bytes=_MOST)["config"]
        small = cluster.others(cluster.leader_of())[0]
        _limit(cluster, small)
        config["max_bytes"] += 1
        assert client.request("STREAM.UPDATE.S", config)["error"]["err_code"] == 10028
        other = config | {"name": "T", "subjects": ["T"]}
        assert client.request("STREAM.CREATE.T", other)["error"]["err_code"] == 10028
        for name in "ABCDEF":
            made = client.stream(name, storage="memory", max_bytes=2 * _MOST, num_replicas=1)
            assert made["cluster"]["leader"] != small.name


@pytest.mark.parametrize("is_control", [False, True])
@pytest.mark.parametrize("verb", ["scale", "move"])
def test_a_new_replica_has_to_fit_its_server(verb, is_control):
    with Cluster(3) as cluster:
        client = cluster.client()
        config = client.stream(num_replicas=2)["config"]
        assert _fill(client) == ""
        (small,) = (machine for machine in cluster if not replica_of(machine))
        _limit(cluster, small, 10 * _MOST if is_control else _MOST)
        if verb == "scale":
            answer = client.request("STREAM.UPDATE.S", config | {"num_replicas": 3})
        else:
            answer = cluster.client("n1", "SYS").request("ACCOUNT.STREAM.MOVE.A.S", {})
        assert (f"memory budget of server {small.name}" in str(answer)) != is_control
        cluster.advance(5)
        assert bool(replica_of(small)) == is_control


@pytest.mark.parametrize("verb", ["scale", "move"])
def test_a_new_replica_goes_to_the_server_that_has_room(verb):
    with Cluster(3) as cluster:
        client = cluster.client()
        config = client.stream(num_replicas=1)["config"]
        assert _fill(client) == ""
        small, large = cluster.others(cluster.leader_of())
        # placement prefers the server with fewer streams
        for number in range(6):
            client.stream(f"T{number}", num_replicas=1)
        for number in range(6):
            if cluster.leader_of(f"T{number}") is small:
                client.request(f"STREAM.DELETE.T{number}")
        _limit(cluster, small)
        if verb == "scale":
            answer = client.request("STREAM.UPDATE.S", config | {"num_replicas": 2})
        else:
            answer = cluster.client("n1", "SYS").request("ACCOUNT.STREAM.MOVE.A.S", {})
        assert "error" not in answer
        cluster.advance(10)
        assert replica_of(large) if verb == "scale" else cluster.leader_of() is large
        assert not _budget(small).shares


@pytest.mark.parametrize(("replicas", "is_refused"), [(2, False), (3, True)])
def test_a_restore_has_to_fit_each_of_its_servers(replicas, is_refused):
    world = World()
    config = world.stream()["config"] | {"num_replicas": replicas}
    assert _fill(world) == ""
    archive = back_up(world)[0]
    with Cluster(3) as cluster:
        client = cluster.client("n1")
        # placement prefers the servers without a stream
        other = client.stream("T", num_replicas=1)["cluster"]["leader"]
        subject = client.request("STREAM.RESTORE.S", {"config": config})["deliver_subject"]
        assert client.send(subject, archive)
        small = next(m for m in cluster if m.name != other and not _budget(m).shares)
        _limit(cluster, small)
        (answer,) = client.send(subject)
        assert (f"memory budget of server {small.name}".encode() in answer.payload) == is_refused
        cluster.advance(5)
        assert not _budget(small).shares
        assert ("error" in client.request("STREAM.INFO.S")) == is_refused


@pytest.mark.parametrize(
    ("storage", "is_beside"), [("memory", False), ("file", False), ("file", True)]
)
def test_a_copy_that_does_not_fit_waits_for_a_purge(monkeypatch, storage, is_beside):
    use_short_logs(monkeypatch)
    with Cluster(3) as cluster:
        client = cluster.client("n1")
        client.stream(num_replicas=3, storage=storage)
        small = cluster.others(cluster.leader_of(), "n1")[0]
        if not is_beside:
            small.crash()
        assert _fill(client) == ""
        if is_beside:
            converge(cluster)
            most = replica_of(small).store.nbytes * 3 // 2
            replica_of(small).recovery.rebuild("a test", keep=False)
        else:
            most = _MOST
            small.start()
            cluster.until(lambda: small.is_ready)
        _budget(small).configure(1 << 28, most)
        cluster.until(lambda: "waiting, as the memory budget is used up" in health(small), 60)
        cluster.advance(5)
        # The copy has given its memory back, and does not begin again without more room.
        recovery = replica_of(small).recovery
        with monkeypatch.context() as patch:
            patch.setattr(recovery, "_create", None)
            cluster.advance(20)
        assert "waiting, as the memory budget is used up" in health(small)
        if is_beside:
            assert recovery._beside is None
        assert _budget(small).used <= (0 if storage == "memory" else 1.2 * most)
        assert client.request("STREAM.PURGE.S", {"keep": 10})["purged"] == 90
        assert len(converge(cluster).messages) == 10
        assert "memory budget is used up" not in health(small)
