"""``portable_files`` behaves alike on each system: on Linux, these tests check themselves."""

from __future__ import annotations

import errno
import os
import sys
import threading

import pytest

from pubsub.jetstream.store.files.disk import Disk
from pubsub.runtime import portable_files
from pubsub.runtime.portable_files import files

only_windows = pytest.mark.skipif(sys.platform != "win32", reason="python -m tests.windows runs it")


@pytest.fixture
def create(tmp_path):
    opened = []

    def create(name, data=b""):
        opened.append(Disk().open(f"{tmp_path}/{name}", create=True))
        Disk().write(opened[-1], data, 0)
        return opened[-1]

    yield create
    for descriptor in opened:
        os.close(descriptor)


def test_files_are_binary_and_have_offsets(create):
    descriptor = create("a", b"\n\r\n\x1a")
    Disk().write(descriptor, bytearray(b"end"), 6)
    assert Disk().read(descriptor, 100, 0) == b"\n\r\n\x1a\0\0end"
    assert Disk().read(descriptor, 100, 2**33) == Disk().read(descriptor, 0, 0) == b""
    Disk().truncate(descriptor, 2)
    assert Disk().read(descriptor, 100, 1) == b"\r"
    with pytest.raises(FileExistsError):
        create("a")


def test_open_file_can_be_renamed_and_removed_and_its_name_used_again(create, tmp_path):
    old = create("a", b"old")
    Disk().rename(f"{tmp_path}/a", f"{tmp_path}/b")
    Disk().remove(f"{tmp_path}/b")
    assert Disk().list(str(tmp_path)) == []
    assert [Disk().read(each, 3, 0) for each in (old, create("b", b"new"))] == [b"old", b"new"]


def test_file_is_replaced_although_another_thread_has_yet_to_close_it(create, tmp_path):
    create("new", b"new")
    closer = threading.Timer(0.05, os.close, [Disk().open(f"{tmp_path}/old", create=True)])
    closer.start()
    Disk().rename(f"{tmp_path}/new", f"{tmp_path}/old")
    closer.join()
    assert bytes(Disk().map(f"{tmp_path}/old")) == b"new"


def test_lock_keeps_out_other_locks_but_no_reader(create, tmp_path):
    first, second = create("a", b"data"), Disk().open(f"{tmp_path}/a")
    Disk().lock(first)
    with pytest.raises(BlockingIOError):
        Disk().lock(second)
    assert Disk().read(second, 9, 0) == b"data"
    Disk().unlock(first)
    Disk().lock(second)
    os.close(second)


def test_paths_may_be_long(create, tmp_path):
    name = "x" * 240
    Disk().make_directory(f"{tmp_path}/{name}")
    create(f"{name}/{name}")
    Disk().sync_directory(f"{tmp_path}/{name}")
    assert Disk().list(f"{tmp_path}/{name}") == [name]
    Disk().remove(f"{tmp_path}/{name}/{name}")
    Disk().remove_directory(f"{tmp_path}/{name}")
    assert not Disk().is_directory(f"{tmp_path}/{name}")


@only_windows
def test_sync_of_everything_reaches_each_file_and_directory(create, tmp_path, monkeypatch):
    names, synced, sync = ("a", "a/file", "b", "b/file"), set(), files.fsync
    for name in names:
        create(name) if "/" in name else (tmp_path / name).mkdir()
    monkeypatch.setattr(files, "fsync", lambda it: (sync(it), synced.add(os.fstat(it).st_ino)))
    Disk().sync_all(f"{tmp_path}/a", f"{tmp_path}/b")
    assert synced == {(tmp_path / name).stat().st_ino for name in names}


@only_windows
def test_directory_that_cannot_move_is_reported_like_one_of_overlayfs(tmp_path, monkeypatch):
    """Wine, unlike Windows, moves a directory with an open file."""
    (tmp_path / "a").mkdir()
    monkeypatch.setattr(portable_files, "_set", lambda *arguments: portable_files._DENIED)
    with pytest.raises(OSError, match="denied") as raised:
        Disk().rename(f"{tmp_path}/a", f"{tmp_path}/b")
    assert raised.value.errno == errno.EXDEV
