"""Sorts millions of sequences in short steps, without comparing those that are far apart."""

from __future__ import annotations

from array import array
from collections import defaultdict
from collections.abc import Iterator
from typing import TYPE_CHECKING

from pubsub.jetstream.extensions import COMPILED

__all__ = ["SequenceSorter"]

#: The number of consecutive sequences that are sorted together.
_RANGE = 4096


class SequenceSorter:
    """Sequences that are added in any order, and read in ascending order."""

    def __init__(self) -> None:
        self._ranges: defaultdict[int, array[int]] = defaultdict(lambda: array("Q"))

    def add(self, seqs: array[int]) -> None:
        """Add sequences."""
        for seq in seqs:
            self._ranges[seq // _RANGE].append(seq)

    def take(self) -> Iterator[array[int]]:
        """Remove all sequences, some thousand at a time."""
        for number in sorted(self._ranges):
            yield array("Q", sorted({*self._ranges.pop(number)}))


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.sequence_sets import SequenceSorter
