"""From the present members of a group to the wanted ones, by one procedure.

1. A replica that is no member, or has no leader, announces itself to the wanted servers. A leader
   that is on none of them invites those announcements.
2. The leader adds it as a learner, if its server is wanted.
3. When it is current, it becomes a voter by joint consensus. The voters that it makes needless, be
   it an earlier replica of its server, become learners in the same change.
4. Those learners are removed. When that is committed, each possible leader knows that their votes
   are not needed any more, and only then may they end.

Two voters of three wanted ones could not do without either. So the last places are filled early,
with learners that are behind or with ids that the caller has reserved, as long as most voters are
current. The replicas of a new group, which lack nothing, skip step 2 together.

A leader that is not wanted hands over first. An announcement may be older than its replica's end,
so it never removes anything: such a learner does not become current, and is removed for that.
"""

from __future__ import annotations

import struct
from collections.abc import Collection, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from pubsub.consensus.frames import MEMBERSHIP, RecordKind
from pubsub.consensus.interfaces import LogFailed, Position, server_of
from pubsub.consensus.library import Command, Condition

if TYPE_CHECKING:
    from twisted.python.failure import Failure

    from pubsub.consensus.group import RaftGroup
    from pubsub.consensus.host import RaftHost
    from pubsub.consensus.interfaces import IRaftLog

#: the sizes of the four lists of :class:`Members`, whose ids follow
_COUNTS: Final = struct.Struct("<4H")
_CHANGE: Final = struct.Struct("<BQ")
#: Raft's kinds of changes
_VOTER: Final = 0
_REMOVE: Final = 1
_LEARNER: Final = 3
#: The ticks between announcements double up to this, which is also how often a leader looks at a
#: group that is not settled, beside all events.
_RETRY_TICKS: Final = 10
#: the ticks that a machine gets to resign
_RESIGN_TICKS: Final = 30 * _RETRY_TICKS
#: An announcement is forgotten when it is not repeated.
_APPLICANT_TICKS: Final = 3 * _RETRY_TICKS
#: the ticks that the first announcement in a new group waits for the others
_GATHER_TICKS: Final = 3
#: The index and the term of the entry with which a founder begins to lead.
FIRST_ENTRY: Final = 2


class Members(NamedTuple):
    """The ids of the replicas of a group.

    :ivar outgoing: during joint consensus, the earlier voters.
    :ivar demoted: those of them that will be learners.
    """

    voters: tuple[int, ...] = ()
    outgoing: tuple[int, ...] = ()
    learners: tuple[int, ...] = ()
    demoted: tuple[int, ...] = ()

    @property
    def replicas(self) -> list[int]:
        """All members, in the order of their ids."""
        return sorted({*self.voters, *self.outgoing, *self.learners})

    def has_vote(self, replica: int) -> bool:
        """Whether a replica can make up for the loss of another. A new one cannot until joint
        consensus has ended: so long, most of the earlier voters are needed."""
        return replica in (self.outgoing or self.voters)

    def can_elect(self, candidate: int, replicas: Collection[int]) -> bool:
        """Whether the candidate is a voter, and the votes of these replicas would elect it."""
        return candidate in (*self.voters, *self.outgoing) and all(
            2 * sum(each in replicas for each in voters) > len(voters)
            for voters in (self.voters, self.outgoing)
            if voters
        )

    def encode(self) -> bytes:
        """Write ``Position.members``, as the engine does."""
        ids = [replica for replicas in self for replica in replicas]
        return _COUNTS.pack(*map(len, self)) + struct.pack(f"<{len(ids)}Q", *ids)


@lru_cache(maxsize=256)
def decode_members(data: bytes) -> Members:
    """Read ``Position.members``.

    :raises ValueError: the bytes are something else.
    """
    if not data:
        return Members()
    try:
        counts = _COUNTS.unpack_from(data)
        ids = iter(struct.unpack(f"<{sum(counts)}Q", data[_COUNTS.size :]))
    except struct.error:
        raise ValueError("the members of a group are unreadable") from None
    return Members(*(tuple(next(ids) for _ in range(count)) for count in counts))


