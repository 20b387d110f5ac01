"""Bad frames and bad commands are refused, and harm at most the group that they name."""

from __future__ import annotations

from collections.abc import Iterator
from random import Random

import pytest

from pubsub.consensus.frames import (
    FRAGMENT_HEAD,
    MAX_FRAME,
    OVERHEAD,
    RECORD_HEAD,
    RecordKind,
    decode_frame,
    encode_frame,
)
from pubsub.consensus.library import RECORD, Command, Event, RaftEngine
from pubsub.consensus.limits import HostLimits
from tests.conftest import LoggedFailures
from tests.consensus.kit import RaftCluster
from tests.support.needs.engine import needs_engine
from tests.support.thorough import rounds

pytestmark = needs_engine


def record(kind: int, data: bytes) -> bytes:
    return RECORD_HEAD.pack(kind, len(data)) + data


def mutate(random: Random, data: bytes) -> bytes:
    changed = bytearray(data)
    for _ in range(random.choice([1, 1, 2, 5])):
        place = random.randrange(len(changed) + 1)
        size = random.choice([1, 1, 1, 4, 8])
        filler = random.choice([random.randbytes(size), bytes(size), b"\xff" * size, b"\x01"])
        end = place + len(filler) if random.random() < 0.9 else place + random.randrange(9)
        changed[place:end] = filler
    return bytes(changed)


def history(cluster: RaftCluster) -> None:
    """Let group 7 send all kinds of messages."""
    machines = cluster.create(7)
    cluster.commit(7, b"1", bytes(700))
    cluster.wait(machines["b"].group.read())
    cluster.wait(machines["a"].group.transfer())
    cluster.run(1.5)
    machines["c"].group.close()
    cluster.run(0.1)
    cluster["c"].open(7)
    cluster.run(0.1)


def test_a_frame_has_these_bytes() -> None:
    frame = encode_frame(1, 2, False, 3, 4, [record(RecordKind.ANNOUNCEMENT, b"x")])
    assert frame.hex(" ") == (
        "01 be b0 99 e4 01 00 00 00 02 00 00 00 00 03 00 00 00 00 00 00 00 04 00 00 00 00 00 00 00 "
        "07 01 00 00 00 78"
    )


def bad_frames(sender: int, receiver: int) -> Iterator[bytes]:
    good = encode_frame(sender, receiver, False, 0, 0, [])
    yield from (b"", good[:-1], b"\x02" + good[1:], good[:-1] + b"\x01")
    yield encode_frame(sender, receiver + 1, False, 0, 0, [])
    yield encode_frame(receiver, receiver, False, 0, 0, [])
    yield encode_frame(sender, receiver, False, (1 << 64) - 1, 0, [])
    for records in [
        record(RecordKind.MESSAGES, bytes(MAX_FRAME)),
        record(RecordKind.MESSAGES, b"abc")[:-1],
        record(RecordKind.MESSAGES, b"abc"),
        record(RecordKind.MESSAGES, bytes(14)),
        record(RecordKind.APPEND, b"abc"),
        record(RecordKind.REQUEST, b"abc"),
        record(RecordKind.ANNOUNCEMENT, b"abc"),
        record(RecordKind.FRAGMENT, b"abc"),
        record(RecordKind.FRAGMENT, FRAGMENT_HEAD.pack(0xFFFFFFFF, 0)),
        record(RecordKind.FRAGMENT, FRAGMENT_HEAD.pack(2, 0) + b"abc"),
        record(99, b""),
    ]:
        yield encode_frame(sender, receiver, False, 0, 0, [records])


def test_each_bad_frame_is_counted_and_changes_nothing() -> None:
    cluster = RaftCluster()
    leader = cluster.create(7)["a"]
    host = cluster["a"].host
    for count, frame in enumerate(bad_frames(cluster["b"].key, host.server), 1):
        host.received(frame)
        cluster.run(0.001)
        assert host.statistics()["frames_refused"] == count
    cluster.commit(7, b"1")
    assert leader.calls.count("lead") == 1


def test_a_flipped_bit_in_a_frame_reaches_no_machine() -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    node, deliver = cluster["b"], cluster["b"].deliver
    node.deliver = lambda frame: deliver(frame.replace(b"body", b"bodx"))  # type: ignore[method-assign]
    cluster.commit(7, b"body")
    del node.deliver
    cluster.until(lambda: machines["b"].bodies == [b"body"])
    assert node.host.statistics()["frames_refused"] == 1


