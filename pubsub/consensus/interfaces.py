"""The contracts of consensus: what a group offers, and what it needs from its surroundings.

A *server* is known by a 32-bit key that its name determines. A *replica* is one member of one
group: the upper half of its id is the key of its server, and the lower half is drawn by that server
when it opens the replica without any state. So an id never returns without its log.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import TYPE_CHECKING, NamedTuple

from zope.interface import Attribute, Interface

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.python.failure import Failure

#: The reason for the end of a replica whose machine has to drop its state before it joins again.
FORKED = (
    "it has committed changes that its group lacks, as the other servers were restored from older "
    "snapshots"
)


class ConsensusError(Exception):
    """The base class of the errors of this package."""


class NotLeader(ConsensusError):
    """This replica does not lead, or not any more. A proposal may be committed all the same."""


class NoAnswer(ConsensusError):
    """Another server has not answered a request in time."""


class NoReplica(NoAnswer):
    """The server that was asked has no replica of the group, neither open nor in its log."""


class LogFailed(ConsensusError):
    """The Raft log cannot be read or written."""


def server_key(name: str) -> int:
    """The key of the server with this name; never 0."""
    return int.from_bytes(hashlib.sha256(name.encode()).digest()[:4], "big") or 1


def server_of(replica: int) -> int:
    """The key of the server that has a replica."""
    return replica >> 32


class Position(NamedTuple):
    """A place in the log of a group.

    :ivar members: the members of the group after that entry, in the engine's encoding. A state
        machine stores them unchanged.
    """

    index: int  # type: ignore[assignment]
    term: int
    members: bytes


class Follower(NamedTuple):
    """Another member of a group. Only the leader knows ``lag`` and ``is_current``."""

    replica: int
    is_voter: bool
    is_current: bool
    #: the number of committed entries that it lacks
    lag: int
    #: seconds since its server was heard; ``None`` if it is not reachable
    silence: float | None


class LoggedEntry(NamedTuple):
    """An entry without its body.

    :ivar kind: the engine's type of entry.
    :ivar data: what the engine knows of it: the size of the body, or a change of members.
    """

    index: int  # type: ignore[assignment]
    term: int
    kind: int
    data: bytes


class LoggedGroup(NamedTuple):
    """What the Raft log has of one replica.

    :ivar base: the index and term of the entry before the first of ``entries``.
    :ivar restoring: whether the state machine may have been replaced by one ahead of the log.
    """

    replica: int
    term: int
    vote: int
    commit: int
    base: tuple[int, int]
    entries: Sequence[LoggedEntry]
    restoring: bool = False


class IRaftLog(Interface):
    """The terms, votes and entries of all groups of a server, in the order of the calls."""

    identity = Attribute("int: a random number that ends when the log is lost or damaged")
    recovered = Attribute(
        "dict[int, LoggedGroup]: the groups that are not open; the host pops those that it opens, "
        "and puts back those that it closes"
    )
    crowded = Attribute(
        "Callable[[Mapping[int, int]], object]: set by the host; called when the log should "
        "shrink, with the index up to which each group should release its entries"
    )

    def add(group: int, replica: int, index: int, term: int) -> None:
        """Begin a replica whose entries follow this one; forget an earlier one of the group."""

    def write_state(group: int, term: int, vote: int, commit: int, restoring: bool = False) -> None:
        """Record these fields of :class:`LoggedGroup`."""

    def append(group: int, entry: LoggedEntry, body: bytes | memoryview) -> None:
        """Add an entry. It replaces the one with its index, and all later ones."""

    def body(group: int, index: int, term: int, wait: bool = True) -> bytes | None:
        """Read the body of an entry; ``None`` if the log does not have that entry.

        :raises BlockingIOError: it is not cached, and the call must not wait.
        :raises LogFailed: it is unreadable or damaged.
        """

    def fetch(group: int, first: int, last: int, then: Callable[[], object]) -> None:
        """Read the bodies of entries in a thread. They are cached while ``then`` runs, unless the
        entries have moved or ended meanwhile."""

    def release(group: int, index: int, term: int) -> None:
        """Forget the entries up to this one, whose effects are durable elsewhere."""

    def reset(group: int, index: int, term: int) -> None:
        """Forget all entries: the next one follows this one. The term and the vote stay."""

    def remove(group: int) -> None:
        """Forget a replica."""

    def erase(group: int | None) -> Deferred[None]:
        """Overwrite the bodies of the forgotten entries of a group, or of all, on the disk."""

    def sync() -> Deferred[None]:
        """Make all earlier calls durable. The Deferreds fire in order, or fail with LogFailed.
        After a full disk, a later call may succeed; after a failed sync, none does."""

    def sync_then(ended: Callable[[Failure | None], object]) -> None:
        """The same without a Deferred. ``ended`` may be called at once."""

    def close() -> Deferred[None]:
        """Sync, and close the files."""


class INetwork(Interface):
    """Carries frames to other servers. They may be lost, repeated or reordered."""

    def send(server: int, frame: bytes) -> None:
        """Send a frame, which the other server passes to :meth:`IHost.received`."""

    def flush() -> None:
        """Follows the frames of a turn, and precedes its sync: they should leave now."""

    def is_receiving(server: int) -> bool:
        """Whether any bytes are arriving on the connection that carries a server's frames."""


