"""Replicas of one stream, with a list in place of their group."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred
from zope.interface import implementer

from pubsub.consensus.interfaces import Position
from pubsub.jetstream.store.interfaces import Headed, IReplicaObserver
from pubsub.store_interfaces import StoredMessage
from tests.jetstream.store.model import messages_of

GROUP = 77
FIRST = Position(1, 1, b"the founder")


class State(NamedTuple):
    """All that replicas at one position have in common."""

    numbers: tuple[int, ...]
    config: bytes
    messages: dict[int, StoredMessage]
    consumers: dict[str, Any]


def state_of(stream: Any) -> State:
    consumers = {}
    for name, (config, kept) in stream.consumers().items():
        delivered, floor, pending, counts = kept.progress()
        consumers[name] = config, delivered, floor, dict(pending), dict(counts)
    numbers = stream.first_seq, stream.last_seq, stream.messages, stream.size, stream.last_time
    return State(numbers, stream.config, messages_of(stream), consumers)


def results_of(done: Deferred[Any]) -> list[Any]:
    """A list that gets the result or the failure."""
    results: list[Any] = []
    done.addBoth(results.append)
    return results


@implementer(IReplicaObserver)
class Observer:
    """Collects what a store reports."""

    def __init__(self) -> None:
        self.headed: list[Headed] = []
        self.added: list[tuple[str, bytes]] = []
        self.events: list[str] = []

    def headers_applied(self, messages: Sequence[Headed], added: Sequence[Any]) -> None:
        self.added += added
        self.headed += messages

    def erased(self) -> None:
        self.events.append("erased")

    def damaged(self) -> None:
        self.events.append("damaged")

    def stalled(self) -> None:
        self.events.append("stalled")


class Member:
    """One replica.

    :ivar home: its store, see ``stores``.
    """

    def __init__(self, home: Any) -> None:
        self.home = home
        self.observer = Observer()
        self.use(home.create())
        assert self.settle(self.stream.set_position(GROUP, FIRST)) is None

    @property
    def stream(self) -> Any:
        return self.home.streams["S"]

    def use(self, stream: Any) -> None:
        self.home.streams["S"] = stream
        stream.observer = self.observer

    def work(self) -> None:
        """Let the store do all that takes no time."""
        if hasattr(self.home, "clock"):
            self.home.clock.advance(0)

    def settle(self, done: Deferred[Any]) -> Any:
        results = results_of(done)
        self.work()
        (result,) = results
        return result

    def follow(self) -> None:
        self.use(self.settle(self.stream.follow()))


class Group:
    """A leader and its followers. The test decides when entries are committed and applied.

    :ivar proposed: the bodies that are not committed.
    :ivar log: the committed entries by their index.
    """

    def __init__(self, *homes: Any) -> None:
        self.members = [Member(home) for home in homes]
        self.proposed: list[bytes] = []
        self.log = {FIRST.index: (FIRST, b"")}
        self.last = FIRST
        self.lead(self.members[0])

    @property
    def stream(self) -> Any:
        """The store of the leader."""
        return self.leader.stream

    def lead(self, member: Member) -> None:
        self.leader = member
        self.apply(member)
        member.stream.lead(self.proposed.append)

    def add(self, body: bytes = b"", members: bytes | None = None, term: int = 0) -> None:
        """Commit an entry."""
        last = self.last
        self.last = Position(last.index + 1, term or last.term, members or last.members)
        self.log[self.last.index] = self.last, body

    def apply(self, member: Member, most: int = 2**30) -> None:
        """Give a member the committed entries that it lacks."""
        for _ in range(min(most, self.last.index - member.stream.applied.index)):
            member.stream.apply(*self.log[member.stream.applied.index + 1])

    def commit(self) -> None:
        """Commit the changes of the leader, and apply all entries everywhere."""
        results = results_of(self.stream.commit())
        while self.proposed:
            self.add(self.proposed.pop(0))
            self.apply(self.leader)
        assert results == [None]
        for member in self.members:
            self.apply(member)
            member.work()
