"""``storage: memory``: streams that are lost when the server stops."""

from __future__ import annotations

import marshal
import struct
from array import array
from bisect import bisect_left
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from itertools import accumulate, compress
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import succeed
from twisted.plugin import IPlugin
from zope.interface import implementer

from pubsub.jetstream.store import blocks, changes
from pubsub.jetstream.store.commit_queue import Commit, CommitQueue
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.consumers import FileConsumer
from pubsub.jetstream.store.index import MessageIndex
from pubsub.jetstream.store.interfaces import IReplicatedStream, IReplicatingStore
from pubsub.jetstream.store.progress import KeptProgress
from pubsub.jetstream.store.proposals import Proposals
from pubsub.jetstream.store.replicated import ReplicatedStream
from pubsub.steps import Slices
from pubsub.store_interfaces import (
    IConsumerStore,
    IStoreBackend,
    IStreamStore,
    StoredMessage,
)

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

    from pubsub.consensus.interfaces import Position
    from pubsub.steps import Steps

__all__ = ["MemoryBackend", "MemoryConsumer", "MemoryStore", "MemoryStream"]

#: the bytes that nats-server counts for each message in addition to its text
_OVERHEAD = 16
#: The head of a ``bytes``, and its usual padding. ``_HEAD`` is as long as ``_OVERHEAD``.
_OBJECT = 33 + 11
#: The bytes of messages that are copied in one step.
_COPIED = 1 << 20
_UNLIMITED = 2**30
#: The time of a message, and the lengths of its subject and its headers; the three texts follow.
#: ``native/packed.pxd`` has the same.
_HEAD = struct.Struct("=QII")


@implementer(IConsumerStore)
class MemoryConsumer(KeptProgress):
    """The progress of one consumer."""

    def __init__(self, forget: Callable[[], None], config: bytes) -> None:
        super().__init__()
        self.config = config
        self._forget = forget

    def update(self, config: bytes) -> None:
        """Replace the configuration."""
        self.config = config

    def destroy(self) -> None:
        """Delete the consumer."""
        # the function may refer to this object, which has to be freed at once
        forget, self._forget = self._forget, lambda: None
        forget()
        self.free()


class _Unproposed:
    """The changes of a leader since its last commit, besides new messages.

    :ivar state: the totals and the configuration after that commit.
    :ivar records: those of consumers, and of erased messages.
    """

    def __init__(self, totals: changes.Totals, config: bytes) -> None:
        self.state = totals, config
        self.removed: list[int] = []
        self.records = bytearray()
        self.erases = False


