"""The compiled reader reads many consecutive messages at once, but not what lies between others."""

from __future__ import annotations

import json

import pytest

from pubsub.interfaces import RouterSettings
from tests.jetstream.world import World, file_store
from tests.support.disk import TestDisk
from tests.support.needs.router import native_backend

_COUNT = 60
_SIZE = 1000


class _CountingDisk(TestDisk):
    """Counts the bytes that are read."""

    bytes_read = calls = 0

    def read(self, descriptor: int, size: int, offset: int) -> bytes:
        data = super().read(descriptor, size, offset)
        self.bytes_read += len(data)
        self.calls += 1
        return data


@pytest.mark.parametrize("between", [0, 100_000])
def test_a_page_does_not_read_much_more_than_its_messages(between: int) -> None:
    disk = _CountingDisk()
    world = World(
        files=lambda clock: file_store(clock, disk),
        router=native_backend().create(RouterSettings(seed=1)),
    )
    world.stream(allow_direct=True)
    for _ in range(_COUNT):
        world.client().publish(b"S.a", bytes(_SIZE))
        if between:
            world.client().publish(b"S.b", bytes(between))
        world.advance()
    disk.bytes_read = disk.calls = 0
    request = {"next_by_subj": "S.a", "batch": _COUNT}
    *answers, _ = world.send("$JS.API.DIRECT.GET.S", json.dumps(request).encode())
    assert [len(each.payload) for each in answers] == [_SIZE] * _COUNT
    assert disk.bytes_read < 8 * _COUNT * _SIZE
    if not between:
        assert disk.calls < 5


def test_the_chunks_of_an_object_are_read_once() -> None:
    """Two of them do not fit into one read, and a part of the second would be read again."""
    disk, count, size = _CountingDisk(), 8, 128 * 1024
    world = World(
        files=lambda clock: file_store(clock, disk),
        router=native_backend().create(RouterSettings(seed=1)),
    )
    world.stream(allow_direct=True)
    for _ in range(count):
        world.client().publish(b"S.a", bytes(size))
        world.advance()
    disk.bytes_read = 0
    request = {"next_by_subj": "S.a", "batch": count}
    *answers, _ = world.send("$JS.API.DIRECT.GET.S", json.dumps(request).encode())
    assert [len(each.payload) for each in answers] == [size] * count
    assert count * size < disk.bytes_read < count * (size + 100)
