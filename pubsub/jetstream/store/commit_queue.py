"""The commits of one stream, from their beginning until their outcome is known.

This is the only place where a commit waits. It carries its answers (``streams/commits.py``) and, on
a leader, its records (``proposals``) and its held writes (``files/held.py``). Whoever makes commits
durable reports only a number.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

if TYPE_CHECKING:
    from pubsub.jetstream.store.changes import Totals
    from pubsub.jetstream.store.files.held import Unstamped

__all__ = ["Commit", "CommitQueue"]


class Commit:
    """A commit, which joins the end of a queue.

    :param ended: called with the commit when it has left the queue.
    :param waiting: whatever ``ended`` needs.
    """

    #: whether the store has nothing left to do for it: then it shares the fate of the one before
    is_passed = False
    #: false while it waits for a quorum to confirm that this server leads
    is_confirmed = True
    #: why it has failed
    error: BaseException | None = None

    # Only on a leader. Its records are the first ``size`` bytes of ``records``.
    size = 0
    records: bytes | bytearray = b""
    totals: Totals
    #: the number of messages and deliveries that it changes, and whether it erases a message
    work, erases = 0, False
    #: the entry that was proposed, if this is the last commit in it
    body = b""
    #: where a store in files writes it: an entry is atomic only within one segment
    segment = 0
    #: its own write, and those up to the next commit with records
    writes: Sequence[Unstamped] = ()

    def __init__(
        self, queue: CommitQueue, ended: Callable[[Commit], object], waiting: Any = None
    ) -> None:
        self.ended, self.waiting = ended, waiting
        self.number = queue.begun = queue.begun + 1
        queue.commits.append(self)


class CommitQueue:
    """Ends commits in their order. ``ended`` of one may begin or end others.

    :ivar commits: those under way, the oldest first.
    :ivar begun: the number of the last commit.
    :ivar stored: the number up to which the store has made all durable that have not failed.
    """

    _log = Logger()

    def __init__(self) -> None:
        self.commits: deque[Commit] = deque()
        self.begun = self.stored = 0

    def durable(self, number: int = 0) -> None:
        """Report that the commits up to a number are durable; end all that wait for nothing."""
        if number > self.stored:
            self.stored = number
        commits = self.commits
        while commits:
            commit = commits[0]
            is_stored = commit.number <= self.stored or commit.is_passed
            if not is_stored or not commit.is_confirmed or commit.error is not None:
                break
            commits.popleft()
            try:
                commit.ended(commit)
            except Exception:  # noqa: BLE001  the other commits have to end
                self._log.failure("The end of a commit failed")

    def skip(self, commit: Commit) -> None:
        """Report that a commit waits only for the earlier ones."""
        commit.is_passed = True
        if commit.is_confirmed and self.commits and self.commits[0] is commit:
            self.durable()

    def fail(self, error: BaseException, last: int, first: int = 0) -> None:
        """Fail the commits from one number to another, and those that wait only for them.

        They end at once, even if earlier ones are under way: the store has undone their changes.
        """
        lost: list[Commit] = []
        for commit in self.commits:
            if commit.number > last and not (lost and commit.is_passed):
                break
            if commit.number >= first and commit.error is None:
                commit.error = error
                lost.append(commit)
        for commit in lost:
            self.commits.remove(commit)
            try:
                commit.ended(commit)
            except Exception:  # noqa: BLE001  the other commits have to end
                self._log.failure("The end of a commit failed")
        self.durable()