@implementer(IReplicatedStream)
class MemoryStream(ReplicatedStream):
    """The messages of one stream.

    Each is a single ``bytes`` in one list, at the position that the index has as its place. A tuple
    of its fields in a dictionary would take five times the memory of a small message.
    """

    lost: Sequence[int] = ()
    damage = ""
    #: ``None`` unless this is the leader of a group
    _unproposed: _Unproposed | None = None

    def __init__(self, name: str, config: bytes, created: int, first_seq: int) -> None:
        self.name = name
        self.config = config
        self.created = created
        self.last_time = 0
        self.commit_queue = CommitQueue()
        self._index = MessageIndex(first_seq)
        #: the packed messages by their places, and the places that have ``b""`` instead
        self._messages: list[bytes] = []
        self._vacant = array("I")
        self._consumers: dict[str, MemoryConsumer | FileConsumer] = {}
        #: the consumers whose progress has changed since the last commit
        self._progressed: dict[str, FileConsumer] = {}

    def discard_with(self, discard: Callable[[Any], object]) -> None:
        """Call a function with large dictionaries and lists that are not needed any more."""
        self._index.discard = discard

    @property
    def nbytes(self) -> int:
        """The bytes of the index and the messages on the heap."""
        index, places = self._index, 8 * len(self._messages) + 4 * len(self._vacant)
        return index.nbytes + index.size + _OBJECT * index.messages + places

    def compact_memory(self, *, has_shrunk: bool) -> Steps[None]:
        """Allocate the messages again, side by side: gaps between them fit only similar objects."""
        at, is_worth = 0, has_shrunk and 16 * len(self._vacant) > len(self._messages)
        while is_worth and at < len(messages := self._messages):
            count = bisect_left([*accumulate(map(len, messages[at : at + blocks.BLOCK]))], _COPIED)
            part = slice(at, at + count)
            data, messages[part] = marshal.dumps(messages[part]), [b""] * count
            messages[part], at = marshal.loads(data), at + max(count, 1)
            yield

    # changes

    def append(self, time: int, subject: bytes, headers: bytes, payload: bytes) -> int:
        """Store a message; return its sequence."""
        packed = b"".join((_HEAD.pack(time, len(subject), len(headers)), subject, headers, payload))
        if self._vacant:
            place = self._vacant.pop()
            self._messages[place] = packed
        else:
            place = len(self._messages)
            self._messages.append(packed)
        seq = self._index.append(subject, self.size_of(subject, headers, payload), place)
        self.last_time = time
        return seq

    def skip(self, count: int = 1) -> None:
        """Skip sequences that have no message."""
        self._index.skip(count)

    def remove(self, seq: int, erase: bool = False) -> bytes:
        """Remove a message; return its subject, ``b""`` if it does not exist."""
        place = self._index.place_of(seq)
        subject = self._index.remove(seq)
        if subject:
            self._messages[place] = b""
            self._vacant.append(place)
            if self._unproposed is not None and erase:
                self._unproposed.erases = True
                self._add_record(records.ERASED, b"", records.pack_ranges((seq,)))
            elif self._unproposed is not None:
                self._unproposed.removed.append(seq)
        return subject

    def remove_all(self, seqs: Sequence[int]) -> None:
        """Remove several messages, which are in the order of the stream."""
        self._forget_all(seqs)
        self._index.remove_all(seqs)

    def remove_each(self, seqs: Sequence[int], firsts: bool = True) -> None:
        """Do the same, see :meth:`IndexedStream.remove_each`."""
        self._forget_all(seqs)
        self._forget_each(seqs, firsts)

    def _forget_all(self, seqs: Sequence[int]) -> None:
        """Free existing messages, while the index still has their places."""
        messages, by_number = self._messages, self._index._blocks
        if len(seqs) == self._index.messages:
            self._messages, self._vacant = [], array("I")
        else:
            for seq in seqs:
                block, at = by_number[seq // blocks.BLOCK], seq % blocks.BLOCK
                place = block.place[at if block.positions is None else block.row(at)]
                messages[place] = b""
                self._vacant.append(place)
        if self._unproposed is not None:
            self._unproposed.removed += seqs

    def remove_before(self, seq: int) -> int:
        """Remove all messages below a sequence; return how many were removed."""
        index, before, gone = self._index, self._messages, array("I")
        if seq <= index.first_seq:
            return 0
        # The work follows the smaller part: the removed messages, or those that stay.
        keeps_most = seq <= index.last_seq and 2 * index.count(None, seq) >= index.messages
        for start, block in index.blocks_from(index.first_seq) if keeps_most else ():
            if start >= seq:
                break
            rows = slice(*map(block.rows_before, (max(index.first_seq - start, 0), seq - start)))
            gone.extend(compress(block.place[rows], block.subject[rows]))
        removed = index.remove_before(seq)
        if keeps_most:
            for place in gone:
                before[place] = b""
            self._vacant += gone
            return removed
        self._messages, self._vacant = [], array("I")
        for each in index.each_from(None, seq):
            block, at = index._blocks[each // blocks.BLOCK], each % blocks.BLOCK
            places, row = block.place, at if block.positions is None else block.row(at)
            self._messages.append(before[places[row]])
            places[row] = len(self._messages) - 1
        index.discard(before)
        return removed

    def update(self, config: bytes) -> None:
        """Replace the configuration."""
        self.config = config

    def begin_commit(self, commit: Commit) -> None:
        """Propose the changes of a leader. Otherwise do nothing, as memory is never durable."""
        if self.proposals is not None:
            self._encode(commit)
            self.proposals.add(commit)
            return
        if self._progressed:
            self._write_applied()
        self.commit_queue.durable(commit.number)

    # reading

    def size_of(self, subject: bytes, headers: bytes, payload: bytes) -> int:
        """The bytes that a message adds to the stream, as nats-server counts them."""
        return len(subject) + len(headers) + len(payload) + _OVERHEAD

    def load(self, seq: int) -> StoredMessage | None:
        """Load a message by its sequence."""
        block = self._index._blocks.get(seq // blocks.BLOCK)
        if block is None or (row := block.row(seq % blocks.BLOCK)) < 0 or not block.subject[row]:
            return None
        packed = self._messages[block.place[row]]
        time, subject, headers = _HEAD.unpack_from(packed)
        subject += _HEAD.size
        headers += subject
        fields = seq, time, packed[_HEAD.size : subject], packed[subject:headers], packed[headers:]
        # The constructor of a named tuple is Python code.
        return tuple.__new__(StoredMessage, fields)

    def time_of(self, seq: int) -> int:
        """The time when a message was stored."""
        if (place := self._index.place_of(seq, -1)) < 0:
            return 0
        time: int = _HEAD.unpack_from(self._messages[place])[0]
        return time

    # consumers

    def add_consumer(self, name: str, config: bytes) -> MemoryConsumer | FileConsumer:
        """Add a new consumer."""
        consumer: MemoryConsumer | FileConsumer
        # The stream may become a leader at any time, which needs the changes of its consumers. A
        # subclass has commits of its own, so that nothing would ever take them.
        if type(self) is MemoryStream:
            consumer = FileConsumer(name, config, self._add_record, self._progressed, _never)
            consumer.forget = lambda _: self._forget(name)
            self._add_record(records.CONSUMER, name.encode(), config)
        else:
            consumer = MemoryConsumer(partial(self._forget, name), config)
        consumer.empty = self._index.discard
        self._consumers[name] = consumer
        return consumer

    def _forget(self, name: str) -> None:
        consumer = self._consumers.pop(name, None)
        if consumer is not None:
            consumer.free()

    def consumers(self) -> Mapping[str, tuple[bytes, MemoryConsumer | FileConsumer]]:
        """The configuration and progress of each consumer."""
        return {name: (consumer.config, consumer) for name, consumer in self._consumers.items()}

    def consumer(self, name: str) -> FileConsumer | None:
        """The consumer with a name."""
        consumer = self._consumers.get(name)
        assert not isinstance(consumer, MemoryConsumer)
        return consumer

    # as a replica

    def set_position(
        self, group: int, position: Position | None, erased_at: int = 0
    ) -> Deferred[None]:
        """Declare the state to be that of a position."""
        self._move_to(group, position, erased_at)
        self._write_applied()
        return succeed(None)

    def drop_position(self) -> Deferred[None]:
        """Become a single stream."""
        last = self._step_down()
        self._divergence = ""
        self._move_to(0, None, 0)
        self.commit_queue.durable(last)
        return succeed(None)

    def lead(self, propose: Callable[[bytes], object]) -> None:
        """Become the leader."""
        assert self.applied is not None
        assert self.proposals is None
        self.proposals = Proposals(self.commit_queue, self._index, propose, 0)
        self._unproposed = _Unproposed(self._totals, self.config)

    def _add_record(self, kind: int, name: bytes, payload: bytes) -> None:
        if self._unproposed is not None:
            records.add_record(self._unproposed.records, kind, 0, 0, 0, name, payload=payload)

    def _encode(self, commit: Commit) -> None:
        """Give a commit the records of the changes since the last one."""
        own, out = self._unproposed, bytearray()
        assert own is not None
        (before, config), now = own.state, self._totals
        for name, consumer in self._progressed.items():
            # a deleted consumer may still be in use
            if self._consumers.get(name) is consumer:
                commit.work += consumer.unwritten
                consumer.write()
        self._write_applied()
        seqs = changes.existing(self._index, before.last_seq + 1, now.last_seq)
        changes.encode_messages(self, seqs, out, _UNLIMITED, _UNLIMITED, blocks.BLOCK)
        if now.last_seq > (seqs[-1] if seqs else before.last_seq):
            records.add_record(out, records.SKIPPED, 0, now.last_seq, self.last_time)
        if removed := [seq for seq in own.removed if seq >= now.first_seq]:
            records.add_record(out, records.REMOVED, 0, 0, 0, payload=records.pack_ranges(removed))
        out += own.records
        if now.first_seq != before.first_seq:
            records.add_record(out, records.FLOOR, 0, now.first_seq, 0)
        if self.config != config:
            payload = records.pack_stream(now.first_seq, self.last_time, self.config)
            records.add_record(out, records.STREAM, 0, now.last_seq, 0, payload=payload)
        commit.records, commit.size, commit.erases = out, len(out), own.erases
        self._unproposed = _Unproposed(now, self.config)

    def _write_applied(self) -> None:
        for consumer in self._progressed.values():
            consumer.forget_changes()
        self._progressed.clear()

    @property
    def _has_own_changes(self) -> bool:
        own = self._unproposed
        is_changed = own is not None and (own.records or own.state != (self._totals, self.config))
        return bool(is_changed or self._progressed)

    def stop_writing(self) -> None:
        """Let nothing build on the present state, which is not committed."""
        self._divergence = "the leadership has ended with uncommitted changes"

    def _step_down(self) -> int:
        last, self._unproposed = super()._step_down(), None
        return last

    def follow(self) -> Deferred[IReplicatedStream]:
        """Stop leading; the result is empty if this stream has changes that are not committed."""
        last, result = self._step_down(), self
        if self._divergence:
            result = MemoryStream(self.name, self.config, self.created, 1)
            result.discard_with(self._index.discard)
            result.group, result.observer, result.former = self.group, self.observer, self
        self._end_unknown(last)
        return succeed(result)

    def sync(self) -> Deferred[int]:
        """Return the index of the last entry at once."""
        return succeed(self.applied.index if self.applied else 0)

    peek = load

    # shutdown

    def close(self) -> Deferred[None]:
        """End the commits of a leader; there are no files to close."""
        self._end_unknown(self._step_down())
        return succeed(None)

    def destroy(self) -> Deferred[None]:
        """Free the messages and the consumers."""
        self._end_unknown(self._step_down())
        self._destroy_former()
        self.remove_before(self.last_seq + 1)
        dropped, self._consumers = self._consumers, {}
        self._progressed.clear()
        self._index.discard(dropped)
        return succeed(None)


def _never(undo: Callable[[], object]) -> None:
    """Ignore how a change could be reverted."""


@implementer(IReplicatingStore)
class MemoryStore:
    """The store for all streams in memory.

    :param clock: schedules the steps in which many messages are freed; ``None`` to free them at
            once.
    """

    def __init__(self, clock: IReactorTime | None = None) -> None:
        self._slices = Slices(clock) if clock is not None else None

    def recover(self) -> Iterable[tuple[str, IStreamStore]]:
        """Return no streams, as none survive a restart."""
        return ()

    def create(
        self, account: str, name: str, config: bytes, created: int, first_seq: int
    ) -> MemoryStream:
        """Create a stream without messages."""
        stream = MemoryStream(name, config, created, first_seq)
        if self._slices is not None:
            stream.discard_with(self._slices.empty)
        return stream

    def create_beside(
        self, account: str, name: str, config: bytes, created: int, first_seq: int
    ) -> MemoryStream:
        """Create a stream that will replace the one with its name."""
        return self.create(account, name, config, created, first_seq)

    def swap(
        self, old: IReplicatedStream | None, new: IReplicatedStream, keep: bool = True
    ) -> Deferred[IReplicatedStream]:
        """Delete the old stream; the result is the new one."""
        if old is not None:
            new.observer = new.observer or old.observer
            old.destroy()
        return succeed(new)

    def put_aside(self, stream: IReplicatedStream) -> Deferred[str]:
        """Delete a stream, as there is no place to keep it."""
        return stream.destroy().addCallback(lambda _: "")

    def finish_removals(self, account: str, name: str) -> Deferred[None]:
        """Do nothing, as they cannot fail."""
        return succeed(None)

    def put_unopened_aside(self, account: str, name: str) -> Deferred[None]:
        """Do nothing, as a stream in memory is always open."""
        return succeed(None)

    def open_late(self, account: str, name: str) -> Deferred[IReplicatedStream | None]:
        """Do nothing, for the same reason."""
        return succeed(None)

    def reopen(self, stream: IReplicatedStream) -> Deferred[IReplicatedStream]:
        """Return the stream, unless it has changes that are not committed."""
        return stream.follow()

    def measure_free(self) -> Deferred[int]:
        """See :meth:`free_bytes`."""
        return succeed(self.free_bytes())

    def free_bytes(self) -> int:
        """Unlimited: the server's limits apply instead."""
        return 2**63 - 1

    def close(self) -> Deferred[None]:
        """Free nothing any more, as the server stops."""
        if self._slices is not None:
            self._slices.stop()
        return succeed(None)


@implementer(IPlugin, IStoreBackend)
class MemoryBackend:
    """The plugin for ``storage: memory``."""

    name = "memory"

    def open(
        self,
        directory: str,
        clock: Any,
        in_thread: Callable[..., Any],
        sync_interval: float = 0.0,
    ) -> MemoryStore:
        """Create a store in memory."""
        return MemoryStore(clock)
