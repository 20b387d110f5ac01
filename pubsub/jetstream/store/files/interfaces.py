"""The interfaces of a stream in files to the group commit, to the work on its segments, and
to its store."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable

    from twisted.internet.defer import Deferred

    from pubsub.jetstream.store.commit_queue import CommitQueue
    from pubsub.jetstream.store.files.committers import LocalCommitter, ReplicaCommitter
    from pubsub.jetstream.store.files.log import StreamLog
    from pubsub.jetstream.store.interfaces import IReplicatedStream
    from pubsub.store_interfaces import StoreFailed

__all__ = ["Committed", "Containing", "Maintained"]


class Committed(Protocol):
    """The methods of a stream that the group commit calls."""

    log: StreamLog
    commit_queue: CommitQueue
    committer: LocalCommitter | ReplicaCommitter
    #: the place behind the entries of the last commit
    changes_end: int
    failure: StoreFailed | None
    is_broken: bool
    is_stale: bool
    on_reloaded: Callable[[], object]

    def revert(self) -> StoreFailed:
        """Revert the changes that could not be written; return the reason."""

    def settle(self) -> None:
        """The stream has had no commits for a while."""

    def sync_failed(self, failure: StoreFailed) -> None:
        """A sync failed: everything written since the last one may be lost."""


class Maintained(Committed, Protocol):
    """What the work on its segments needs to know about a stream."""

    account: str
    name: str

    @property
    def is_written(self) -> bool:
        """Whether the log has all removals, and the beginning of the active segment."""


class Containing(Protocol):
    """What a stream needs from its store."""

    def stay_open_for(self, work: Deferred[None]) -> Deferred[None]:
        """Do not close before some work has ended; return its result."""

    def mark_deleted(self, account: str, name: str, log: StreamLog) -> Deferred[None]:
        """Let no start open a stream."""

    def unmark_deleted(self, log: StreamLog) -> Deferred[bool]:
        """Undo that; the result is false if the mark stays."""

    def remove_log(self, log: StreamLog) -> Deferred[None]:
        """Delete the files of a log."""

    def reopen(self, stream: IReplicatedStream) -> Deferred[IReplicatedStream]:
        """Close a stream, and read it again."""
