"""Checks new messages against the storage limits of the account and the server, and against the
memory budgets.

A message needs only the space by which its stream grows: its size, less that of the messages that
the limits of the stream or its own headers then remove. One that frees as much as it takes is
accepted even above a limit, so a client can always replace values and roll subjects up.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain, islice
from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.store.indexed import IndexedStream
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams import memory_costs
from pubsub.jetstream.streams.config import NEW
from pubsub.jetstream.streams.memory_budget import OVERDRAFT
from pubsub.jetstream.streams.memory_share import out_of_memory
from pubsub.jetstream.streams.overdraft import may_overdraw_memory
from pubsub.jetstream.streams.prefix_index import is_delete_marker
from pubsub.jetstream.streams.prefixes import prefix_of
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.jetstream.streams.context import StreamContext
    from pubsub.store_interfaces import IStreamStore

__all__ = ["NewMessage", "Space"]

#: a size that no stream reaches
_UNLIMITED = 2**62
#: The number of subjects that are compared with a rollup with wildcards, which takes milliseconds.
#: The messages of other subjects do not count as freed.
_SUBJECTS = 8192
#: The number of messages that are searched at once.
_MESSAGES = 64
#: The number of removed messages that count for the memory of each new one. One in a file frees
#: none unless it is the last of its subject, so there is no other end to the search.
_REPLACED = 256


class NewMessage(NamedTuple):
    """A message that will be stored."""

    subject: bytes
    #: the bytes that it adds to the stream
    size: int
    #: the instructions in its headers
    given: Mapping[bytes, bytes]
    headers: bytes = b""


class Space:
    """The space for one stream."""

    def __init__(self, stream: StreamContext) -> None:
        self._stream = stream

    def ceiling(self) -> int:
        """The size up to which the stream may grow, before its own limits remove messages."""
        stream = self._stream
        config = stream.config
        # the account does not know the latest changes of the stream yet
        most: int = stream.counted + stream.account.free_space(config.storage, config.num_replicas)
        return _UNLIMITED if 0 < config.max_bytes <= most and config.discard != NEW else most

    @property
    def can_be_freed(self) -> bool:
        """Whether storing a message can remove others."""
        config = self._stream.config
        limits = config.max_msgs, config.max_bytes, config.max_msgs_per_subject
        return config.allow_rollup_hdrs or max(limits) > 0 or self._stream.quota is not None

    def check(self, messages: Sequence[NewMessage]) -> None:
        """Check that messages may be stored together.

        :raises pubsub.jetstream.errors.ApiError: a limit would be exceeded.
        """
        stream = self._stream
        before, ceiling = stream.store.size, self.ceiling()
        size = before + sum([message.size for message in messages])
        if size <= ceiling:
            return
        outcome = _Outcome(stream, messages, size)
        for _ in outcome.remove_replaced():
            if outcome.size <= max(ceiling, before):
                break
        stream.count()
        account, storage, growth = stream.account, stream.config.storage, outcome.size - before
        replicas = stream.config.num_replicas
        # No limit refuses a message that frees enough, but a full disk does.
        needed = growth if growth > 0 else account.free_space(storage, replicas)
        account.check_space(storage, needed, replicas)

    def check_memory(
        self, messages: Sequence[NewMessage], skipped: Sequence[Mapping[bytes, bytes]] = ()
    ) -> None:
        """Check that messages fit into the memory budgets of all replicas.

        :param skipped: the instructions of messages that no consumer needs, whose ids are kept.
        :raises pubsub.jetstream.errors.ApiError: a budget would be exceeded.
        """
        stream, store = self._stream, self._stream.store
        subjects = {message.subject for message in messages}
        new = [each for each in subjects if store.subject_state(each) is None]
        growth = self._cost(messages, new, skipped)
        if not growth or growth <= (room := stream.memory.room()).free:
            return
        replaces = False
        for freed in islice(self._freed(messages, subjects), _REPLACED * len(messages)):
            growth, replaces = growth - freed, True
            if growth <= max(room.free, 0):
                return
        overwrites = bool(messages) and not new and stream.config.max_msgs_per_subject > 0
        if replaces or overwrites or self._relieve(messages, adds_keys=bool(new)):
            room = stream.memory.room(OVERDRAFT)
        if growth > room.free:
            raise out_of_memory(stream.account, room.server)

    def _cost(
        self,
        messages: Sequence[NewMessage],
        new_subjects: Sequence[bytes],
        skipped: Sequence[Mapping[bytes, bytes]],
    ) -> int:
        """The memory that messages take if they replace none."""
        store, size = self._stream.store, 0
        if isinstance(store, IndexedStream):
            size += memory_costs.KEY * len(new_subjects) + sum(map(len, new_subjects))
        for message in messages:
            if isinstance(store, MemoryStream):
                size += memory_costs.MESSAGE + message.size
            if message.given.get(h.TTL) and not is_delete_marker(message.headers):
                size += memory_costs.TTL
        for given in chain([message.given for message in messages], skipped):
            if message_id := given.get(h.MSG_ID):
                size += memory_costs.ID + len(message_id)
        return size

    def _freed(self, messages: Sequence[NewMessage], subjects: set[bytes]) -> Iterator[int]:
        """The memory of each message that the new ones remove, with its subject if that goes."""
        store, removed = self._stream.store, Counter[bytes]()
        outcome = _Outcome(self._stream, messages, store.size + sum(each.size for each in messages))
        size = outcome.size
        for seq in outcome.remove_replaced():
            freed, size = size - outcome.size, outcome.size
            freed = freed + memory_costs.MESSAGE if isinstance(store, MemoryStream) else 0
            subject = store.subject_of(seq) if isinstance(store, IndexedStream) else b""
            if subject and subject not in subjects and (known := store.subject_state(subject)):
                removed[subject] += 1
                if removed[subject] == known.messages:
                    freed += memory_costs.KEY + len(subject)
            yield freed

    def _relieve(self, messages: Sequence[NewMessage], *, adds_keys: bool) -> bool:
        """Whether all messages delete a key, or are dead letters that take a job's place."""
        return bool(messages) and all(
            (not adds_keys and is_delete_marker(headers))
            or may_overdraw_memory(self._stream, headers)
            for *_, headers in messages
        )


