"""Decides that a group has ended, and which server begins the next one.

A replica ends with its Raft log, which a stream in memory loses with each process. A group that has
lost most of its replicas never has a quorum again, but one whose servers are only out of reach may.
The servers are asked twice, and only equal answers count: then there was a moment at which all of
them were true. The group has ended if

- all its servers answer, and no replica has a quorum of its own members among the living ones; or
- most of its servers answer that their replicas have never had an entry. Such a replica is no
  voter, and only a quorum could make it one.

A stream in memory goes on with the most advanced replica. One in files must lose nothing, so it
only goes on with a replica that was part of each quorum; otherwise the operator chooses.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from twisted.internet.defer import Deferred, gatherResults

from pubsub.consensus.members import decode_members
from pubsub.jetstream.replicas.pieces import PieceKind, Standing

if TYPE_CHECKING:
    from pubsub.consensus.interfaces import IGroup
    from pubsub.jetstream.replicas.peers import Peers
    from pubsub.jetstream.replicas.pieces import Piece

__all__ = ["Census", "has_all_entries", "has_ended", "most_advanced", "take_census"]


class Census(NamedTuple):
    """The answers of the servers of a group.

    :ivar unused: the servers whose replicas have never had an entry.
    """

    servers: frozenset[int]
    standings: dict[int, Standing]
    unused: frozenset[int]

    @property
    def is_complete(self) -> bool:
        """Whether all servers have answered."""
        return self.standings.keys() == self.servers


def take_census(peers: Peers, servers: Collection[int]) -> Deferred[Census]:
    """Ask all servers that may have a replica."""

    def count(found: list[Piece | None]) -> Census:
        standings, unused = {}, set()
        for server, piece in zip(servers, found, strict=True):
            # a malformed answer is like none
            with suppress(ValueError):
                standing = Standing.decode(piece.body if piece else b"")
                decode_members(standing.members)
                standings[server] = standing
                unused |= set() if piece and piece.last_index else {server}
        return Census(frozenset(servers), standings, frozenset(unused))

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
        return is_stable and 2 * len(later.unused) > len(later.servers)
    living = {each.replica for each in standings}
    return not any(
        decode_members(each.members).can_elect(each.replica, living) for each in standings
    )


def most_advanced(census: Census) -> int:
    """The server whose replica has the newest state."""
    found = census.standings
    return max(
        found, key=lambda s: (found[s].applied, found[s].last_seq, bool(found[s].replica), s)
    )


def has_all_entries(group: IGroup) -> bool:
    """Whether nothing can have been committed without this replica."""
    members = group.members
    halves = [half for half in (members.voters, members.outgoing) if half]
    is_needed = any(len(half) <= 2 and group.replica in half for half in halves)
    return is_needed and not any(entry.kind for entry in group.unapplied())