class IStateMachine(Interface):
    """What a group replicates. The host calls it, never from within one of its own calls to the
    group."""

    def apply(position: Position, bodies: Sequence[bytes | memoryview]) -> None:
        """Apply the next committed entries, which end at ``position``; also on the leader. The
        first entry of a leader and a change of members come alone, and have an empty body."""

    def lead() -> None:
        """This replica leads, and has applied all entries of earlier leaders."""

    def follow() -> None:
        """This replica leads no longer. The outcome of its uncommitted proposals is unknown."""

    def changed() -> None:
        """The leader or the members are others, or the wanted members are reached."""

    def resign() -> bool:
        """This replica leads, but its server is slow or not wanted: finish what is under way, and
        call :meth:`IGroup.transfer`. The call is repeated until then.

        The group hands over by itself only if the disk hangs, or if an unwanted leader has no
        handover in progress after half a minute. The result tells whether one is.
        """

    def sync() -> Deferred[int]:
        """Make the applied entries durable, so that the log can forget them; the result is the
        index of the last one."""

    def catch_up() -> None:
        """The leader lacks the entries that this replica needs: fetch its state with
        :meth:`IGroup.request`, and call :meth:`IGroup.restored`. Repeated until then."""

    def answer(replica: int, request: bytes) -> Deferred[bytes]:
        """Answer a request of another replica."""

    def ended(reason: str) -> None:
        """The group is closed, as this replica cannot go on. With an empty ``reason``, it is not a
        member any more, nor wanted. Otherwise it may be opened again: after a failure of the engine
        or the machine with its id, and with a new one if its log lacks what it had confirmed."""


class IGroup(Interface):
    """The replica of one group on this server."""

    id = Attribute("int: the same on all servers, and never used for another group")
    replica = Attribute("int: the id of this replica")
    leader = Attribute("int: the id of the leader, 0 if none is known")
    leader_changed = Attribute("float: when ``leader`` changed, in seconds of the clock")
    leads = Attribute("bool: true between the machine's ``lead`` and ``follow``")
    term = Attribute("int: the current term")
    applied = Attribute("Position: the last entry that the machine was given")
    committed = Attribute("int: the last entry that is known to be committed, and is synced here")
    vote = Attribute("int: the replica that it has voted for in this term; 0 for none")
    last_term = Attribute("int: the term of the last entry of the log")
    is_paused = Attribute("bool: as set by ``pause``")
    log_range = Attribute("tuple[int, int]: the index before the log's first entry, and its last")
    members = Attribute("Members: the voters and learners at ``applied``")
    is_current = Attribute("bool: whether it is a voter that has a leader and its commits")
    may_lag = Attribute(
        "bool: set by the machine if busy followers may apply entries a moment late, many at once"
    )
    is_settled = Attribute("bool: whether the members are the wanted ones, and all of them vote")

    def followers() -> Sequence[Follower]:
        """Describe the other members."""

    def want(servers: Collection[int], reserved: Collection[int] = ()) -> None:
        """Set the servers that should have the voters. A replica that is no member asks them to
        add it. The leader adds learners, and exchanges voters when those are current.

        :param reserved: ids that servers will pass to :meth:`IHost.reserve`. They can become voters
            before that.
        """

    def propose(body: bytes) -> None:
        """Propose an entry, which is not empty. While ``leads`` stays true, all proposals reach
        the machine's ``apply`` in their order, and no other bodies do. They wait here during a
        change of members or a transfer.

        :raises NotLeader: ``leads`` is false.
        """

    def confirm(done: Callable[[], object], refused: Callable[[], object]) -> None:
        """Call ``done`` when this replica has applied everything that was committed before the
        call; on followers, too. Call ``refused`` if the leader changes, or at once if there is
        none. The calls of one turn share one question to a quorum."""

    def read() -> Deferred[None]:
        """Like :meth:`confirm`; fails with NotLeader."""

    def successor(servers: Collection[int] = ()) -> int:
        """The voter that should lead next, on these servers if any; 0 if none can."""

    def transfer(server: int = 0) -> Deferred[bool]:
        """Hand the leadership to a current voter, by default the best one; the result tells
        whether that succeeded."""

    def decline(declines: bool) -> None:
        """Vote and store entries, but do not lead; or lead again when elected. A leader hands over
        as soon as a voter is current, and ``leads`` stays true until then."""

    def pause(paused: bool) -> None:
        """Vote and store entries up to a bound, but apply none and decline to lead; or go on."""

    def request(server: int, request: bytes, size: int = 0) -> Deferred[bytes]:
        """Ask the machine of the replica on another server, whatever the roles of both are. It may
        get the request twice. Fails with NoAnswer.

        :param size: the bytes of the answer, roughly, if it is part of a copy. Such requests wait
            until the link has room for their answers.
        """

    def request_window(server: int, size: int) -> int:
        """The number of requests with answers of this size that fill the link to a server, or this
        group's share of it; at least one."""

    def unapplied() -> Sequence[LoggedEntry]:
        """The entries of the log after ``applied``, committed or not."""

    def load_unapplied() -> Deferred[None]:
        """Read their bodies into memory, up to a damaged one."""

    def body(index: int) -> bytes:
        """The body of one of those entries, after :meth:`load_unapplied`.

        :raises LogFailed: it is unreadable or damaged.
        """

    def keep_log(replica: int) -> Position:
        """Keep the entries after ``applied`` for a replica that catches up, for a bounded time
        and size; return ``applied``."""

    def restored(position: Position) -> None:
        """The machine has durably replaced its state by that of this committed position, after
        ``catch_up`` or while paused. The entries after it are applied next. If the log begins
        later, ``catch_up`` is called again."""

    def erase() -> Deferred[None]:
        """Sync the machine, and overwrite the applied entries in the log. Those that a leader
        still has to send follow after the result, within a bounded time."""

    def end(reason: str, forget: bool) -> None:
        """Like :meth:`close`, and call the machine's ``ended`` in a later turn."""

    def close(forget: bool = False) -> None:
        """Stop; the machine is not called any more.

        :param forget: remove the replica from the log, which ends its id.
        """


