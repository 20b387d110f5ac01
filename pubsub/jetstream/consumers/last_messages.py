"""The messages with which a consumer with ``deliver_policy: last_per_subject`` begins."""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from itertools import compress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from pubsub.store_interfaces import IStreamStore

__all__ = ["LastMessages"]


class LastMessages:
    """The last message of each subject at one moment, in 9 bytes each. It has none until
    :meth:`fill`.

    :ivar end: the last sequence of the stream at that moment.
    """

    __slots__ = ("_early", "_exists", "_seqs", "_store", "end")

    def __init__(self, store: IStreamStore, end: int) -> None:
        self._store, self.end = store, end
        #: Sorted. Removed messages stay, as a failed commit can bring them back.
        self._seqs = array("Q")
        #: 0 for each message that :meth:`remove` was called with. Those that a purge has removed
        #: keep their 1: they are below the first sequence of the store.
        self._exists = bytearray()
        #: the messages that were removed before :meth:`fill`; ``None`` after it
        self._early: array[int] | None = array("Q")

    def fill(self, seqs: array[int]) -> None:
        """Set the sorted sequences. Their messages may have been removed since the creation."""
        del seqs[bisect_right(seqs, self.end) :]
        early, self._early = self._early, None
        self._seqs, self._exists = seqs, bytearray(b"\1") * len(seqs)
        for seq in early or ():
            self.remove(seq)

    def _position(self, seq: int) -> int:
        """The position of a sequence; -1 if it is not one of these."""
        at = bisect_left(self._seqs, seq)
        return at if at < len(self._seqs) and self._seqs[at] == seq else -1

    def _start(self, seq: int) -> int:
        """The position of the first message from ``seq`` on that no purge has removed."""
        return bisect_left(self._seqs, max(seq, self._store.first_seq))

    def __contains__(self, seq: int) -> bool:
        return self._position(seq) >= 0

    def count(self, seq: int) -> int:
        """The number of existing messages from a sequence on."""
        return self._exists.count(1, self._start(seq))

    def search(self, seq: int, most: int) -> tuple[Sequence[int], int]:
        """Up to ``most`` existing messages from a sequence on, at least one if there is any, and
        the sequence at which to continue."""
        at = self._exists.find(1, self._start(seq))
        if at < 0:
            return (), self.end + 1
        seqs = self._seqs[at : at + most]
        return [*compress(seqs, self._exists[at : at + most])], seqs[-1] + 1

    def remove(self, seq: int) -> bool:
        """Note the removal of a message of the stream; return whether it was one of these."""
        if self._early is not None:
            self._early.append(seq)
        if (at := self._position(seq)) >= 0:
            self._exists[at] = 0
        return at >= 0

    def revert(self) -> None:
        """The store has lost changes: removed messages may exist again, and the sequences of the
        lost ones will be used for others."""
        exists = self._store.subject_of
        self.end = min(self.end, self._store.last_seq)
        kept = bisect_right(self._seqs, self.end)
        del self._seqs[kept:], self._exists[kept:]
        if self._early is not None:
            self._early = array("Q", [seq for seq in self._early if not exists(seq)])
        at = -1
        while (at := self._exists.find(0, at + 1)) >= 0:
            self._exists[at] = bool(exists(self._seqs[at]))