class _Outcome:
    """The stream as it will be with new messages.

    Each removed message frees some bytes, so the caller needs at most as many removals as the new
    messages have bytes, however large the stream is.

    :ivar size: its bytes after the removals so far.
    """

    def __init__(self, stream: StreamContext, new: Sequence[NewMessage], size: int) -> None:
        self._config = stream.config
        self._store = stream.store
        self._quota = stream.quota
        #: the new messages by their future sequences
        self._new = dict(enumerate(new, stream.store.last_seq + 1))
        self._removed: set[int] = set()
        self.size = size

    def remove_replaced(self) -> Iterator[int]:
        """Subtract the messages that will be removed from ``size``, and yield their sequences."""
        for seq in self._replaced():
            if seq not in self._removed:
                self._removed.add(seq)
                new = self._new.get(seq)
                self.size -= stored_size(self._store, seq) if new is None else new.size
                yield seq

    def _replaced(self) -> Iterator[int]:
        # The limits come before the rollup of the same message, but after those of earlier ones.
        # For a batch, this order never counts too much. With a quota, rollups come first.
        steps = self._by_limits(), self._by_headers()
        return chain(*steps) if len(self._new) == 1 and not self._quota else chain(*reversed(steps))

    def _by_headers(self) -> Iterator[int]:
        for subject, _, given, _ in self._new.values():
            rollup = given.get(h.ROLLUP, b"").lower()
            if rollup == b"all":
                yield from self._stored(None)
            elif rollup == b"sub":
                yield from self._matching(subject)
            if given.get(h.SCHEDULE_NEXT) == h.PURGE and given.get(h.SCHEDULER):
                yield from self._stored(given[h.SCHEDULER])

    def _by_limits(self) -> Iterator[int]:
        config, store = self._config, self._store
        by_subject: dict[bytes, list[int]] = {}
        for seq, message in self._new.items():
            by_subject.setdefault(message.subject, []).append(seq)
        for subject, seqs in by_subject.items() if config.max_msgs_per_subject > 0 else ():
            known = store.subject_state(subject)
            stored = known.messages if known is not None else 0
            excess = max(stored + len(seqs) - config.max_msgs_per_subject, 0)
            yield from islice(self._stored(subject), excess)
            yield from seqs[: max(excess - stored, 0)]
        yield from self._by_quota()
        for seqs_in_order in (self._stored(None), iter(self._new)):
            while self._is_full() and (seq := next(seqs_in_order, 0)):
                yield seq

    def _by_quota(self) -> Iterator[int]:
        quota = self._quota
        if quota is None or quota.rule.rejects or (table := quota.index.table()) is None:
            return

        def prefix_at(seq: int) -> bytes:
            subject = self._new[seq].subject if seq in self._new else self._store.subject_of(seq)
            return prefix_of(subject, quota.rule.tokens)

        removed = Counter(map(prefix_at, self._removed))
        by_prefix: dict[bytes, list[int]] = {}
        for seq in self._new:
            by_prefix.setdefault(prefix_at(seq), []).append(seq)
        for prefix, new in by_prefix.items():
            excess = min(table.count(prefix) - removed[prefix] - quota.rule.most, 0) + len(new)
            if excess > 0:
                seqs = table.oldest(prefix, excess + removed[prefix]) + new
                yield from [seq for seq in seqs if seq not in self._removed][:excess]

    def _is_full(self) -> bool:
        config = self._config
        messages = self._store.messages + len(self._new) - len(self._removed)
        return config.discard != NEW and (
            0 < config.max_msgs < messages or 0 < config.max_bytes < self.size
        )

    def _matching(self, pattern: bytes) -> Iterator[int]:
        selected = SubjectFilter([pattern])
        if selected.literal:
            yield from self._stored(pattern)
            return
        for subject, _ in islice(self._store.subjects(None), _SUBJECTS):
            if selected.matches(subject):
                yield from self._stored(subject)

    def _stored(self, subject: bytes | None) -> Iterator[int]:
        """The messages of a subject, or all, the oldest first."""
        store, selected = self._store, None
        seq = store.first_seq
        if subject is not None:
            known, selected = store.subject_state(subject), SubjectFilter([subject])
            if known is None:
                return
            yield known.first
            seq = known.first + 1 if known.messages > 1 and selected.literal else 0
        while seq:
            found, seq = store.search(selected, seq, _MESSAGES)
            yield from found


def stored_size(store: IStreamStore, seq: int) -> int:
    """The bytes that an existing message adds to its stream; 0 if it cannot be read."""
    # our own stores have the sizes in their index
    if (size_at := getattr(store, "size_at", None)) is not None:
        return int(size_at(seq))
    try:
        message = store.load(seq)
    except StoreFailed:
        return 0
    if message is None:
        return 0
    return store.size_of(message.subject, message.headers, message.payload)
