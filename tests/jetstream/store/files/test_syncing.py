"""Each turn has one sync in a thread: of a segment, or of the journal."""

from __future__ import annotations

import errno
from contextlib import nullcontext, suppress
from itertools import count
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.store.files import commit, io
from pubsub.store_interfaces import IStreamStore, StoreFailed
from tests.jetstream.store.stores import EncryptedFiles, Files
from tests.support.disk import Crash


class DiskSyncs:
    """Stands for the same threads on the disk of ``files``; a job takes a millisecond.

    :ivar begun: the number of syncs in each job.
    """

    files: Files

    def __init__(self) -> None:
        self.begun: list[int] = []

    def run(self, steps: list[io.Step], ended: io.Ended) -> None:
        self.begun.append(sum(each[0] in (io.SYNC, io.SYNC_DIRECTORY) for each in steps))
        self.files.clock.callLater(0.001, ended, *io.perform(self.files.disk, steps))


def publish(stream: IStreamStore, size: int = 1) -> list[Any]:
    """Return a list that gets the result of the commit."""
    results: list[Any] = []
    stream.append(1, b"a", b"", b"x" * size)
    stream.commit().addBoth(results.append)
    return results


def turn(files: Files, *sizes: int) -> list[bool]:
    """Publish to the first streams at once; return which commits have succeeded."""
    results = [*map(publish, files.streams.values(), sizes)]
    files.clock.pump([0] + [0.001] * 50)
    return [each is None or not each.check(StoreFailed) for (each,) in results]


def start(
    monkeypatch: pytest.MonkeyPatch, streams: int = 3, kind: type[Files] = Files
) -> tuple[Files, DiskSyncs]:
    """Streams with two messages each, and a journal."""
    syncs = DiskSyncs()
    monkeypatch.setattr(commit, "DiskThreads", lambda *_: syncs)
    files = syncs.files = kind()
    for number in range(streams):
        files.create(f"S{number}")
    for _ in range(2):
        assert all(turn(files, *[1] * streams))
    return files, syncs


@pytest.mark.parametrize("streams", [1, 2, 32, 300])
def test_a_turn_has_one_sync(monkeypatch: pytest.MonkeyPatch, streams: int) -> None:
    files, syncs = start(monkeypatch, streams)
    syncs.begun.clear()
    for _ in range(3):
        assert all(turn(files, *[500] * streams))
    assert syncs.begun == [1] * 3
    files.crash(1)
    assert [each.messages for each in files.streams.values()] == [5] * streams


@pytest.mark.parametrize("streams", [2, 60])
def test_large_writes_wait_for_one_sync_however_many_streams_have_them(monkeypatch, streams):
    files, syncs = start(monkeypatch, streams)
    syncs.begun.clear()
    results = [publish(each, 50_000) for each in files.streams.values()]
    files.clock.pump([0, 0.001])
    assert (results, set(syncs.begun)) == ([[None]] * streams, {1})
    assert len(syncs.begun) < io.THREADS
    files.crash(1)
    assert [each.messages for each in files.streams.values()] == [3] * streams


def test_new_streams_do_not_delay_the_commits_of_others(monkeypatch):
    files, _ = start(monkeypatch, 1)
    created = [publish(files.create(f"N{number}")) for number in range(50)]
    result = publish(files.streams["S0"])
    files.clock.pump([0, 0.001])
    assert (result, created[-1]) == ([None], [])


def test_sync_does_not_confirm_later_writes(monkeypatch: pytest.MonkeyPatch) -> None:
    files, _ = start(monkeypatch)
    first = [*map(publish, files.streams.values())]
    files.clock.advance(0)
    second = [*map(publish, files.streams.values())]
    files.clock.advance(0.001)
    assert (first, second) == ([[None]] * 3, [[]] * 3)
    files.clock.advance(0.001)
    assert second == [[None]] * 3


@pytest.mark.parametrize(
    ("failing", "confirmed"),
    [
        ({"write journal"}, [True, True, True]),
        ({"sync journal"}, [True, True, True]),
        ({"sync S2."}, [True, True, False]),
        ({"sync journal", "sync S2."}, [True, True, False]),
        ({"sync journal", "sync S0."}, [False, True, True]),
    ],
)
def test_an_error_fails_only_the_streams_without_a_durable_copy(
    monkeypatch: pytest.MonkeyPatch, failing: set[str], confirmed: list[bool]
) -> None:
    """Each error is reported once. The last stream writes too much for the journal."""
    files, _ = start(monkeypatch)
    left = set(failing)

    def fail(name: str, path: str) -> None:
        for each in left:
            if each.split()[0] == name and each.split()[1] in path:
                left.remove(each)
                raise OSError(errno.EIO, "Input/output error")

    files.disk.on_call = fail
    assert turn(files, 1, 1, 40_000) == confirmed
    assert not left
    assert turn(files, 1, 1, 1) == confirmed
    files.crash(1)
    assert [each.messages for each in files.streams.values()] == [2 + 2 * ok for ok in confirmed]
    assert not files.store.problems()


@pytest.mark.parametrize(
    ("kind", "is_synced"), [(Files, True), (EncryptedFiles, True), (Files, False)]
)
def test_power_failure_at_any_call_loses_no_confirmed_message(
    monkeypatch: pytest.MonkeyPatch, kind: type[Files], is_synced: bool
) -> None:
    """A thread that does not sync shows that this test can fail."""
    monkeypatch.setattr(commit, "FULL", 6000)
    if not is_synced:
        monkeypatch.setattr(io, "sync_file", lambda *_: None)
    with nullcontext() if is_synced else pytest.raises(AssertionError, match="is lost"):
        calls = next(
            call for call in count(1) if not _crash_at(start(monkeypatch, 3, kind)[0], call)
        )
        assert calls > 60


def _crash_at(files: Files, call: int) -> bool:
    """Commit, also during syncs, up to a call of the disk; return whether that was reached."""
    chance, sent = Random(1), []
    files.disk.last_call = files.disk.calls + call
    with suppress(Crash):
        for _ in range(14):
            for stream in chance.choices([*files.streams.values()], k=chance.choice((1, 3, 5))):
                size = chance.choice((1, 1, 300, 700, 700, 700, 40_000))
                sent.append((stream.name, size, publish(stream, size), stream.last_seq))
            files.clock.advance(0.001)
    is_reached = files.disk.stopped
    files.crash(call)
    for name, size, result, seq in sent:
        assert name in files.streams, f"{name} is lost"
        message = files.streams[name].load(seq)
        assert message.payload == b"x" * size if message else result != [None], f"{seq} is lost"
    assert not files.store.problems(), "something is lost"
    return is_reached
