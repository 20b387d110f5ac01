"""The part of the Raft log that belongs to one replica."""

from __future__ import annotations

from array import array
from bisect import bisect_left
from typing import TYPE_CHECKING, Final

from pubsub.consensus.interfaces import IRaftLog, LogFailed, LoggedEntry, LoggedGroup

if TYPE_CHECKING:
    from collections.abc import Callable

    from pubsub.consensus.budget import EntryBudget

#: what an entry counts for beside its body, so that bounds on bytes also bound tiny entries
_OVERHEAD: Final = 512
#: The memory of an entry without its body: here, in the server's log, and in the engine, whose
#: garbage collector doubles its part.
_MEMORY: Final = 768
#: Bodies are in memory from their arrival until they are applied, up to this many bytes for all
#: groups: what the leaders of four streams leave uncommitted. The others are read from the log.
_CACHED: Final = 32 << 20
#: The bytes that one fetch reads ahead for applying: a quarter of what one turn applies.
_FETCHED: Final = 1 << 20
#: what applying an entry takes of a turn's budget beside its bytes
ENTRY_COST: Final = 8 << 10


def body_size(entry: LoggedEntry) -> int:
    """Changes of members, and the first entries of leaders, have no body."""
    return 0 if entry.kind else int.from_bytes(entry.data, "little")