def first_position(founder: int) -> Position:
    """The position of a group whose founder leads, and has proposed nothing. Another machine that
    has the founder's first state can begin there."""
    return Position(FIRST_ENTRY, FIRST_ENTRY, Members((founder,)).encode())


class FollowerProgress(NamedTuple):
    """What a leader knows of another member."""

    #: the last entry that it has confirmed
    match: int
    #: it is in reach, and gets the leader's entries
    is_active: bool
    #: it is in reach, and has what was committed a moment ago
    is_recent: bool
    has_last_change: bool
    #: its server does not have it open
    is_absent: bool
    condition: int

    @property
    def is_current(self) -> bool:
        """Whether it is recent, and applies its entries."""
        return self.is_recent and self.condition < Condition.STALLED


def next_change(
    members: Members,
    leader: int,
    progress: Mapping[int, FollowerProgress],
    wanted: Collection[int],
    applicants: Collection[int],
    away: Collection[int],
    reserved: Mapping[int, int],
) -> list[tuple[int, int]]:
    """The kinds and replicas of the next change, outside joint consensus; none to wait.

    :param away: the members that are out of reach.
    :param reserved: by server, the id that it will take.
    """
    # A replica that has the last change was alive when any other replica of its server was added.
    current = {key for key, each in progress.items() if each.is_current and each.has_last_change}
    current.add(leader)
    served = {server_of(replica) for replica in current}
    for replica in applicants:
        server = server_of(replica)
        rivals = [each for each in members.learners if server_of(each) == server]
        if server in wanted and server not in served and replica not in members.replicas:
            if len(rivals) < 2:
                return [(_LEARNER, replica)]
            if ended := [each for each in rivals if progress[each].is_absent]:
                return [(_REMOVE, ended[0])]

    voters = _next_voters(members, leader, current, wanted)
    behind = [each for each in members.learners if not progress[each].is_absent]
    # An id is reserved beside a voter only if that has ended.
    voters = {reserved.get(server_of(each), each) if each in away else each for each in voters}
    voters = _completed(voters, current, wanted, behind, [*away, *reserved.values()])
    if voters != set(members.voters) and 2 * len(voters & current) > len(voters):
        promoted = [(_VOTER, each) for each in sorted(voters) if each not in members.voters]
        return promoted + [(_LEARNER, each) for each in members.voters if each not in voters]

    for replica in members.learners:
        server = server_of(replica)
        if server not in wanted or server in {server_of(each) for each in current - {replica}}:
            return [(_REMOVE, replica)]
        if reserved.get(server) in members.voters:
            return [(_REMOVE, replica)]
    return []


def _next_voters(
    members: Members, leader: int, current: set[int], wanted: Collection[int]
) -> set[int]:
    by_server = {server_of(each): each for each in members.voters if server_of(each) in wanted}
    for learner in members.learners:
        server = server_of(learner)
        if server in wanted and learner in current and by_server.get(server) not in current:
            by_server[server] = learner
    # A voter that is not wanted stays until another takes its place.
    spare = [each for each in members.voters if server_of(each) not in wanted]
    spare.sort(key=lambda each: (each != leader, each not in current))
    vacant = max(min(len(members.voters), len(wanted)) - len(by_server), 0)
    return {*by_server.values(), *spare[:vacant], leader}


def _completed(
    voters: set[int],
    current: set[int],
    wanted: Collection[int],
    behind: Collection[int],
    away: Collection[int],
) -> set[int]:
    """Give all wanted servers a voter, although some are not current; or change nothing."""
    kept = {each for each in voters if server_of(each) in wanted or each not in away}
    vacant = {*wanted} - {*map(server_of, kept)}
    found = {server_of(each): each for each in (*away, *behind) if server_of(each) in vacant}
    complete = kept | {*found.values()}
    if len(complete) != len(wanted) or 2 * len(complete & current) <= len(complete):
        return voters
    # One more beside an even number needs no larger quorum. Others in reach can catch up first.
    is_free = voters < complete and len(complete) // 2 == len(voters) // 2
    return complete if is_free or all(each in away for each in found.values()) else voters


