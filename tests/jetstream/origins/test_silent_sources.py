"""A start does not search all messages since the last one of a silent source."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from pubsub.jetstream.origins import positions, stream
from pubsub.jetstream.origins.names import read_source, source_keys
from pubsub.jetstream.streams.stored_headers import each_part
from tests.jetstream.origins.worlds import add, fill, messages, wait
from tests.jetstream.world import World, file_store
from tests.support.disk import TestDisk


def _start(disk: TestDisk) -> World:
    return World(files=lambda clock: file_store(clock, disk))


@pytest.mark.parametrize("busy", ["O.a", "own"])
@pytest.mark.parametrize(("behind", "searched"), [(20, 3), (1000, 33)])
def test_a_start_searches_only_the_latest_messages(
    busy: str, behind: int, searched: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(stream, "_BEHIND", behind)
    monkeypatch.setattr(stream, "_BEHIND_EACH", 0)
    disk = TestDisk()
    world = _start(disk)
    world.stream("O")
    world.stream("P")
    add(world, subjects=["own"], sources=[{"name": "O"}, {"name": "P"}, {"name": "ABSENT"}])
    wait(world, 1)
    fill(world, 30, busy)
    wait(world, 2)
    fill(world, 1, "P.a")
    fill(world, 2, busy)
    wait(world, 1)
    ranges: list[range] = []

    def noted(store: Any, name: bytes, seqs: range, use: Any) -> Any:
        ranges.append(seqs)
        return each_part(store, name, seqs, use)

    monkeypatch.setattr(positions, "each_part", noted)
    disk.crash(Random(1))
    world = _start(disk)
    world.advance()
    assert sum(map(len, ranges)) == searched
    fill(world, 1, "P.b")
    wait(world, 3)
    assert [each.subject for each in messages(world)] == [*[busy] * 30, "P.a", busy, busy, "P.b"]


def test_a_position_is_not_renewed_beyond_the_committed_messages() -> None:
    """After a failed commit, their sequences may go to messages of the silent source."""
    world = World()
    world.stream("M")
    fill(world, 2, "M.a")
    context = world.jetstream.accounts["A"].streams["M"].stream.context
    position = positions.StoredPosition("O > >", context.store)
    position.store(0)
    context.store.append(0, b"M.a", b"", b"")
    position.renew(context.commits, context.visible)
    assert positions.StoredPosition("O > >", context.store).last == 2


def test_values_have_the_same_key_if_they_name_the_same_source() -> None:
    values = [b"O 1 > > a x", b"O 2 > > b", b"O 3 > >", b"O 3 a >", b"P 3 > >", b"O 3", b"O x > >"]
    values += ["O \N{SUPERSCRIPT TWO} > >".encode(), b"O %d > >" % 10**20]
    sources = [origin and origin.source for origin in map(read_source, values)]
    keys = [*source_keys(values)]
    assert [*map(keys.index, keys)] == [*map(sources.index, sources)] == [0, 0, 0, 3, 4, 5, 5, 5, 5]
