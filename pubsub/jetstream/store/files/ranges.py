"""A set of sequences whose size in memory depends on its gaps only."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, islice

__all__ = ["SequenceRanges"]


class SequenceRanges(Sequence[int]):
    """Sequences in their order. A missing file can stand for billions of them.

    :param pairs: the first and the last sequence of each range.
    """

    def __init__(self, pairs: Iterable[Sequence[int]] = ()) -> None:
        #: the first sequence of each range, and the one after it; strictly increasing
        self._edges: list[int] = []
        for first, last in pairs:
            self.add(first, last)

    def add(self, first: int, last: int) -> None:
        """Add the sequences from one to another."""
        self._put(first, last + 1, inside=True)

    def discard(self, first: int, last: int) -> None:
        """Remove the sequences from one to another."""
        self._put(first, last + 1, inside=False)

    def _put(self, start: int, end: int, *, inside: bool) -> None:
        if start < end:
            low, high = bisect_left(self._edges, start), bisect_right(self._edges, end)
            edges = ((start, low), (end, high))
            self._edges[low:high] = [edge for edge, at in edges if at % 2 != inside]

    def pairs(self) -> list[tuple[int, int]]:
        """The first and the last sequence of each range."""
        edges = self._edges
        return [(start, end - 1) for start, end in zip(edges[::2], edges[1::2], strict=True)]

    def first_from(self, seq: int) -> int | None:
        """The first of the sequences that is at least ``seq``."""
        at = bisect_right(self._edges, seq)
        return seq if at % 2 else next(iter(self._edges[at : at + 1]), None)

    def __contains__(self, seq: object) -> bool:
        return isinstance(seq, int) and bisect_right(self._edges, seq) % 2 == 1

    def __iter__(self) -> Iterator[int]:
        return chain.from_iterable(range(first, last + 1) for first, last in self.pairs())

    def __bool__(self) -> bool:
        return bool(self._edges)

    def __len__(self) -> int:
        return sum(self._edges[1::2]) - sum(self._edges[::2])

    def __getitem__(self, at: int) -> int:  # type: ignore[override]
        for seq in islice(self, at if at >= 0 else at + len(self), None):
            return seq
        raise IndexError(at)

    def __eq__(self, other: object) -> bool:
        if not isinstance(other, Sequence):
            return NotImplemented
        return len(self) == len(other) and all(a == b for a, b in zip(self, other, strict=True))

    __hash__ = None  # type: ignore[assignment]

    def __repr__(self) -> str:
        return f"SequenceRanges({self.pairs()})"
