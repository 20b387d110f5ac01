"""What the clients of a stream know, and what follows from it for each replica.

Clients know only what answers and deliveries have told them. A request without an answer may take
effect at any later time. While two servers are subscribed to a stream, both may get a request, so
the model counts how often a message has reached the stream.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from pubsub.jetstream.consumers.key_rule import is_mark, keys_of, mark_of, tokens_of
from tests.jetstream.store.model import messages_of

__all__ = ["TOKEN", "ConsumerModel", "Sent", "StreamModel", "Violation", "require"]

#: Each payload begins with such a token, which no other one has.
TOKEN = re.compile(rb"<token \d+>")


def _follows_mark(seq: int, subject: bytes, pending: Any) -> bool:
    """Whether a message waits in the line of its key."""
    marks = [each.time for first, each in pending.items() if first < seq and is_mark(each.time)]
    tokens = tokens_of(marks[0]) if marks else 0
    return mark_of(keys_of([subject], tokens)[0], tokens) in marks


class Violation(Exception):
    """An invariant does not hold.

    :ivar invariant: its number in :mod:`tests.simulation.simulation`.
    """

    def __init__(self, invariant: int, text: str) -> None:
        super().__init__(f"invariant {invariant}: {text}")
        self.invariant = invariant


def require(condition: object, invariant: int, text: str) -> None:
    """Raise :class:`Violation` unless a condition holds."""
    if not condition:
        raise Violation(invariant, text)


@dataclass(eq=False)
class Sent:
    """A published message.

    :ivar after: the last sequence that clients knew when it was first sent.
    :ivar arrivals: how often a server's stream has received it.
    :ivar committed: its sequence in an entry, and when a replica has first applied that.
    :ivar seqs: where clients have seen it.
    """

    token: bytes
    subject: str
    payload: bytes
    headers: list[str]
    after: int
    arrivals: int = 0
    refusals: int = 0
    committed: tuple[int, int] | None = None
    seqs: set[int] = field(default_factory=set)

    def __str__(self) -> str:
        return f"{self.token.decode()} ({' '.join([self.subject, *self.headers])})"

    @property
    def is_committed(self) -> bool:
        """Whether it is in a committed entry."""
        return self.committed is not None

    @property
    def has_id(self) -> bool:
        """Whether the stream has to notice duplicates."""
        return any(line.startswith("Nats-Msg-Id") for line in self.headers)


@dataclass
class ConsumerModel:
    """The sequences that a consumer has delivered, those for which an acknowledgement was sent, and
    those for which one was confirmed."""

    delivered: set[int] = field(default_factory=set)
    acknowledged: set[int] = field(default_factory=set)
    confirmed: set[int] = field(default_factory=set)


class StreamModel:
    """One stream.

    :ivar last: the highest sequence that a client has been told.
    :ivar gone: the sequences whose removal was confirmed.
    :ivar skipped: when entries were committed that lack a message, as they also remove it.
    :ivar may_go: whether a sequence may be missing in a store.
    :ivar was_single: whether it has ever had one replica, so that not all messages are in entries.
    """

    def __init__(self, name: str) -> None:
        self.name = name
        self.sent: dict[bytes, Sent] = {}
        self.stored: dict[int, Sent] = {}
        self.last = 0
        self.gone: set[int] = set()
        self.skipped: dict[int, int] = {}
        self.consumers: dict[str, ConsumerModel] = {}
        self.may_go: Callable[[int, Any], bool] = lambda seq, store: False
        self.was_single = False

    def seen(self, seq: int, payload: bytes, how: str) -> Sent:
        """A client has learnt that a message has a sequence."""
        found = TOKEN.match(payload)
        sent = self.sent.get(found[0] if found else b"")
        what = f"{self.name} {seq}, {how}"
        require(sent and sent.payload == payload, 3, f"{what}: nobody has sent {payload[:60]!r}")
        assert sent is not None
        before = self.stored.setdefault(seq, sent)
        require(before is sent, 1, f"{what}: it is {sent}, but was {before}")
        if seq in self.skipped:
            sent.committed = sent.committed or (seq, self.skipped[seq])
        require(sent.is_committed or self.was_single, 3, f"{what}: {sent} is not committed")
        require(seq > sent.after, 5, f"{what}: {sent} was sent after {sent.after} was known")
        sent.seqs.add(seq)
        # Only messages with an id are ever repeated.
        require(len(sent.seqs) == 1, 5 if sent.has_id else 28, f"{what}: {sent} is at {sent.seqs}")
        self.check_refusals(sent)
        self.last = max(self.last, seq)
        return sent

    def check_refusals(self, sent: Sent) -> None:
        """Each arrival of a message can either store it, or be refused."""
        require(
            max(len(sent.seqs), sent.is_committed) <= sent.arrivals - sent.refusals,
            3,
            f"{self.name}: {sent} is stored, although it has arrived {sent.arrivals} times, and "
            f"was refused {sent.refusals} times",
        )

    def check_index(self, store: Any, where: str) -> None:
        """Check a store that must have all committed changes, without reading from its disk."""
        what = f"{self.name} on {where}"
        require(store.last_seq >= self.last, 1, f"{what} ends at {store.last_seq} < {self.last}")
        for seq, sent in self.stored.items():
            subject = store.subject_of(seq).decode()
            if subject:
                require(subject == sent.subject, 1, f"{what}: {seq} has {subject}, not {sent}")
                require(seq not in self.gone, 1, f"{what}: the removal of {seq} is undone")
            else:
                invariant = 6 if self.consumers else 1
                require(self.may_go(seq, store), invariant, f"{what} has lost {seq}, {sent}")
        kept = store.consumers()
        for name, consumer in self.consumers.items():
            require(name in kept, 1, f"{what} has lost the consumer {name}")
            progress = kept[name][1].progress()
            for seq in filter(store.subject_of, range(store.first_seq, store.last_seq + 1)):
                is_passed = seq <= progress.delivered[1] and seq not in progress.pending
                if is_passed and not _follows_mark(seq, store.subject_of(seq), progress.pending):
                    text = f"{what}: {name} is done with {seq}, which nobody has acknowledged"
                    require(seq in consumer.acknowledged, 6, text)
                else:
                    text = f"{what}: the confirmed acknowledgement of {seq} by {name} is undone"
                    require(seq not in consumer.confirmed, 1, text)

    def check_messages(self, store: Any, where: str) -> None:
        """Check all messages of such a store."""
        self.check_index(store, where)
        for seq, message in messages_of(store).items():
            sent = self.seen(seq, message.payload, f"in the store of {where}")
            require(message.subject.decode() == sent.subject, 2, f"{seq} on {where} is not {sent}")
