"""Looks at the replicas in a simulated cluster, and damages them."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest

from pubsub.consensus import host
from pubsub.consensus.limits import HostLimits
from pubsub.jetstream.replicas import pieces
from pubsub.jetstream.store.files import rollover
from tests.jetstream.store.replicas import State, state_of
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine

STORE = "/store/pubsub"


def use_short_logs(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let a replica that misses a dozen entries catch up, in several pieces and segments."""
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 3000)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 6000)
    monkeypatch.setattr(host, "HostLimits", partial(HostLimits, entries=16))
    monkeypatch.setattr(pieces, "LARGEST", 600)


def replica_of(machine: Machine, name: str = "S") -> Any:
    """The replica of a stream on a machine; ``None`` if it has none at present."""
    service = machine.server.jetstream if machine.is_up else None
    return service and service.cluster and service.cluster.homes.replica("A", name)


def text(seq: int) -> bytes:
    """The payload of a message."""
    return b"<message %d>" % seq + bytes(60)


def publish(cluster: Cluster, first: int, last: int, each: int = 4) -> None:
    """Publish messages with ids, some in each entry, and wait for their acknowledgements."""
    client = cluster.client(cluster.leader_of())
    for start in range(first, last + 1, each):
        seqs = range(start, min(start + each, last + 1))
        answers = [client.begin(f"S.{seq % 5}", text(seq), [f"Nats-Msg-Id: {seq}"]) for seq in seqs]
        cluster.until(partial(all, answers))
        assert [got[0].json["seq"] for got in answers] == [*seqs]


def converge(cluster: Cluster, count: int = 3, seconds: float = 60) -> State:
    """Wait until so many replicas are sound voters at one position; return their equal state."""

    def sound() -> list[Any]:
        found = [each for each in map(replica_of, cluster) if each and each.store and each.group]
        found = [each for each in found if each.group.is_current and not each.health.problem]
        is_one = len({(each.group_id, each.store.applied) for each in found}) == 1
        is_idle = not any(each.store.uncommitted or each.store.damage for each in found)
        return found if is_one and is_idle and len(found) == count else []

    cluster.until(sound, seconds)
    cluster.advance(0.2)
    first, *others = (state_of(each.store) for each in cluster.until(sound, seconds))
    assert others == [first] * len(others)
    assert cluster.failures == []
    return first


def payloads(state: State) -> dict[int, bytes]:
    """The payloads of the messages in a state."""
    return {seq: message.payload for seq, message in state.messages.items()}


def published(last: int, *missing: int) -> dict[int, bytes]:
    """The payloads that :func:`publish` has sent."""
    return {seq: text(seq) for seq in range(1, last + 1) if seq not in missing}


def segments(machine: Machine) -> list[str]:
    """The paths of the segments of a machine's streams."""
    paths = machine.disk.tree
    return sorted(p for p in paths if p.startswith(f"{STORE}/streams/") and p.endswith(".log"))


def flip(machine: Machine, path: str, at: int) -> None:
    """Change a bit on the medium, and in the cache."""
    file = machine.disk.file(path)
    for data in (file.data, file.durable):
        if at < len(data):
            data[at] ^= 16
    if (replica := replica_of(machine)) and replica.store:
        replica.store.log.files.changed(path)


def damage(machine: Machine, *seqs: int) -> None:
    """Change a bit in each of these messages."""
    for seq in seqs:
        (path,) = (each for each in segments(machine) if text(seq) in machine.disk.copy_of(each))
        flip(machine, path, machine.disk.copy_of(path).index(text(seq)))


def remove(machine: Machine, prefix: str) -> None:
    """Remove the files and directories below the store whose paths begin so."""
    for path in sorted(machine.disk.tree, reverse=True):
        if path.startswith(f"{STORE}/{prefix}"):
            is_directory = machine.disk.is_directory(path)
            (machine.disk.remove_directory if is_directory else machine.disk.remove)(path)
    machine.disk.sync_all()


def stop(cluster: Cluster, *machines: Machine) -> None:
    """Shut machines down properly."""
    for machine in machines:
        machine.stop()
    cluster.until(lambda: not any(machine.is_up for machine in machines))


def lost_and_found(machine: Machine) -> list[str]:
    """The streams that a machine has put aside."""
    return [name for name in machine.disk.list(f"{STORE}/lost+found") if name.startswith("S.")]


def logged(cluster: Cluster, words: str) -> list[str]:
    """The lines of the log with some words."""
    return [line for line in cluster.log if words in line]
