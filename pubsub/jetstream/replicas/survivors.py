"""Decides that a group has ended, and which server begins the next one.

A replica ends with its Raft log, which a stream in memory loses with each process. A group that has
lost most of its replicas never has a quorum again, but one whose servers are only out of reach may.
The servers are asked twice, and only equal answers count: then there was a moment at which all of
them were true. The group has ended if

- all its servers answer, and no replica has a quorum of its own members among the living ones; or
- most of its servers answer that their replicas have never had an entry. Such a replica is no
  voter, and only a quorum could make it one.

A leader in memory cannot revert its uncommitted changes, so it has to copy another replica when it
ends. If all others are behind its log, it is *stranded*: the group has a quorum, but no state.

A stream in memory goes on with the most advanced replica. One in files must lose nothing, so it
only goes on with a replica that was part of each quorum; otherwise the operator chooses.

The operator has chosen if the group is *abandoned*: a voter's server was removed, or all lost
voters' servers were restored from snapshots that predate them. Then the stream goes on with the
replica that Raft would elect among the survivors.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

from twisted.internet.defer import Deferred, gatherResults

from pubsub.consensus.entries import body_size
from pubsub.consensus.interfaces import server_of
from pubsub.consensus.members import decode_members
from pubsub.jetstream.replicas.pieces import PieceKind, Standing

if TYPE_CHECKING:
    from pubsub.consensus.interfaces import IGroup, Position
    from pubsub.jetstream.replicas.peers import Peers
    from pubsub.jetstream.replicas.pieces import Piece

__all__ = [
    "Census",
    "has_all_entries",
    "has_ended",
    "is_abandoned",
    "is_stranded",
    "most_advanced",
    "most_current",
    "take_census",
]


class Census(NamedTuple):
    """The answers of the servers of a group.

    :ivar last_indexes: the ends of their logs; 0 for a replica that has never had an entry.
    :ivar last_terms: the terms at those ends, of the replicas whose stores can apply their logs.
    :ivar predating: the servers whose disks are older than their places in the group.
    """

    servers: frozenset[int]
    standings: dict[int, Standing]
    last_indexes: dict[int, int]
    last_terms: Mapping[int, int] = MappingProxyType({})
    predating: frozenset[int] = frozenset()

    @property
    def is_complete(self) -> bool:
        """Whether all servers have answered."""
        return self.standings.keys() == self.servers


def take_census(peers: Peers, servers: Collection[int]) -> Deferred[Census]:
    """Ask all servers that may have a replica."""

    def count(found: list[Piece | None]) -> Census:
        standings, last_indexes, last_terms, predating = {}, {}, {}, set()
        for server, piece in zip(servers, found, strict=True):
            # a malformed answer is like none
            with suppress(ValueError):
                standing = Standing.decode(piece.body if piece else b"")
                decode_members(standing.members)
                standings[server] = standing
                last_indexes[server] = piece.last_index if piece else 0
                if piece and standing.members and not piece.is_doubtful:
                    last_terms[server] = piece.until
                if piece and piece.end:
                    predating.add(server)
        return Census(frozenset(servers), standings, last_indexes, last_terms, frozenset(predating))

    return gatherResults([peers.send(each, PieceKind.STANDING) for each in servers]).addCallback(
        count
    )


def has_ended(earlier: Census, later: Census, *, is_stable: bool) -> bool:
    """Whether the group can never have a quorum again.

    :param later: begun after ``earlier`` was complete.
    :param is_stable: whether each of the servers has had one voter; false while the group is
        founded, scaled or moved, when fewer of them can be a quorum.
    """
    standings = later.standings.values()
    if earlier != later or any(each.leader for each in standings):
        return False
    if not later.is_complete:
        return is_stable and 2 * [*later.last_indexes.values()].count(0) > len(later.servers)
    living = {each.replica for each in standings}
    return not any(
        decode_members(each.members).can_elect(each.replica, living) for each in standings
    )


def is_stranded(census: Census, group: IGroup, former: Position) -> bool:
    """Whether no replica has a state for the log of a former leader, or only one out of reach that
    is not needed, since that leader still has all committed changes.

    :param former: its position before its uncommitted changes.
    """
    base, found = group.log_range[0], census.standings
    if any(each.members and each.applied >= base for each in found.values()):
        return False
    if census.is_complete:
        return True
    # Each quorum has one of these, so the own log has all committed entries.
    behind = {found[server].replica for server, last in census.last_indexes.items() if last < base}
    return decode_members(former.members).can_elect(
        group.replica, {group.replica, *behind}
    ) and not any(
        entry.kind or (body_size(entry) and entry.term != former.term)
        for entry in group.unapplied()
    )


def most_advanced(census: Census) -> int:
    """The server whose replica has the newest state."""
    found = census.standings
    return max(
        found, key=lambda s: (found[s].applied, found[s].last_seq, bool(found[s].replica), s)
    )


def is_abandoned(census: Census, gone: Collection[int]) -> bool:
    """Whether an operator has given up the voters that an ended group lacks.

    :param gone: the servers that were removed.
    """
    standings = census.standings.values()
    known = [decode_members(each.members) for each in standings]
    voters = {voter for members in known for voter in (*members.voters, *members.outgoing)}
    lost = {*map(server_of, voters - {each.replica for each in standings})}
    return bool(lost) and (not lost.isdisjoint(gone) or lost <= census.predating)


def most_current(census: Census, *, may_lose: bool) -> int:
    """The server with the latest log: it has all committed entries that any survivor has. 0 if no
    replica is sound.

    :param may_lose: whether the remains of a leader in memory count, or an incomplete copy.
    """
    terms = census.last_terms
    if may_lose and (newest := most_advanced(census)) not in terms:
        return newest
    return max(terms, key=lambda s: (terms[s], census.last_indexes[s], s), default=0)


def has_all_entries(group: IGroup) -> bool:
    """Whether nothing can have been committed without this replica."""
    members = group.members
    halves = [half for half in (members.voters, members.outgoing) if half]
    is_needed = any(len(half) <= 2 and group.replica in half for half in halves)
    # Voters change only by joint consensus, so one change from a simple configuration keeps the
    # present voters in each quorum. Only the change that leaves joint consensus can end that.
    changes = sum(bool(entry.kind) for entry in group.unapplied())
    return is_needed and changes <= (0 if members.outgoing else 1)
