"""Makes the commits of a stream in files durable: on this disk, or by its group.

A stream has one committer at a time. Each reports to the stream's ``commit_queue``, so a commit
that is under way outlasts a change of the committer.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twisted.internet.defer import fail, inlineCallbacks, succeed

from pubsub.jetstream.store.files.disk import is_full, store_failed
from pubsub.jetstream.store.files.held import HeldWrites
from pubsub.jetstream.store.interfaces import CommitAbandoned
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from collections.abc import Generator

    from twisted.internet.defer import Deferred
    from twisted.python.failure import Failure

    from pubsub.consensus.interfaces import Position
    from pubsub.jetstream.store.commit_queue import Commit
    from pubsub.jetstream.store.files.commit import GroupCommit
    from pubsub.jetstream.store.files.pending import Flight
    from pubsub.jetstream.store.files.stream import FileStream

__all__ = ["LocalCommitter", "ReplicaCommitter"]


class LocalCommitter:
    """A commit succeeds when this disk has it. Otherwise its changes are reverted."""

    def __init__(self, stream: FileStream, group: GroupCommit) -> None:
        self._stream = stream
        self._group = group
        #: goes on after a flight
        self.written = stream.written

    def commit(self, commit: Commit) -> None:
        """Begin to make all changes durable."""
        stream, held = self._stream, self._stream.log.held
        if stream.failure is None:
            stream.add_changes()
            stream.write()
        if stream.failure is not None:
            stream.refused()
            self._group.refuse(stream, commit.number)
        elif held.target == held.journaled or (not held.writes and stream.log.is_synced):
            stream.commit_queue.skip(commit)
        else:
            self._group.commit(stream, commit.number)

    def flush(self) -> None:
        """Begin to write what no commit waits for."""
        self._group.write(self._stream)

    def sync(self, place: int | None = None) -> Deferred[None]:
        """Fires when the files are on disk, even with a sync interval."""
        stream = self._stream
        return succeed(None) if stream.log.is_synced else self._group.sync(stream, place)

    def find_space(self, flight: Flight) -> Deferred[bool]:
        """Give a write space from the reserve, if that is meant for it."""
        # a new stream has no use for the rest of a disk
        if not self._stream.log.synced:
            return succeed(False)
        reserve = self._group.reserve
        messages, removal = self._stream.purpose_of(flight)
        return reserve.release(flight.size, reserve.kept_from(messages=messages, removal=removal))

    def write_failed(self, flight: Flight, error: OSError, remains: OSError | None) -> None:
        """Fail the commits of a flight, and all later ones."""
        stream, path = self._stream, flight.segment.path
        if is_full(error) and stream.purpose_of(flight)[0]:
            self._group.reserve.refused(flight.size)
        stream.write_failed(store_failed(f"write {path}", error))
        if remains is not None:
            # recovery might take them for entries
            stream.break_down(store_failed(f"cut {path}", remains))
        self._group.refuse(stream, stream.commit_queue.begun)

    def sync_failed(self, failure: StoreFailed) -> None:
        """Let nobody rely on the stream's state until :meth:`restore` has succeeded."""
        self._stream.is_stale = True
        self._stream.on_stale()

    def restore(self) -> Deferred[None]:
        """Return to the state that is on disk, after a failed sync."""
        return self._stream.reload()

    def sync_position(self) -> Deferred[int]:
        """Fail, as there is no position."""
        return fail(StoreFailed(f"{self._stream.log.directory} is not replicated"))

    def replicated(self) -> ReplicaCommitter:
        """The committer for the stream as a replica."""
        return ReplicaCommitter(self._stream, self._group, self)

    def dissolve(self) -> Deferred[None]:
        """Fires when the files say that the stream is a single one."""
        return self.sync()

    def lacks_only_position(self, recorded: Position | None) -> bool:
        """False, as there is no position."""
        return False

    def finish(self) -> Deferred[None]:
        """Make the last commit, and wait for the disk."""
        return self._stream.commit().addCallbacks(lambda _: self.sync(), self._sync_acknowledged)

    def _sync_acknowledged(self, failure: Failure) -> Deferred[Any]:
        """The last commit has failed, but the syncs of earlier ones may have been deferred."""
        held = self._stream.log.held
        synced = self.sync(held.end) if held.interval and held.end else succeed(None)
        return synced.addBoth(lambda _: failure)

    def close(self) -> None:
        """Do nothing, as no write is held."""


