"""One stream in a key-value database.

The index in memory has the subjects, times and sizes. The contents of a message are in memory until
they are written, and later only while they are cached.
"""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import takewhile
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred, fail, succeed
from zope.interface import implementer

from pubsub.jetstream.store.indexed import IndexedStream
from pubsub.jetstream.store.keyvalue import layout
from pubsub.jetstream.store.keyvalue.cache import GENERATION, heap_size
from pubsub.jetstream.store.keyvalue.consumer import KeyValueConsumer
from pubsub.jetstream.store.keyvalue.database import CommitChanges, counted_size
from pubsub.jetstream.store.keyvalue.layout import Corrupt, end_of, numbered
from pubsub.store_interfaces import (
    ConsumerProgress,
    IBinaryRecordStore,
    IFetchingStreamStore,
    StoredMessage,
    StoreFailed,
    StoreProblem,
)

if TYPE_CHECKING:
    from pubsub.jetstream.store.keyvalue.cache import MessageCache
    from pubsub.jetstream.store.keyvalue.database import SavedStream
    from pubsub.jetstream.store.keyvalue.interfaces import Changes
    from pubsub.jetstream.store.keyvalue.scheduler import DatabaseScheduler
    from pubsub.jetstream.store.revocable import Mark, RevocableIndex

__all__ = ["KeyValueStream"]

#: The number of sequences up to which a commit deletes a range itself. Longer ones are garbage.
_AT_ONCE = 256
#: The most messages, and the bytes with which to stop, for a reader that goes through the stream.
_AHEAD, _AHEAD_SIZE = 128, 256 * 1024
_ERASE = (
    "A message that should be erased was only deleted: "
    "its contents may stay in the files of the database until their space is used again"
)


@dataclass
class _Commit:
    """The changes since the commit before."""

    messages: list[StoredMessage] = field(default_factory=list)
    #: the bytes that the messages add to the stream
    size: int = 0
    changes: Changes = field(default_factory=dict)
    #: functions that revert what the index does not
    undo: list[Callable[[], object]] = field(default_factory=list)
    has_garbage: bool = False
    #: set when it begins
    mark: Mark | None = None


