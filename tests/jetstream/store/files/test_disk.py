"""Operations on real files, and the limit of open ones."""

from __future__ import annotations

import errno
import os
import sys
from pathlib import Path

import pytest

from pubsub.jetstream.store.files import disk as disk_module
from pubsub.jetstream.store.files.disk import Disk, OpenFiles, open_patiently, store_failed
from pubsub.jetstream.store.files.marker import Marker
from pubsub.jetstream.store.sqlite.opening import lock_database
from pubsub.runtime import durable
from pubsub.store_interfaces import StoreFailed


def make(disk: Disk, path: Path, data: bytes) -> str:
    disk.replace(str(path), data)
    return str(path)


def test_file_is_written_and_read_anywhere(tmp_path: Path) -> None:
    disk = Disk()
    descriptor = disk.open(str(tmp_path / "a"), create=True)
    disk.write(descriptor, b"hello", 3)
    disk.sync(descriptor)
    assert disk.read(descriptor, 100, 0) == b"\0\0\0hello"
    assert disk.size(descriptor) == 8
    disk.truncate(descriptor, 5)
    assert disk.read(descriptor, 2, 3) == b"he"
    disk.close(descriptor)
    with pytest.raises(FileExistsError):
        disk.open(str(tmp_path / "a"), create=True)


def test_mapped_file_outlives_its_name(tmp_path: Path) -> None:
    disk = Disk()
    path = make(disk, tmp_path / "a", b"old" * 5000)
    mapped = disk.map(path)
    make(disk, tmp_path / "a", b"new")
    assert mapped == b"old" * 5000
    assert disk.map(path) == b"new"
    assert disk.map(make(disk, tmp_path / "empty", b"")) == b""


def test_locked_file_cannot_be_locked_again(tmp_path: Path) -> None:
    disk = Disk()
    path = make(disk, tmp_path / "a", b"")
    first, second = disk.open(path), disk.open(path)
    disk.lock(first)
    with pytest.raises(BlockingIOError):
        disk.lock(second)
    disk.close(first)
    disk.lock(second)
    disk.close(second)


@pytest.mark.parametrize(("number", "full"), [(errno.ENOSPC, True), (errno.EIO, False)])
def test_failure_says_whether_the_disk_is_full(number: int, full: bool) -> None:
    failure = store_failed("write x", OSError(number, "text"))
    assert (str(failure), failure.full) == ("cannot write x: text", full)


def test_few_files_stay_open(tmp_path: Path) -> None:
    disk = Disk()
    files = OpenFiles(disk, most=3)
    paths = [make(disk, tmp_path / str(number), b"%d" % number) for number in range(9)]
    files.descriptor(paths[0])
    held = files.hold(paths[0])
    for _ in range(2):
        for number, path in enumerate(paths):
            assert files.read(path, 9, 0, 1) == b"%d" % number
    assert len(files._open) <= 4
    assert held is not None
    assert disk.read(held, 9, 0) == b"0"
    files.release(paths[0])
    files.close()


class CrowdedDisk(Disk):
    """Fails to open more than ``most`` files, and lets ``rest`` close one."""

    def __init__(self, most: int) -> None:
        self.most = most
        self.opened: list[int] = []

    def open(self, path: str, create: bool = False) -> int:
        if len(self.opened) >= self.most:
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE), path)
        self.opened.append(super().open(path, create))
        return self.opened[-1]

    def close(self, descriptor: int) -> None:
        self.opened.remove(descriptor)
        super().close(descriptor)

    def rest(self) -> None:
        if self.opened:
            self.close(self.opened[0])


def test_cached_files_are_closed_if_too_many_are_open(tmp_path: Path) -> None:
    paths = [make(Disk(), tmp_path / str(number), b"%d" % number) for number in range(3)]
    disk = CrowdedDisk(2)
    files = OpenFiles(disk)
    for _ in range(2):
        for number, path in enumerate(paths):
            assert files.read(path, 9, 0, 1) == b"%d" % number
    assert [files.hold(path) is None for path in paths] == [True, False, False]
    with pytest.raises(OSError, match="Too many open files"):
        files.descriptor(paths[0])
    files.close()


