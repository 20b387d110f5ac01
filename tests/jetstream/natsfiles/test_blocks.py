"""Files with messages."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.jetstream.backups.contents import InvalidArchive
from pubsub.jetstream.natsfiles.blocks import DELETED, ERASED, decompress, read_block
from pubsub.store_interfaces import StoredMessage
from tests.jetstream.natsfiles.writing import compressed, make_block, make_record, number

_TEXTS = st.binary(max_size=40)
_MESSAGES = st.lists(st.tuples(_TEXTS, _TEXTS, _TEXTS), min_size=1, max_size=12).map(
    lambda texts: [StoredMessage(seq, seq * 10, *each) for seq, each in enumerate(texts, 1)]
)


def _read(data: bytes) -> tuple[list[StoredMessage], list[tuple[int, int]]]:
    """The messages in a file, and its damage."""
    damage: list[tuple[int, int]] = []
    records = read_block("S", 1, data, lambda *place: damage.append(place))
    return [message for flag, message in records if not flag], damage


@given(_MESSAGES)
def test_messages_are_read_as_written(messages: list[StoredMessage]) -> None:
    data = make_block(messages)
    assert _read(data) == (messages, [])
    assert decompress(data) == (data, True)
    assert decompress(compressed(data)) == (data, True)


def test_a_record_of_nats_server_is_read() -> None:
    """Written by nats-server 2.9.10."""
    data = bytes.fromhex("210000000100000000000000570f94d9ee21f41801006d7830905f65901ce697c6")
    (record,) = read_block("MAX", 1, data, lambda *place: pytest.fail("no damage"))
    assert record == (0, StoredMessage(1, 1798099460963962711, b"m", b"", b"x0"))


def test_erased_and_deleted_messages_have_only_their_sequence() -> None:
    message = StoredMessage(5, 50, b"", b"", b"random")
    data = make_record(message, flag=ERASED) + make_record(message, flag=DELETED)
    found = list(read_block("S", 1, data, lambda *place: pytest.fail("no damage")))
    blank = StoredMessage(5, 50, b"", b"", b"")
    assert found == [(ERASED, blank), (DELETED, blank)]


@given(_MESSAGES, st.integers(0, 11), st.integers(0, 23), st.integers(1, 255))
def test_damage_hides_only_the_messages_in_it(
    messages: list[StoredMessage], broken: int, at: int, change: int
) -> None:
    """The checksum does not include the lengths of the texts."""
    broken %= len(messages)
    records = [bytearray(make_record(message)) for message in messages]
    # the sequence, the time, or the checksum
    records[broken][at + 4 if at < 16 else at - 24] ^= change
    found, damage = _read(b"".join(records))
    assert found == messages[:broken] + messages[broken + 1 :]
    assert damage == [(sum(map(len, records[:broken])), broken)]


@given(_MESSAGES, st.integers(0, 1000))
def test_the_start_of_an_incomplete_file_is_read(messages: list[StoredMessage], cut: int) -> None:
    data = make_block(messages)
    found, damage = _read(data[: -1 - cut % len(data)])
    assert found == messages[: len(found)]
    assert len(found) < len(messages)
    assert len(damage) <= 1


def test_records_of_another_file_are_damage() -> None:
    """A payload can contain them."""
    other = make_block([StoredMessage(1, 1, b"a", b"", b"b")], block=2)
    assert _read(other) == ([], [(0, 0)])


@given(st.binary(max_size=200))
def test_other_data_is_damage(data: bytes) -> None:
    assert _read(data) == ([], [(0, 0)] if data else [])


def test_damage_in_a_compressed_file_keeps_what_is_before_it() -> None:
    data = bytes(range(256)) * 600
    packed = bytearray(compressed(data))
    packed[-20] ^= 1
    found, complete = decompress(bytes(packed))
    assert not complete
    assert found == data[: len(found)]
    assert len(found) >= 65536
    assert decompress(compressed(data)[:-30])[1] is False


def test_compressed_files_have_a_maximum_size() -> None:
    huge = b"cmp\x01" + number(2**40) + b"\xff\x06\x00\x00S2sTwO"
    with pytest.raises(InvalidArchive, match="a message file is too large"):
        decompress(huge)
    # more data than its size says
    data = bytes(100_000)
    small = compressed(data).replace(number(len(data)), number(50_000), 1)
    found, complete = decompress(small)
    assert (len(found), complete) == (50_000, False)


def test_a_record_can_begin_like_a_compressed_file() -> None:
    """Its length would be 24,145,251 bytes."""
    data = b"cmp\x01" + bytes(40)
    assert decompress(data) == (data, True)
