"""The pending messages of a consumer, encoded a few ranges of sequences at a time.

Each segment begins with the complete progress of all consumers. Encoding a million pending messages
at once would delay all clients for a tenth of a second. So a stream encodes them during several
commits before it begins the segment, and keeps the ranges that do not change for the next one.

Without compiled modules, the progress does not consist of ranges, and is encoded at once.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from pubsub.jetstream.large_dicts import RANGE_BITS
from pubsub.jetstream.store.files.runs import pending_runs
from pubsub.store_interfaces import ConsumerProgress

__all__ = ["EncodedRanges"]

#: Besides its messages, a range takes as long as this number of them.
_EACH_RANGE = 32
_NOTHING: dict[int, Any] = {}


def _ranges_of(items: Mapping[int, Any]) -> Mapping[int, Mapping[int, Any]]:
    """The parts of a ``SequenceDict`` by number; none if it has no parts."""
    ranges: Mapping[int, Mapping[int, Any]] = getattr(items, "ranges", _NOTHING)
    return ranges


class EncodedRanges:
    """The result of ``pending_runs`` for those ranges of one consumer that were encoded, and have
    not changed since."""

    __slots__ = ("_runs",)

    def __init__(self) -> None:
        self._runs: dict[int, bytes] = {}

    def __bool__(self) -> bool:
        """Whether any range is encoded."""
        return bool(self._runs)

    def add(self, progress: ConsumerProgress, most: float) -> int:
        """Encode further ranges, until they have ``most`` messages; return that number."""
        pending, counts = _ranges_of(progress.pending), _ranges_of(progress.redelivered)
        messages = len(progress.pending) + len(progress.redelivered)
        if max(len(pending), len(counts)) * _EACH_RANGE > messages:
            # The ranges are almost empty: it takes less time to encode all messages together.
            self.clear()
            return 0
        done = 0
        for number in (pending.keys() | counts.keys()) - self._runs.keys():
            if done >= most:
                break
            its_pending, its_counts = pending.get(number, _NOTHING), counts.get(number, _NOTHING)
            self._runs[number] = pending_runs(its_pending, its_counts)
            done += len(its_pending) + len(its_counts) + _EACH_RANGE
        return done

    def changed(self, spans: Iterable[tuple[int, int]]) -> None:
        """Forget the ranges with these messages: pairs of a first and a last sequence."""
        for first, last in spans:
            for number in range(first >> RANGE_BITS, (last >> RANGE_BITS) + 1):
                self._runs.pop(number, None)

    def clear(self) -> None:
        """Forget all ranges."""
        self._runs.clear()

    def all(self, progress: ConsumerProgress) -> bytes:
        """Return the runs of all messages, as ``pending_runs`` does."""
        if self._runs:
            self.add(progress, float("inf"))
        if not self._runs:
            return pending_runs(progress.pending, progress.redelivered)
        return b"".join(map(self._runs.__getitem__, sorted(self._runs)))
