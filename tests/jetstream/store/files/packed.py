"""A store with encryption, compression and an archive."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pubsub.jetstream.store.files import frames, rollover
from pubsub.store_interfaces import IStreamStore
from tests.jetstream.store.files.looking import let_work
from tests.jetstream.store.stores import ArchivedFiles, CompressedFiles, EncryptedFiles, Files

TEXT = b"text that repeats itself, "


class AllFeatures(ArchivedFiles, CompressedFiles, EncryptedFiles):
    """Encrypted and compressed files with an archive."""


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 4000)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 4000)
    monkeypatch.setattr(frames, "PART", 2000)


def fill(files: Files, count: int = 60) -> IStreamStore:
    """Store messages with a commit for each, and let the store work."""
    stream = files.streams.get("S") or files.create()
    for number in range(count):
        stream.append(number, b"a.%d" % (number % 5), b"", b"%d" % number + TEXT * 10)
        assert files.settle(stream.commit()) is None
    let_work(files)
    return stream


def segments(files: Files) -> Iterator[bytes]:
    """The bytes of all segments, the oldest first."""
    for path in sorted(files.disk.tree):
        if path.endswith(".log"):
            yield files.disk.copy_of(path)


def archived(files: Files) -> dict[str, int]:
    """The names of the copies in the archive, and their sizes."""
    return {
        name: len(files.disk.copy_of(f"/archive/{name}")) for name in files.disk.list("/archive")
    }
