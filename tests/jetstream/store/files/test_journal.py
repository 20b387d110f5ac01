"""Streams with small changes share one sync through the journal."""

from __future__ import annotations

import errno
from collections.abc import Callable
from random import Random

import pytest
from twisted.python.failure import Failure

from pubsub.jetstream.store.files import commit
from pubsub.jetstream.store.files.io import perform
from pubsub.jetstream.store.files.journal import Journal, replay_journals
from pubsub.jetstream.store.files.pending import Write
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.files.journaled import NAMES, commit_all, make_streams
from tests.jetstream.store.files.recovering import open_again
from tests.jetstream.store.stores import Files
from tests.support.disk import TestDisk


def test_bytes_of_a_journal() -> None:
    disk = TestDisk()
    disk.make_directory("/store/journal")
    used = Journal(disk, "/store/journal")
    perform(disk, used.begin_write([Write(b"\x01" * 8, 2, 3, b"data")], ["/store/x"]))
    assert used.covered == {"/store/x": None}
    file = disk.tree["/store/journal/00000001.journal"]
    assert file is not None
    # zeros for the next writes follow
    written = bytes(file.data).rstrip(b"\0")
    assert len(file.data) == len(written) + 256 * 1024
    assert written.hex(" ") == (
        "70 75 62 73 75 62 20 6a 6f 75 72 6e 61 6c 20 31 0a "
        "04 00 00 00 b8 9a ad 6c 01 01 01 01 01 01 01 01 02 00 00 00 03 00 00 00 64 61 74 61"
    )


def test_many_streams_share_one_sync() -> None:
    files = make_streams()
    assert commit_all(files) == ["/store/journal/00000001.journal"]
    files.disk.crash(Random(1))
    open_again(files)
    assert {name: stream.messages for name, stream in files.streams.items()} == dict.fromkeys(
        NAMES, 1
    )
    assert files.disk.list("/store/journal") == []


@pytest.mark.parametrize("seed", range(5))
def test_first_commits_after_a_start_share_one_sync(seed: int) -> None:
    """The last entry of each log is not on disk then, so the journal has to repeat it."""
    files = make_streams()
    commit_all(files)
    # otherwise, its removal at the stop would sync those entries
    files.settle(files.store._group.forget_journal())
    files.reopen()
    assert commit_all(files) == ["/store/journal/00000001.journal"]
    files.disk.crash(Random(seed))
    open_again(files)
    assert [stream.messages for stream in files.streams.values()] == [2] * len(NAMES)
    assert not any(stream.damage for stream in files.streams.values())


def test_few_streams_are_synced_themselves() -> None:
    files = make_streams()
    files.streams = {name: files.streams[name] for name in NAMES[: commit.MANY - 1]}
    assert len(commit_all(files)) == commit.MANY - 1
    assert files.disk.list("/store/journal") == []


def test_much_is_written_once_only() -> None:
    files = make_streams()
    large = files.streams["S3"]
    large.append(1, b"a", b"", bytes(100_000))
    assert commit_all(files) == ["/store/journal/00000001.journal", large.log.active.path]


