"""Converts the columns of an index: arrays in memory, compact forms in files."""

from __future__ import annotations

from array import array
from collections.abc import Sequence
from itertools import accumulate, chain, compress
from operator import sub
from typing import TYPE_CHECKING, TypeAlias

from pubsub.jetstream.extensions import COMPILED

if TYPE_CHECKING:
    from pubsub.jetstream.store.compressed import CompressedColumn

__all__ = [
    "FARTHEST",
    "Column",
    "differences",
    "expand",
    "expand_positions",
    "is_even",
    "live_rows",
    "pack",
    "running_sums",
    "shift",
    "sum_live",
]

#: ``preceding`` has 32 bits; with a longer distance, all messages in between are searched
FARTHEST = 2**32 - 1

#: A column: an array, or if it is frozen compact or compressed data, a shared array, or a formula.
Column: TypeAlias = "array[int] | memoryview | CompressedColumn | range"


def expand(column: Column, base: int, wide: bool) -> array[int]:
    """An array with the numbers of a column, each increased by ``base``.

    :param wide: whether the numbers get 64 bits. Otherwise only their lower 32 bits are kept.
    """
    if wide:
        return array("Q", [base + number for number in column])
    if base or getattr(column, "itemsize", 8) > 4:
        return array("I", [base + number & 0xFFFFFFFF for number in column])
    return array("I", column)


def expand_positions(column: Column) -> array[int]:
    """An array with the numbers of a column, which have 16 bits."""
    return array("H", iter(column))


def shift(numbers: array[int], by: int) -> array[int]:
    """The numbers with 64 bits, each but 0 increased by another one, which may be negative."""
    return array("Q", [number and number + by for number in numbers])


def live_rows(positions: array[int] | None, columns: Sequence[array[int]]) -> list[array[int]]:
    """The positions and the four columns of a block, with only the rows that have messages.

    A distance that leads to one of the other rows is increased by that row's own.

    :param positions: those of the rows; ``None`` if each position has a row.
    """
    subject, preceding, size, place = columns
    each = range(len(subject)) if positions is None else positions
    removed: dict[int, int] = {}
    ways = []
    for at, number, way in zip(each, subject, preceding, strict=True):
        whole = min(way + removed.get(at - way, 0), FARTHEST)
        if number:
            ways.append(whole)
        elif whole:
            removed[at] = whole
    kept = zip(("H", subject.typecode, "I", "Q"), (each, subject, size, place), strict=True)
    found = [array(code, [*compress(column, subject)]) for code, column in kept]
    return [*found[:2], array("I", ways), *found[2:]]


def sum_live(subjects: array[int], sizes: array[int]) -> tuple[int, int]:
    """The number of messages in two columns, and the sum of their sizes."""
    live = [size for size, number in zip(sizes, subjects, strict=True) if number]
    return len(live), sum(live)


def is_even(numbers: array[int]) -> bool:
    """Whether the numbers are evenly spaced."""
    first, last, count = numbers[0], numbers[-1], len(numbers)
    step = numbers[1] - first if count > 1 else 0
    if not step:
        return numbers == array(numbers.typecode, (first,)) * count
    expected = range(first, first + step * count, step)
    return last == expected[-1] and numbers == array(numbers.typecode, expected)


def pack(numbers: array[int]) -> tuple[str, bytes]:
    """The numbers with the fewest bytes that fit all of them, and the type code of that width."""
    highest = max(numbers)
    width = "Q" if highest >> 32 else "I" if highest >> 16 else "H" if highest >> 8 else "B"
    return width, array(width, numbers).tobytes()


def differences(numbers: array[int]) -> array[int]:
    """Each number of 32 bits minus the one before it, modulo 2**32."""
    return array("I", map(0xFFFFFFFF.__and__, map(sub, numbers, chain((0,), numbers))))


def running_sums(numbers: array[int]) -> array[int]:
    """The inverse of :func:`differences`."""
    return array("I", map(0xFFFFFFFF.__and__, accumulate(numbers)))


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.columns import (
        differences,
        expand,
        expand_positions,
        is_even,
        live_rows,
        pack,
        running_sums,
        shift,
        sum_live,
    )
