"""Backups and catch-ups of a replicated bucket have every key, although all are overwritten."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random

import pytest

from pubsub.jetstream.backups import scan
from pubsub.jetstream.backups.formats import BackupReader
from pubsub.jetstream.replicas.transfer import Transfer
from pubsub.store_interfaces import StoredMessage
from tests.jetstream.replicas.recovering import converge, replica_of, use_short_logs
from tests.jetstream.world import Received
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

_KEYS = 100
_SUBJECTS = {b"S.%d" % key for key in range(_KEYS)}
_SHUFFLED = Random(1).sample(range(_KEYS), _KEYS)


def put(cluster: Cluster, keys: Iterable[int], size: int = 1000) -> None:
    answers = [cluster.client().begin(f"S.{key}", bytes(size)) for key in keys]
    cluster.until(lambda: all(answers))
    assert all("error" not in answer.json for (answer,) in answers)


def begin_backup(cluster: Cluster) -> list[Received]:
    cluster.client().stream(max_msgs_per_subject=1)
    put(cluster, range(_KEYS))
    got = cluster.client().listen("backup")
    request = {"deliver_subject": "backup", "chunk_size": 8192, "window_size": 8192}
    cluster.client().request("STREAM.SNAPSHOT.S", request)
    cluster.until(lambda: got)
    return got


def read_chunk(cluster: Cluster, got: list[Received]) -> None:
    count = len(got)
    cluster.client().begin(got[-1].reply)
    cluster.until(lambda: len(got) > count)


@pytest.mark.parametrize("way", ["copies", "rounds", "control"])
def test_a_backup_has_every_key(way: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(scan, "_RUN", 4)
    if way == "rounds":
        monkeypatch.setattr(scan, "_ROOM", 3000)
    elif way == "control":
        monkeypatch.setattr(scan.StreamScan, "_removing", lambda *arguments: None)
    with Cluster() as cluster:
        got = begin_backup(cluster)
        while got[-1].payload:
            put(cluster, _SHUFFLED[20 * len(got) - 20 : 20 * len(got)])
            read_chunk(cluster, got)
        assert got[-1].headers[0] == "NATS/1.0 204"
        contents = BackupReader().feed(b"".join(each.payload for each in got))
        found = {each.subject for each in contents if isinstance(each, StoredMessage)}
        assert (found == _SUBJECTS) == (way != "control")


def test_a_backup_fails_when_its_leader_steps_down(monkeypatch: pytest.MonkeyPatch) -> None:
    """A follower does not know which removals replace a message."""
    monkeypatch.setattr(scan, "_RUN", 4)
    with Cluster() as cluster:
        got, leader = begin_backup(cluster), cluster.leader_of()
        cluster.client().request("STREAM.LEADER.STEPDOWN.S")
        cluster.until(lambda: cluster.serving() not in ([], [leader]))
        put(cluster, _SHUFFLED)
        while got[-1].payload:
            read_chunk(cluster, got)
        assert got[-1].headers == [
            "NATS/1.0 500 stream was deleted, has stopped or has a new leader"
        ]


@pytest.mark.parametrize("storage", ["file", "memory"])
def test_a_replica_that_catches_up_gets_every_key(
    storage: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_short_logs(monkeypatch)
    copy, missed = Transfer._messages, list[set[bytes]]()

    def noted(self: Transfer, *arguments: object):  # type: ignore[no-untyped-def]
        result = yield from copy(self, *arguments)  # type: ignore[arg-type]
        missed.append(_SUBJECTS - {subject for subject, _ in self.store.subjects(None)})
        return result

    monkeypatch.setattr(Transfer, "_messages", noted)
    with Cluster() as cluster:
        cluster.client().stream(max_msgs_per_subject=1, storage=storage)
        behind = cluster.others(cluster.leader_of(), "n1")[0]
        behind.crash()
        for key in range(_KEYS):
            put(cluster, [key], 100)
        cluster.advance(3)
        cluster.links(behind, delay=0.02)
        behind.start()
        cluster.until(lambda: replica_of(behind) and "%" in replica_of(behind).health.problem)
        put(cluster, _SHUFFLED, 100)
        state = converge(cluster)
        assert {each.subject for each in state.messages.values()} == _SUBJECTS
        # the control: the copy itself has met the fault, and the log has filled the keys in
        assert any(missed)
