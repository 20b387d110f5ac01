"""What the stores in files and in memory offer to replication.

The store of a stream is in one of three roles:

single
    ``group`` is 0. Commits are local.
leader
    Between :meth:`~IReplicatedStream.lead` and :meth:`~IReplicatedStream.follow`. A commit proposes
    its changes as an entry, and succeeds when that entry comes back.
follower
    Otherwise. It changes by :meth:`~IReplicatedStream.apply`, and by catching up. Commits are
    local: a stream goes on between ``set_position`` and ``lead`` while its group is founded.

Files contain committed changes only. A replica never reverts a change, so no commit of it fails
with ``StoreFailed``.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, TypeAlias

from zope.interface import Attribute, Interface

from pubsub.store_interfaces import IStore, IStreamStore

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.consensus.interfaces import Position
    from pubsub.store_interfaces import StoreFailed

__all__ = [
    "CommitAbandoned",
    "Diverged",
    "Headed",
    "IMarkableStream",
    "IUpgradableStore",
    "IReplicaObserver",
    "IReplicatedStream",
    "IReplicatingStore",
    "NotCached",
]

#: A message with headers: its sequence, time, subject and headers.
Headed: TypeAlias = tuple[int, int, bytes, bytes]


class CommitAbandoned(Exception):
    """A commit has ended without a result: another leader may or may not commit its changes."""


class Diverged(Exception):
    """An entry is malformed, or gives this replica another state than it gave the leader."""


class NotCached(Exception):
    """A read would have to wait. Its data is being fetched.

    :ivar ready: fires when it is worth another attempt, or with the reason why that would fail.
    :ivar is_new: false if the data was on its way already, so that there is nothing to prefetch.
    """

    def __init__(self, ready: Deferred[StoreFailed | None], *, is_new: bool = True) -> None:
        self.ready, self.is_new = ready, is_new


class IReplicaObserver(Interface):
    """Learns what happens in the store of a replica. The calls come from within the store, also
    from its reads: they must not change or close it at once."""

    def headers_applied(messages: Sequence[Headed], added: Sequence[tuple[str, bytes]]) -> None:
        """A follower has stored these messages with headers, from one entry or piece.

        :param added: the names and configurations of its new consumers and records. Those have the
            ids of messages that were never stored, or only within one commit.
        """

    def erased() -> None:
        """An applied entry has erased a message, which the Raft log may still contain."""

    def damaged() -> None:
        """``damage`` was found while the store was open. A leader proposes nothing from now on."""

    def stalled() -> None:
        """``write_error`` has changed."""


class IReplicatedStream(IStreamStore):
    """The store of a stream that can be a replica."""

    group = Attribute("int: the id of its group; 0 if the stream is not replicated")
    applied = Attribute("Position | None: the last applied entry; ``None`` before a first catch-up")
    ahead_until = Attribute(
        "int: the state may contain effects of the entries up to this index. It is exactly that "
        "of ``applied`` when that has reached this index."
    )
    erased_at = Attribute("int: the index of the last entry that has erased a message; 0 if none")
    uncommitted = Attribute("int: the bytes of the commits that wait for their entries")
    is_committed = Attribute("bool: whether it shows nothing but the applied entries")
    damage = Attribute(
        "str: what is lost or cannot be trusted; ``''`` if nothing. A damaged message stays in a "
        "replica until it is reopened, and ``load`` raises ``StoreFailed`` for it."
    )
    write_error = Attribute(
        "str: why applied entries cannot be written; ``''`` if they can. They stay in memory and "
        "are written as soon as possible, so the replica should apply no further ones meanwhile."
    )
    former = Attribute(
        "IReplicatedStream | None: the stream in memory that :meth:`follow` has replaced by this "
        "empty one, until the first piece. It may be the last copy: see :meth:`drop_position`."
    )
    on_removal = Attribute(
        "Callable | None: told the sequences of messages before a follower removes them"
    )
    observer = Attribute("IReplicaObserver | None: set by the owner; reopening keeps it")

    def set_position(group: int, position: Position | None, erased_at: int = 0) -> Deferred[None]:
        """Declare the state, with all changes so far, to be that of a position; not on a leader.
        Fires when that is durable, or fails with ``StoreFailed``.

        :param position: ``None`` for a replica that catches up; after ``create``, call this in the
            same turn.
        :param erased_at: raises the attribute with this name.
        """

    def drop_position() -> Deferred[None]:
        """Become a single stream; the group is closed, and had no other voter. Commits under way
        become local ones. Fires when that is durable, or fails with ``StoreFailed``; then the call
        can be repeated."""

    def lead(propose: Callable[[bytes], object]) -> None:
        """Become the leader: ``commit`` and ``apply`` call ``propose`` with the bodies of entries.

        If it raises ``NotLeader``, the commits wait for :meth:`follow`. A commit without changes
        proposes nothing, and succeeds with the one before it.
        """

    def apply(position: Position, body: bytes | memoryview, *more: bytes | memoryview) -> None:
        """Apply the next committed entries, up to a position whose term and members all of them
        have. A body may be empty. On the leader, the commits in them succeed. A follower writes all
        of them or none, and does not sync. No error of the disk is raised.

        :raises Diverged: also if the first index is not the next one. Nothing of the entries is
            written. Only ``follow``, ``close`` and ``destroy`` may be called after that.
        """

    def follow() -> Deferred[IReplicatedStream]:
        """Stop leading: commits under way fail with :class:`CommitAbandoned`, as on ``close``.

        The result has exactly the applied entries. It is this store, at once, if nothing was
        uncommitted, damaged or diverged. Otherwise this store is closed, and the result is another
        one: read from the files in a thread; or, in memory, empty and with ``applied`` ``None``.
        Its ``applied`` is an earlier one if there was a ``write_error``. Fails with
        ``StoreFailed`` if the files cannot be read.
        """

    def sync() -> Deferred[int]:
        """Make the written entries durable, without waiting for the group; the result is the index
        from which a restart continues. Fails with ``StoreFailed``."""

    # catching up

    def read_messages(seq: int, size: int, end: int | None = None) -> tuple[bytes, int]:
        """Encode the messages from a sequence on, and below ``end``, as a piece of about ``size``
        bytes. The piece ends before a message that is lost or has to be fetched, and when it has
        taken a few milliseconds; it may be empty.

        :return: the piece, and the sequence to continue with; at most ``last_seq + 1``.
        :raises StoreFailed: the first message is lost, or cannot be read.
        """

    def present(number: int) -> bytes:
        """Return a byte for each sequence of a block of the index: 1 if it has a message, else 0;
        ``b""`` if none has."""

    def apply_piece(piece: bytes | memoryview, until: int) -> None:
        """Apply records of another replica to a follower, without a sync: a result of
        :meth:`read_messages`, or any changes that ``records.add_record`` has encoded without a
        salt. Messages up to ``last_seq`` are ignored, and gaps are skipped.

        :param until: the index of an entry that is at least as new as the piece. It raises
            ``ahead_until``, durably with the piece: earlier entries are not compared.
        :raises Diverged: the piece is malformed; see :meth:`apply`.
        """


class IMarkableStream(IStreamStore):
    """A stream whose deletion can become durable while it is still in use."""

    def mark_deleted() -> Deferred[None]:
        """Let the next start delete the stream, which has no uncommitted changes. If this fails
        with ``StoreFailed``, the stream is as before."""

    def unmark_deleted() -> Deferred[None]:
        """Undo that. If the mark stays, no further commit succeeds."""


class IUpgradableStore(IStore):
    """A store that keeps an earlier format until it is known that no rollback needs that."""

    def upgrade() -> None:
        """Take the newest format, which earlier releases refuse, at the latest with the first
        commit. Called before ``recover``.

        :raises StoreFailed: it cannot be written.
        """


class IReplicatingStore(IStore):
    """A store whose streams provide :class:`IReplicatedStream`. The Deferreds may fail with
    ``StoreFailed``."""

    def measure_free() -> Deferred[int]:
        """``free_bytes``, without waiting for the disk in this thread."""

    def create_beside(
        account: str, name: str, config: bytes, created: int, first_seq: int
    ) -> IReplicatedStream:
        """Create a stream that will replace the one with its name. A restart deletes it."""

    def swap(
        old: IReplicatedStream | None, new: IReplicatedStream, keep: bool = True
    ) -> Deferred[IReplicatedStream]:
        """Close both streams, put the old one aside, and open the new one in its place. A crash
        leaves one of them.

        :param old: ``None`` if the stream could not be opened: its files are put aside, too.
        :param new: a result of :meth:`create_beside`.
        :param keep: false to delete the files of ``old``.
        """

    def put_aside(stream: IReplicatedStream) -> Deferred[str]:
        """Close a stream, and move its files to ``lost+found``; the result is their path. A stream
        in memory is deleted, and the result is ``''``."""

    def put_unopened_aside(account: str, name: str) -> Deferred[None]:
        """Move the files of a stream that could not be opened to ``lost+found``, if there are
        any, and stop reporting them."""

    def finish_removals(account: str, name: str) -> Deferred[None]:
        """Fires when no start can find a stream of this name that was destroyed or put aside, even
        if that has failed at first."""

    def open_late(account: str, name: str) -> Deferred[IReplicatedStream | None]:
        """Open a stream that a full disk has kept closed; ``None`` if there is none, or that fails
        again."""

    def reopen(stream: IReplicatedStream) -> Deferred[IReplicatedStream]:
        """Close a stream unless it is closed, and read it again in a thread. A stream in memory is
        the result itself."""
