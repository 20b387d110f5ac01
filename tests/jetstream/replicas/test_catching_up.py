"""Replicas that are new or far behind copy the stream, in whole simulated servers."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pubsub.jetstream.replicas.catchup import Recovery
from pubsub.jetstream.replicas.pieces import PieceKind, PieceRequest
from pubsub.jetstream.replicas.source import PieceSource
from tests.jetstream.replicas.recovering import (
    converge,
    logged,
    payloads,
    publish,
    published,
    remove,
    replica_of,
    stop,
    text,
    use_short_logs,
)
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.needs.engine import needs_engine
from tests.support.thorough import rounds

pytestmark = needs_engine


@pytest.fixture(autouse=True)
def requests(monkeypatch: pytest.MonkeyPatch) -> list[PieceRequest]:
    use_short_logs(monkeypatch)
    found, answer = list[PieceRequest](), PieceSource.answer

    def noted(self: PieceSource, replica: int, data: bytes) -> object:
        found.append(PieceRequest.decode(data))
        return answer(self, replica, data)

    monkeypatch.setattr(PieceSource, "answer", noted)
    return found


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster() as started:
        yield started


def leave_behind(cluster: Cluster, **config: object) -> tuple[Machine, Machine, Machine]:
    """Let a follower miss most of 120 messages; return the leader, the other one, and itself."""
    cluster.client().stream(**config)
    cluster.client().consumer(ack_wait=3600 * 10**9)
    publish(cluster, 1, 20)
    leader = cluster.leader_of()
    other, behind = cluster.others(leader)
    # until then, the messages are only in its Raft log
    cluster.advance(0.5)
    behind.crash()
    publish(cluster, 21, 120)
    assert len(cluster.client(leader).pull({"batch": 30})) == 30
    cluster.advance(3)
    return leader, other, behind


def start_copying(cluster: Cluster, machine: Machine) -> None:
    machine.start()
    cluster.until(lambda: replica_of(machine) and "%" in replica_of(machine).health.problem)


def test_replica_of_a_new_stream_needs_no_request_and_that_of_an_empty_one_one(
    cluster: Cluster, requests: list[PieceRequest]
) -> None:
    client = cluster.client()
    client.stream()
    assert requests == []
    config = client.stream("T", num_replicas=1)["config"]
    client.request("STREAM.UPDATE.T", {**config, "num_replicas": 3})
    assert [each.kind for each in requests] == [PieceKind.STATE] * 2


@pytest.mark.parametrize("storage", ["file", "memory"])
def test_follower_that_was_away_can_lead_with_messages_consumers_and_ids(
    cluster: Cluster, storage: str
) -> None:
    leader, other, behind = leave_behind(cluster, storage=storage)
    cluster.client(leader).request("STREAM.MSG.DELETE.S", {"seq": 7, "no_erase": True})
    cluster.client(leader).request("STREAM.PURGE.S", {"seq": 4})
    start_copying(cluster, behind)
    assert payloads(converge(cluster)) == published(120, 1, 2, 3, 7)
    while cluster.leader_of() is not behind:
        with (leader := cluster.leader_of()).process.entered():
            replica_of(leader).step_down(behind.server.jetstream.cluster.meta.server)
        cluster.advance(0.5)
    client = cluster.client(other)
    for seq in (2, 7, 100):
        answer = client.publish("S.a", b"again", f"Nats-Msg-Id: {seq}")
        assert (answer["seq"], answer["duplicate"]) == (seq, True)
    assert client.request("CONSUMER.INFO.S.c")["num_ack_pending"] == 26
    assert client.pull({"batch": 1})[0].payload == text(31)


@pytest.mark.slow
@pytest.mark.parametrize("first", range(1, 1 + rounds(1, 20)))
def test_power_cut_at_any_point_never_leaves_a_store_that_passes_for_complete(first: int) -> None:
    incomplete = 0
    for calls in range(first, 140, rounds(60, 20)):
        with Cluster(seed=calls) as cluster:
            leader, other, behind = leave_behind(cluster)
            before = replica_of(leader).group.members
            start_copying(cluster, behind)
            behind.crash_at(calls)
            cluster.advance(1)
            behind.power_cut()
            stop(cluster, leader, other)
            behind.start()
            store = cluster.until(lambda m=behind: replica_of(m)).store  # type: ignore[misc]
            assert store.applied is None or store.last_seq == 120
            incomplete += store.applied is None
            # it has kept its vote: the third server is not needed
            other.start()
            publish(cluster, 121, 124)
            assert payloads(converge(cluster, 2)) == published(124)
            assert replica_of(behind).group.members == before
    assert incomplete


@pytest.mark.slow
def test_copy_resumes_after_both_servers_were_shut_down(
    cluster: Cluster, requests: list[PieceRequest]
) -> None:
    leader, _, behind = leave_behind(cluster)
    start_copying(cluster, behind)
    reached = replica_of(behind).store.last_seq
    stop(cluster, behind, leader)
    requests.clear()
    behind.start()
    leader.start()
    assert payloads(converge(cluster)) == published(120)
    assert all(each.start > reached for each in requests if each.kind == PieceKind.MESSAGES)


def test_copy_goes_on_with_the_next_leader(cluster: Cluster, requests: list[PieceRequest]) -> None:
    leader, _, behind = leave_behind(cluster)
    start_copying(cluster, behind)
    cluster.until(lambda: replica_of(behind).store.last_seq > 20)
    leader.power_cut()
    reached = replica_of(behind).store.last_seq
    requests.clear()
    assert payloads(converge(cluster, 2)) == published(120)
    assert 20 < reached < min(each.start for each in requests if each.kind == PieceKind.MESSAGES)


def test_replica_that_catches_up_gives_no_quorum(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader, other, behind = leave_behind(cluster)
    with monkeypatch.context() as patch:
        patch.setattr(PieceSource, "answer", lambda *_: 1 / 0)
        behind.start()
        cluster.advance(2)
        other.power_cut()
        answers = cluster.client(leader).begin("S.a", text(121))
        cluster.advance(30)
        assert answers == []
        # however often it has failed, it keeps what it had
        assert replica_of(behind).store.messages == 20
        assert "is catching up: waiting, as" in replica_of(behind).health.problem
        assert logged(cluster, "Stream A > S: the replica is catching up: waiting")
    assert payloads(converge(cluster, 2)) in (published(120), published(121))


@pytest.mark.parametrize("resigns", [True, False])
@pytest.mark.slow
def test_leader_whose_changes_need_the_replica_that_catches_up_lets_it(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch, resigns: bool
) -> None:
    """Its pieces wait for a commit, and that waits for the pieces."""
    if not resigns:
        monkeypatch.setattr(Recovery, "_resign", lambda *_: None)
    leader, other, behind = leave_behind(cluster)
    client = cluster.client(leader)
    start_copying(cluster, behind)
    other.crash()
    client.begin("S.a", text(121))
    cluster.advance(20)
    assert bool(replica_of(behind).health.problem) != resigns
    if resigns:
        assert payloads(converge(cluster, 2)) == published(121)


@pytest.mark.slow
def test_wiped_server_copies_the_stream_while_it_is_written(cluster: Cluster) -> None:
    _, _, behind = leave_behind(cluster, max_msgs=100)
    behind.wipe()
    behind.start()
    publish(cluster, 121, 320)
    assert payloads(converge(cluster)) == published(320, *range(221))


def test_store_whose_raft_log_is_lost_keeps_its_messages(
    cluster: Cluster, requests: list[PieceRequest]
) -> None:
    leader, _, behind = leave_behind(cluster)
    before = replica_of(leader).group.members
    remove(behind, "raft")
    requests.clear()
    behind.start()
    assert payloads(converge(cluster)) == published(120)
    # its last message is compared
    assert min(each.start for each in requests if each.kind == PieceKind.MESSAGES) == 20
    assert replica_of(behind).group.replica not in before.replicas


def test_meta_leader_gives_its_catalog_to_the_voter_that_its_first_commit_needs(
    cluster: Cluster,
) -> None:
    cluster["n3"].crash()
    cluster.settle()
    for number in range(20):
        cluster.client().stream(f"S{number}", num_replicas=1, storage="memory")
    cluster["n2"].wipe()
    cluster["n1"].crash()
    for machine in cluster:
        machine.start()
    cluster.settle()
    assert cluster.client("n3").request("STREAM.NAMES")["total"] == 20