class ReplicaCommitter(HeldWrites):
    """A commit of the leader succeeds when its entry comes back, and any other when this disk has
    it. No change is ever reverted.

    :param local: takes over when the stream is a single one again, and all is written.
    """

    def __init__(self, stream: FileStream, group: GroupCommit, local: LocalCommitter) -> None:
        stream.log.held.shorten()
        super().__init__(stream, group)
        stream.log.held.uncommitted = self
        stream.keep(stream.log.held.target)
        group.write(stream)
        self._local = local

    def commit(self, commit: Commit) -> None:
        """Begin to make all changes durable."""
        stream = self._stream
        proposals, log = stream.proposals, stream.log
        if proposals is None:
            self._commit_here(commit)
        elif stream.failure is not None:
            proposals.is_stopped = True
        else:
            stream.add_changes(commit)
            # what the write adds is about these files only: a step of a checkpoint, the position
            commit.records, commit.segment = log.buffer, log.active.number
            commit.size = len(commit.records)
            if commit.size:
                commit.writes = self.unstamped = []
            stream.write()
            proposals.add(commit)

    def _commit_here(self, commit: Commit) -> None:
        stream = self._stream
        if stream.failure is not None:
            error = CommitAbandoned(str(stream.failure))
            stream.commit_queue.fail(error, commit.number, commit.number)
        elif not stream.group and self.is_empty:
            self._hand_back()
            self._local.commit(commit)
        else:
            stream.add_changes()
            stream.write()
            if self.is_empty and stream.log.is_synced:
                stream.commit_queue.skip(commit)
            else:
                self._end_with_sync()

    def _end_with_sync(self) -> None:
        """Let this disk decide on all commits so far."""
        queue = self._stream.commit_queue
        number = queue.begun

        def failed(failure: Failure) -> None:
            # only a single stream reverts the changes that it could not sync
            is_kept = self._stream.committer is self
            assert failure.value is not None
            queue.fail(CommitAbandoned(str(failure.value)) if is_kept else failure.value, number)

        self.sync().addCallbacks(lambda _: queue.durable(number), failed)

    def written(self) -> None:
        """Go on after a flight."""
        super().written()
        if not self._stream.group and self.is_empty and not self.is_broken:
            self._hand_back()

    def sync_failed(self, failure: StoreFailed) -> None:
        """Write nothing any more, and have the replica repaired."""
        super().sync_failed(failure)
        self._stream.damage_found()

    def write_position(self) -> Deferred[None]:
        """Make all changes durable, with a position that was not reached by an entry."""
        stream = self._stream
        stream.add_changes()
        stream.write()
        self.record_position()
        self.flush()
        if self.is_broken:
            return self.sync()
        end = self._pending.target

        def sync(_: None) -> Deferred[None]:
            if self._pending.end < end or self._pending.is_stalled:
                raise StoreFailed(stream.write_error)
            return self._group.sync(stream, end)

        return self._group.written(stream).addCallback(sync)

    def sync_position(self) -> Deferred[int]:
        """Make the applied entries durable; the result is the index of the last one."""
        if self.is_broken:
            return self.sync().addCallback(lambda _: 0)
        if not self._stream.has_changes:
            self.record_position()
        self.flush()
        return self._group.written(self._stream).addCallback(self._sync_written)

    def _sync_written(self, _: None) -> Deferred[int]:
        index = self.position.index if self.position else 0
        return self._local.sync(self._pending.end).addCallback(lambda _: index)

    def replicated(self) -> ReplicaCommitter:
        """The committer for the stream as a replica."""
        return self

    def dissolve(self) -> Deferred[None]:
        """Write what was proposed; fires when the files say that the stream is a single one."""
        commits = self._stream.commit_queue.commits
        for commit in commits:
            self.release(commit)
        if commits:
            self._end_with_sync()
        written = self.write_position()
        if self.is_empty:
            self._hand_back()
        return written

    def _hand_back(self) -> None:
        self.close()
        self._stream.committer, self._pending.uncommitted = self._local, None

    def lacks_only_position(self, recorded: Position | None) -> bool:
        """Whether files with this position have all changes of the applied entries."""
        return self.is_complete and self.position == recorded

    @inlineCallbacks
    def finish(self) -> Generator[Any, Any]:
        """Write the applied entries, and wait for the disk."""
        stream = self._stream
        if stream.failure is None:
            stream.add_changes()
            stream.write()
            self.record_position()
        self._write_released()
        yield self._group.written(stream)
        if stream.failure is not None or stream.write_error:
            stream.stop_writing()
            self.close()
        # a sync after a failed one would succeed without the lost data
        if not stream.is_broken:
            yield self._local.sync(self._pending.end)