@pytest.mark.parametrize("seed", range(rounds(3, 100)))
def test_mutated_frames_harm_no_other_group(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Their checksums are right, so group 7 may break in any way: Raft trusts its members."""
    cluster, random = RaftCluster(seed=seed, limits=HostLimits(frame=300)), Random(seed)
    frames: list[tuple[str, bytes]] = []
    cluster.tap = lambda sender, receiver, frame: frames.append((receiver, frame))
    history(cluster)
    frames, cluster.tap = (
        [each for each in frames if len(each[1]) > OVERHEAD + RECORD_HEAD.size],
        lambda *_: None,
    )
    for machine in cluster.machines(7):
        monkeypatch.setattr(machine, "apply", lambda position, body: None)
        monkeypatch.setattr(machine, "lead", lambda: None)
        monkeypatch.setattr(machine, "follow", lambda: None)
    other = 0x1234_5678_9ABC
    machines = cluster.create(other)
    for _ in range(1500):
        name, frame = random.choice(frames)
        header, records = decode_frame(frame)
        cluster[name].host.received(encode_frame(*header, [mutate(random, bytes(records))]))
        cluster.run(0.001)
    assert cluster["b"].host.statistics()["frames_refused"] > 50
    cluster.run(1)
    cluster.commit(other, b"1")
    cluster.until(lambda: all(each.bodies == [b"1"] for each in machines.values()))


def split(records: bytes) -> Iterator[tuple[int, int, bytes]]:
    while records:
        kind, _, size, handle, _, _, _ = RECORD.unpack_from(records)
        assert len(records) >= RECORD.size + size
        yield kind, handle, records[: RECORD.size + size]
        records = records[RECORD.size + size :]


@pytest.mark.parametrize("seed", range(rounds(2, 100)))
def test_mutated_commands_give_well_formed_events(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    calls: dict[RaftEngine, list[bytes]] = {}
    call = RaftEngine.call

    def spy(engine: RaftEngine, commands: bytes) -> bytes:
        calls.setdefault(engine, []).append(commands)
        return call(engine, commands)

    monkeypatch.setattr(RaftEngine, "call", spy)
    history(RaftCluster(seed=seed))
    monkeypatch.undo()
    random, kinds = Random(seed), set()
    for _ in range(150):
        engine, rate = RaftEngine(seed, 15), random.choice([0.02, 0.2])
        for commands in random.choice(list(calls.values())):
            if random.random() < rate:
                commands = b"".join(
                    mutate(random, whole) if random.random() < 0.5 else whole
                    for _, _, whole in split(commands)
                )
            kinds |= {kind for kind, _, _ in split(engine.call(commands))}
        engine.close()
    assert {Event.COMMITTED, Event.FAULT, Event.REFUSED} <= kinds <= {*range(1, Event.FORKED + 1)}


def test_a_panic_stops_one_replica_which_can_be_opened_again() -> None:
    cluster = RaftCluster()
    stopped = cluster.create(7)["a"]
    spared = cluster.create(8)["a"]
    cluster.run(0.1)
    group = stopped.group
    cluster["a"].host.command(Command.CHANGE, group.handle, group.term, 1000, data=b"short")
    cluster.until(lambda: stopped.end, 0.1)
    assert (stopped.end or "").startswith("Raft has failed: runtime error")
    cluster.commit(7, b"1")
    cluster.commit(8, b"2")
    assert spared.bodies == [b"2"]
    machine = cluster["a"].open(7)
    cluster.until(lambda: machine.bodies == [b"1"])
    assert machine.group.replica == group.replica


def test_an_exception_in_a_machine_stops_only_its_replica(
    monkeypatch: pytest.MonkeyPatch, logged_failures: LoggedFailures
) -> None:
    cluster = RaftCluster()
    broken, spared = cluster.create(7)["b"], cluster.create(8)["b"]
    monkeypatch.setattr(broken, "apply", lambda position, body: 1 / 0)
    for group in 7, 8:
        cluster.leader(group).group.propose(b"1")
    cluster.until(lambda: spared.bodies and broken.end)
    assert len(logged_failures.flush(ZeroDivisionError)) == 1


def test_an_entry_that_the_log_refuses_is_never_confirmed(
    monkeypatch: pytest.MonkeyPatch, logged_failures: LoggedFailures
) -> None:
    cluster = RaftCluster()
    machines = cluster.create(7)
    cluster.run(0.1)
    cluster["c"].crash()
    monkeypatch.setattr(cluster["b"].log, "append", lambda group, entry, body: 1 / 0)
    machines["a"].group.propose(b"1")
    cluster.run(1)
    assert (machines["a"].bodies, bool(machines["b"].end)) == ([], True)
    assert len(logged_failures.flush(ZeroDivisionError)) == 1