def test_cache_leaves_room_after_a_thread_has_found_no_descriptor(tmp_path: Path) -> None:
    paths = [make(Disk(), tmp_path / str(number), b"") for number in range(50)]
    disk, shortages = CrowdedDisk(30), 0
    files = OpenFiles(disk)
    for path in paths * 12:
        try:
            files.adopt(path, disk.open(path))
        except OSError as error:
            shortages += files.is_worth_retrying(path, error)
    assert shortages == 1
    assert 15 < len(disk.opened) < 30
    files.close()


def test_cache_follows_the_limit_and_gives_way(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(disk_module, "descriptor_limit", lambda: 160)
    disk = CrowdedDisk(160)
    files, sizes = OpenFiles(disk), []
    for number in range(50):
        files.descriptor(make(Disk(), tmp_path / str(number), b""))
    for _ in range(5):
        sizes.append(len(disk.opened))
        files.give_way()
    assert sizes == [40, 20, 10, 8, 8]
    files.close()


def test_sync_waits_for_a_free_descriptor(tmp_path: Path) -> None:
    path = make(Disk(), tmp_path / "a", b"a")
    disk = CrowdedDisk(1)
    disk.open(path)
    disk.close(open_patiently(disk, path))
    with pytest.raises(OSError, match="Too many open files"):
        open_patiently(CrowdedDisk(0), path)
    with pytest.raises(FileNotFoundError):
        open_patiently(disk, str(tmp_path / "b"))


def test_files_that_are_read_in_order_are_read_ahead(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(disk_module, "READ_AHEAD", 25)
    disk, sizes = Disk(), []
    path = make(disk, tmp_path / "a", bytes(range(100)))
    read = disk.read

    def count(descriptor: int, size: int, offset: int) -> bytes:
        sizes.append(size)
        return read(descriptor, size, offset)

    monkeypatch.setattr(disk, "read", count)
    files = OpenFiles(disk)
    for offset in range(0, 100, 10):
        assert files.read(path, 10, offset, 95) == bytes(range(offset, offset + 10))
    assert sizes == [10, 15, 20, 25, 25, 15, 10]
    files.changed(path)
    assert files.read(path, 1, 0, 95) == b"\0"
    assert sizes[7:] == [1]
    files.close()


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has syncfs")
@pytest.mark.parametrize(("error", "expected"), [(0, [0]), (errno.ENOSYS, [0, "sync"])])
def test_whole_host_is_synced_only_without_syncfs(tmp_path, monkeypatch, error, expected) -> None:
    calls, syncfs = [], durable._syncfs
    # a file system that has nothing to write
    with open("/proc/version") as empty:
        monkeypatch.setattr(
            durable, "_syncfs", lambda _: calls.append(syncfs(empty.fileno())) or error
        )
        monkeypatch.setattr(os, "sync", lambda: calls.append("sync"))
        Disk().sync_all(str(tmp_path), str(tmp_path.parent), str(tmp_path / "missing"))
    assert calls == expected


@pytest.mark.parametrize(
    ("number", "text"), [(errno.EAGAIN, "in use by another"), (errno.ENOLCK, "support flock")]
)
def test_only_a_lock_that_is_held_means_another_server(tmp_path, monkeypatch, number, text) -> None:
    def refuse(*_: int) -> None:
        raise OSError(number, os.strerror(number))

    monkeypatch.setattr("pubsub.runtime.portable_files.lock", refuse)
    with pytest.raises(StoreFailed, match=text):
        Marker(Disk(), str(tmp_path))
    with pytest.raises(StoreFailed, match=text):
        lock_database(str(tmp_path / "database"))
