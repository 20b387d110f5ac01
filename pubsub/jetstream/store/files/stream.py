"""One stream in files: combines the index, the log, and the progress of consumers.

This is one file because a commit writes the changes of all three together, or reverts them all.
What makes that write durable is up to the stream's committer (see ``committers``).
"""

from __future__ import annotations

import contextlib
from bisect import bisect_left
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from twisted.internet.defer import fail, inlineCallbacks, succeed
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.health.conditions import WRITE_FAILED
from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store import blocks
from pubsub.jetstream.store.commit_queue import Commit, CommitQueue
from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.checkpoint import Checkpoints
from pubsub.jetstream.store.files.committers import LocalCommitter, ReplicaCommitter
from pubsub.jetstream.store.files.consumers import FileConsumer
from pubsub.jetstream.store.files.disk import OpenFiles
from pubsub.jetstream.store.files.erase import Erased, Eraser
from pubsub.jetstream.store.files.hint_writer import HintWriter
from pubsub.jetstream.store.files.log import SMALL_MARK, Segment, StreamLog
from pubsub.jetstream.store.files.pack import Packer
from pubsub.jetstream.store.files.placed import PlacedIndex, offset_of, segment_of
from pubsub.jetstream.store.files.ranges import SequenceRanges
from pubsub.jetstream.store.files.reading import ReadableStream
from pubsub.jetstream.store.files.reclaim import Reclaimer
from pubsub.jetstream.store.files.recovery import read_log
from pubsub.jetstream.store.files.replay import Contents
from pubsub.jetstream.store.files.rollover import is_rollover_due, is_wasteful
from pubsub.jetstream.store.files.upkeep import SegmentUpkeep
from pubsub.jetstream.store.interfaces import IMarkableStream, IReplicatedStream
from pubsub.jetstream.store.proposals import Proposals
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.runtime.slots import Slotted
from pubsub.store_interfaces import IFetchingStreamStore, StoreFailed

if COMPILED:
    from pubsub.jetstream.native.stored_headers import read_header

if TYPE_CHECKING:
    from collections.abc import Generator
    from typing import Any

    from twisted.internet.defer import Deferred
    from twisted.python.failure import Failure

    from pubsub.consensus.interfaces import Position
    from pubsub.jetstream.store.files.commit import GroupCommit
    from pubsub.jetstream.store.files.interfaces import Containing
    from pubsub.jetstream.store.files.pending import Flight
    from pubsub.jetstream.store.revocable import Mark

__all__ = ["LOST", "FileStream"]

#: The record with the ranges of the messages that all replicas have lost.
LOST = OwnRecord.LOST.prefix
#: The number of removed bytes after which space is reclaimed.
RECLAIM_AFTER = 64 * 1024
#: The number of bytes after which a new segment begins on a full disk. There, the entries of
#: consumers must neither pile up, nor share their segment with many messages.
_SHORT_SEGMENT = 16 * 1024
#: Seconds between the syncs of an async stream without a ``sync_interval``, as in nats-server.
_ASYNC_INTERVAL = 120.0
#: A place after every possible entry.
_END = 2**96


class _Revertible(NamedTuple):
    """The changes in a pending write of a single stream."""

    #: the place behind the write, and ``before_write`` of the log
    end: int
    before: tuple[int, int, int]
    #: the state after it: that of the index, the configuration, and the last time
    mark: Mark
    kept: tuple[bytes, int]
    undo: list[Callable[[], object]]
    deleted: list[FileConsumer]
    #: whether it has messages, and whether it helps to free space
    has_messages: bool
    frees: bool


