"""A Raft log in memory, for the groups whose state does not outlast the process, either."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from twisted.internet.defer import Deferred, succeed
from zope.interface import implementer

from pubsub.consensus.interfaces import IRaftLog, LoggedEntry, LoggedGroup


class _Bodies:
    """The terms and bodies of the entries that follow the index ``base``."""

    def __init__(self, base: int) -> None:
        self.base = base
        self.entries: list[tuple[int, bytes]] = []


@implementer(IRaftLog)
class MemoryRaftLog:
    """Keeps only bodies: the host has all the rest, and nothing is ever recovered."""

    def __init__(self, identity: int) -> None:
        self.identity = identity
        self.recovered: dict[int, LoggedGroup] = {}
        self.crowded: Callable[[Mapping[int, int]], object] = lambda groups: None
        self._groups: dict[int, _Bodies] = {}

    def add(self, group: int, replica: int, index: int, term: int) -> None:
        """Begin a replica whose entries follow this one."""
        self.reset(group, index, term)

    def write_state(
        self, group: int, term: int, vote: int, commit: int, restoring: bool = False
    ) -> None:
        """The id of a replica ends with this log, so its votes need no record."""

    def append(self, group: int, entry: LoggedEntry, body: bytes | memoryview) -> None:
        """Add an entry. It replaces the one with its index, and all later ones."""
        bodies = self._groups[group]
        del bodies.entries[entry.index - bodies.base - 1 :]
        bodies.entries.append((entry.term, bytes(body)))

    def body(self, group: int, index: int, term: int, wait: bool = True) -> bytes | None:
        """The body of an entry; ``None`` if the log does not have that entry."""
        bodies = self._groups.get(group)
        if bodies is None or not 0 < index - bodies.base <= len(bodies.entries):
            return None
        found, body = bodies.entries[index - bodies.base - 1]
        return body if found == term else None

    def fetch(self, group: int, first: int, last: int, then: Callable[[], object]) -> None:
        """All bodies are in memory."""
        then()

    def release(self, group: int, index: int, term: int) -> None:
        """Forget the entries up to this one."""
        bodies = self._groups[group]
        if index > bodies.base:
            del bodies.entries[: index - bodies.base]
            bodies.base = index

    def reset(self, group: int, index: int, term: int) -> None:
        """Forget all entries: the next one follows this one."""
        self._groups[group] = _Bodies(index)

    def remove(self, group: int) -> None:
        """Forget a replica."""
        self._groups.pop(group, None)

    def erase(self, group: int | None) -> Deferred[None]:
        """Released bodies are gone already."""
        return succeed(None)

    def sync(self) -> Deferred[None]:
        """Nothing becomes durable."""
        return succeed(None)

    def sync_then(self, ended: Callable[[None], object]) -> None:
        """The same without a Deferred."""
        ended(None)

    def close(self) -> Deferred[None]:
        """Forget all."""
        self._groups.clear()
        return succeed(None)
