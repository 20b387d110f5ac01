"""The directory of all streams: opening, names, and errors."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest
from twisted.internet.defer import execute
from twisted.internet.task import Clock

from pubsub.jetstream.store.files.directories import quote
from pubsub.jetstream.store.files.store import FileBackend, FileStore
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.files.recovering import open_again
from tests.jetstream.store.stores import CREATED, Files


def open_store(directory: Path) -> FileStore:
    return FileBackend().open(str(directory), Clock(), execute)


@pytest.mark.parametrize(
    ("name", "quoted"),
    [
        ("ORDERS_1-x", "ORDERS_1-x"),
        ("$G", "%24G"),
        ("..", "%2e%2e"),
        ("a/b.c", "a%2fb%2ec"),
        ("é", "%c3%a9"),
        ("x" * 300, "x" * 200),
    ],
)
def test_names_stay_in_their_directory(name: str, quoted: str) -> None:
    assert quote(name) == quoted


@pytest.mark.parametrize("name", ["../../up", "x" * 255, "a b", "ü\n"])
def test_any_name_is_restored(tmp_path: Path, name: str) -> None:
    clock = Clock()
    store = FileBackend().open(str(tmp_path), clock, execute)
    stream = store.create(name, name, b"config", CREATED, 1)
    stream.close()
    clock.advance(0)
    store.close()
    store = open_store(tmp_path)
    ((account, found),) = store.recover()
    assert (account, found.name, found.config) == (name, name, b"config")
    # On Windows, files have the permissions of their directory.
    if sys.platform != "win32":
        assert {path.stat().st_mode & 0o077 for path in tmp_path.rglob("*")} == {0}
    found.close()
    store.close()


def test_one_server_at_a_time(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    with pytest.raises(StoreFailed, match="in use by another server"):
        open_store(tmp_path)
    store.close()
    open_store(tmp_path).close()


def test_newer_format_is_not_changed(tmp_path: Path) -> None:
    (tmp_path / "pubsub-store").write_bytes(b"pubsub store 8\n")
    with pytest.raises(StoreFailed, match="newer version"):
        open_store(tmp_path)
    assert os.listdir(tmp_path) == ["pubsub-store"]


def test_missing_directory_is_reported(tmp_path: Path) -> None:
    with pytest.raises(StoreFailed, match="No such file"):
        open_store(tmp_path / "none")


def test_free_bytes_are_those_of_the_file_system(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    assert store.free_bytes() > 0
    store.close()


def test_streams_of_one_name_are_different_streams() -> None:
    """A stream can be created again while the old one is still being removed."""
    files = Files()
    old = files.create()
    old.append(1, b"old", b"", b"")
    assert files.settle(old.commit()) is None
    removed = old.destroy()
    new = files.create()
    assert files.settle(new.commit()) is None
    assert files.settle(removed) is None
    files.disk.crash(Random(1))
    open_again(files)
    assert files.streams["S"].messages == 0


def test_crash_during_a_replacement_leaves_one_stream() -> None:
    """The new stream is on disk, and the removal of the old one is not: the new one is used."""
    files = Files()
    old = files.store.create("A", "S", b"old", CREATED, 1)
    assert files.settle(old.close()) is None
    files.threads.hold()
    old.destroy()
    removal = len(files.threads.held or ())
    new = files.store.create("A", "S", b"new", CREATED + 1, 1)
    done: list[object] = []
    new.commit().addCallback(done.append)
    while not done:
        files.clock.advance(0)
        assert files.threads.held
        for sync in files.threads.held[removal:]:
            files.threads.held.remove(sync)
            sync()
    files.disk.kill()
    files.restart()
    assert files.streams["S"].config == b"new"
    assert files.disk.list("/store/lost+found") == ["S.0000000000000001"]
    assert files.disk.list("/store/streams/A") == ["S.0000000000000002"]


def test_crash_leaves_a_stream_whole_or_removes_it() -> None:
    chance = Random(1)
    fates = set()
    for call in range(1, 20):
        files = Files()
        stream = files.create()
        stream.append(1, b"a", b"", b"")
        assert files.settle(stream.commit()) is None
        files.disk.last_call = files.disk.calls + call
        done: list[object] = []
        stream.destroy().addCallback(done.append)
        for _ in range(5):
            files.clock.advance(0)
        files.disk.crash(chance)
        open_again(files)
        left = files.streams.get("S")
        assert left is None or (left.messages == 1 and not done)
        assert files.disk.list("/store/lost+found") == files.store.problems() == []
        fates.add((left is None, bool(done)))
    assert fates == {(False, False), (True, False), (True, True)}


def test_only_the_stream_that_was_opened_is_removed() -> None:
    """The directory of another stream has replaced that of the opened one."""
    files = Files()
    stream, other = files.create("S"), files.create("T")
    other.append(1, b"precious", b"", b"")
    assert files.settle(stream.commit()) is None
    assert files.settle(other.commit()) is None
    mine, its = (each.log.active.path for each in (stream, other))
    files.disk.tree[mine] = files.disk.tree[its]
    failure = files.settle(stream.destroy())
    assert failure.check(StoreFailed)
    assert "another stream" in str(failure.value)
    assert mine in files.disk.tree


def test_stream_without_a_readable_entry_stays_where_it_is() -> None:
    files = Files()
    stream = files.create()
    assert files.settle(stream.commit()) is None
    file = files.disk.tree[stream.log.active.path]
    assert file is not None
    file.data[:] = b"nothing of ours"
    file.sync()
    files.disk.make_directory("/store/streams/A/strange")
    files.disk.make_directory("/store/streams/A/empty.0000000000000009")
    files.disk.kill()
    open_again(files)
    assert files.streams == {}
    assert files.disk.list("/store/lost+found") == []
    assert files.disk.list("/store/streams/A") == ["S.0000000000000001", "strange"]
    assert files.disk.copy_of(stream.log.active.path) == b"nothing of ours"
    assert [each[1:] for each in files.store.problems()] == [("A", "S", True)]


def test_log_without_a_name_gets_it_from_the_manifest() -> None:
    """Some entries of the log are still readable, the last one only in part."""
    files = Files()
    stream = files.create()
    for number in range(5):
        stream.append(1, b"a", b"", b"%d" % number)
    assert files.settle(stream.commit()) is None
    file = files.disk.tree[stream.log.active.path]
    assert file is not None
    remains = bytes(file.data[-100:-10])
    file.data[:] = remains
    file.sync()
    files.disk.kill()
    open_again(files)
    found = files.streams["S"]
    assert (found.config, found.created, found.messages) == (b"{}", CREATED, 1)
    assert (found.load(4).payload, list(found.lost)) == (b"3", [1, 2, 3, 5])
    assert bytes(file.data) == remains


def test_killed_server_keeps_what_it_has_confirmed(tmp_path: Path) -> None:
    script = Path(__file__).with_name("appender.py")
    command = [sys.executable, str(script), str(tmp_path)]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        for line in process.stdout:
            if int(line) >= 700:
                process.kill()
                break
        confirmed = int([line, *process.stdout][-1] or line)
    store = open_store(tmp_path)
    ((_, stream),) = store.recover()
    assert stream.last_seq >= confirmed >= 700
    for seq in range(1, stream.last_seq + 1):
        assert stream.load(seq).payload == b"%d" % seq
    stream.close()
    store.close()
