"""Syncing files in a thread that runs no Python code."""

from __future__ import annotations

import errno
import select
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


def test_other_disks_and_clocks_need_python() -> None:
    class Special(Disk):
        pass

    assert compiled_syncer(Clock(), Disk()) is None
    assert compiled_syncer(Readers(), Special()) is None