@implementer(IFetchingStreamStore, IMarkableStream, IReplicatedStream)
class FileStream(ReadableStream, metaclass=Slotted):
    """The messages and consumers of one stream in files.

    :param contents: the state from the log.
    :param kept: the bytes that are not moved to an archive.
    """

    _log = Logger()
    #: whether the state of a replica differs from its files, in a way that no entry mends
    _must_reopen = False
    #: the error of the last write, if it failed
    failure: StoreFailed | None = None
    #: the value of ``_changes`` at the last failed commit
    _refused_at = (0, 0)
    #: the place behind the entries of the last commit
    changes_end = 0
    #: whether the log cannot be written any more
    is_broken = False
    #: Whether a single stream shows changes whose sync has failed, as it has not read its files
    #: since. Nothing may be answered from it.
    is_stale = False
    #: These are called when that begins and ends, and must not change the stream at once.
    on_stale: Callable[[], object] = staticmethod(lambda: None)
    on_reloaded: Callable[[], object] = staticmethod(lambda: None)
    #: the last error of :meth:`reload`
    read_error = ""
    _closed = False
    _no_messages_until: int

    def __init__(
        self,
        log: StreamLog,
        group: GroupCommit,
        contents: Contents,
        home: Containing,
        kept: int = 0,
    ) -> None:
        self.log = log
        self._group = group
        self._rolled_over = float("-inf")
        self._reserve = group.reserve
        self._home = home
        self.backlog = log.held.backlog = group.backlog
        log.held.interval, log.held.is_deferring = group.interval, bool(group.interval)
        self.commit_queue = CommitQueue()
        self.committer: LocalCommitter | ReplicaCommitter = LocalCommitter(self, group)
        self._index: PlacedIndex
        self._consumers: dict[str, FileConsumer] = {}
        self._changed: dict[str, FileConsumer] = {}
        #: consumers whose progress is in the buffered entries
        self._written: dict[str, FileConsumer] = {}
        #: functions that revert the changes to consumers since the last write
        self._undo: list[Callable[[], object]] = []
        #: consumers that were deleted since the last write
        self._deleted: list[FileConsumer] = []
        self.losses = losses = contents.losses
        self._upkeep = upkeep = SegmentUpkeep(self, group)
        self._packer = packer = Packer(log, upkeep, losses, lambda: eraser.segments(), kept)
        self.hints = hints = HintWriter(
            log, upkeep, lambda: self._index, losses.hinted, lambda: eraser.segments()
        )
        eraser: Eraser = Eraser(log, group, upkeep, self._mark, packer.make_local, hints.erase)
        self._eraser = eraser
        reclaimer = Reclaimer(log, group, upkeep, lambda: self._index, eraser, losses)
        self._reclaimer = reclaimer
        upkeep.choosers = (
            eraser.choose,
            reclaimer.choose_removal,
            reclaimer.choose_join,
            hints.choose,
            packer.choose,
            packer.choose_archiving,
        )
        self._checkpoints = Checkpoints(
            log, group.slices, self._consumers, self._add_state, self._write_step, upkeep.wake
        )
        self._adopt(contents)
        eraser.erase(contents.erased)
        losses.found = self.damage_found
        if contents.position.standing.group:
            self.group, self.applied, self.ahead_until, self.erased_at = contents.position.standing
            self.committer = self.committer.replicated()
        if log.segments:
            # the last run may have ended before it had reclaimed the space of its removals
            stored = sum(each.size for each in log.segments.values())
            if stored > 2 * self._index.size + RECLAIM_AFTER:
                reclaimer.removed()
            upkeep.cover()
            self._checkpoints.written()
            upkeep.wake()

    def _adopt(self, contents: Contents) -> None:
        """Replace the state by the one from the log."""
        self._index = contents.index
        self._index.join_cache()
        self._times = {}
        for key in self._index.live.keys() - contents.segments.keys():
            # recovery has discarded this segment, and the next one gets its number
            del self._index.live[key]
        self._index.discard = self._group.slices.empty
        self.name = contents.name
        self.account = contents.account
        self.config = contents.config
        self.created = contents.created
        self.last_time = contents.last_time
        #: sequences that were removed since the last commit, except for the oldest messages
        self._removed: list[int] = []
        self._erased: list[Erased] = []
        self._floor_rose = False
        self._changed.clear()
        for name in self._consumers.keys() - contents.consumers.all.keys():
            del self._consumers[name]
        for name, (config, kept) in contents.consumers.all.items():
            consumer = self._consumers.get(name) or self._new_consumer(name, config)
            consumer.restore(config, kept.progress())
            consumer.damaged = kept.damaged
        self._revertible: list[_Revertible] = []
        self._keep_all()

    @property
    def lost(self) -> Sequence[int]:
        """The sequences of damaged messages. Those of a replica are only lost if all replicas lack
        them: until then, a reader must wait for such a message, and not pass over it."""
        if not self.group:
            return self.losses.lost
        record = self._consumers.get(LOST)
        payload = b"" if record is None else record.config[: len(record.config) // 16 * 16]
        # the stream has passed the earlier ones
        pairs = records.unpack_ranges(payload)
        return SequenceRanges(pair for pair in pairs if pair[1] + 1 >= self.first_seq)

    def begin(self) -> None:
        """Start a segment with the state of the stream."""
        self.log.begin_segment()
        self.log.active.base = self._index.last_seq
        self.log.active.subjects = self._new_subjects(self._index.subject_numbers)
        self._checkpoints.begin()

    # changes

    def append(self, time: int, subject: bytes, headers: bytes, payload: bytes) -> int:
        """Store a message; return its sequence."""
        index = self._index
        seq = index.last_seq + 1
        place = self.log.add(records.MESSAGE, seq, time, subject, headers, payload)
        index.append(subject, self.size_of(subject, headers, payload), place)
        self.last_time = time
        return seq

    @contextlib.contextmanager
    def together(self) -> Iterator[None]:
        """Store messages of which a crash leaves all or none."""
        place = self.log.add(records.GROUP)
        try:
            yield
        finally:
            self.log.end_group(place)

    def skip(self, count: int = 1) -> None:
        """Skip sequences that have no message."""
        self._index.skip(count)
        self._no_messages_until += count
        self.log.add(records.SKIPPED, self._index.last_seq)

    def remove(self, seq: int, erase: bool = False) -> bytes:
        """Remove a message; return its subject, ``b""`` if it does not exist."""
        first = seq == self._index.first_seq
        found = self._index.find(seq) if erase else None
        subject = self._index.remove(seq)
        if subject:
            if found is not None:
                # before any entry that raises the first sequence: recovery needs the place
                self._add_removals(records.ERASED, records.pack_ranges((seq,)))
                self._erased.append(Erased(seq, found[1]))
            elif not first:
                self._removed.append(seq)
            if first:
                self._floor_rose = True
        return subject

    def remove_all(self, seqs: Sequence[int]) -> None:
        """Remove several messages, which are in the order of the stream."""
        self._remove_all(seqs, self._index.remove_all)

    def remove_each(self, seqs: Sequence[int], firsts: bool = True) -> None:
        """Do the same, see :meth:`IndexedStream.remove_each`."""
        self._remove_all(seqs, partial(self._forget_each, firsts=firsts))

    def _remove_all(self, seqs: Sequence[int], remove: Callable[[Sequence[int]], object]) -> None:
        first = self._index.first_seq
        remove(seqs)
        self._removed += seqs
        if self._index.first_seq != first:
            self._floor_rose = True

    def remove_before(self, seq: int) -> int:
        """Remove all messages below a sequence; return how many were removed."""
        removed = self._index.remove_before(seq)
        # a purge acknowledges a loss, even if no message is left to remove
        if removed or self.losses.is_before(seq):
            self._floor_rose = True
        return removed

    def update(self, config: bytes) -> None:
        """Replace the configuration."""
        self.config = config
        self._add_state()
        self.log.held.require_sync(self.log.held.target + 1)

    def defer_syncs(self) -> None:
        """Let commits end when they are written, once the stream itself is on disk."""
        held = self.log.held
        held.interval = held.interval or _ASYNC_INTERVAL
        held.require_sync(1)

    def begin_commit(self, commit: Commit) -> None:
        """Make all earlier changes durable, and report that to the queue."""
        self.committer.commit(commit)

    def refused(self) -> None:
        """Note that a commit has failed for all changes so far."""
        self._refused_at = self._changes()

    def _changes(self) -> tuple[int, int]:
        """A value that differs after each change."""
        return self.log.entry, self._index.freed

    def write(self) -> None:
        """Write all changes to the active segment, after :meth:`add_changes`."""
        log = self.log
        has_checkpoint = log.checkpoint == log.active.number
        if not has_checkpoint:
            self._checkpoints.advance()
        wrote, due = log.write(), bool(self._erased)
        if due:
            log.held.require_sync(log.held.target)
            self._eraser.erase(self._erased)
            self._undo.append(partial(self._eraser.spare, self._erased))
            self._erased = []
        self._hand_over()
        held = log.held
        self.changes_end = held.target
        is_short = self._reserve.is_short
        if self._index.freed > (0 if is_short else RECLAIM_AFTER):
            self._index.freed = 0
            self._reclaimer.removed()
            due = True
        if not has_checkpoint:
            self._checkpoints.written()
        if wrote and log.active.size > self._upkeep.covered:
            self._upkeep.cover()
        # Each segment needs a job of its own, so segments grow while the disk is behind.
        if wrote and max(held.end >> 32, 1) >= held.target >> 32:
            if is_short and is_wasteful(self.log, 0, _SHORT_SEGMENT):
                self._reclaimer.removed()
                self.renew()
            elif is_rollover_due(
                log,
                self._index.size,
                self._index.last_seq,
                self._reserve.free,
                self.backlog.limit,
                self._age,
            ):
                self._roll_over()
        if self._upkeep.waits:
            self._upkeep.written()
        if due:
            self._upkeep.wake()

    def compact_memory(self, *, has_shrunk: bool) -> Iterator[None]:
        """Compress the index, in steps."""
        return self._index.freeze_whole_blocks()

    def _age(self) -> float:
        return self._group.clock.seconds() - self._rolled_over

    def _roll_over(self) -> None:
        self._rolled_over = self._group.clock.seconds()
        self._reserve.look()
        if self._index.freed:
            self._reclaimer.removed()
        self.renew()

    def settle(self) -> None:
        """Prepare for a long time without other entries: reclaim the space that was not worth it
        so far, and record in the log how much is on disk."""
        if self._closed:
            return
        self.log.held.shorten()
        self.committer.flush()
        if not self._upkeep.closing and not self.has_changes and not self._changed:
            self._reclaim_rest()
        if self.log.is_synced and self.log.unmarked > SMALL_MARK:
            self._write_mark()

    def _reclaim_rest(self) -> None:
        index = self._index
        wasteful = is_wasteful(self.log, index.size - sum(index.live.values()), RECLAIM_AFTER)
        if wasteful or index.freed:
            index.freed = 0
            self._reclaimer.removed()
            if wasteful:
                self.renew()
            self._upkeep.wake()

    def renew(self) -> None:
        """Start a new segment, and pack the older ones; all changes are written."""
        self._seal()
        # older segments can go only when the new one has its first entries
        self._write_more()
        self._upkeep.wake()

    def compress(self, enabled: bool) -> None:
        """Compress older segments from now on, or no further ones."""
        self._packer.compress(enabled)
        if len(self.log.segments) > 1:
            self._upkeep.wake()

    def _seal(self) -> None:
        """Close the active segment, and start a new one."""
        sealed = self.log.active
        sealed.last_seq = self._index.last_seq
        if sealed.subjects is not None:
            sealed.subjects = self._new_subjects(sealed.subjects.start - 1)
        self._index.seal(sealed.key)
        self.begin()
        if sealed.number >> 31 != self.log.active.number >> 31:
            # a journal knows a segment by its key, so it must not last until keys repeat
            self._group.forget_journal().addErrback(lambda _: None)

    def _new_subjects(self, before: int) -> range:
        """The numbers of all subjects after the first ``before`` ones."""
        return range(before + 1, self._index.subject_numbers + 1)

    @inlineCallbacks
    def _mark(self) -> Generator[Any, Any]:
        """Record durably that all writes so far are on disk, as a part of a job."""
        yield self._upkeep.sync()
        while self.has_changes:
            yield self._upkeep.next_write()
        if not self._write_mark():
            raise StoreFailed("the log cannot be written")
        yield self._upkeep.sync()

    def _write_mark(self) -> bool:
        """Record how much is on disk, unless there are changes; return whether that succeeded."""
        if self.has_changes:
            return False
        self.log.mark(self.last_seq)
        self._write_more()
        return True

    def _write_step(self) -> bool:
        """Write a step of a checkpoint, unless there are changes; return whether that succeeded."""
        if self.has_changes or self._changed:
            return False
        self._checkpoints.advance()
        self._write_more()
        return True

    @property
    def has_changes(self) -> bool:
        """Whether the next write has to be that of a commit."""
        return self.failure is not None or self.log.has_entries or self._index.can_revert

    @property
    def is_written(self) -> bool:
        """Whether the log has all removals, and the beginning of the active segment."""
        log = self.log
        # a revert would make the segment before it the active one again
        may_revert = self._revertible and log.held.end >> 32 != log.active.number
        return bool(log.active.size) and not (may_revert or self._index.can_revert)

    def _write_more(self) -> None:
        """Write entries that contain no changes."""
        self.log.write()
        # the state of many consumers must not take the space for the purges of other streams
        self._hand_over(frees=self.log.active.state <= _SHORT_SEGMENT // 4)
        self.committer.flush()
        self._checkpoints.written()

    def _hand_over(self, *, frees: bool = False) -> None:
        """Note that the last write has all changes so far."""
        index, held = self._index, self.log.held
        if held.uncommitted is not None or len(held.writes) == held.delayed:
            self._keep_all()
            return
        undo: list[Callable[[], object]] = []
        if self._undo or self._written:
            undo += self._undo
            self._undo.clear()
            for consumer in self._written.values():
                undo.append(partial(consumer.take_back, *consumer.written()))
            self._written.clear()
        frees = frees or index.can_revert
        end, before, kept = held.target, self.log.before_write, (self.config, self.last_time)
        has_messages = index.last_seq > self._no_messages_until
        fields = end, before, index.hand_over(), kept, undo, self._deleted, has_messages, frees
        # the constructor of a named tuple is Python code
        self._revertible.append(tuple.__new__(_Revertible, fields))
        self._deleted, self._no_messages_until = [], index.last_seq

    def _keep_all(self) -> None:
        """Make all changes permanent, as no write can revert them."""
        assert not self._revertible
        self._index.keep()
        if self._written or self._undo or self._deleted:
            for consumer in self._written.values():
                consumer.written()
            self._written.clear()
            self._undo.clear()
            while self._deleted:
                self._deleted.pop().free()
        self._kept = self.config, self.last_time
        #: the last sequence, as long as no message is appended
        self._no_messages_until = self._index.last_seq

    def keep(self, end: int) -> None:
        """Make the changes in the writes up to a place permanent."""
        if count := bisect_left(self._revertible, (end + 1,)):
            for each in self._revertible[:count]:
                for consumer in each.deleted:
                    consumer.free()
            self._index.keep(each.mark)
            self._kept = each.kept
            del self._revertible[:count]

    def written(self) -> None:
        """Go on after a flight or a copy of a single stream."""
        held = self.log.held
        self.keep(held.journaled if held.delayed else held.end)
        if self._upkeep.waits:
            self._upkeep.written()

    def add_changes(self, proposed: Commit | None = None) -> None:
        """Add entries for the changes since the last commit.

        Removals follow the messages that replace the removed ones, and progress follows removals:
        nothing is lost if a crash leaves only the first entries of a commit.

        :param proposed: learns what these changes mean for the followers.
        """
        if proposed is not None:
            proposed.erases = bool(self._erased)
            for consumer in self._changed.values():
                proposed.work += consumer.unwritten
        if self._removed or self._floor_rose:
            self._add_removed()
        if self._changed:
            for consumer in self._changed.values():
                # a deleted consumer, or one that could not be stored, may still be in use
                if self._consumers.get(consumer.name) is consumer:
                    consumer.write()
            self._written.update(self._changed)
            self._changed.clear()
        self.log.mark_if_due(self._index.last_seq)

    def _add_removed(self) -> None:
        first = self._index.first_seq
        removed = [seq for seq in self._removed if seq >= first]
        if removed:
            self._add_removals(records.REMOVED, records.pack_ranges(removed))
        if self._floor_rose:
            self.log.add(records.FLOOR, first)
            if self.losses.text:
                self.losses.remove_before(first)
                # damaged segments may go now, although no message was freed
                self._upkeep.waits = True
        self._removed = []
        self._floor_rose = False

    def _add_removals(self, kind: int, payload: bytes) -> None:
        place = self.log.add(kind, payload=payload)
        self.log.active.removals.append(offset_of(place))

    def _add_state(self, flags: int = 0) -> None:
        index = self._index
        payload = records.pack_stream(index.first_seq, self.last_time, self.config)
        name, account = self.name.encode(), self.account.encode()
        self.log.add(records.STREAM, index.last_seq, self.created, name, account, payload, flags)

    def _add_of_consumer(self, kind: int, name: bytes, payload: bytes) -> None:
        """Add an entry for a consumer."""
        self.log.add(kind, subject=name, payload=payload)

    # failures

    def purpose_of(self, flight: Flight) -> tuple[bool, bool]:
        """Whether a flight has messages, and whether it helps to free space."""
        end = self.log.held.writes[0][0] + flight.size
        writes = [each for each in self._revertible if each.end <= end]
        return any(each.has_messages for each in writes), any(each.frees for each in writes)

    def write_failed(self, failure: StoreFailed) -> None:
        """Write nothing until :meth:`revert`."""
        self._refused_at = (0, 0) if self.has_changes else self._changes()
        self.failure = failure

    def revert(self) -> StoreFailed:
        """Revert the changes that could not be written; return the reason."""
        failure = self.failure
        assert failure is not None
        # this also reverts changes that are not committed yet: then their commit has to fail, too
        self.failure = None if self._changes() == self._refused_at else failure
        self._index.revert()
        self._no_messages_until = self._index.last_seq
        self.config, self.last_time = self._kept
        self._removed = []
        self._erased = []
        self._floor_rose = False
        lost, self._revertible, self._deleted = self._revertible, [], []
        for undo in reversed([*(undo for each in lost for undo in each.undo), *self._undo]):
            undo()
        self._undo.clear()
        # consumers continue, and their progress is written when writes succeed again
        touched = {**self._written, **self._changed}
        self._written.clear()
        self._changed.clear()
        for consumer in touched.values():
            if self._consumers.get(consumer.name) is consumer:
                consumer.write_again()
        self._revert_log(lost[0].before if lost else None)
        if self.is_broken:
            self.failure = failure
        if self._upkeep.waits:
            self._upkeep.written()
        return failure

    def _revert_log(self, before: tuple[int, int, int] | None) -> None:
        log = self.log
        log.revert(before)
        self._upkeep.reverts += before is not None
        for key in {log.active.key, *self._index.live.keys() - log.segments.keys()}:
            self._index.live.pop(key, None)
        if not self.is_broken:
            log.held.stall(False)
            self._checkpoints.discarded()
            if not log.active.size:
                del log.segments[log.active.key]
                self.begin()

    def break_down(self, failure: StoreFailed) -> None:
        """Write nothing any more."""
        self.failure = failure
        self.is_broken = True
        if self.log.held.uncommitted is None:
            # A replica reports its failures itself.
            text = f"{failure}; it rejects changes until you check the disk and restart the server"
            problem = WRITE_FAILED.problem(text, self.account, self.name)
            self._group.report(self.log.directory, problem)
        self._checkpoints.stop()
        self._upkeep.halt()

    def sync_failed(self, failure: StoreFailed) -> None:
        """Stop writing: data since the last sync may be lost.

        The sync is not repeated: it could succeed even though the system has dropped the data.
        """
        self.break_down(failure)
        self.committer.sync_failed(failure)

    @inlineCallbacks
    def reload(self) -> Generator[Any, Any]:
        """Return to the state that is on disk. If that cannot be read, the stream stays stale."""
        log = self.log
        segments, contents = log.synced_segments(), self._before_first_sync()
        try:
            if segments:
                contents = yield self._group.insist(_read_synced, log, segments)
        except (OSError, StoreFailed) as error:
            # the commits must end all the same
            before, self.read_error = self.read_error, f"cannot read {log.directory}: {error}"
            if self.read_error != before:
                self._log.error("{text}", text=self.read_error)
            return
        finally:
            for consumer in self._consumers.values():
                consumer.keeps_lost_changes = False
        log.held.discard()
        unsynced = [each for each in log.in_order() if each.number >= segment_of(log.synced)]
        if segments:
            log.resume(contents.segments, contents.entry)
        for first, last in contents.losses.lost.pairs():
            self.losses.lost.add(first, last)
            self.losses.add(contents.losses.text, last)
        self._adopt(contents)
        self.is_stale = False
        # With a sync interval, the rest was acknowledged, and the next start may still find it.
        if not log.held.interval:
            try:
                yield self._group.insist(_cut_unsynced, log, unsynced)
            except OSError as error:
                text = "cannot truncate {path}, so a restart may apply rejected changes: {error}"
                self._log.error(text, path=log.directory, error=error)
            # Messages have kept arriving meanwhile, and their commits fail with the others.
            self.revert()

    def _before_first_sync(self) -> Contents:
        """The state of a new stream."""
        contents = Contents()
        contents.index = PlacedIndex(self.log.in_order()[0].base + 1)
        contents.name, contents.account = self.name, self.account
        contents.config, contents.created = self.config, self.created
        return contents

    # reading

    def size_of(self, subject: bytes, headers: bytes, payload: bytes) -> int:
        """The bytes that a message adds to the stream, as nats-server counts them."""
        size = len(subject) + len(payload) + records.FIXED - records.UNCOUNTED
        return size + 4 + len(headers) if headers else size

    def read_header(
        self, name: bytes, seq: int, end: int
    ) -> tuple[list[int], list[int], list[bytes], int]:
        """Read a header of some messages, from an existing one on and below ``end``. This needs
        compiled code, see ``native/stored_headers.pyx``."""
        number, at = divmod(seq, blocks.BLOCK)
        found: tuple[list[int], list[int], list[bytes], int]
        found = read_header(self.log, self._index.readable(number), seq - at, at, end, name)
        return found

    def _first_lost(self, seq: int) -> int | None:
        return self.losses.lost.first_from(seq)

    # consumers

    def _new_consumer(self, name: str, config: bytes) -> FileConsumer:
        consumer = FileConsumer(
            name, config, self._add_of_consumer, self._changed, self._undo.append
        )
        consumer.empty = self._group.slices.empty
        consumer.forget = self._forget_consumer
        self._consumers[name] = consumer
        return consumer

    def _forget_consumer(self, consumer: FileConsumer) -> None:
        if self._consumers.get(consumer.name) is consumer:
            del self._consumers[consumer.name]
            self._written.pop(consumer.name, None)
            self._deleted.append(consumer)
            self._undo.append(lambda: self._add_again(consumer))

    def _add_again(self, consumer: FileConsumer) -> None:
        self._consumers[consumer.name] = consumer
        consumer.write_again()

    def add_consumer(self, name: str, config: bytes) -> FileConsumer:
        """Add a new consumer."""
        self._add_of_consumer(records.CONSUMER, name.encode(), config)
        consumer = self._new_consumer(name, config)
        self._undo.append(lambda: self._consumers.pop(name))
        return consumer

    def consumers(self) -> Mapping[str, tuple[bytes, FileConsumer]]:
        """The configuration and progress of each consumer."""
        return {name: (consumer.config, consumer) for name, consumer in self._consumers.items()}

    def consumer(self, name: str) -> FileConsumer | None:
        """The consumer with a name."""
        return self._consumers.get(name)

    # as a replica

    @property
    def damage(self) -> str:
        """What is lost or cannot be trusted."""
        is_broken = self.is_broken and self.group
        return self.losses.text or (str(self.failure) if is_broken else "")

    @property
    def _has_own_changes(self) -> bool:
        return self.log.has_entries or self._floor_rose or bool(self._removed or self._changed)

    def damage_found(self) -> None:
        """Let a replica propose nothing until it is read again."""
        if self.group:
            self._must_reopen = True
            if self.proposals is not None:
                self.proposals.is_stopped = True
            if self.observer is not None:
                self.observer.damaged()

    def stop_writing(self) -> None:
        """Let nothing write the present state, which is not committed."""
        self.failure = self.failure or StoreFailed(f"{self.log.directory} has to be read again")
        self._must_reopen = True
        self._checkpoints.stop()
        self._upkeep.halt()

    def set_position(
        self, group: int, position: Position | None, erased_at: int = 0
    ) -> Deferred[None]:
        """Declare the state to be that of a position."""
        if self.failure is not None:
            return fail(self.failure)
        committer = self.committer = self.committer.replicated()
        self._move_to(group, position, erased_at)
        return committer.write_position()

    def drop_position(self) -> Deferred[None]:
        """Become a single stream."""
        if self.failure is not None:
            return fail(self.failure)
        self.proposals = None
        self._move_to(0, None, 0)
        return self.committer.dissolve()

    def lead(self, propose: Callable[[bytes], object]) -> None:
        """Become the leader."""
        assert self.applied is not None
        assert self.proposals is None
        self.proposals = Proposals(self.commit_queue, self._index, propose, self.log.salt)
        self.proposals.is_stopped = self._must_reopen

    def _advance(self, position: Position) -> None:
        assert self.applied is not None
        if position.members != self.applied.members:
            self.committer.replicated().members_change(self.applied)
        self.applied = position

    def _write_applied(self) -> None:
        self.add_changes()
        self.write()

    def _write_committed(self, commits: Sequence[Commit], before: Position | None) -> None:
        assert isinstance(self.committer, ReplicaCommitter)
        for commit in commits:
            self.committer.release(commit, None if commit.body else before)

    def follow(self) -> Deferred[IReplicatedStream]:
        """Stop leading; the result has exactly the applied entries."""
        last = self._step_down()
        is_exact = not (self._must_reopen or self._closed)
        result: Deferred[Any] = succeed(self) if is_exact else self._home.reopen(self)
        self._end_unknown(last)
        return result

    def sync(self) -> Deferred[int]:
        """Make the written entries durable; the result is the index of the last one."""
        return self.committer.sync_position()

    def replace(self, old: FileStream) -> None:
        """Take the place of a closed stream with the same files."""
        self.observer = old.observer
        self.compress(old._packer.compressed)
        if old.committer.lacks_only_position(self.applied):
            self.applied = old.applied

    # shutdown

    def close(self) -> Deferred[None]:
        """Commit all changes, overwrite erased messages, and close the files. A leader drops what
        is not committed."""
        if self._closed:
            return self._group.idle(self)
        self._checkpoints.stop()
        last = self._step_down()
        closed = self._upkeep.close(self.committer.finish).addBoth(self._end)
        self._end_unknown(last)
        return closed

    def _end(self, result: Failure | None) -> Deferred[Any]:
        self.settle()
        self._closed = True
        return self._group.idle(self).addCallback(lambda _: self._close_files(result))

    def _close_files(self, result: Failure | None) -> Failure | None:
        self.committer.close()
        self.log.close()
        self._group.forget(self, is_deleted=self._packer.deleted)
        return result

    def mark_deleted(self) -> Deferred[None]:
        """Let the next start delete the stream."""
        return self._home.mark_deleted(self.account, self.name, self.log)

    def unmark_deleted(self) -> Deferred[None]:
        """Undo that, or write nothing any more."""
        failure = StoreFailed(f"{self.log.directory} is partly deleted; delete the stream again")
        unmarked = self._home.unmark_deleted(self.log)
        return unmarked.addCallback(lambda is_done: None if is_done else self.break_down(failure))

    def destroy(self) -> Deferred[None]:
        """Delete the stream."""
        self._packer.deleted = True
        return self._home.stay_open_for(self.close().addBoth(self._destroy))

    def free(self) -> None:
        """Give up the memory of a closed stream in steps, and its share of the reserve."""
        self._index.clear()
        self._index.keep()
        for consumer in self._consumers.values():
            consumer.free()
        self._reserve.cover(self.log, None)

    def _destroy(self, _: object) -> Deferred[None]:
        self.free()
        # The stream is in reference cycles, so it stays until a full garbage collection.
        dropped = [*self._consumers.values(), *self._deleted, *self._undo]
        for each in self._consumers, self._changed, self._written, self._deleted, self._undo:
            each.clear()
        self._group.slices.empty(dropped)
        self._packer.remove_upload(self._group.in_thread)
        if self._eraser.segments():
            # The files go anyway, but a journal would stay. One that cannot be removed is logged.
            forgotten = self._group.forget_journal(erase=True)
            return forgotten.addBoth(lambda _: self._home.remove_log(self.log))
        return self._home.remove_log(self.log)


def _cut_unsynced(log: StreamLog, segments: list[Segment]) -> None:
    """Remove the entries whose sync has failed, from the last segments of a log. Their clients get
    errors, but the next start would find them in the page cache. Runs in a thread."""
    disk = log.files.disk
    for segment in reversed(segments):
        size = offset_of(log.synced) if segment.number == segment_of(log.synced) else 0
        with contextlib.suppress(FileNotFoundError), contextlib.closing(OpenFiles(disk)) as files:
            if size:
                disk.truncate(files.descriptor(segment.path), size)
            else:
                disk.remove(segment.path)


def _read_synced(log: StreamLog, segments: list[Segment]) -> Contents:
    """Read the part of a log that is on disk. Runs in a thread."""
    with contextlib.closing(OpenFiles(log.files.disk)) as files:
        return read_log(files, log.directory, log.stream_id, segments, _END)
