"""The reads of one replica that wait for the leader's commit index, and then for its entries."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field

from twisted.internet.defer import Deferred

from pubsub.consensus.interfaces import NotLeader


@dataclass
class _Batch:
    """The reads of one turn."""

    turn: int
    number: int
    #: 0 until the leader has confirmed that it leads
    index: int = 0
    results: list[Deferred[None]] = field(default_factory=list)


class PendingReads:
    """The answer to a later question also holds for the earlier ones, so only the last is repeated.

    :param number: a random start, as an answer to an earlier opening must match no question.
    """

    def __init__(self, number: int) -> None:
        self.number = number
        self.batches: deque[_Batch] = deque()

    def add(self, turn: int, result: Deferred[None]) -> bool:
        """Return whether the engine has to be asked, with the new ``number``."""
        is_new = not self.batches or self.batches[-1].turn != turn
        if is_new:
            self.number += 1
            self.batches.append(_Batch(turn, self.number))
        self.batches[-1].results.append(result)
        return is_new

    @property
    def is_unconfirmed(self) -> bool:
        """Whether a read still waits for the leader."""
        return bool(self.batches) and not self.batches[-1].index

    def confirm(self, number: int, index: int) -> None:
        """Take the leader's answer to a question."""
        if number <= self.number:
            for batch in self.batches:
                if batch.number > number:
                    break
                batch.index = batch.index or index

    def finish(self, applied: int) -> None:
        """Fire the reads whose entries are applied."""
        while self.batches and 0 < self.batches[0].index <= applied:
            for result in self.batches.popleft().results:
                result.callback(None)

    def take(self) -> list[Deferred[None]]:
        """Give up all reads; the caller passes them to :func:`refuse_reads`."""
        results = [result for batch in self.batches for result in batch.results]
        self.batches.clear()
        return results


def refuse_reads(results: list[Deferred[None]]) -> None:
    """Fail reads with NotLeader."""
    for result in results:
        result.errback(NotLeader("the leader has changed"))
