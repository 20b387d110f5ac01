"""The table of message ids: both versions agree, know their size, and give memory back."""

from __future__ import annotations

import gc
import sys
import tracemalloc
from collections.abc import Iterator
from random import Random

import pytest

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.jetstream.streams.id_table import IdTable, PlainIdTable
from pubsub.jetstream.streams.notes import read_ids
from pubsub.steps import complete

_COUNT = 20_000
_ALL = 2**64 - 1
_TABLES = pytest.mark.parametrize("kind", {"used": IdTable, "plain": PlainIdTable}.values())
_compiled = pytest.mark.skipif(not COMPILED, reason="needs the compiled table")


def _lists(columns) -> list[list]:
    return [[*each] for each in columns]


@_compiled
@pytest.mark.parametrize("seed", range(8))
def test_both_tables_agree_while_they_grow_and_shrink(seed: int) -> None:
    chance, seq = Random(seed), 2**40 * (seed % 2)
    both = table, plain = IdTable(chance.choice([0, 3000])), PlainIdTable()
    lengths, choices = [0, 1, 36, 36, 36, 700], chance.choice([20, 500, 20_000])
    ids = [b"%d" % n + b"x" * chance.choice(lengths) for n in range(choices)] + [b""]
    for now in range(300):
        action, count = chance.random(), chance.choice([1, 3, 255, 256, 257, 1500])
        if action < 0.5:
            seqs = [seq := seq + chance.choice([1, 1, 1, 1 + seed % 3]) for _ in range(count)]
            added = chance.choices(ids, k=count)
            for each in both:
                each.add_all(seqs[1:] and seqs[:-1], [now] * (count - 1), added[:-1])
                each.add(added[-1], seq, now)
        elif action < 0.85:
            time = now - chance.choice([0, 5, 30])
            for each in both:
                each.expire(max(time, 0), count)
        else:
            seq = max(seq - count, 0)
            for each in both:
                each.revert(seq)
        assert (len(table), table.first()) == (len(plain), plain.first())
        asked = chance.choices(ids, k=200)
        assert [*map(table.find, asked)] == [*map(plain.find, asked)]
        near = range(max(seq - 3000, 0), seq + 40)
        some = sorted(chance.sample(near, 30))
        assert _lists(table.select(some)) == _lists(plain.select(some))
        span = *chance.sample(some, 2), chance.choice([0, 5, _ALL])
        assert _lists(table.between(*span)) == _lists(plain.between(*span))


@_compiled
@pytest.mark.parametrize(
    "columns", [([1], [1], []), ([1], [], [b"a"]), ([1], [1], [None]), ([1], [1], ["a"])]
)
def test_wrong_columns_are_refused(columns) -> None:
    table = IdTable()
    with pytest.raises((ValueError, TypeError)):
        table.add_all(*columns)
    assert (len(table), table.find(b"a")) == (0, None)


@pytest.fixture
def traced() -> Iterator[None]:
    if sys.implementation.name != "cpython":
        pytest.skip("needs tracemalloc")
    tracemalloc.start()
    yield
    tracemalloc.stop()


def _fill(table, first: int, count: int, length: int = 36) -> None:
    for seq in range(first, first + count):
        table.add(b"%0*d" % (length, seq), seq, seq)


@_TABLES
@pytest.mark.parametrize("length", [8, 36, 500])
def test_the_size_is_what_is_allocated(traced, kind, length: int) -> None:
    before, table = tracemalloc.get_traced_memory()[0], kind()

    def measure() -> tuple[int, int]:
        return table.nbytes, tracemalloc.get_traced_memory()[0] - before

    _fill(table, 1000, _COUNT, length)
    full = measure()
    table.expire(_ALL, _COUNT * 9 // 10)
    tenth = measure()
    table.revert(0)
    # This empties the interpreter's lists of free objects, which keep kilobytes of numbers.
    gc.collect()
    empty = measure()
    for counted, allocated in full, tenth, empty:
        assert counted == pytest.approx(allocated, rel=0.05, abs=3000)
    if kind is not PlainIdTable:
        assert full[0] == pytest.approx(_COUNT * (40 + length), rel=0.15)
    assert (tenth[0] < full[0] / 5, empty[0]) == (True, 0)


@_compiled
def test_a_uuid_takes_less_than_80_bytes_however_many_have_passed() -> None:
    table = IdTable()
    _fill(table, 1, _COUNT)
    for first in range(_COUNT + 1, 6 * _COUNT, 1000):
        assert table.nbytes < 80 * _COUNT
        table.expire(_ALL, 1000)
        _fill(table, first, 1000)


@_compiled
def test_a_single_id_takes_little() -> None:
    table = IdTable()
    _fill(table, 1, 1)
    assert table.nbytes < 256


@_compiled
def test_a_start_needs_hardly_more_memory_than_the_ids(traced) -> None:
    store = MemoryStream("S", b"", 0, 1)
    for number in range(_COUNT):
        store.append(1000, b"s", b"NATS/1.0\r\nNats-Msg-Id: %036d\r\n\r\n" % number, b"")
    tracemalloc.reset_peak()
    before = tracemalloc.get_traced_memory()[0]
    ids = complete(read_ids(store, range(1, _COUNT + 1), 100, list, lambda: 1001))
    assert (len(ids), ids.find(b"%036d" % 7, 1001)) == (_COUNT, 8)
    assert tracemalloc.get_traced_memory()[1] - before < 1.3 * ids.nbytes
