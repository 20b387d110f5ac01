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
from pubsub.jetstream.streams import headers as h
from pubsub.jetstream.streams.config import MEMORY, NEW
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
        """Check that messages fit into the memory budgets of all replicas, or add nothing.

        :param skipped: the instructions of messages that no consumer needs, whose ids are kept.
        :raises pubsub.jetstream.errors.ApiError: a budget is used up.
        """
        stream, in_memory = self._stream, self._stream.config.storage == MEMORY
        size = sum([each.size for each in messages]) * in_memory
        if size < (room := stream.memory.room()).free:
            return
        has_notes = any(each.get(h.MSG_ID) for each in skipped) or any(
            given.get(h.MSG_ID) or (given.get(h.TTL) and not is_delete_marker(headers))
            for *_, given, headers in messages
        )
        rows, keys, size = self._memory_growth(messages, in_memory)
        if max(rows, keys, size, has_notes) <= 0:
            return
        is_row_only = keys <= 0 and not (in_memory or has_notes)
        is_relief = bool(messages) and all(
            (keys <= 0 and is_delete_marker(headers)) or may_overdraw_memory(stream, headers)
            for *_, headers in messages
        )
        if is_relief or is_row_only or 0 <= rows < len(messages):
            room = stream.memory.room(True)
        if max(size, 0) >= room.free:
            raise stream.memory.refusal(room)

    def _memory_growth(self, new: Sequence[NewMessage], in_memory: bool) -> tuple[int, int, int]:
        """The rows, keys and bytes that messages add, less those of the messages they replace."""
        store, subjects, gone = self._stream.store, {each.subject for each in new}, Counter[bytes]()
        if not isinstance(store, IndexedStream):
            return -1, 0, 0
        rows, keys = len(new), sum([store.subject_state(each) is None for each in subjects])
        outcome = _Outcome(self._stream, new, store.size + sum([each.size for each in new]))
        for seq in islice(outcome.remove_replaced(), _REPLACED * len(new)):
            rows, subject = max(rows - 1, 0), store.subject_of(seq)
            if subject not in subjects and (known := store.subject_state(subject)):
                gone[subject] += 1
                keys -= gone[subject] == known.messages
            if max(rows, keys, (outcome.size - store.size) * in_memory) <= 0:
                break
        return rows, keys, (outcome.size - store.size) * in_memory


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
