"""Tells who has the messages of a consumer, for monitoring.

A stuck worker has no waiting request, and busy workers would soon push it out of a list of the
latest requests. So a pull consumer remembers the reply subject to which each of its oldest
unacknowledged messages went, in the memory of its leader.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import cycle, islice, repeat
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.subscribers import is_catch_all
from pubsub.values.subscription_digests import subscription_digest
from pubsub.wire.gojson import omit_empty

if TYPE_CHECKING:
    from pubsub.jetstream.consumers.config import ConsumerConfig
    from pubsub.jetstream.consumers.progress import Progress
    from pubsub.jetstream.interfaces import IStreamAccount
    from pubsub.steps import Steps

__all__ = ["MAX_REMEMBERED", "RECEIVERS", "DeliveryLog", "describe_receivers"]

#: The header that adds ``receivers`` to a consumer's info. Other servers ignore a header.
RECEIVERS = b"Pubsub-Receivers"
#: The unacknowledged messages whose pullers are kept: more than the default ``max_ack_pending``.
MAX_REMEMBERED = 1024
#: The latest batches, which stay even if all their messages are acknowledged.
_LATEST = 8
#: The batches between two compactions of the log, beyond one for each unacknowledged message.
_SPARE = 24
#: A batch counts as one more for so many messages, which take about the same memory.
_BATCH = 32
#: The receivers in an answer, and the sequences and subscriptions that it lists for each.
_MAX_LISTED, _MAX_SEQUENCES, _MAX_SUBSCRIPTIONS = 128, 8, 8
#: The beginning of a reply subject that an import has replaced, and of one from another cluster,
#: whose own begins after two more tokens.
_IMPORTED, _ROUTED = b"_R_.", b"_GR_."


class DeliveryLog:
    """The latest deliveries of a pull consumer, and those that are still unacknowledged."""

    __slots__ = ("_batches", "_holders", "_progress", "_room")

    def __init__(self, progress: Progress) -> None:
        self._progress = progress
        #: sequences, the reply subjects that got them in turn, and the time
        self._batches: list[tuple[Sequence[int], Sequence[bytes], int]] = []
        #: by sequence, the reply subject and the time, as of the last compaction
        self._holders: dict[int, tuple[bytes, int]] = {}
        self._room = _SPARE

    def add(self, seqs: Sequence[int], replies: Sequence[bytes], now: int) -> None:
        """Note a batch of deliveries, whose sequences must not change any more."""
        self._batches.append((seqs, replies, now))
        self._room -= 1 + len(seqs) // _BATCH
        if self._room < 0:
            self.compact()

    def compact(self) -> dict[int, tuple[bytes, int]]:
        """Return the last reply subject and time of the oldest unacknowledged messages, and forget
        the others."""
        oldest = sorted(islice(self._progress.pending, MAX_REMEMBERED))
        wanted, holders = {*oldest}, self._holders
        for seqs, replies, time in self._batches:
            if len(seqs) == 1:
                if seqs[0] in wanted:
                    holders[seqs[0]] = replies[0], time
            elif _overlaps(oldest, seqs):
                holders.update(zip(seqs, zip(cycle(replies), repeat(time)), strict=False))
        del self._batches[:-_LATEST]
        self._holders = {seq: holders[seq] for seq in oldest if seq in holders}
        self._room = _SPARE + len(oldest)
        return self._holders

    def latest(self) -> Iterator[tuple[bytes, int]]:
        """The reply subjects of the latest deliveries, with their times."""
        for seqs, replies, time in self._batches[-_LATEST:]:
            yield from zip(replies[: len(seqs)], repeat(time))


def _overlaps(ordered: list[int], seqs: Sequence[int]) -> bool:
    """Whether a sorted list has a number within the bounds of a batch."""
    ends = (seqs[0], seqs[-1]) if isinstance(seqs, range) else seqs
    at = bisect_left(ordered, min(ends))
    return at < len(ordered) and ordered[at] <= max(ends)


@dataclass
class _Receiver:
    """The reply subjects that lead to the same subscriptions, or a deliver subject."""

    subscriptions: tuple[str, ...]
    is_subscribed: bool
    is_imported: bool
    held: list[int] = field(default_factory=list)
    waiting: int = 0
    last_delivery: int = 0

    def to_json(self) -> dict[str, Any]:
        return {
            "subscriptions": [*self.subscriptions],
            "subscribed": self.is_subscribed,
            "num_ack_pending": len(self.held),
            "num_waiting": self.waiting,
            **omit_empty(
                imported=self.is_imported,
                stream_seqs=self.held[:_MAX_SEQUENCES],
                last_delivery=self.last_delivery and render_moment(self.last_delivery),
            ),
        }


class _Receivers:
    """Groups subjects by their subscriptions."""

    def __init__(self, account: IStreamAccount) -> None:
        self._account = account
        self.found: dict[object, _Receiver] = {}
        self._by_subject: dict[bytes, _Receiver] = {}

    def of(self, subject: bytes, queue: bytes = b"") -> _Receiver:
        if subject not in self._by_subject:
            made = self._look_up(subject, queue)
            key = _IMPORTED if made.is_imported else made.subscriptions
            self._by_subject[subject] = self.found.setdefault(key, made)
        return self._by_subject[subject]

    def _look_up(self, subject: bytes, queue: bytes) -> _Receiver:
        if subject.startswith(_ROUTED):
            subject = subject.split(b".", 3)[-1]
        if subject.startswith(_IMPORTED):
            return _Receiver((), is_subscribed=True, is_imported=True)
        name, subscribers = self._account.name, self._account.subscribers
        known = sorted(subscribers.patterns(name, subject, queue))[:_MAX_SUBSCRIPTIONS]
        # The forms that clients use. Closed connections still list theirs.
        usual = subject, subject.rpartition(b".")[0] + b".*"
        patterns = known or [each for each in usual if not is_catch_all(each)]
        digests = tuple(subscription_digest(each, queue) for each in patterns)
        return _Receiver(digests, subscribers.exist(name, subject, queue), is_imported=False)


def describe_receivers(
    account: IStreamAccount,
    config: ConsumerConfig,
    log: DeliveryLog,
    progress: Progress,
    waiting: Iterable[bytes],
) -> Steps[dict[str, Any]]:
    """Return the field ``receivers`` of a consumer's info: first those with the oldest messages.

    :param waiting: the reply subjects of waiting requests.
    """
    receivers = _Receivers(account)
    in_flight = len(progress.pending) - len(progress.retrying) - len(progress.withheld)
    if config.is_push:
        only = receivers.of(config.deliver_subject.encode(), config.deliver_group.encode())
        return {"list": [only.to_json()], "total": 1, "num_unknown": 0}
    # a worker has given back a message that waits for a retry
    held = [(seq, *each) for seq, each in log.compact().items() if seq not in progress.retrying]
    events = [*held, *((0, *each) for each in log.latest()), *((0, each, 0) for each in waiting)]
    for seq, reply, time in events:
        receiver = receivers.of(reply)
        receiver.last_delivery = max(receiver.last_delivery, time)
        receiver.waiting += not time
        if seq:
            receiver.held.append(seq)
        yield
    listed = [*islice(receivers.found.values(), _MAX_LISTED)]
    return {
        "list": [each.to_json() for each in listed],
        "total": len(receivers.found),
        "num_unknown": max(in_flight - sum(len(each.held) for each in listed), 0),
    }
