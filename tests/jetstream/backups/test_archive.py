"""The entries of an archive."""

from __future__ import annotations

import pytest

from pubsub.jetstream.backups.archive import (
    END,
    MAGIC,
    ArchiveEntry,
    ArchiveReader,
    InvalidArchive,
    pack_entry,
)

_ENTRIES = [
    ArchiveEntry(b"state.json", 1_767_323_045_000_000_000, payload=b"{}"),
    ArchiveEntry(b"a.b", -5, 2**40, b"NATS/1.0\r\n\r\n", b"x" * 300),
    ArchiveEntry(b"empty", 0, 7),
]


def test_entries_are_read_back_in_any_pieces() -> None:
    data = MAGIC + b"".join(map(pack_entry, [*_ENTRIES, END]))
    for size in (1, 7, len(data)):
        reader = ArchiveReader()
        pieces = [data[at : at + size] for at in range(0, len(data), size)]
        assert [entry for piece in pieces for entry in reader.feed(piece)] == _ENTRIES
        assert reader.is_complete


@pytest.mark.parametrize("size", [100_000, 10_000_000])
def test_the_large_state_of_a_consumer_is_not_copied(size: int) -> None:
    large = [ArchiveEntry(b"consumers/%d" % n, 5, payload=b"%d" % n * 2_000_000) for n in (1, 2)]
    entries = [_ENTRIES[0], *large, *_ENTRIES[1:]]
    data, reader = MAGIC + b"".join(map(pack_entry, [*entries, END])), ArchiveReader()
    found = [each for at in range(0, len(data), size) for each in reader.feed(data[at : at + size])]
    assert found == entries
    assert [type(each.payload) for each in found] == [bytes, bytearray, bytearray, bytes, bytes]
    assert reader.is_complete


def test_an_archive_without_its_end_is_not_complete() -> None:
    reader = ArchiveReader()
    assert list(reader.feed(MAGIC + pack_entry(_ENTRIES[0]))) == _ENTRIES[:1]
    assert not reader.is_complete


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"meta.inf" * 20, "older than nats-server 2.15"),
        (MAGIC + b"\xff" * 11, "too long"),
        (MAGIC + b"\x01\x00\x00\x00\xff\xff\xff\xff\x7f", "too large"),
    ],
)
def test_invalid_archives_are_refused(data: bytes, reason: str) -> None:
    with pytest.raises(InvalidArchive, match=reason):
        list(ArchiveReader().feed(data))
