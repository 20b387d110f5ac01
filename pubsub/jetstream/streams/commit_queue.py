"""Lets messages that need no acknowledgement share their commits, when many streams get a few each.

A commit, and the deliveries after it, take about as long for one message as for a hundred. So these
commits wait in a queue, which gets a part of each turn. An idle server empties it in the next
turns. In a busy one, further messages join the waiting ones.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import TYPE_CHECKING

from pubsub.jetstream.store.files.stream import FileStream
from pubsub.values.links import TURN

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.streams.commits import Commits
    from pubsub.store_interfaces import IStreamStore

__all__ = ["CommitQueue"]

#: The number of streams that commit at once in the time of a turn. They take about ``_SHARE``.
_FEW = 8
#: The seconds of each turn for waiting commits.
_SHARE = TURN / 8
#: Seconds after which a commit is overdue. Then the queue gets whole turns, and does not grow.
_OVERDUE = 0.1
#: The bytes from which on a write takes longer than the rest of a commit.
_LARGE = 16 * 1024


class CommitQueue:
    """The waiting commits of the streams of an account."""

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        #: each with the time at which it is overdue, the oldest first
        self._waiting: OrderedDict[Commits, float] = OrderedDict()
        self._timer: IDelayedCall | None = None
        #: the ids of the streams that have committed lately, and until when they count
        self._recent: set[int] = set()
        self._until = 0.0

    def flush(self, commits: Commits, store: IStreamStore) -> None:
        """Commit new messages without acknowledgements: at once, unless many streams do so."""
        now = self._clock.seconds()
        is_small = type(store) is FileStream and store.log.buffered < _LARGE
        if is_small and self._has_to_wait(commits, now) and commits.postpone():
            self._waiting.setdefault(commits, now + _OVERDUE)
            self._plan()
        else:
            self._waiting.pop(commits, None)
            commits.flush()

    def _has_to_wait(self, commits: Commits, now: float) -> bool:
        if self._waiting:
            return now < next(iter(self._waiting.values()))
        if now >= self._until:
            self._recent.clear()
            self._until = now + TURN
        self._recent.add(id(commits))
        return len(self._recent) > _FEW

    def _plan(self) -> None:
        if self._timer is None and self._waiting:
            self._timer = self._clock.callLater(0, self._flush_some)

    def _flush_some(self) -> None:
        self._timer, began = None, self._clock.seconds()
        try:
            while self._waiting:
                commits, overdue = self._waiting.popitem(last=False)
                commits.resume()
                if self._clock.seconds() - began >= (_SHARE if began < overdue else TURN):
                    break
        finally:
            self._plan()

    def close(self) -> None:
        """Stop the timer. All streams are closed, and have committed their messages then."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
