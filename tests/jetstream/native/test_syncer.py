"""Syncing files in a thread that runs no Python code."""

from __future__ import annotations

import errno
import select
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from twisted.internet.interfaces import IReactorFDSet
from twisted.internet.task import Clock
from zope.interface import implementer

from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.syncing import compiled_syncer


@implementer(IReactorFDSet)
class Readers(Clock):
    """A reactor that reads descriptors only when a test calls :meth:`read`."""

    def __init__(self) -> None:
        super().__init__()
        self.readers: list[Any] = []

    def addReader(self, reader: Any) -> None:
        self.readers.append(reader)

    def removeReader(self, reader: Any) -> None:
        self.readers.remove(reader)

    def read(self) -> None:
        """Wait until a descriptor is readable."""
        found, _, _ = select.select(self.readers, [], [])
        for reader in found:
            reader.doRead()


@pytest.fixture
def readers() -> Readers:
    return Readers()


@pytest.fixture
def syncer(readers: Readers) -> Iterator[Any]:
    pytest.importorskip("pubsub.jetstream.native.syncer", reason="not compiled: pip install -e .")
    made = compiled_syncer(readers, Disk())
    yield made
    made.stop()
    assert not readers.readers


def test_each_file_has_its_result(readers: Readers, syncer: Any, tmp_path: Path) -> None:
    results: list[Any] = []
    with (tmp_path / "a").open("wb") as file:
        for descriptors in ([file.fileno()], [file.fileno(), 10**6, file.fileno()], []):
            syncer.sync(descriptors, results.append)
            readers.read()
    assert results == [[0], [0, errno.EBADF, 0], []]


def test_only_one_sync_is_under_way(readers: Readers, syncer: Any) -> None:
    results: list[Any] = []
    syncer.sync([], results.append)
    with pytest.raises(RuntimeError):
        syncer.sync([], results.append)
    readers.read()
    assert results == [[]]


@pytest.mark.skipif(sys.platform != "linux", reason="needs sync_file_range")
def test_reactor_starts_a_write_only_right_after_a_quick_sync(
    readers: Readers, syncer: Any, tmp_path: Path
) -> None:
    def starts_after(seconds: float) -> bool:
        syncer.sync([], len)
        assert not syncer.start_writing(file.fileno())
        readers.read()
        # the thread has no other clock than that of the system
        time.sleep(seconds)
        return bool(syncer.start_writing(file.fileno()))

    with (tmp_path / "a").open("wb") as file:
        assert not syncer.start_writing(file.fileno())
        assert not starts_after(0.005)
        assert any(starts_after(0) for _ in range(1000))
        syncer.pace.passed(time.monotonic() - 10, time.monotonic())
        assert not any(starts_after(0) for _ in range(100))


@pytest.mark.parametrize(
    ("took", "later", "is_free"), [(0.0009, 0.0019, True), (0.0011, 0, False), (0, 0.0021, False)]
)
def test_disk_is_free_briefly_after_a_quick_sync(
    syncer: Any, took: float, later: float, is_free: bool
) -> None:
    syncer.pace.synced(10 - took, 10)
    assert syncer.pace.is_free(10 + later) == is_free


@pytest.mark.parametrize(
    ("call", "took", "pause"),
    [("passed", 0.0005, 0), ("passed", 0.05, 5), ("synced", 0.015, 0), ("synced", 0.3, 30)],
)
def test_reactor_leaves_a_disk_alone_that_has_stalled(
    syncer: Any, call: str, took: float, pause: int
) -> None:
    getattr(syncer.pace, call)(0, took)
    for second in range(40):
        syncer.pace.synced(second + 0.5, second + 0.5)
        assert syncer.pace.is_free(second + 0.5) == (second >= pause)


def test_short_stall_does_not_end_the_pause_after_a_long_one(syncer: Any) -> None:
    for began, ended in ((0, 1), (2, 2.03), (50, 50)):
        syncer.pace.synced(began, ended)
    assert not syncer.pace.is_free(50)


def test_other_disks_and_clocks_need_python() -> None:
    class Special(Disk):
        pass

    assert compiled_syncer(Clock(), Disk()) is None
    assert compiled_syncer(Readers(), Special()) is None