def test_full_journal_is_replaced(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(commit, "FULL", 1000)
    files = make_streams()
    commit_all(files)
    for _ in range(4):
        files.clock.advance(0)
    assert files.disk.list("/store/journal") == []
    files.disk.crash(Random(1))
    open_again(files)
    assert {stream.messages for stream in files.streams.values()} == {1}


def test_streams_are_synced_when_the_journal_fails() -> None:
    files = make_streams()

    def fail(name: str, path: str) -> int | None:
        return 0 if name == "write" and "journal" in path else None

    done = []
    for stream in files.streams.values():
        stream.append(1, b"a", b"", b"text")
        done.append(stream.commit())
    files.disk.on_call = fail
    for each in done:
        assert files.settle(each) is None
    files.disk.crash(Random(1))
    open_again(files)
    assert {stream.messages for stream in files.streams.values()} == {1}


@pytest.mark.parametrize("operation", ["open", "write", "sync"])
def test_failed_journal_is_replaced(operation: str) -> None:
    """A mark after a failed write would say that this write is on disk."""
    files = make_streams()
    files.disk.on_call = _fail_once(operation)
    for _ in range(3):
        done = []
        for stream in files.streams.values():
            stream.append(1, b"a", b"", b"text")
            done.append(stream.commit())
        for each in done:
            assert files.settle(each) is None
    files.disk.crash(Random(1))
    open_again(files)
    assert {stream.messages for stream in files.streams.values()} == {3}


def _fail_once(operation: str) -> Callable[[str, str], None]:
    """Let an operation on a journal fail the first time."""
    left = [OSError(errno.EIO, "Input/output error")]

    def fail(name: str, path: str) -> None:
        if name == operation and path.endswith(".journal") and left:
            raise left.pop()

    return fail


def test_close_leaves_no_journal() -> None:
    files = make_streams()
    commit_all(files)
    files.reopen()
    assert files.disk.list("/store/journal") == []
    assert {stream.messages for stream in files.streams.values()} == {1}


def test_erased_message_is_erased_in_the_journal() -> None:
    files = make_streams()
    files.streams["S1"].append(1, b"a", b"", b"the secret")
    commit_all(files)
    journals = [file for path, file in files.disk.tree.items() if path.endswith(".journal")]
    assert any(b"the secret" in file.data for file in journals if file)
    files.streams["S1"].remove(1, erase=True)
    assert files.settle(files.streams["S1"].commit()) is None
    for _ in range(20):
        files.clock.advance(0.01)
    assert not any(b"the secret" in file.data for file in journals if file)
    assert files.disk.list("/store/journal") == []


def test_end_of_a_journal_may_be_missing() -> None:
    disk = TestDisk()
    for path in ("/store/journal", "/store/s"):
        disk.make_directory(path)
    disk.close(disk.open("/store/s/00000001.log", create=True))
    used = Journal(disk, "/store/journal")
    writes = [Write(b"12345678", 1, 0, b"first"), Write(b"12345678", 1, 5, b"second")]
    perform(disk, used.begin_write(writes, []))
    file = disk.tree[used.path]
    assert file is not None
    file.data[used.size - 1] = 0
    replay_journals(disk, "/store/journal", {b"12345678": "/store/s"})
    log = disk.tree["/store/s/00000001.log"]
    assert log is not None
    assert bytes(log.data) == b"first"


def failing_sync(path: str) -> Callable[[str, str], None]:
    """Let each sync of a file fail."""

    def fail(name: str, synced: str) -> None:
        if name == "sync" and synced == path:
            raise OSError(errno.EIO, "Input/output error")

    return fail


def erase_first(files: Files, name: str) -> None:
    """Erase the first message of a stream, which also ends the journal."""
    stream = files.streams[name]
    stream.remove(1, erase=True)
    assert files.settle(stream.commit()) is None
    for _ in range(20):
        files.clock.advance(0.01)


def missing(files: Files) -> list[str]:
    """The streams without their first message."""
    return [name for name, stream in files.streams.items() if stream.load(1) is None]


def test_journal_stays_after_a_failed_sync_of_its_files() -> None:
    """After the error, later syncs of the file succeed without the lost data."""
    files = make_streams()
    commit_all(files)
    stream = files.streams["S1"]
    stream.append(1, b"a", b"", b"refused")
    files.disk.on_call = failing_sync(stream.log.active.path)
    assert isinstance(files.settle(stream.commit()), Failure)
    files.disk.on_call = lambda name, path: None
    erase_first(files, "S2")
    assert files.disk.list("/store/journal") == ["00000001.journal"]
    files.crash(1)
    assert missing(files) == ["S2"]
    assert files.disk.list("/store/journal") == []


def test_next_commit_fails_after_a_failed_sync_for_the_journal() -> None:
    """The sync of the commit would succeed without the lost data."""
    files = make_streams()
    commit_all(files)
    stream = files.streams["S1"]
    files.disk.on_call = failing_sync(stream.log.active.path)
    erase_first(files, "S2")
    files.disk.on_call = lambda name, path: None
    stream.append(1, b"a", b"", b"refused")
    assert isinstance(files.settle(stream.commit()), Failure)
    files.crash(1)
    assert missing(files) == ["S2"]


@pytest.mark.parametrize("erased", ["S2", "S1"], ids=["journal", "erasure"])
@pytest.mark.parametrize("fails", [False, True])
def test_commit_waits_for_another_sync_of_its_segment(erased, fails) -> None:
    """Of two syncs that overlap, only one may get the error for the data of both."""
    files = make_streams()
    commit_all(files)
    stream, results, skipped = files.streams["S1"], [], []
    path = stream.log.active.path

    def commit_meanwhile(name, synced):
        if (name, synced) != ("sync", path) or (erased == "S1" and not skipped):
            # an erasure syncs its segment after it has written its list
            skipped.extend([synced] * synced.endswith(".erase"))
            return
        files.disk.on_call = lambda name, path: None
        stream.append(1, b"a", b"", b"meanwhile")
        stream.commit().addBoth(results.append)
        for _ in range(4):
            files.clock.advance(0)
        results.append("ended")
        if fails:
            raise OSError(errno.EIO, "Input/output error")

    files.disk.on_call = commit_meanwhile
    erase_first(files, erased)
    files.clock.pump([0.01] * 4)
    ended, result = results
    assert ended == "ended"
    assert isinstance(result, Failure) == fails


def test_too_many_open_files_do_not_end_a_stream() -> None:
    """Clients can cause that; the journal stays, and no data is lost."""
    files = make_streams()
    commit_all(files)
    stream = files.streams["S1"]

    def fail(name: str, path: str) -> None:
        if name == "open" and path == stream.log.active.path:
            raise OSError(errno.EMFILE, "Too many open files", path)

    files.disk.on_call = fail
    erase_first(files, "S2")
    files.disk.on_call = lambda name, path: None
    stream.append(1, b"a", b"", b"stored")
    assert files.settle(stream.commit()) is None
    files.crash(1)
    assert missing(files) == ["S2"]
    assert files.streams["S1"].messages == 2


def test_kept_journal_does_not_prevent_the_end() -> None:
    files = make_streams()
    commit_all(files)
    files.disk.on_call = failing_sync(files.streams["S1"].log.active.path)
    for stream in files.streams.values():
        files.settle(stream.close())
    assert files.settle(files.store.close()) is None
    files.disk.on_call = lambda name, path: None
    files.crash(1)
    assert missing(files) == []


def test_start_fails_if_a_journal_cannot_be_replayed() -> None:
    files = make_streams()
    commit_all(files)
    path = files.streams["S1"].log.active.path
    files.disk.crash(Random(1))
    files.disk.on_call = failing_sync(path)
    with pytest.raises(StoreFailed, match="cannot replay the journals in /store/journal"):
        files.restart()
    files.disk.kill()
    files.restart()
    assert missing(files) == []
