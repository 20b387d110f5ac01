"""Compiled code writes and restores the same archives as Python, with no call for each message."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from random import Random
from typing import Any
from unittest import mock

import pytest

from pubsub.jetstream import compiled
from pubsub.jetstream.backups import archive
from pubsub.jetstream.backups.archive import END, MAGIC, ArchiveEntry, pack_entry
from pubsub.jetstream.backups.filling import StreamFiller
from pubsub.jetstream.backups.scan import StreamScan
from pubsub.jetstream.extensions import COMPILED
from pubsub.wire.s2 import frames
from tests.jetstream.backups.copies import back_up, restore
from tests.jetstream.world import START, World, file_store

pytestmark = pytest.mark.skipif(not COMPILED, reason="needs the compiled modules")


@contextmanager
def in_python() -> Iterator[None]:
    with (
        mock.patch.object(compiled, "COMPILED", False),
        mock.patch.object(archive, "COMPILED", False),
    ):
        yield


def store_of(world: World) -> Any:
    return world.jetstream.accounts["A"].streams["S"].stream.store


def filled(storage: str, sizes: list[int]) -> World:
    """A stream with headers and gaps."""
    world, random = World(files=file_store), Random(1)
    world.stream(storage=storage)
    store = store_of(world)
    for number, size in enumerate(sizes):
        headers = random.choice([b"", b"NATS/1.0\r\nA: b\r\n\r\n"])
        store.append(START + number, b"S.%d" % (number % 50), headers, random.randbytes(size))
        if random.random() < 0.02:
            store.skip(random.choice([1, 5000]))
    store.commit()
    world.advance()
    return world


def restored(data: bytes, storage: str = "file") -> Any:
    """The messages and the state after a restore, or its error."""
    world = World(files=file_store)
    answer = restore(world, data, {"name": "S", "storage": storage}, 50_000)[-1]
    assert answer is not None
    if "error" in answer:
        return answer["error"]
    store = store_of(world)
    return [*map(store.load, store.message_index.each_from(None, 1))], answer["state"]


@pytest.mark.parametrize("storage", ["file", "memory"])
def test_archives_and_restored_streams_are_equal(storage: str) -> None:
    sizes = [0, 1, 127, 128] * 200 + [65_535, 65_536, 300_000, 5]
    data, _ = back_up(filled(storage, sizes))
    with in_python():
        assert back_up(filled(storage, sizes))[0] == data
        expected = restored(data, storage)
    assert [len(each.payload) for each in expected[0]] == sizes
    assert restored(data, storage) == expected
    # runs, for a store that compiled code does not know
    with mock.patch.object(compiled, "COMPILED", False):
        assert restored(data, storage) == expected


def test_ordinary_messages_need_no_python_call() -> None:
    with mock.patch.object(StreamScan, "_read_some", None):
        data, _ = back_up(filled("file", [16] * 3000))
    with mock.patch.object(StreamFiller, "_append", None):
        assert len(restored(data)[0]) == 3000


def test_a_damaged_message_is_left_out_and_reported() -> None:
    world = filled("file", [16] * 100)
    store = store_of(world)
    files, offset = store.log.files, store.message_index.place_of(3) % 2**32
    files.disk.write(files.descriptor(store.log.active.path), b"damage", offset + 36)
    files.changed(store.log.active.path)
    seqs = [each.seq for each in restored(back_up(world)[0])[0]]
    assert (seqs[:3], len(seqs), [*store.lost]) == ([1, 2, 4], 99, [3])


@pytest.mark.parametrize(
    "odd",
    [
        *({"name": each} for each in (b"", b"a b", b"a..b", b"a.", b".a", b"a.*", b"a*", b"\xff")),
        *({"seq": each} for each in (0, 1, 3, 4, 2**63, 2**69)),
        *({"time": each} for each in (-1, 0, 2**62, 2**65)),
        {"headers": b"x"},
    ],
    ids=repr,
)
def test_an_unusual_message_has_the_same_outcome(odd: dict[str, Any]) -> None:
    state = ArchiveEntry(b"state.json", payload=b'{"first_seq":1,"last_seq":3}')
    first, second, third = (ArchiveEntry(b"a", START, seq, b"", b"text") for seq in (1, 2, 3))
    entries = state, first, second._replace(**odd), third, END
    data = frames(MAGIC + b"".join(map(pack_entry, entries)), first=True)
    with in_python():
        expected = restored(data)
    assert restored(data) == expected