class GroupLog:
    """Writes to the log of the server, and knows all that it has written but the bodies."""

    def __init__(self, log: IRaftLog, group: int, logged: LoggedGroup) -> None:
        self.log, self.group, self.replica = log, group, logged.replica
        self.term, self.vote, self.commit = logged.term, logged.vote, logged.commit
        self.restoring = logged.restoring
        self.base, self._base_term = logged.base
        self.entries = list(logged.entries)
        #: the running sum of the entries' weights at ``base``, and after each entry
        self._sums = array("Q", [0])
        for entry in self.entries:
            self._sums.append(self._sums[-1] + body_size(entry) + _OVERHEAD)
        #: by index; each belongs to the entry in ``entries``
        self._bodies: dict[int, bytes] = {}
        # A crash keeps the beginning of what was written, which may lack the last state.
        self._raise_term(self.term_at(self.last))

    @classmethod
    def begin(cls, log: IRaftLog, group: int, replica: int, index: int, term: int) -> GroupLog:
        """Add a replica whose entries follow a committed one."""
        log.add(group, replica, index, term)
        log.write_state(group, term, 0, index)
        return cls(log, group, LoggedGroup(replica, term, 0, index, (index, term), ()))

    def open(self, budget: EntryBudget, durable: bool) -> None:
        """Count for the memory of the server from now on. This precedes the first append."""
        self._budget, self._has_bodies = budget, not durable
        budget.grow(self.memory_after(0))

    def describe(self) -> LoggedGroup:
        """What a later opening begins with."""
        base = self.base, self._base_term
        return LoggedGroup(
            self.replica, self.term, self.vote, self.commit, base, self.entries, self.restoring
        )

    @property
    def last(self) -> int:
        """The index of the last entry."""
        return self.base + len(self.entries)

    def term_at(self, index: int) -> int:
        """0 outside the log."""
        if self.base < index <= self.last:
            return self.entries[index - self.base - 1].term
        return self._base_term if index == self.base else 0

    def weight(self, after: int, until: int) -> int:
        """The bytes that the entries between two indexes count for."""
        start, end, count = after - self.base, until - self.base, len(self.entries)
        if not 0 <= start <= end <= count:
            start, end = min(max(start, 0), count), min(max(end, 0), count)
        return self._sums[end] - self._sums[start]

    def memory_after(self, index: int) -> int:
        """The bytes of memory that the entries after an index take."""
        count = len(self.entries) - max(index - self.base, 0)
        if count <= 0:
            return 0
        bodies = self._sums[-1] - self._sums[-1 - count] - count * _OVERHEAD
        return count * _MEMORY + bodies * self._has_bodies

    def middle_after(self, index: int) -> int:
        """The index whose release frees at least half of that memory."""
        half, indexes = self.memory_after(index) // 2, range(self.base, self.last)
        return self.base + bisect_left(indexes, -half, key=lambda at: -self.memory_after(at))

    def write_state(self, term: int, vote: int, commit: int) -> None:
        """Record the engine's state."""
        self.term, self.vote, self.commit = term, vote, commit
        self.log.write_state(self.group, term, vote, commit, self.restoring)

    def set_restoring(self, restoring: bool) -> None:
        """Record whether the machine may get ahead of the log."""
        self.restoring = restoring
        self.write_state(self.term, self.vote, self.commit)

    def append(self, entry: LoggedEntry, body: bytes) -> None:
        """Add an entry. It replaces the one with its index, and all later ones."""
        entries, sums, budget = self.entries, self._sums, self._budget
        place = entry.index - self.base - 1
        if place < len(entries):
            for replaced in entries[place:]:
                budget.cached -= len(self._bodies.pop(replaced.index, b""))
            del entries[place:], sums[place + 1 :]
        entries.append(entry)
        sums.append(sums[-1] + len(body) + _OVERHEAD)
        if budget.cached < _CACHED and not self.restoring:
            self._bodies[entry.index] = body
            budget.cached += len(body)
        self.log.append(self.group, entry, body)
        budget.grow(_MEMORY + len(body) * self._has_bodies)

    def body(self, index: int) -> bytes:
        """The body of an entry in the log.

        :raises BlockingIOError: it has to be fetched.
        :raises LogFailed: it is damaged or missing.
        """
        body = self._bodies.get(index)
        if body is None:
            entry = self.entries[index - self.base - 1]
            size = body_size(entry)
            body = self.log.body(self.group, index, entry.term, False) if size else b""
            if body is None or len(body) != size:
                raise LogFailed(f"entry {index} is missing")
        return body

    def fetch(self, first: int, then: Callable[[int], object]) -> None:
        """Fetch some bodies from an index on; ``then`` gets the last index."""
        enough = self._sums[first - self.base - 1] + _FETCHED
        last = min(self.base + bisect_left(self._sums, enough), self.last)
        self.log.fetch(self.group, first, last, lambda: then(last))

    def keep(self, first: int, last: int) -> int:
        """Keep bodies until they are applied; return the first index that has to be fetched, or 0.

        :raises LogFailed: one is damaged or missing.
        """
        for index in range(max(first, self.base + 1), min(last, self.last) + 1):
            if index not in self._bodies:
                try:
                    body = self._bodies[index] = self.body(index)
                except BlockingIOError:
                    return index
                self._budget.cached += len(body)
        return 0

    def take(self, first: int, last: int, budget: int) -> tuple[list[bytes], int]:
        """The bodies of a run that is being applied, and the rest of the budget. The run ends
        early with the budget, and before another term, a change of members, or a body that has
        to be fetched.

        :raises LogFailed: one is damaged or missing.
        """
        entries, start = self.entries, self.base + 1
        term = entries[first - start].term
        bodies: list[bytes] = []
        for index in range(first, last + 1):
            entry = entries[index - start]
            if bodies and (budget <= 0 or entry.kind or entry.term != term):
                break
            body = self._bodies.pop(index, None)
            if body is None:
                try:
                    body = self.body(index)
                except BlockingIOError:
                    break
            else:
                self._budget.cached -= len(body)
            bodies.append(body)
            budget -= len(body) + ENTRY_COST
        return bodies, budget

    def drop_bodies(self) -> None:
        """Read all bodies from the log from now on."""
        while self._bodies:
            self._budget.cached -= len(self._bodies.popitem()[1])

    def release(self, index: int) -> None:
        """Forget the entries up to an applied one."""
        self.discard(index)
        self.log.release(self.group, index, self._base_term)

    def discard(self, index: int) -> None:
        """The same, without telling the log of the server."""
        count, term = index - self.base, self.term_at(index)
        del self.entries[:count], self._sums[:count]
        self.base, self._base_term = index, term

    def reset(self, index: int, term: int) -> None:
        """Forget all entries, and go on after a committed one."""
        self.entries, self._sums = [], array("Q", [0])
        self.base, self._base_term = index, term
        self.drop_bodies()
        self.log.reset(self.group, index, term)
        self._raise_term(term)
        self.write_state(self.term, self.vote, index)

    def _raise_term(self, term: int) -> None:
        if term > self.term:
            self.term, self.vote = term, 0
