"""The format of log entries, as documented."""

from __future__ import annotations

from zlib import crc32

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.records import Header, Record

PLAIN = bytes.fromhex(
    "25000000 8a2ac9c9 01 00 0300 05000000 0700000000000000 00002a36fe9c9717 612e62 6869"
)
WITH_HEADERS = bytes.fromhex(
    "35000000 ef6d8b02 01 03 0300 05000000 0700000000000000 0100000000000000 0c000000"
    "612e62 4e4154532f312e300d0a0d0a 6869"
)
HEADER = bytes.fromhex(
    "7075627375620d0a 0100 0100 d5b5c288 0102030405060708 09000000 09000000"
    "0a00000000000000 0000000000000000"
)


def encode(*fields: object, **more: object) -> bytes:
    buffer = bytearray()
    records.add_record(buffer, *fields, **more)  # type: ignore[arg-type]
    return bytes(buffer)


def test_bytes_of_a_message() -> None:
    # only the lower half of the entry's number is written
    entry, time = 2**32 + 5, 1_700_000_000_000_000_000
    assert encode(records.MESSAGE, entry, 7, time, b"a.b", b"", b"hi") == PLAIN
    assert records.read_record(PLAIN) == Record(1, 0, 5, 7, time, b"a.b", b"", b"hi")


def test_bytes_of_a_message_with_headers() -> None:
    headers = b"NATS/1.0\r\n\r\n"
    written = encode(1, 5, 7, 1, b"a.b", headers, b"hi", flags=records.ALL_SYNCED)
    assert written == WITH_HEADERS
    assert records.read_record(WITH_HEADERS) == Record(1, 3, 5, 7, 1, b"a.b", headers, b"hi")


def test_a_group_begins_with_the_size_and_checksum_of_its_entries() -> None:
    start = encode(records.GROUP, 5, 0, 0, flags=records.ALL_SYNCED, salt=9)
    written = records.size_group(start, PLAIN + WITH_HEADERS, 9)
    assert len(written) == len(start)
    expected = Record(12, 2, 5, crc32(PLAIN + WITH_HEADERS), 0x25 + 0x35, b"", b"", b"")
    assert records.read_record(written, 0, 9) == expected


def test_bytes_of_a_header() -> None:
    assert records.make_header(bytes(range(1, 9)), 9, 10) == HEADER
    assert records.parse_header(HEADER) == Header(1, 1, bytes(range(1, 9)), 9, 9, 10, 0)
    assert len(HEADER) == records.HEADER_SIZE


def test_messages_take_little_more_than_in_nats_server() -> None:
    """nats-server writes 30 bytes in addition to subject and payload."""
    written = encode(records.MESSAGE, 1, 1, 1, b"subject", b"", bytes(128))
    assert len(written) <= 1.1 * (30 + 7 + 128)


@pytest.mark.parametrize("data", [PLAIN, WITH_HEADERS])
def test_each_changed_bit_is_noticed(data: bytes) -> None:
    for bit in range(8 * len(data)):
        changed = bytearray(data)
        changed[bit // 8] ^= 1 << bit % 8
        assert records.read_record(bytes(changed)) is None
    assert records.read_record(data[:-1]) is None


def test_each_changed_bit_of_a_header_is_noticed() -> None:
    for bit in range(8 * len(HEADER)):
        changed = bytearray(HEADER)
        changed[bit // 8] ^= 1 << bit % 8
        assert records.parse_header(bytes(changed)) is None
    assert records.parse_header(HEADER[:-1]) is None


@given(st.binary(max_size=60), st.binary(max_size=60))
def test_entries_are_found_behind_anything(before: bytes, between: bytes) -> None:
    data = before + PLAIN + between + WITH_HEADERS
    assert [offset for offset, _ in records.undamaged(data, 0)] == [
        len(before),
        len(before + PLAIN + between),
    ]


def test_blank_entry_replaces_a_message() -> None:
    blank = records.blank_record(WITH_HEADERS[: records.FIXED], len(WITH_HEADERS))
    assert len(blank) == len(WITH_HEADERS)
    found = records.read_record(blank)
    assert found is not None
    assert found[:5] == (
        records.SKIPPED,
        records.ALL_SYNCED,
        5,
        7,
        records.read_record(WITH_HEADERS).time,
    )
    assert not found.payload.strip(b"\0")


@given(st.sets(st.integers(0, 50)))
def test_ranges_are_decoded_to_the_same(seqs: set[int]) -> None:
    ranges = [*records.unpack_ranges(records.pack_ranges(seqs))]
    assert [seq for first, last in ranges for seq in range(first, last + 1)] == sorted(seqs)
    assert records.pack_pairs(ranges) == records.pack_ranges(seqs)


@pytest.mark.parametrize(
    "ranges", [[], [(1, 1)], [(1, 3), (5, 5), (2**32 - 1, 2**32), (2**64 - 2, 2**64 - 1)]]
)
def test_consecutive_removals_become_ranges(ranges: list[tuple[int, int]]) -> None:
    seqs = [seq for first, last in ranges for seq in range(first, last + 1)]
    assert [*records.unpack_ranges(records.pack_ranges(reversed(seqs)))] == ranges
