"""The progress of consumers in the log of their stream.

Each commit writes one entry per consumer, for any number of deliveries and acknowledgements. All
numbers have 64 bits::

    last delivery (2), ack floor (2), the number of runs of deliveries without an acknowledgement,
    for each of them: stream sequence, consumer sequence, time, count of deliveries,
    the stream sequences of acknowledged messages, also in runs (see ``runs``)

A consumer sequence of 0 means that the message is not pending any more, and only its deliveries are
counted. An entry with the complete progress has the same format, without acknowledged messages.

After a failed write, the next entry also has the changes of the entries that were lost.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from zope.interface import implementer

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.runs import (
    LAST_IN_RUNS,
    acknowledged_runs,
    add_delivered,
    each_acknowledged,
    each_delivered,
    last_acknowledged,
    messages_in_runs,
    pending_runs,
)
from pubsub.jetstream.store.progress import KeptProgress
from pubsub.store_interfaces import ConsumerProgress, IConsumerStore, PendingAck

__all__ = [
    "MOST_ACKNOWLEDGED",
    "FileConsumer",
    "apply_changes",
    "apply_progress",
    "check_progress",
    "encode_progress",
]

Value = TypeVar("Value")

#: The number of acknowledged messages after which an entry is added to the log before the commit,
#: since it takes long to sort them. Compiled code has the same limit.
MOST_ACKNOWLEDGED = 8192
#: The number of messages in a part of a large progress, if its dictionaries have no parts.
PART = 1024
#: The bytes of a run of deliveries.
_RUN = 32
#: Lost changes are repeated unless they take this many bytes more than the complete progress.
_SURPLUS = 4096
#: The most messages in one entry of another replica; so many pending ones would take gigabytes.
_MOST_MESSAGES = 1 << 24


def _pack(numbers: list[int]) -> bytes:
    return struct.pack(f"<{len(numbers)}Q", *numbers)


def _encode(
    delivered: tuple[int, int], floor: tuple[int, int], runs: bytes = b"", acknowledged: bytes = b""
) -> bytes:
    head = struct.pack("<5Q", *delivered, *floor, len(runs) // _RUN)
    return b"".join((head, runs, acknowledged))


def encode_progress(progress: ConsumerProgress) -> bytes:
    """Encode the complete progress of a consumer."""
    runs = pending_runs(progress.pending, progress.redelivered)
    return _encode(progress.delivered, progress.ack_floor, runs)


def check_progress(payload: bytes) -> None:
    """Check the progress or the changes that another replica has encoded.

    :raises ValueError: they are malformed.
    """
    numbers = struct.unpack(f"<{len(payload) // 8}Q", payload)
    end = 5 + 4 * numbers[4] if len(numbers) >= 5 else 5
    if end > len(numbers):
        raise ValueError("the progress of a consumer is incomplete")
    if messages_in_runs(numbers[5:end], numbers[end:]) > _MOST_MESSAGES:
        raise ValueError("the progress of a consumer has too many messages")


def apply_progress(kept: KeptProgress, kind: int, payload: bytes) -> None:
    """Apply an entry with the complete progress of a consumer, or with changes. A consumer does not
    record this as changes of its own."""
    if kind == records.PROGRESS:
        KeptProgress.replace(kept, ConsumerProgress())
    apply_changes(kept, payload)


def apply_changes(kept: KeptProgress, payload: bytes) -> None:
    """Apply the changes of one commit to the progress of a consumer."""
    numbers = struct.unpack(f"<{len(payload) // 8}Q", payload)
    end = 5 + 4 * numbers[4]
    floor = numbers[2], numbers[3]
    for seq, consumer_seq, time, count in each_delivered(numbers[5:end]):
        if consumer_seq:
            KeptProgress.delivered(kept, consumer_seq, seq, time, count)
        else:
            KeptProgress.given_up(kept, seq, count, floor)
    KeptProgress.acknowledged(kept, each_acknowledged(numbers[end:]), floor)
    kept.set_delivered((numbers[0], numbers[1]))


if COMPILED and not TYPE_CHECKING:
    from pubsub.jetstream.native.changes import apply_changes


def _ranges(items: Mapping[int, Value]) -> Mapping[int, Mapping[int, Value]]:
    """The parts of a ``SequenceDict`` by number; none without compiled modules."""
    ranges: Mapping[int, Mapping[int, Value]] = getattr(items, "ranges", {})
    return ranges


def _keys(items: Mapping[int, Value], most: int) -> Iterator[list[int]]:
    """The keys that a dictionary has now, some at a time."""
    # A dictionary cannot be read while it changes, and a list is the fastest copy of its keys.
    keys = [*items]
    while keys:
        yield keys[-most:]
        del keys[-most:]


def _sequences(items: Mapping[int, Value]) -> Iterator[list[int]]:
    """The keys of a ``SequenceDict`` that can change meanwhile, some at a time."""
    if ranges := _ranges(items):
        return ([*ranges.get(number, ())] for (number,) in _keys(ranges, 1))
    return _keys(items, PART)


def _selected(items: Mapping[int, Value], seqs: Iterable[int]) -> dict[int, Value]:
    return {seq: items[seq] for seq in seqs if seq in items}


@implementer(IConsumerStore)
class FileConsumer(KeptProgress):
    """The progress of one consumer.

    :param add: adds an entry to the log: kind, name, payload.
    :param changed: the consumers whose progress the next commit has to write.
    :param on_failure: called with a function that reverts a change.
    """

    def __init__(
        self,
        name: str,
        config: bytes,
        add: Callable[[int, bytes, bytes], None],
        changed: dict[str, FileConsumer],
        on_failure: Callable[[Callable[[], object]], object],
    ) -> None:
        super().__init__()
        self.keeps_lost_changes = True
        self.name = name
        self.config = config
        self._add = add
        self._changed = changed
        self._on_failure = on_failure
        self._new: list[int] = []
        self._acknowledged: set[int] = set()
        self._replaced = False
        #: the deliveries and acknowledgements in the entries since the last write
        self._unwritten = (b"", b"")
        #: whether these entries were lost, and whether one entry can have all their changes
        self._lost, self._joinable = False, True
        #: the highest sequence that an entry acknowledges, since the last complete progress
        self._highest = 0
        #: removes this consumer from the consumers of the stream
        self.forget: Callable[[FileConsumer], object] = lambda consumer: None

    @property
    def messages(self) -> int:
        """The number of entries in the complete progress."""
        return len(self._pending) + len(self._redelivered)

    @property
    def unwritten(self) -> int:
        """About the number of messages in the changes that :meth:`write` would add."""
        if self._replaced:
            return self.messages
        return messages_in_runs(self._new, ()) + len(self._acknowledged)

    def delivered(self, consumer_seq: int, stream_seq: int, time: int, count: int) -> None:
        """Record a delivery that needs an acknowledgement."""
        is_acknowledged = stream_seq in self._acknowledged
        if is_acknowledged or (stream_seq <= self._highest and stream_seq not in self._pending):
            # Recovery applies the deliveries of an entry before its acknowledgements. The next
            # entry has earlier ones only if it repeats lost changes.
            if is_acknowledged or self._lost:
                self.write()
            self._joinable = False
        KeptProgress.delivered(self, consumer_seq, stream_seq, time, count)
        add_delivered(self._new, stream_seq, consumer_seq, time, count)
        self._changed[self.name] = self

    def passed(self, consumer_seq: int, stream_seq: int) -> None:
        """Record a delivery that needs no acknowledgement."""
        super().passed(consumer_seq, stream_seq)
        self._changed[self.name] = self

    def acknowledged(self, stream_seqs: Iterable[int], floor: tuple[int, int]) -> None:
        """Remove messages from the pending ones."""
        seqs = tuple(stream_seqs)
        super().acknowledged(seqs, floor)
        self._acknowledged.update(seqs)
        if len(self._acknowledged) > MOST_ACKNOWLEDGED:
            self.write()
        self._changed[self.name] = self

    def given_up(self, stream_seq: int, count: int, floor: tuple[int, int]) -> None:
        """Remove a message from the pending ones, but keep the number of its deliveries."""
        super().given_up(stream_seq, count, floor)
        add_delivered(self._new, stream_seq, 0, 0, count)
        self._changed[self.name] = self

    def replace(self, progress: ConsumerProgress) -> None:
        """Replace the complete progress."""
        super().replace(progress)
        self._replaced = True
        self._changed[self.name] = self

    def apply(self, kind: int, payload: bytes) -> None:
        """Apply an entry of another replica, and add it to the log."""
        apply_progress(self, kind, payload)
        self._add(kind, self.name.encode(), payload)

    def encode(self) -> bytes:
        """Encode the complete progress."""
        if not self.messages:
            # the same, in a fraction of the time
            return _encode(self._delivered, self._floor)
        return encode_progress(self.progress())

    def encode_state(self, most: int) -> Iterator[tuple[int, bytes, int]]:
        """The entries for a checkpoint: kind, payload, and the number of messages in it. Each entry
        is true when it is read, even if the consumer has changed since the one before.

        :param most: a progress with more messages is divided into several entries.
        """
        yield records.CONSUMER, self.config, 0
        if self.messages <= most:
            yield records.PROGRESS, self.encode(), self.messages
            return
        for pending, counts in self._parts():
            part = ConsumerProgress(self._delivered, self._floor, pending, counts)
            yield records.PROGRESS_CHANGED, encode_progress(part), len(pending) + len(counts)

    def _parts(self) -> Iterator[tuple[Mapping[int, PendingAck], Mapping[int, int]]]:
        """The pending messages and the counts of deliveries, for some sequences at a time."""
        if _ranges(self._pending):
            for numbers in _keys(_ranges(self._pending), 1):
                pending, counts = _ranges(self._pending), _ranges(self._redelivered)
                yield pending.get(numbers[0], {}), counts.get(numbers[0], {})
        else:
            for seqs in _keys(self._pending, PART):
                yield _selected(self._pending, seqs), _selected(self._redelivered, seqs)
        for seqs in _sequences(self._redelivered):
            # the others were copied above, or have had an entry of their own since
            given_up = [seq for seq in seqs if seq not in self._pending]
            yield {}, _selected(self._redelivered, given_up)

    def write(self) -> None:
        """Add the changes to the log."""
        if self._replaced or (self._acknowledged and self._delivered[1] > LAST_IN_RUNS):
            self._add(records.PROGRESS, self.name.encode(), self.encode())
            self._unwritten, self._joinable, self._highest = (b"", b""), False, 0
        else:
            acknowledged = b""
            if self._acknowledged:
                numbers = acknowledged_runs(self._acknowledged)
                self._highest = max(self._highest, last_acknowledged(numbers))
                acknowledged = _pack(numbers)
            own = _pack(self._new), acknowledged
            self._unwritten = self._unwritten[0] + own[0], self._unwritten[1] + own[1]
            changes = self._unwritten if self._lost else own
            payload = _encode(self._delivered, self._floor, *changes)
            self._add(records.PROGRESS_CHANGED, self.name.encode(), payload)
        self._replaced = self._lost = False
        self._new = []
        self._acknowledged = set()

    def written(self) -> tuple[bytes, bytes, bool]:
        """Forget the changes in the entries so far, as a write has them; return the arguments for
        :meth:`take_back`."""
        changes = *self._unwritten, self._joinable
        self._unwritten, self._lost, self._joinable = (b"", b""), False, True
        return changes

    def take_back(self, delivered: bytes, acknowledged: bytes, is_joinable: bool) -> None:
        """Repeat the changes of a write that has failed, before all later ones."""
        self._joinable &= is_joinable
        if not self._replaced:
            self._unwritten = delivered + self._unwritten[0], acknowledged + self._unwritten[1]
        self.write_again()

    def write_again(self) -> None:
        """Repeat the changes since :meth:`written` with the next commit, as their entries were
        lost. The complete progress can be much larger, and is written only if they cannot be."""
        self._lost = True
        if not self._joinable or sum(map(len, self._unwritten)) > _RUN * self.messages + _SURPLUS:
            self._replaced = True
        self._changed[self.name] = self

    def restore(self, config: bytes, progress: ConsumerProgress) -> None:
        """Restore the state from the log."""
        self.config = config
        super().replace(progress)
        self.forget_changes()

    def forget_changes(self) -> None:
        """Write none of the changes so far."""
        self.written()
        self._replaced, self._highest = False, 0
        self._new = []
        self._acknowledged = set()

    def update(self, config: bytes) -> None:
        """Replace the configuration."""
        self._on_failure(partial(setattr, self, "config", self.config))
        self.config = config
        self._add(records.CONSUMER, self.name.encode(), config)

    def destroy(self) -> None:
        """Delete the consumer."""
        self._changed.pop(self.name, None)
        self.forget(self)
        self._add(records.CONSUMER_REMOVED, self.name.encode(), b"")