class IHost(Interface):
    """All groups of one server."""

    server = Attribute("int: the key of this server")
    started = Attribute(
        "int: the time of the start in milliseconds since 1970, which the owner sets. It orders "
        "the terms of servers that are restored from snapshots; nothing else depends on it"
    )
    groups = Attribute("Mapping[int, IGroup]: the open groups by their id")
    problem = Attribute("str | None: why the log cannot be written at present")
    is_near = Attribute("bool: whether the round trips to all servers in reach are short")
    is_slow = Attribute("bool: as set by ``rate_disk``")
    is_hung = Attribute("bool: as set by ``rate_disk``")
    failure = Attribute("str: the first exception after which a group may be stuck; else ``''``")

    def found(
        group: int,
        machine: IStateMachine,
        store: Callable[[Position], Deferred[object]],
        durable: bool = True,
        replica: int = 0,
    ) -> Deferred[IGroup]:
        """Begin a new group whose only voter is this replica, with the machine's present state.

        :param store: makes the machine's first position durable.
        :param replica: its id, if that is drawn already.
        """

    def draw_id(server: int) -> int:
        """A new id for a replica on a server."""

    def reserve(group: int, replica: int, durable: bool = True) -> Deferred[None]:
        """Begin a replica in the log, which :meth:`open` continues; fires when that is durable.

        :param replica: an id that was never opened. Otherwise acknowledged entries can be lost.
        """

    def open(
        group: int, machine: IStateMachine, applied: Position | None, durable: bool = True
    ) -> IGroup:
        """Continue the replica in the log. If the log has none, or lacks entries that the machine
        has applied, begin one with a new id, which joins as a learner. If the log begins after
        ``applied``, the replica keeps its id and votes, and its machine has to catch up.

        :param applied: the position of the machine; ``None`` if it has no state.
        :param durable: false to keep the replica's log in memory.
        """

    def closed_groups() -> Collection[int]:
        """The groups in the log that are not open."""

    def forget(group: int) -> None:
        """Remove a replica that is not open from the log, which ends its id."""

    def received(frame: bytes) -> None:
        """Take a frame of another server."""

    def disconnected(server: int) -> None:
        """The connection to a server has closed: elect other leaders without delay."""

    def silence(server: int) -> float | None:
        """Seconds since a server was heard; ``None`` if it is not reachable."""

    def in_contact_since(server: int) -> float:
        """When a server last came back into reach, on the clock; infinite while it is not."""

    def rate_disk(is_slow: bool, is_hung: bool, hangs: bool) -> None:
        """Take the owner's verdict on the disk.

        :param is_slow: durable replicas leave the leadership to others, if those are a quorum.
        :param is_hung: the slow disk makes no progress, so they do not wait for their machines.
        :param hangs: the machines cannot sync, so followers take only a bounded amount of entries.
        """

    def statistics() -> Mapping[str, int]:
        """Counters for monitoring."""

    def close() -> Deferred[None]:
        """Close all groups, and the log."""
