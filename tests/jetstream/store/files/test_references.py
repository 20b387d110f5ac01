"""Files that refer to an archive."""

from __future__ import annotations

import pytest

from pubsub.jetstream.store.files import frames, records, references
from pubsub.jetstream.store.files.frames import Framing
from pubsub.jetstream.store.files.keys import encrypted_framing
from pubsub.jetstream.store.files.references import (
    ENDS,
    Reference,
    is_reference,
    make_reference,
    parse_reference,
    read_times,
)
from tests.support.disk import TestDisk

NAME = "0123456789abcdef-00000001-89abcdef"
PLAIN = Framing(5)
ENCRYPTED = encrypted_framing(b"k" * 32, "chachapoly")("stream/00000001")


def write(disk: TestDisk, data: bytes) -> int:
    """Write a file; return its descriptor."""
    if not disk.is_directory("/files"):
        disk.make_directory("/files")
    disk.replace("/files/1", data)
    return disk.open("/files/1")


def segment(count: int) -> bytes:
    """A segment with messages: every other sequence, at ten times its number."""
    data = bytearray(records.make_header(b"12345678", 1, 0))
    for seq in range(2, 2 * count + 2, 2):
        records.add_record(data, records.MESSAGE, seq // 2, seq, 10 * seq, b"a", b"", b"x", 0, 3)
    return bytes(data)


def refer(disk: TestDisk, framing: Framing, count: int = 9) -> tuple[int, Reference]:
    """Write a reference to a segment, and read it."""
    data = segment(count)
    times = read_times(disk, write(disk, data), 3)
    ends = data[:ENDS], data[-ENDS:]
    made = b"".join(make_reference(NAME, 2**40, b"the index", ends, times, framing))
    assert is_reference(made)
    descriptor = write(disk, made)
    return descriptor, parse_reference(disk, descriptor, "x", framing)


@pytest.mark.parametrize("framing", [PLAIN, ENCRYPTED])
def test_reference_contains_what_is_often_needed(
    framing: Framing, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(frames, "PART", 64)
    disk, data = TestDisk(), segment(9)
    descriptor, found = refer(disk, framing)
    assert found[:3] == (NAME, 2**40, b"the index")
    assert found.known(48, 0, len(data)) == data[:48]
    assert found.known(32, len(data) - 32, len(data)) == data[-32:]
    assert found.known(10, len(data) - 32, len(data)) == data[-32:-22]
    assert found.known(48, 40, len(data)) is None
    times = [found.time_of(seq, disk, descriptor, framing) for seq in range(21)]
    assert times == [0, 0, 20, 0, 40, 0, 60, 0, 80, 0, 100, 0, 120, 0, 140, 0, 160, 0, 180, 0, 0]


def test_times_are_read_in_parts(monkeypatch: pytest.MonkeyPatch) -> None:
    disk, data = TestDisk(), segment(9)
    whole = read_times(disk, write(disk, data), 3)
    assert len(whole) == 9 * 16
    # less than a message, and a few messages
    for step in (5, 100):
        monkeypatch.setattr(references, "_STEP", step)
        assert read_times(disk, write(disk, data), 3) == whole
    damaged = bytearray(data)
    damaged[-1] ^= 1
    assert read_times(disk, write(disk, bytes(damaged)), 3) == whole[:-16]


def test_segment_without_messages_has_no_times() -> None:
    disk = TestDisk()
    descriptor, found = refer(disk, PLAIN, 1)
    assert found.time_of(2, disk, descriptor, PLAIN) == 20
    made = make_reference(NAME, 1, b"", (b"a", b"b"), b"", PLAIN)
    descriptor = write(disk, b"".join(made))
    found = parse_reference(disk, descriptor, "x", PLAIN)
    assert found.time_of(2, disk, descriptor, PLAIN) == 0


def test_any_damage_is_noticed() -> None:
    data = b"".join(make_reference("name", 5, b"the index", (b"a", b"b"), b"", PLAIN))
    disk = TestDisk()
    for at in {*range(len(data))} - {*range(data.index(b"the"), data.index(b"index") + 5)}:
        damaged = data[:at] + bytes([data[at] ^ 1]) + data[at + 1 :]
        found = parse_reference(disk, write(disk, damaged), "x", PLAIN)
        assert (found.name, found.size, found.damaged) == ("name", 5, True)
        assert (found.first, found.last) in ((b"a", b"b"), (b"", b""))
    with pytest.raises(OSError, match="damaged"):
        parse_reference(disk, write(disk, data[:20]), "x", PLAIN)


def test_damaged_times_are_unknown() -> None:
    disk = TestDisk()
    _, found = refer(disk, PLAIN)
    data = bytearray(disk.copy_of("/files/1"))
    data[-1] ^= 1
    descriptor = write(disk, bytes(data))
    assert found.time_of(2, disk, descriptor, PLAIN) == 0
    data[found.times] ^= 1
    assert found.time_of(2, disk, write(disk, bytes(data)), PLAIN) == 0
