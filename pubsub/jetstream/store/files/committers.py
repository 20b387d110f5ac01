"""Makes the commits of a stream in files durable: on this disk, or by its group.

A stream has one committer at a time. Each reports to the stream's ``commit_queue``, so a commit
that is under way outlasts a change of the committer.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from twisted.internet.defer import fail, succeed

from pubsub.jetstream.store.files.held import HeldWrites
from pubsub.jetstream.store.interfaces import CommitAbandoned
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.python.failure import Failure

    from pubsub.consensus.interfaces import Position
    from pubsub.jetstream.store.commit_queue import Commit
    from pubsub.jetstream.store.files.commit import GroupCommit
    from pubsub.jetstream.store.files.stream import FileStream

__all__ = ["LocalCommitter", "ReplicaCommitter"]


class LocalCommitter:
    """A commit succeeds when this disk has it. Otherwise its changes are reverted."""

    def __init__(self, stream: FileStream, group: GroupCommit) -> None:
        self._stream = stream
        self._group = group

    def commit(self, commit: Commit) -> None:
        """Begin to make all changes durable."""
        stream = self._stream
        if stream.failure is None:
            stream.add_changes()
            stream.write()
        if stream.failure is not None:
            stream.refused()
            self._group.refuse(stream, commit.number)
        elif stream.log.is_synced:
            stream.commit_queue.skip(commit)
        else:
            self._group.commit(stream, commit.number)

    def flush(self) -> None:
        """Do nothing, as no write is held."""

    def sync(self) -> Deferred[None]:
        """Fires when the files are on disk, even with a sync interval."""
        return succeed(None) if self._stream.log.is_synced else self._group.sync(self._stream)

    def sync_failed(self, failure: StoreFailed) -> None:
        """Return to the state that is on disk."""
        self._stream.reload()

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
        return self._stream.commit().addCallback(lambda _: self.sync())

    def close(self) -> None:
        """Do nothing, as no write is held."""


class ReplicaCommitter(HeldWrites):
    """A commit of the leader succeeds when its entry comes back, and any other when this disk has
    it. No change is ever reverted.

    :param local: takes over when the stream is a single one again, and all is written.
    """

    def __init__(self, stream: FileStream, group: GroupCommit, local: LocalCommitter) -> None:
        stream.log.shorten()
        super().__init__(stream, group)
        stream.log.held = self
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
        return fail(StoreFailed(stream.write_error)) if stream.write_error else self.sync()

    def sync_position(self) -> Deferred[int]:
        """Make the applied entries durable; the result is the index of the last one."""
        if self.is_broken:
            return self.sync().addCallback(lambda _: 0)
        if not self._stream.has_changes:
            self.record_position()
        self.flush()
        index = self.written.index if self.written else 0
        return self._local.sync().addCallback(lambda _: index)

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
        self._stream.committer, self._stream.log.held = self._local, None

    def lacks_only_position(self, recorded: Position | None) -> bool:
        """Whether files with this position have all changes of the applied entries."""
        return self.is_complete and self.written == recorded

    def finish(self) -> Deferred[None]:
        """Write the applied entries, and wait for the disk."""
        stream = self._stream
        if stream.failure is None:
            stream.add_changes()
            stream.write()
            self.record_position()
        self.flush()
        if stream.failure is not None or stream.write_error:
            stream.stop_writing()
            self.close()
        # a sync after a failed one would succeed without the lost data
        return succeed(None) if stream.is_broken else self._local.sync()