@implementer(IFetchingStreamStore, IBinaryRecordStore)
class KeyValueStream(IndexedStream):
    """The messages and consumers of one stream.

    :param is_new: the database does not have the stream; its first successful commit adds it.
    """

    def __init__(
        self, saved: SavedStream, scheduler: DatabaseScheduler, cache: MessageCache, *, is_new: bool
    ) -> None:
        self.name, self.config, self.created = saved.name, saved.config, saved.created
        self.last_time = saved.last_time
        self._id, self._account = saved.id, saved.account
        self._index: RevocableIndex = saved.index
        self._scheduler, self._cache = scheduler, cache
        self._is_new, self._is_destroyed = is_new, False
        #: Messages whose contents are corrupt. They are not in the index, but in the database.
        self._lost: set[int] = set()
        #: the messages that are not durable yet, and the bytes that they add to the stream
        self._fresh: dict[int, StoredMessage] = {}
        self._fresh_size = 0
        self._next = _Commit()
        self._committing: deque[_Commit] = deque()
        #: the state as the commits so far will write it, and the last durable ``last_time``
        self._state: tuple[int, ...] = () if is_new else self._current_state()
        self._durable_time = self.last_time
        #: the reason why the next commit has to fail
        self._refused: StoreFailed | None = None
        #: the consumers whose progress the next commit writes
        self.changed: dict[KeyValueConsumer, None] = {}
        self._consumers = {each[1]: KeyValueConsumer(self, *each) for each in saved.consumers}
        if is_new:
            self._write_config()

    @property
    def nbytes(self) -> int:
        """The bytes of the index, and of the messages that wait for the database."""
        return self._index.nbytes + heap_size(len(self._fresh), self._fresh_size)

    def _report(self, kind: str, text: str) -> None:
        is_active = text and not self._is_destroyed
        problem = StoreProblem(text, self._account, self.name) if is_active else None
        # the server logs a failed commit
        self._scheduler.report((self._id, kind), problem, log=kind != "write")

    # changes

    def append(self, time: int, subject: bytes, headers: bytes, payload: bytes) -> int:
        """Store a message; return its sequence."""
        size, commit = counted_size(subject, headers, payload), self._next
        seq = self._index.append(subject, size, time)
        # the constructor of a named tuple is Python code
        message = tuple.__new__(StoredMessage, (seq, time, subject, headers, payload))
        self._fresh[seq] = message
        commit.messages.append(message)
        commit.size += size
        self._fresh_size += size
        self.last_time = time
        return seq

    def skip(self, count: int = 1) -> None:
        """Skip sequences that have no message."""
        self._index.skip(count)

    def remove(self, seq: int, erase: bool = False) -> bytes:
        """Remove a message; return its subject, ``b""`` if it does not exist."""
        if subject := self._index.remove(seq):
            self._delete([seq])
            if erase:
                self._scheduler.warn_once(_ERASE)
        return subject

    def remove_all(self, seqs: Sequence[int]) -> None:
        """Remove several messages, which are in the order of the stream."""
        self._index.remove_all(seqs)
        self._delete(seqs)

    def remove_each(self, seqs: Sequence[int], firsts: bool = True) -> None:
        """Do the same, see :meth:`IndexedStream.remove_each`."""
        self._forget_each(seqs, firsts)
        self._delete(seqs)

    def remove_before(self, seq: int) -> int:
        """Remove all messages below a sequence, also lost ones; return the number of the others."""
        first, seq = self._current_state()[0], min(seq, self.last_seq + 1)
        lost = {each for each in self._lost if each < seq}
        if seq - first > _AT_ONCE:
            prefix = layout.INDEX + self._id
            self._add_garbage(numbered(prefix, first), numbered(prefix, seq))
        else:
            self._delete([*lost, *takewhile(seq.__gt__, self._index.each_from(None, first))])
        if lost:
            self._set_lost(self._lost - lost)
            self._next.undo.append(lambda: self._set_lost(self._lost | lost))
        return self._index.remove_before(seq)

    def _delete(self, seqs: Sequence[int]) -> None:
        changes = self._next.changes
        for seq in seqs:
            end = numbered(self._id, seq)
            changes[layout.INDEX + end] = changes[layout.CONTENTS + end] = None

    def _add_garbage(self, start: bytes, end: bytes) -> None:
        self._next.changes[layout.GARBAGE + end] = start
        self._next.has_garbage = True

    def update(self, config: bytes) -> None:
        """Replace the configuration."""
        self._next.undo.append(partial(setattr, self, "config", self.config))
        self.config = config
        self._write_config()

    def _write_config(self) -> None:
        value = layout.description(self.config, self._account, self.name, self.created)
        self._next.changes[layout.STREAM + self._id] = value

    def change(self, changes: Changes, undo: Callable[[], object]) -> None:
        """Add changes to the next commit, and a function to call if that fails."""
        self._next.changes |= changes
        self._next.undo.append(undo)

    # commits

    def _current_state(self) -> tuple[int, ...]:
        first = min(self.first_seq, *self._lost) if self._lost else self.first_seq
        return first, self.last_seq, self.last_time, self.messages + len(self._lost)

    def commit(self) -> Deferred[None]:
        """Make all earlier changes durable."""
        if self._is_destroyed:
            return self.destroy()
        if self._refused is not None:
            failure, self._refused = self._refused, None
            self._revert()
            return fail(failure)
        changed, self.changed = self.changed, {}
        for consumer in changed:
            # a deleted consumer, or one that could not be stored, may still be in use
            if self._consumers.get(consumer.name) is consumer:
                consumer.write()
        if (state := self._current_state()) != self._state:
            undo = partial(setattr, self, "_state", self._state)
            self.change({layout.STATE + self._id: layout.numbers(*state)}, undo)
            self._state = state
        return self._begin() if self._next.changes or self._committing else succeed(None)

    def _begin(self) -> Deferred[None]:
        commit, self._next = self._next, _Commit()
        commit.mark = self._index.mark()
        self._committing.append(commit)
        return self._scheduler.commit(
            self, CommitChanges(self._id, commit.messages, commit.changes)
        )

    def keep(self, count: int) -> None:
        """Note that the oldest commits have succeeded."""
        self._is_new = False
        self._report("write", "")
        for _ in range(count):
            commit = self._committing.popleft()
            self._index.keep(commit.mark)
            if commit.has_garbage:
                self._scheduler.add_garbage()
            if messages := commit.messages:
                for message in messages:
                    del self._fresh[message[0]]
                self._fresh_size -= commit.size
                self._durable_time = messages[-1].time
                # consumers are about to ask for them
                if heap_size(len(messages), commit.size) <= GENERATION:
                    self._cache.add(self._id, messages, commit.size)

    def revert(self, failure: StoreFailed) -> None:
        """Revert all changes that are not in the database."""
        if self._next.changes or self.changed or self._index.mark() != self._committing[-1].mark:
            # changes that are not committed yet are also reverted, so their commit has to fail
            self._refused = failure
        self._report("write", str(failure))
        self._revert()

    def _revert(self) -> None:
        commits, self._committing, self._next = [*self._committing, self._next], deque(), _Commit()
        self._index.revert()
        self._fresh, self._fresh_size, self.last_time = {}, 0, self._durable_time
        for commit in reversed(commits):
            for undo in reversed(commit.undo):
                undo()
        # the index may have restored lost messages
        for seq in self._lost:
            self._index.remove(seq)
        self._index.keep()
        if self._is_new:
            self._write_config()

    # reading

    def size_of(self, subject: bytes, headers: bytes, payload: bytes) -> int:
        """The bytes that a message adds to the stream."""
        return counted_size(subject, headers, payload)

    def time_of(self, seq: int) -> int:
        """The time when a message was stored."""
        return self._index.place_of(seq)

    def _in_memory(self, seq: int) -> StoredMessage | None:
        return self._fresh.get(seq) or self._cache.get(self._id, seq)

    def fetch(self, seq: int) -> Deferred[StoreFailed | None] | None:
        """Begin to read a message, unless :meth:`load` returns at once."""
        if self._in_memory(seq) or seq not in self._index or self._is_destroyed:
            return None
        return self._scheduler.fetch(self, seq)

    def load(self, seq: int) -> StoredMessage | None:
        """Load a message. Without :meth:`fetch`, as in the offline tools, that may block."""
        if seq in self._index:
            if message := self._in_memory(seq):
                return message
            if self._is_destroyed:
                raise StoreFailed(f"stream {self.name} is deleted")
            if failure := self.arrived([seq], [self._scheduler.read_now(self.contents_key(seq))]):
                raise failure
        if seq in self._lost:
            raise StoreFailed(f"message {seq} of stream {self.name} is damaged")
        return self._in_memory(seq) if seq in self._index else None

    def contents_key(self, seq: int) -> bytes:
        """The key of the headers and the payload of a message."""
        return numbered(layout.CONTENTS + self._id, seq)

    def to_read(self, seq: int) -> tuple[Sequence[int], int]:
        """The messages to read for a fetch, and their bytes in memory."""
        index = self._index
        if self._in_memory(seq) or seq not in index or self._is_destroyed:
            return (), 0
        # A reader that has got the message before this one probably wants the next ones.
        is_in_order = self._in_memory(index.last_matching(None, seq - 1)) is not None
        seqs, size = [seq], index.size_at(seq)
        for each in index.search(None, seq + 1, _AHEAD - 1)[0] if is_in_order else ():
            if self._in_memory(each) or size + index.size_at(each) > _AHEAD_SIZE:
                break
            seqs.append(each)
            size += index.size_at(each)
        return seqs, heap_size(len(seqs), size)

    def arrived(
        self, seqs: Sequence[int], found: Sequence[tuple[bytes, bytes] | StoreFailed]
    ) -> StoreFailed | None:
        """Cache messages; return why the first one cannot be read at present."""
        messages, size = [], 0
        for seq, contents in zip(seqs, found, strict=False):
            if (known := self._index.find(seq)) is None:
                continue
            if not isinstance(contents, StoreFailed):
                messages.append(tuple.__new__(StoredMessage, (seq, known[1], known[0], *contents)))
                size += self._index.size_at(seq)
            elif isinstance(contents, Corrupt):
                self._index.remove(seq)
                self._lost.add(seq)
                self._set_lost(self._lost)
            elif seq == seqs[0]:
                self._scheduler.report("read", StoreProblem(str(contents)))
                return contents
        if messages:
            self._cache.add(self._id, messages, size)
            self._scheduler.report("read", None)
        return None

    @property
    def lost(self) -> Sequence[int]:
        """The sequences of the messages whose contents are corrupt or missing."""
        return sorted(self._lost)

    def _set_lost(self, lost: set[int]) -> None:
        self._lost = lost
        text = f"damaged or missing messages: {len(lost)}, see state.lost; a purge accepts the loss"
        self._report("lost", text if lost else "")

    # consumers

    def add_consumer(self, name: str, config: bytes) -> KeyValueConsumer:
        """Add a new consumer."""
        own = self._id + os.urandom(8)
        added = KeyValueConsumer(self, own, name, config, ConsumerProgress())
        self._consumers[name] = added
        value = layout.description(config, name)
        self.change({layout.CONSUMER + own: value}, partial(self._consumers.pop, name))
        added.touch(())
        return added

    def remove_consumer(self, consumer: KeyValueConsumer) -> None:
        """Delete a consumer, unless it is gone."""

        def undo() -> None:
            self._consumers[consumer.name] = consumer
            consumer.touch(())

        if self._consumers.get(consumer.name) is consumer:
            del self._consumers[consumer.name]
            keys = layout.CONSUMER + consumer.id, layout.POSITION + consumer.id
            self.change(dict.fromkeys(keys), undo)
            if consumer.has_deliveries:
                prefix = layout.DELIVERY + consumer.id
                self._add_garbage(prefix, end_of(prefix))

    def consumer(self, name: str) -> KeyValueConsumer | None:
        """One consumer, if it exists."""
        return self._consumers.get(name)

    def consumers(self) -> Mapping[str, tuple[bytes, KeyValueConsumer]]:
        """The configuration and progress of each consumer."""
        return {name: (consumer.config, consumer) for name, consumer in self._consumers.items()}

    # the end

    def close(self) -> Deferred[None]:
        """Commit all changes."""
        return self.commit()

    def destroy(self) -> Deferred[None]:
        """Delete the stream. Its messages and consumers become garbage."""
        self._is_destroyed = True
        for kind in ("write", "lost"):
            self._report(kind, "")
        changes: Changes = {layout.STREAM + self._id: None, layout.STATE + self._id: None}
        for letter in (layout.INDEX, layout.CONSUMER, layout.POSITION, layout.DELIVERY):
            changes[layout.GARBAGE + end_of(letter + self._id)] = letter + self._id
        # The name may be used again even if this write fails, and a start must not find it twice.
        self._scheduler.repeated |= changes
        # its other changes would only take space
        self._next = _Commit(changes=changes)
        return self._begin()
