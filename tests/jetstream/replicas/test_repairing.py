"""Damaged replicas are rebuilt from the others, in whole simulated servers."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

import pytest

from pubsub.jetstream.replicas import scrub
from pubsub.jetstream.replicas.catchup import Recovery
from pubsub.jetstream.replicas.pieces import record
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.replicated import ReplicatedStream
from tests.jetstream.replicas.recovering import (
    converge,
    damage,
    flip,
    logged,
    lost_and_found,
    payloads,
    publish,
    published,
    remove,
    replica_of,
    segments,
    stop,
    text,
    use_short_logs,
)
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine
from tests.support.thorough import rounds

pytestmark = needs_engine
LAST = 80


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    use_short_logs(monkeypatch)
    monkeypatch.setattr(scrub, "FIRST", 5.0)
    monkeypatch.setattr(scrub, "INTERVAL", 20.0)


def fill(cluster: Cluster) -> None:
    """Create a stream whose consumer has acknowledged the even ones of 20 messages."""
    client = cluster.client()
    client.stream()
    client.consumer(ack_wait=3600 * 10**9)
    publish(cluster, 1, LAST // 2)
    for message in client.pull({"batch": 20})[1::2]:
        client.send(message.reply)
    publish(cluster, LAST // 2 + 1, LAST)
    converge(cluster)


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster() as started:
        fill(started)
        yield started


def restart_all(cluster: Cluster) -> None:
    for machine in cluster:
        machine.start()
    cluster.advance(10)


def test_leader_that_reads_a_damaged_message_lets_another_deliver_it(cluster: Cluster) -> None:
    leader = cluster.leader_of()
    damage(leader, 22)
    client, got = cluster.client(cluster.others(leader)[0]), list[bytes]()
    while len(set(got)) < 5:
        got += [each.payload for each in client.pull({"batch": 5 - len(set(got))}) if each.payload]
    assert set(got) == {text(seq) for seq in range(21, 26)}
    assert payloads(converge(cluster)) == published(LAST)
    assert logged(cluster, f"{leader} The replica of stream A > S is being rebuilt")
    assert lost_and_found(leader) == []


def test_scrub_finds_the_damage_of_a_follower(cluster: Cluster) -> None:
    leader = cluster.leader_of()
    follower, index = cluster.others(leader)[0], replica_of(leader).group.applied.index
    damage(follower, 3, 60)
    cluster.until(lambda: logged(cluster, "is being rebuilt from"))
    assert payloads(converge(cluster)) == published(LAST)
    assert (cluster.leader_of(), replica_of(leader).group.applied.index) == (leader, index)


@pytest.mark.slow
def test_scrub_reads_no_faster_than_its_rate(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(scrub, "RATE", 500)
    monkeypatch.setattr(scrub, "_PIECE", 200)
    sizes, read = list[int](), ReplicatedStream.read_messages

    def counted(self: ReplicatedStream, *arguments: int) -> tuple[bytes, int]:
        piece, seq = read(self, *arguments)
        sizes.append(len(piece))
        return piece, seq

    monkeypatch.setattr(ReplicatedStream, "read_messages", counted)
    cluster.until(lambda: sizes)
    cluster.advance(10)
    assert 3 * 3000 < sum(sizes) < 3 * 5500


@pytest.mark.parametrize("restart", [False, True])
def test_damage_in_different_places_of_all_replicas_loses_nothing(
    cluster: Cluster, restart: bool
) -> None:
    before = converge(cluster)
    if restart:
        stop(cluster, *cluster)
    for machine, seqs in zip(cluster, ((1, 30, 31, 79), (1, 31, 32, 80), (2, 30, 79)), strict=True):
        damage(machine, *seqs)
    if restart:
        restart_all(cluster)
    cluster.until(lambda: len(logged(cluster, "is being rebuilt from")) == 3)
    assert converge(cluster) == before
    publish(cluster, LAST + 1, LAST + 4)
    assert not logged(cluster, "no replica has")


def test_only_what_no_replica_has_is_lost_and_the_stream_goes_on(cluster: Cluster) -> None:
    for machine, seq in zip(cluster, (29, 31, 50), strict=True):
        damage(machine, 30, seq)
    cluster.until(lambda: logged(cluster, "has lost 1 messages that no replica has: 30-30"), 60)
    publish(cluster, LAST + 1, LAST + 4)
    assert payloads(converge(cluster)) == published(LAST + 4, 30)
    assert [[*replica_of(machine).store.lost] for machine in cluster] == [[30]] * 3
    assert any(map(lost_and_found, cluster))
    assert cluster.client().request("STREAM.INFO.S")["state"]["lost"]["msgs"] == [30]


@pytest.mark.slow
def test_message_is_not_given_up_while_a_server_that_may_have_it_is_away(cluster: Cluster) -> None:
    away, *others = cluster
    away.power_cut()
    for machine in others:
        damage(machine, 30)
    cluster.advance(60)
    assert logged(cluster, "message 30 is damaged, and only n1 may still have it")
    away.start()
    assert payloads(converge(cluster)) == published(LAST)


@pytest.mark.slow
def test_two_damaged_replicas_go_on_without_the_third(cluster: Cluster) -> None:
    away, *others = cluster
    away.power_cut()
    damage(others[0], 30)
    damage(others[1], 31)
    cluster.until(lambda: len(logged(cluster, "is being rebuilt from")) == 2)
    assert payloads(converge(cluster, 2)) == published(LAST)


@pytest.mark.parametrize("fault", ["overwritten", "missing"])
@pytest.mark.slow
def test_store_that_cannot_be_opened_votes_and_is_replaced(cluster: Cluster, fault: str) -> None:
    hit, away, _ = cluster
    stop(cluster, *cluster)
    if fault == "missing":
        remove(hit, "streams/A/")
    for path in segments(hit):
        hit.disk.file(path).write(b"\xff" * len(hit.disk.copy_of(path)), 0)
    for machine in cluster.others(away):
        machine.start()
    publish(cluster, LAST + 1, LAST + 4)
    assert payloads(converge(cluster, 2)) == published(LAST + 4)
    assert hit.server.jetstream.problems() == []


def harm(cluster: Cluster, name: str, chance: Random) -> None:
    """Damage the files of a stream as Jepsen has done to nats-server, or worse."""
    machine, kind = cluster[name], chance.randrange(5)
    path = chance.choice(segments(machine))
    file = machine.disk.file(path)
    if kind < 2:
        flip(machine, path, chance.randrange(len(file.data)))
    elif kind == 2:
        file.truncate(chance.randrange(len(file.data)))
        file.sync()
    elif kind == 3:
        remove(machine, path.removeprefix("/store/pubsub/"))
    else:
        for each in segments(machine):
            machine.disk.file(each).write(chance.randbytes(5000), 0)
            machine.disk.file(each).sync()
    cluster.note(f"harm of kind {kind} to {path}", name)


def survives_harm(seed: int) -> None:
    key = "key: 'a key that is long enough for a test'" if seed % 3 == 2 else ""
    with Cluster(seed=seed, jetstream=key) as cluster:
        fill(cluster)
        before, chance = converge(cluster), Random(seed)
        if seed % 2:
            stop(cluster, *cluster)
        for machine in cluster:
            machine.power_cut()
        for name in chance.sample(["n1", "n2", "n3"], chance.choice((1, 2))):
            harm(cluster, name, chance)
        restart_all(cluster)
        assert converge(cluster) == before
        publish(cluster, LAST + 1, LAST + 4)
        converge(cluster)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(rounds(2, 300)))
def test_any_damage_of_all_replicas_but_one_loses_nothing(seed: int) -> None:
    survives_harm(seed)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(rounds(1, 300)))
def test_flipped_bits_on_all_replicas_cost_no_message(seed: int) -> None:
    with Cluster(seed=seed) as cluster:
        fill(cluster)
        chance = Random(seed)
        stop(cluster, *cluster)
        for number, machine in enumerate(cluster):
            path = segments(machine)[chance.choice((-1, -1, 0))]
            # in different thirds of it
            third = len(machine.disk.copy_of(path)) // 3
            flip(machine, path, number * third + chance.randrange(third))
        restart_all(cluster)
        assert payloads(converge(cluster)) == published(LAST)
        got = {each.payload for each in cluster.client().pull({"batch": LAST})}
        (pending,) = (each[3] for n, each in converge(cluster).consumers.items() if n == "c")
        assert pending.keys() >= {*range(1, 20, 2), *range(21, LAST + 1)}
        assert got >= {text(seq) for seq in range(21, LAST + 1)}


@pytest.mark.slow
def test_end_that_all_stores_have_lost_comes_from_the_raft_logs(cluster: Cluster) -> None:
    # until the last message is in the active segment of each server
    for last in range(LAST + 1, LAST + 9):
        publish(cluster, last, last)
        converge(cluster)
        logs = [replica_of(machine).store.log for machine in cluster]
        if all(log.active.base < last for log in logs):
            break
    stop(cluster, *cluster)
    for machine in cluster:
        file = machine.disk.file(segments(machine)[-1])
        file.truncate(file.data.index(text(last)))
        file.sync()
    restart_all(cluster)
    assert len(logged(cluster, "is being rebuilt from")) == 3
    assert payloads(converge(cluster)) == published(last)


@pytest.mark.slow
def test_damage_that_is_ignored_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(Recovery, "rebuild", lambda *_, **__: None)
    with pytest.raises(AssertionError):
        survives_harm(1)


@pytest.mark.slow
@pytest.mark.parametrize("calls", range(1, 260, rounds(130, 1)))
def test_power_cut_during_a_rebuild_leaves_the_old_store_or_the_new_one(calls: int) -> None:
    with Cluster(seed=calls) as cluster:
        fill(cluster)
        machine = cluster.others(cluster.leader_of())[0]
        damage(machine, 30)
        cluster.until(lambda: replica_of(machine).recovery.busy)
        machine.crash_at(calls)
        cluster.advance(1)
        machine.power_cut()
        machine.start()
        store = cluster.until(lambda: replica_of(machine)).store
        assert store.applied is not None
        assert store.messages >= store.last_seq - 1 > 30
        cluster.advance(8)
        assert payloads(converge(cluster)) == published(LAST)


@pytest.mark.slow
def test_replica_that_has_diverged_is_rebuilt_and_keeps_its_files(cluster: Cluster) -> None:
    follower = cluster.others(cluster.leader_of())[0]
    with follower.process.entered():
        removal = record(records.REMOVED, payload=records.pack_ranges([5]))
        replica_of(follower).store.apply_piece(removal, 0)
    publish(cluster, LAST + 1, LAST + 4)
    assert payloads(converge(cluster)) == published(LAST + 4)
    assert len(lost_and_found(follower)) == 1


@pytest.mark.slow
def test_consumer_whose_progress_is_damaged_everywhere_misses_nothing(cluster: Cluster) -> None:
    client = cluster.client()
    assert len(client.pull({"batch": 3})) == 3
    publish(cluster, LAST + 1, LAST + 1)
    stop(cluster, *cluster)
    for machine in cluster:
        path = segments(machine)[-1]
        data, salt = machine.disk.copy_of(path), records.crc32(bytes.fromhex(path[-29:-13]))
        for at, found in records.undamaged(data, 0, salt):
            if found.kind in (records.PROGRESS, records.PROGRESS_CHANGED):
                flip(machine, path, at + 40)
    restart_all(cluster)
    converge(cluster)
    got = {each.payload for each in client.pull({"batch": 23})}
    assert got >= {text(seq) for seq in (*range(1, 20, 2), 21, 22, 23)}
    assert logged(cluster, "after its ack floor will be redelivered")
