"""The manifest follows the streams at little cost, and never claims more than is on disk."""

from __future__ import annotations

from random import Random

import pytest

from pubsub.jetstream.store.files import commit, manifest
from pubsub.jetstream.store.files.store import UNKNOWN_SEQUENCES
from tests.jetstream.store.stores import EncryptedFiles, Files

PATH = "/store/manifest"


def publish(files: Files, count: int) -> None:
    for _ in range(count):
        files.streams["S"].append(1, b"a", b"", b"text")
        assert files.settle(files.streams["S"].commit()) is None


def test_commits_cost_one_write_a_second_and_no_sync() -> None:
    files = Files()
    files.create()
    publish(files, 1)
    calls: list[str] = []
    files.disk.on_call = lambda name, path: calls.append(name) if path == PATH else None
    publish(files, 100)
    assert calls == []
    files.clock.advance(commit.SETTLED)
    assert calls == ["open", "write"]
    files.clock.pump([commit.SETTLED] * 5)
    assert calls == ["open", "write"]


def test_file_does_not_grow_without_end(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(manifest, "_SURPLUS", 500)
    files = Files()
    files.create()
    for _ in range(100):
        publish(files, 1)
        files.clock.advance(commit.SETTLED)
        assert len(files.disk.copy_of(PATH)) < 1200


def test_cut_after_a_crash_uses_no_sequence_again() -> None:
    """The manifest knows only the first messages."""
    files = Files()
    stream = files.create()
    publish(files, 10)
    files.clock.advance(commit.SETTLED)
    publish(files, 10)
    files.disk.kill()
    files.disk.file(stream.log.active.path).truncate(400)
    files.restart()
    stream = files.streams["S"]
    assert (stream.lost[-1], stream.last_seq) == (10, 10 + UNKNOWN_SEQUENCES)


def test_power_failure_with_a_sync_interval_is_no_damage() -> None:
    for seed in range(20):
        files = Files(sync_interval=2.0)
        files.create()
        for _ in range(seed):
            publish(files, 3)
            files.clock.advance(0.7)
        files.disk.file(PATH).sync()
        files.disk.crash(Random(seed))
        files.restart()
        assert files.store.problems() == []


def test_stream_is_deleted_although_the_manifest_cannot_be_written() -> None:
    files = Files()
    files.create()
    publish(files, 1)
    files.disk.free = 0
    assert files.settle(files.streams.pop("S").destroy()) is None
    assert not [path for path in files.disk.tree if path.endswith(".log")]
    for free, left in ((0, 1), (2**40, 0)):
        files.disk.kill()
        files.disk.on_call = lambda name, path, free=free: free if PATH in path else 2**40
        files.restart()
        assert (files.store.problems(), len(files.disk.list("/store/deleted"))) == ([], left)


@pytest.mark.parametrize("make", [Files, EncryptedFiles])
def test_long_name_of_an_unopened_stream_is_known(make: type[Files]) -> None:
    files, name = make(), "é" * 120
    stream = files.create(name)
    assert files.settle(stream.commit()) is None
    files.disk.kill()
    files.disk.remove(stream.log.active.path)
    files.restart()
    assert [each[1:] for each in files.store.problems()] == [("A", name, True)]