class _Applicant(NamedTuple):
    """An announcement, and its tick."""

    replica: int
    applied: int
    tick: int


class Membership:
    """One replica's part in the procedure."""

    def __init__(self, host: RaftHost, group: RaftGroup, log: IRaftLog) -> None:
        self._host, self._group, self._log = host, group, log
        #: whether the log has this replica's id durably, and whether it is being synced for that
        self._is_logged, self._is_logging = not group.is_durable, False
        #: Without any, the members stay as they are.
        self.wanted: frozenset[int] = frozenset()
        #: by server: the id that it will take, and its last announcement
        self._reserved: dict[int, int] = {}
        self._applicants: dict[int, _Applicant] = {}
        #: the tick until which a new group waits for all announcements; 0 before the first
        self._gathering = 0
        #: the members that were last seen
        self._known: list[int] = []
        #: the highest index at which a leader has said that this replica is no member
        self._dismissed = 0
        #: the tick of the next announcement, and the ticks to the one after it; 0 while not needed
        self._due = self._interval = 0
        self._invitation_due = 0
        #: the term in which the machine was asked to resign, and the tick until which it may
        self._resigning = 0, 0

    @property
    def is_settled(self) -> bool:
        """Whether the members are the wanted ones, and all of them vote."""
        members = self._group.members
        servers = sorted(map(server_of, members.voters))
        return (
            bool(servers)
            and servers == sorted(self.wanted)
            and not (members.outgoing or members.learners)
            and (self._group.replica in members.voters or self._host.server not in self.wanted)
        )

    def want(self, servers: Collection[int], reserved: Collection[int]) -> None:
        """Set the servers that should have the voters, and the ids that some of them will take."""
        self._reserved = {server_of(each): each for each in reserved if server_of(each) in servers}
        if (wanted := frozenset(servers)) != self.wanted:
            self.wanted, self._interval, self._invitation_due = wanted, 0, 0
            self._host.watch(wanted)

    def receive(self, server: int, kind: int, replica: int, index: int) -> None:
        """Take an announcement, a dismissal or an invitation."""
        group = self._group
        if kind == RecordKind.DISMISSAL:
            if replica == group.replica:
                self._dismissed = max(self._dismissed, index)
        elif kind == RecordKind.INVITATION:
            if self._may_announce():
                self._send(server, RecordKind.ANNOUNCEMENT, group.replica)
        elif replica in group.members.replicas:
            # A replica without a state does not know whom to tell that it is open again.
            if group.is_elected:
                group.wake()
        elif server_of(replica) == server:
            self._applicants[server] = _Applicant(replica, index, self._host.ticks)
            if group.is_elected and self.wanted and server not in self.wanted:
                self._send(server, RecordKind.DISMISSAL, replica)

    def is_dismissed(self, committed: int) -> bool:
        """Both a leader and this server must say so, and nothing later may be known."""
        unwanted = bool(self.wanted) and self._host.server not in self.wanted
        return unwanted and self._dismissed >= max(committed, 1) and not self._group.is_elected

    def review(self) -> None:
        """Announce this replica, or make the leader's next change, if either is due."""
        group = self._group
        known, self._known = self._known, group.members.replicas
        if known != self._known:
            self._host.watch(map(server_of, self._known))
            for replica in known if group.is_elected else ():
                if replica not in self._known:
                    self._send(server_of(replica), RecordKind.DISMISSAL, replica)
        if group.leader and group.replica in self._known:
            self._interval = 0
        else:
            self._announce()
        if group.is_elected and self.wanted:
            self._lead()

    def _may_announce(self) -> bool:
        """An announced id may become a voter at once, so no crash must end it any more."""

        def synced(_: None) -> None:
            self._is_logged = True
            self._group.review_soon()

        def failed(failure: Failure) -> None:
            failure.trap(LogFailed)
            self._is_logging = False
            self._group.remind(_RETRY_TICKS)

        if not (self._is_logged or self._is_logging):
            self._is_logging = True
            self._log.sync().addCallbacks(synced, failed)
        return self._is_logged

    def _announce(self) -> None:
        host, group = self._host, self._group
        # A member is usually in an election, or one of thousands that lack a quorum.
        is_member = group.replica in self._known
        if not (is_member or self._may_announce()):
            return
        if not self._interval:
            self._interval = _RETRY_TICKS if is_member else 1
            self._due = host.ticks + self._interval - 1
        if host.ticks >= self._due:
            for server in sorted({*self.wanted, *map(server_of, self._known)}):
                self._send(server, RecordKind.ANNOUNCEMENT, group.replica)
            self._due = host.ticks + self._interval
            self._interval = min(2 * self._interval, _RETRY_TICKS * (5 if is_member else 1))
        group.remind(self._due - host.ticks)

    def _lead(self) -> None:
        host, group = self._host, self._group
        self._applicants = {
            server: each
            for server, each in self._applicants.items()
            if host.ticks - each.tick < _APPLICANT_TICKS and each.replica not in self._known
            if self._reserved.get(server, each.replica) == each.replica
        }
        if self.is_settled and not (
            self._applicants or {*self._reserved.values()} - {*self._known}
        ):
            return
        group.remind(_RETRY_TICKS)
        members, progress = group.members, group.progress()
        # The engine is ahead while a change is being applied.
        if members.outgoing or sorted([*progress, group.replica]) != self._known:
            return
        is_wanted, is_new = host.server in self.wanted, group.applied.index == FIRST_ENTRY
        if not is_wanted and group.successor(self.wanted):
            self._resign()
            return
        # The first announcements may have come before the founder had opened the group.
        if is_new or not is_wanted:
            self._invite()
        changes = self._first_voters() if is_new and is_wanted else None
        if changes is None:
            applicants = [each.replica for each in self._applicants.values()]
            away = [each for each in self._known if host.silence(server_of(each)) is None]
            changes = next_change(
                members, group.replica, progress, self.wanted, applicants, away, self._reserved
            )
        if changes:
            data = b"".join(_CHANGE.pack(*change) for change in changes)
            host.command(Command.CHANGE, group.handle, group.term, group.applied.index, data=data)

    def _invite(self) -> None:
        ticks = self._host.ticks
        if ticks >= self._invitation_due:
            self._invitation_due = ticks + _RETRY_TICKS // 2
            for server in sorted(self.wanted):
                self._send(server, RecordKind.INVITATION, self._group.replica)
        self._group.remind(self._invitation_due - ticks)

    def _first_voters(self) -> list[tuple[int, int]] | None:
        """The one change that completes a new group; none to wait, ``None`` if there is none."""
        ready = {
            server: each.replica
            for server, each in self._applicants.items()
            if server in self.wanted and each.applied == FIRST_ENTRY
        }
        if not ready:
            return None
        voters = {**self._reserved, **ready}
        if len(voters) + 1 == len(self.wanted) < 2 * (len(ready) + 1):
            return [(_VOTER, each) for each in sorted(voters.values())]
        self._gathering = self._gathering or self._host.ticks + _GATHER_TICKS
        if self._host.ticks >= self._gathering:
            return None
        self._group.remind(self._gathering - self._host.ticks)
        return []

    def _resign(self) -> None:
        """Let the machine end its work first, so that no proposal's outcome becomes unknown."""
        group, ticks = self._group, self._host.ticks
        if self._resigning[0] != group.term:
            self._resigning = group.term, ticks + _RESIGN_TICKS
        if not (group.leads and (group.resign() or ticks < self._resigning[1])):
            group.hand_over(self.wanted)

    def _send(self, server: int, kind: int, replica: int) -> None:
        if server != self._host.server:
            data = MEMBERSHIP.pack(self._group.id, replica, self._group.applied.index)
            self._host.peer(server).send_urgent(kind, data)
