"""Files that tell which messages exist."""

from __future__ import annotations

from hashlib import sha256

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.jetstream.backups.contents import InvalidArchive
from pubsub.jetstream.natsfiles.indexes import (
    SequenceSet,
    StreamIndex,
    read_block_index,
    read_stream_index,
)
from pubsub.jetstream.natsfiles.numbers import Numbers
from pubsub.wire.highwayhash import highway_hash
from tests.jetstream.natsfiles.writing import _encoded, make_index, whole_index

_SEQS = st.sets(st.integers(1, 9000), max_size=50)


@given(_SEQS, st.sampled_from([1, 2]))
def test_sets_of_sequences_are_read(seqs: set[int], version: int) -> None:
    found = SequenceSet()
    found.read(Numbers(_encoded(seqs, version)))
    assert {seq for seq in range(9100) if seq in found} == seqs
    ranges = list(found.ranges())
    assert [seq for first, last in ranges for seq in range(first, last + 1)] == sorted(seqs)
    added = SequenceSet()
    for seq in seqs:
        added.add(seq)
    assert list(added.ranges()) == ranges


@given(_SEQS)
def test_index_of_a_file_has_its_deleted_messages(seqs: set[int]) -> None:
    index = read_block_index(make_index(1, 9000, seqs))
    assert {seq for seq in range(1, 9000) if index.is_deleted(seq)} == seqs - {9000}


def test_index_of_a_file_by_nats_server_is_read() -> None:
    """Written by nats-server 2.9.10."""
    data = "160164ac1b8507b6e9ecbddcfb90f431e807e4abf3dbdcfb90f431009ae4fd5f412f11ce"
    index = read_block_index(bytes.fromhex(data))
    assert (index.first, index.last) == (901, 1000)
    assert index.is_deleted(900)
    assert not index.is_deleted(901)
    # it can be older than the last messages
    assert not index.is_deleted(1001)


def test_index_of_a_stream_by_nats_server_is_read() -> None:
    """Written by nats-server 2.15.3."""
    data = bytes.fromhex(
        "0b0464ac1b850780f0e6d6a6fd90f431e807feba8bd7a6fd90f43101016d6401010101ac1b850700e807feca24"
        "00000001c8c7748780e6c24f518e29896f1179f7"
    )
    index = read_stream_index("MAX", data)
    assert index.last == 1000
    assert list(index.deleted()) == [(1, 900)]
    with pytest.raises(InvalidArchive, match="checksum"):
        read_stream_index("MIN", data)


@pytest.mark.parametrize("version", [1, 2, 3, 4])
def test_messages_outside_of_all_files_are_deleted(version: int) -> None:
    blocks: list[tuple[int, int, set[int]]] = [(3, 10, {5, 6}), (11, 10, set()), (20, 30, {21})]
    data = whole_index(blocks, 40, version)
    index = read_stream_index("S", data)
    gone = {1, 2, 5, 6, *range(11, 20), 21, *range(31, 41)}
    assert {seq for seq in range(1, 50) if index.is_deleted(seq)} == gone
    ranges = list(index.deleted())
    assert {seq for first, last in ranges for seq in range(first, last + 1)} == gone


@given(st.binary(max_size=300), st.booleans())
def test_other_data_is_refused(data: bytes, headed: bool) -> None:
    """Nothing but the expected error is raised."""
    for magic, read in (
        (b"\x16\x01", read_block_index),
        (b"\x16\x02", read_block_index),
        (b"\x0b\x04", lambda text: read_stream_index("S", text)),
    ):
        text = magic + data if headed else data
        text += highway_hash(sha256(b"S").digest(), text)
        try:
            found = read(text)
        except InvalidArchive:
            continue
        assert isinstance(found, StreamIndex) or found.last >= found.first - 1
