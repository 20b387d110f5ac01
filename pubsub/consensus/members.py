"""From the present members of a group to the wanted ones, by one procedure.

1. A replica that is no member, or has no leader, announces itself to the wanted servers. A leader
   that is on none of them invites those announcements.
2. The leader adds it as a learner, if its server is wanted.
3. When it is current, it becomes a voter by joint consensus. The voters that it makes needless, be
   it an earlier replica of its server, become learners in the same change.
4. Those learners are removed. When that is committed, each possible leader knows that their votes
   are not needed any more, and only then may they end.

A leader that is not wanted hands over first. An announcement may be older than its replica's end,
so it never removes anything: such a learner does not become current, and is removed for that.
"""

from __future__ import annotations

import struct
from collections.abc import Collection, Mapping
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple

from pubsub.consensus.frames import MEMBERSHIP, RecordKind
from pubsub.consensus.interfaces import server_of
from pubsub.consensus.library import Command, Condition

if TYPE_CHECKING:
    from pubsub.consensus.group import RaftGroup
    from pubsub.consensus.host import RaftHost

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
_RESIGN_TICKS: Final = 3 * _RETRY_TICKS
#: An announcement is forgotten when it is not repeated.
_APPLICANT_TICKS: Final = 3 * _RETRY_TICKS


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
) -> list[tuple[int, int]]:
    """The kinds and replicas of the next change, outside joint consensus; none to wait."""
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
    if voters != set(members.voters) and 2 * len(voters & current) > len(voters):
        promoted = [(_VOTER, each) for each in members.learners if each in voters]
        return promoted + [(_LEARNER, each) for each in members.voters if each not in voters]

    for replica in members.learners:
        server = server_of(replica)
        if server not in wanted or server in {server_of(each) for each in current - {replica}}:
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


class Membership:
    """One replica's part in the procedure."""

    def __init__(self, host: RaftHost, group: RaftGroup) -> None:
        self._host, self._group = host, group
        #: Without any, the members stay as they are.
        self.wanted: frozenset[int] = frozenset()
        #: the last announced replica of each server, and the tick of that
        self._applicants: dict[int, tuple[int, int]] = {}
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

    def want(self, servers: Collection[int]) -> None:
        """Set the servers that should have the voters."""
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
            self._send(server, RecordKind.ANNOUNCEMENT, group.replica)
        elif replica in group.members.replicas:
            # A replica without a state does not know whom to tell that it is open again.
            if group.is_elected:
                group.wake()
        elif server_of(replica) == server:
            self._applicants[server] = replica, self._host.ticks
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

    def _announce(self) -> None:
        host, group = self._host, self._group
        # A member is usually in an election, or one of thousands that lack a quorum.
        is_member = group.replica in self._known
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
            server: (replica, tick)
            for server, (replica, tick) in self._applicants.items()
            if host.ticks - tick < _APPLICANT_TICKS and replica not in self._known
        }
        if self.is_settled and not self._applicants:
            return
        group.remind(_RETRY_TICKS)
        members, progress = group.members, group.progress()
        # The engine is ahead while a change is being applied.
        if members.outgoing or sorted([*progress, group.replica]) != self._known:
            return
        if host.server not in self.wanted:
            if group.successor(self.wanted):
                self._resign()
                return
            if host.ticks >= self._invitation_due:
                self._invitation_due = host.ticks + _RETRY_TICKS // 2
                for server in sorted(self.wanted):
                    self._send(server, RecordKind.INVITATION, group.replica)
            group.remind(self._invitation_due - host.ticks)
        applicants = [replica for replica, _ in self._applicants.values()]
        if changes := next_change(members, group.replica, progress, self.wanted, applicants):
            data = b"".join(_CHANGE.pack(*change) for change in changes)
            host.command(Command.CHANGE, group.handle, group.term, group.applied.index, data=data)

    def _resign(self) -> None:
        """Let the machine end its work first, so that no proposal's outcome becomes unknown."""
        group, ticks = self._group, self._host.ticks
        if self._resigning[0] != group.term:
            self._resigning = group.term, ticks + _RESIGN_TICKS
        if group.leads and ticks < self._resigning[1]:
            group.resign()
        else:
            group.hand_over(self.wanted)

    def _send(self, server: int, kind: int, replica: int) -> None:
        if server != self._host.server:
            data = MEMBERSHIP.pack(self._group.id, replica, self._group.applied.index)
            self._host.peer(server).send_urgent(kind, data)
