"""Group commits: one sync for several commits, each with its own result."""

from __future__ import annotations

import errno

import pytest
from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from pubsub.histogram import BOUNDS
from pubsub.store_interfaces import IStreamStore, StoreFailed
from tests.jetstream.store.stores import Files
from tests.support.disk import TestDisk


def syncs_of(disk: TestDisk) -> list[str]:
    """A list that will contain the files synced from now on."""
    found: list[str] = []
    disk.on_call = lambda name, path: found.append(path) if name == "sync" else None
    return found


@pytest.mark.parametrize("needs_journal", [True, False])
def test_file_that_cannot_be_synced_fails_alone(monkeypatch, needs_journal) -> None:
    monkeypatch.setattr(TestDisk, "needs_journal", needs_journal)
    files = Files()

    def fail(name: str, path: str) -> None:
        if name == "sync" and "/b." in path:
            raise OSError(errno.EIO, "Input/output error")

    files.disk.on_call = fail
    commits = [files.create(name).commit() for name in "abc"]
    assert [files.settle(each) is None for each in commits] == [True, False, True]


def test_commits_share_the_next_sync() -> None:
    files = Files()
    stream = files.create()
    assert files.settle(stream.commit()) is None
    syncs = syncs_of(files.disk)
    files.threads.hold()
    ended: list[int] = []
    for number in range(10):
        stream.append(1, b"a", b"", b"")
        stream.commit().addCallback(lambda _, number=number: ended.append(number))
        files.clock.advance(0)
    assert (syncs, ended) == ([], [])
    files.threads.step()
    files.clock.advance(0)
    assert (len(syncs), ended) == (1, [0])
    files.threads.release()
    files.clock.advance(0)
    assert (len(syncs), ended) == (2, list(range(10)))


def test_length_of_syncs_is_measured() -> None:
    files = Files()
    stream = files.create()
    assert files.settle(stream.commit()) is None
    syncs = files.store.syncs
    before = list(syncs.counts), syncs.total
    files.threads.hold()
    stream.append(1, b"a", b"", b"")
    assert not stream.commit().called
    files.clock.advance(0)
    files.clock.advance(0.03)
    files.threads.release()
    files.clock.advance(0)
    assert syncs.total - before[1] == pytest.approx(0.03)
    at = BOUNDS.index(0.05)
    assert syncs.counts[at] == before[0][at] + 1


def test_commit_without_changes_needs_no_sync() -> None:
    files = Files()
    stream = files.create()
    assert files.settle(stream.commit()) is None
    syncs = syncs_of(files.disk)
    assert files.settle(stream.commit()) is None
    assert syncs == []


def test_refused_commit_ends_after_those_before() -> None:
    files = Files()
    stream = files.create()
    assert files.settle(stream.commit()) is None
    files.threads.hold()
    ended: list[object] = []
    stream.append(1, b"a", b"", b"")
    stream.commit().addBoth(ended.append)
    files.clock.advance(0)
    files.threads.step()
    files.disk.free = 0
    stream.append(1, b"b", b"", b"")
    stream.commit().addErrback(lambda failure: ended.append(failure.check(StoreFailed)))
    assert ended == []
    files.threads.release()
    for _ in range(3):
        files.clock.advance(0)
    assert ended == [None, StoreFailed]
    assert stream.messages == 1


def test_commit_in_the_callback_of_another_stream_knows_of_a_failed_sync() -> None:
    files = Files()
    sound, failing = files.create("A"), files.create("B")
    assert [files.settle(each.commit()) for each in (sound, failing)] == [None, None]

    def fail_once(name: str, path: str) -> None:
        if name == "sync" and "/B." in path:
            files.disk.on_call = lambda name, path: None
            raise OSError(errno.EIO, "Input/output error")

    def store_in(stream: IStreamStore) -> Deferred[None]:
        # too much for the journal
        stream.append(1, b"a", b"", bytes(40_000))
        return stream.commit()

    files.disk.on_call = fail_once
    second = store_in(sound).addCallback(lambda _: store_in(failing))
    assert files.settle(store_in(failing)).check(StoreFailed)
    assert isinstance(files.settle(second), Failure)
    assert not failing.messages


def test_failed_write_is_reported_only_after_the_earlier_commit_is_durable() -> None:
    """After a failure, a stream takes all that is left for durable."""
    files = Files()
    stream = files.create()
    stream.append(1, b"a", b"", bytes(4 << 20))
    assert files.settle(stream.commit()) is None
    ended: list[str] = []
    files.threads.hold()
    # so large that they are written apart from their syncs
    for name, files.disk.free in (("written", 2**40), ("refused", 0)):
        stream.append(1, b"a", b"", bytes(3 << 19))
        stream.commit().addBoth(lambda _, name=name: ended.append(name))
        files.clock.advance(0)
        files.threads.held.pop()()
    files.clock.advance(0)
    files.threads.held.pop()()
    files.clock.advance(0)
    assert (ended, bool(stream.failure)) == ([], True)
    files.threads.release()
    files.clock.advance(0)
    assert (ended, stream.messages) == (["written", "refused"], 2)
