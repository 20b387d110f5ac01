"""Remembers where a consumer may skip messages whose removal is not durable yet.

A consumer does not wait for such a removal: on a full stream with busy publishers there is always
one, and a slow consumer would never get a message. If the removal is lost instead, the consumer
returns to the first message that it has skipped, as it would after a crash. Acknowledgements of the
later messages were part of the lost commits, so none of them was confirmed.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pubsub.jetstream.streams.commits import Commits

__all__ = ["Gaps"]


class Gaps:
    """The removals of messages that one consumer had not delivered."""

    __slots__ = ("_commits", "_firsts")

    def __init__(self, commits: Commits) -> None:
        self._commits = commits
        #: the lowest sequence, by the number of the last commit that can contain its removal
        self._firsts: dict[int, int] = {}

    def add(self, seq: int) -> None:
        """Undelivered messages were removed, none of them below this sequence."""
        number = self._commits.begun + 1
        first = self._firsts.get(number)
        if first is None:
            durable = self._commits.durable
            self._firsts = {each: low for each, low in self._firsts.items() if each > durable}
        if first is None or seq < first:
            self._firsts[number] = seq

    def take_lost(self) -> int:
        """Forget the removals of the commit that has just failed, and of all later ones; return
        their lowest sequence, 0 if there are none."""
        lost = [number for number in self._firsts if number >= self._commits.failed_last]
        return min(map(self._firsts.pop, lost), default=0)
