"""Chooses the replica to copy from when the leader cannot be that one.

A damaged replica does not lead, so a group whose replicas are all damaged has no leader. Then one
of them rebuilds itself from what all of them have, and the others copy from it afterwards. That
keeps the replicas equal. It is the one with the longest log, which can be elected.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from twisted.internet.defer import gatherResults

from pubsub.jetstream.replicas.peers import Interrupted
from pubsub.jetstream.replicas.pieces import Keep, Piece, PieceKind, State, Supply
from pubsub.steps import awaited

if TYPE_CHECKING:
    from pubsub.jetstream.replicas.peers import Peers
    from pubsub.steps import Steps

__all__ = ["Donor", "choose_donor", "is_outgrown"]

_KEEP = Keep.NEAR_THE_END
#: The part of a store's bytes to which its stream has to shrink before a new copy is of use.
_SHRUNK = 0.9


class Donor(NamedTuple):
    """The server to copy from, its answer to a request for its state, and the servers that complete
    that state if it is damaged."""

    server: int
    answer: Piece
    others: tuple[int, ...] = ()


def choose_donor(peers: Peers, last_seq: int, log_range: tuple[int, int]) -> Steps[Donor]:
    """Find a replica whose state the own Raft log can continue.

    :param last_seq: the last sequence that needs no copying.
    :raises Interrupted: there is none at present.
    """
    base, last_index = log_range
    if peers.leader not in (0, peers.here):
        leader = peers.leader
        answer = yield from awaited(peers.send(leader, PieceKind.STATE, last_seq, _KEEP))
        if answer is None:
            raise Interrupted(f"{peers.name(leader)} does not answer")
        is_sound = answer.outcome == Supply.FOUND and not answer.is_doubtful
        if is_sound and State.decode(answer.body).position.index >= base:
            return Donor(leader, answer)
    if not last_index:
        hint = "" if peers.leader else "; if no server has a copy any more, delete the stream"
        raise Interrupted(f"no leader has added it to the group{hint}")
    servers = peers.servers
    found = yield from awaited(
        gatherResults([peers.send(each, PieceKind.STATE) for each in servers])
    )
    answers = {server: piece for server, piece in zip(servers, found, strict=True) if piece}
    states = {s: State.decode(p.body) for s, p in answers.items() if p.outcome == Supply.FOUND}
    usable = [server for server, state in states.items() if state.position.index >= base]
    # a store that is only behind is brought up to date in place, so it cannot be its own donor
    usable = [s for s in usable if s != peers.here or answers[s].is_doubtful]
    sound = [server for server in usable if not answers[server].is_doubtful]
    if sound:
        server = max(sound, key=lambda each: states[each].position.index)
        return Donor(server, (yield from peers.fetch(server, PieceKind.STATE, last_seq, _KEEP)))
    if 2 * len(answers) <= len(servers) or not usable:
        silent = peers.names(set(servers) - answers.keys())
        if silent:
            raise Interrupted(f"only {silent} may have a usable replica")
        raise Interrupted("no replica has a usable state; see pubsub-admin choose")
    newest = max(state.position.index for state in states.values())
    able = [s for s in states if answers[s].is_doubtful and states[s].log_base <= newest]
    first = max([*able, peers.here], key=lambda s: (s in able, _last_index(answers, s), s))
    if first != peers.here:
        raise Interrupted(f"all replicas are damaged, and {peers.name(first)} is repaired first")
    server = max(
        usable,
        key=lambda s: (not states[s].doubts_consumers, states[s].position.index, s == peers.here),
    )
    answer = yield from peers.fetch(server, PieceKind.STATE, last_seq, _KEEP)
    return Donor(server, answer, tuple(each for each in states if each != server))


def is_outgrown(peers: Peers, index: int, size: int) -> Steps[bool]:
    """Whether a store that cannot write should be deleted and copied again: a quorum of sound
    replicas has all its changes, and has removed messages since. Of two such stores, only one finds
    that the other counts.

    :param index: that of the last entry whose effects it may have.
    """
    servers = [each for each in peers.servers if each != peers.here]
    found = yield from awaited(
        gatherResults([peers.send(each, PieceKind.STATE) for each in servers])
    )
    states = {
        server: State.decode(piece.body)
        for server, piece in zip(servers, found, strict=True)
        if piece and piece.outcome == Supply.FOUND and not piece.is_doubtful
    }
    later = [each for s, each in states.items() if (each.position.index, s) > (index, peers.here)]
    if 2 * len(later) <= len(servers) + 1:
        return False
    return max(later, key=lambda each: each.position.index).size < size * _SHRUNK


def _last_index(answers: dict[int, Piece], server: int) -> int:
    return answers[server].last_index if server in answers else 0
