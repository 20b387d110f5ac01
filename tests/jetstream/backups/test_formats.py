"""Backups of all versions."""

from __future__ import annotations

import pytest

from pubsub.jetstream.backups.archive import END, MAGIC, ArchiveEntry, pack_entry
from pubsub.jetstream.backups.contents import (
    Content,
    Creation,
    InvalidArchive,
    SavedConsumer,
    SequenceRange,
)
from pubsub.jetstream.backups.formats import BackupReader
from pubsub.store_interfaces import StoredMessage
from pubsub.wire.s2 import frames
from tests.jetstream.backups.archives import make_tar
from tests.jetstream.natsfiles.writing import make_block, meta

_MESSAGE = StoredMessage(3, 100, b"S.a", b"", b"x")


def _read(data: bytes) -> tuple[list[Content], bool]:
    """Read a backup in pieces; return its contents, and whether it is complete."""
    reader = BackupReader()
    pieces = (data[at : at + 100] for at in range(0, len(data), 100))
    return [content for piece in pieces for content in reader.feed(piece)], reader.is_complete


def test_archives_of_messages_are_read() -> None:
    entries = (
        ArchiveEntry(
            b"state.json", payload=b'{"first_seq":3,"last_seq":6,"last_ts":"1970-01-01T00:00:01Z"}'
        ),
        ArchiveEntry(b"consumers/c", payload=b"{}"),
        ArchiveEntry(b"S.a", 100, 3, b"", b"x"),
        END,
    )
    # the first bytes may arrive in several parts
    parts = frames(MAGIC[:3], first=True), MAGIC[3:], *map(pack_entry, entries)
    data = parts[0] + b"".join(frames(part, first=False) for part in parts[1:])
    assert _read(data) == ([SequenceRange(3, 6, 10**9), SavedConsumer(b"c", b"{}"), _MESSAGE], True)


def test_archives_of_files_are_read() -> None:
    files = {"meta.inf": meta(name="S"), "msgs/1.blk": make_block([_MESSAGE])}
    archive = make_tar(files)
    data = frames(archive, first=True)
    assert _read(data) == (
        [_MESSAGE, SequenceRange(4, 3, 100), Creation(1767323045000000006)],
        True,
    )
    end = archive.rindex(b"S.a") + 512
    assert _read(frames(archive[:end], first=True)) == ([_MESSAGE], False)


def test_another_file_is_refused() -> None:
    with pytest.raises(InvalidArchive, match="the data is damaged or is not a backup"):
        _read(frames(b"text " * 200, first=True))
    assert _read(frames(b"text", first=True)) == ([], False)
