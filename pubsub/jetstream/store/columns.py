"""Converts the columns of an index: arrays in memory, compact forms in files."""

from __future__ import annotations

from array import array
from itertools import accumulate, chain
from operator import sub
from typing import TYPE_CHECKING, TypeAlias

from pubsub.jetstream.extensions import COMPILED

if TYPE_CHECKING:
    from pubsub.jetstream.store.compressed import CompressedColumn

__all__ = ["Column", "differences", "expand", "is_even", "pack", "running_sums", "sum_live"]

#: A column: an array, or if it is frozen compact or compressed data, a shared array, or a formula.
Column: TypeAlias = "array[int] | memoryview | CompressedColumn | range"


def expand(column: Column, base: int, wide: bool) -> array[int]:
    """An array with the numbers of a column, each increased by ``base``.

    :param wide: whether the numbers get 64 bits. Otherwise only their lower 32 bits are kept.
    """
    if wide:
        return array("Q", [base + number for number in column])
    if base or (isinstance(column, array) and column.itemsize > 4):
        return array("I", [base + number & 0xFFFFFFFF for number in column])
    return array("I", column)


def sum_live(subjects: array[int], sizes: array[int]) -> tuple[int, int]:
    """The number of messages in two columns, and the sum of their sizes."""
    live = [size for size, number in zip(sizes, subjects, strict=True) if number]
    return len(live), sum(live)


def is_even(numbers: array[int]) -> bool:
    """Whether the numbers are evenly spaced."""
    first, last, count = numbers[0], numbers[-1], len(numbers)
    step = numbers[1] - first if count > 1 else 0
    if not step:
        return numbers == array("I", (first,)) * count
    expected = range(first, first + step * count, step)
    return last == expected[-1] and numbers == array("I", expected)


def pack(numbers: array[int]) -> tuple[str, bytes]:
    """The numbers with the fewest bytes that fit all of them, and the type code of that width."""
    highest = max(numbers)
    width = "B" if highest < 1 << 8 else "H" if highest < 1 << 16 else "I"
    return width, array(width, numbers).tobytes()


def differences(numbers: array[int]) -> array[int]:
    """Each number minus the one before it, modulo 2**32."""
    return array("I", map(0xFFFFFFFF.__and__, map(sub, numbers, chain((0,), numbers))))


def running_sums(numbers: array[int]) -> array[int]:
    """The inverse of :func:`differences`."""
    return array("I", map(0xFFFFFFFF.__and__, accumulate(numbers)))


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.columns import (
        differences,
        expand,
        is_even,
        pack,
        running_sums,
        sum_live,
    )
