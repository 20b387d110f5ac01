"""Decides that the group of a stream in memory has ended, and which server begins the next one.

A replica in memory ends with its process. So a group that has lost most of them never has a quorum
again, but one whose servers are only out of reach may. The servers are asked twice, and only equal
answers count: then there was a moment at which all of them were true. The group has ended if

- all its servers answer, and no replica has a quorum of its own members among the living ones; or
- most of its servers answer that their replicas have never had an entry. Such a replica is no
  voter, and only a quorum could make it one.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from twisted.internet.defer import Deferred, gatherResults

from pubsub.consensus.members import decode_members
from pubsub.jetstream.replicas.pieces import Kind, Standing

if TYPE_CHECKING:
    from pubsub.jetstream.replicas.peers import Peers
    from pubsub.jetstream.replicas.pieces import Piece

__all__ = ["Census", "heir_of", "take_census"]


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

    return gatherResults([peers.send(each, Kind.STANDING) for each in servers]).addCallback(count)


def heir_of(earlier: Census, later: Census, *, is_stable: bool) -> int:
    """The server with the most advanced replica if the group has ended; otherwise 0.

    :param later: begun after ``earlier`` was complete.
    :param is_stable: whether each of the servers has had one voter; false while the group is
        founded, scaled or moved, when fewer of them can be a quorum.
    """
    standings = later.standings
    if earlier != later or any(each.leader for each in standings.values()):
        return 0
    if later.is_complete:
        living = {each.replica for each in standings.values()}
        has_ended = not any(
            each.members and decode_members(each.members).can_elect(each.replica, living)
            for each in standings.values()
        )
    else:
        has_ended = is_stable and 2 * len(later.unused) > len(later.servers)
    if not has_ended:
        return 0
    return max(standings, key=lambda s: (standings[s].applied, standings[s].last_seq, s))
