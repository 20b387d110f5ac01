"""Checks consensus from outside of the engine: what it sends against what the logs have synced."""

from __future__ import annotations

import struct
from collections import defaultdict
from collections.abc import Container, Iterator
from typing import TYPE_CHECKING, Any, NamedTuple
from zlib import crc32

from pubsub.consensus.entries import GroupLog
from pubsub.consensus.frames import RecordKind
from pubsub.consensus.group import RaftGroup
from pubsub.consensus.library import Event
from pubsub.consensus.log import RaftLog
from pubsub.consensus.members import decode_members
from pubsub.consensus.peers import RaftPeer
from tests.simulation.model import require

if TYPE_CHECKING:
    from pubsub.consensus.interfaces import LoggedEntry, LoggedGroup, Position
    from tests.simulation.hooks import Hooks

__all__ = ["PRE_VOTE", "VOTE", "VOTE_RESPONSE", "Quorums", "messages"]

#: before each message of Raft: the group, a kind (notices are from 3 on), a flag, and the size
_ENVELOPE = struct.Struct("<QBBI")
_NOTICE = 3
APPEND_RESPONSE, VOTE, VOTE_RESPONSE, PRE_VOTE = 4, 5, 6, 17


class Message(NamedTuple):
    """The numbers in a ``raftpb.Message``, in the order of their fields."""

    type: int
    to: int
    sender: int
    term: int
    log_term: int
    index: int
    entries: int
    commit: int
    snapshot: int
    reject: int


def _varint(data: bytes, at: int) -> tuple[int, int]:
    value = shift = 0
    while data[at] & 128:
        value, shift, at = value | (data[at] & 127) << shift, shift + 7, at + 1
    return value | data[at] << shift, at + 1


def messages(data: bytes, types: Container[int]) -> Iterator[tuple[int, Message]]:
    """The messages of some types in a record of the engine, with their groups."""
    end = 0
    while end < len(data):
        group, kind, _, size = _ENVELOPE.unpack_from(data, end)
        at, end = end + _ENVELOPE.size, end + _ENVELOPE.size + size
        # the type is the first field
        if kind < _NOTICE and data[at + 1] in types:
            fields = {}
            while at < end:
                tag, (value, at) = data[at], _varint(data, at + 1)
                fields[tag >> 3] = value
                at += value if tag & 7 == 2 else 0
            yield group, Message(*(fields.get(number, 0) for number in range(1, 11)))


class Quorums:
    """The history of all groups.

    :ivar latest: by group, the last position that any replica has applied.
    """

    def __init__(self, hooks: Hooks) -> None:
        self.latest: dict[int, Position] = {}
        self._entries: dict[tuple[int, int], tuple[Position, int]] = {}
        #: by replica, what its log has synced; by group, index and term, who has synced that entry
        self._synced: dict[int, LoggedGroup] = {}
        self._holders: dict[tuple[int, int, int], set[int]] = defaultdict(set)
        self._ids: set[int] = set()
        self._leaders: dict[tuple[int, int], int] = {}
        self._votes: dict[tuple[int, int], int] = {}
        hooks.after(RaftLog, "__init__", self._opened)
        hooks.around(RaftLog, "sync_then", self._sync)
        hooks.before(GroupLog, "begin", self._begun)
        hooks.after(RaftGroup, "__init__", lambda group, *_: self._ids.add(group.replica))
        hooks.before(RaftPeer, "send_urgent", self._sent)
        hooks.before(RaftGroup, "handle_event", self._event)
        hooks.before(RaftGroup, "append", self._appended)

    def _opened(self, log: RaftLog, *_: Any) -> None:
        for found in log.recovered.values():
            before = self._synced.get(found.replica, found)
            is_kept = found.term > before.term or (
                found.term == before.term
                and before.vote in (0, found.vote)
                and _last(found) >= min(_last(before), before.commit)
            )
            require(is_kept, 4, f"the Raft log has {found[:5]} after it had synced {before[:5]}")
        self._note(dict(log.recovered))

    def _sync(self, sync: Any, log: RaftLog, ended: Any) -> None:
        groups = {group: state.logged() for group, state in log._groups.items()}

        def note(failure):
            if failure is None:
                self._note(groups)
            ended(failure)

        sync(log, note)

    def _note(self, groups: dict[int, LoggedGroup]) -> None:
        for group, logged in groups.items():
            self._synced[logged.replica] = logged
            for entry in reversed(logged.entries):
                holders = self._holders[group, entry.index, entry.term]
                if logged.replica in holders:
                    break
                holders.add(logged.replica)

    def _begun(self, log: Any, group: int, replica: int, *_: Any) -> None:
        require(replica not in self._ids, 7, f"replica {replica:x} returns without its log")

    def _sent(self, peer: RaftPeer, kind: int, data: bytes) -> None:
        responses = messages(data, (APPEND_RESPONSE, VOTE_RESPONSE))
        for group, message in responses if kind == RecordKind.MESSAGES else ():
            if message.reject:
                continue
            what = f"replica {message.sender:x} in term {message.term}"
            if message.type == VOTE_RESPONSE:
                first = self._votes.setdefault((message.sender, message.term), message.to)
                require(first == message.to, 4, f"{what} votes for {first:x} and {message.to:x}")
            opened, synced = peer._host.groups.get(group), self._synced.get(message.sender)
            if opened is None or not opened.is_durable:
                continue
            require(synced and synced.term >= message.term, 4, f"{what} has not synced that term")
            assert synced is not None
            if synced.term == message.term and message.type == VOTE_RESPONSE:
                require(synced.vote == message.to, 4, f"{what} has not synced its vote")
            elif synced.term == message.term:
                require(_last(synced) >= message.index, 4, f"{what} has not synced {message.index}")

    def _event(
        self, group: RaftGroup, kind: int, flag: int, leader: int, term: int, *_: Any
    ) -> None:
        if kind == Event.ROLE and leader:
            first = self._leaders.setdefault((group.id, term), leader)
            require(first == leader, 4, f"term {term} has the leaders {first:x} and {leader:x}")

    def _appended(self, group: RaftGroup, entry: LoggedEntry, body: bytes | None) -> None:
        if body is None:
            # Such an entry can give a replica on its way out the longest log, so that none is
            # elected any more. Random faults would hardly ever show that.
            changes = [each.index for each in group._entries.entries if each.kind]
            require(
                max(changes, default=0) <= group.committed,
                8,
                f"entry {entry.index} is proposed behind a change of members",
            )

    def applied(self, group: Any, position: Position, body: bytes | memoryview) -> bool:
        """Check an entry that a replica applies; return whether it is the first to do so."""
        key, entry = (group.id, position.index), (position, crc32(body))
        if key in self._entries:
            first = self._entries[key]
            require(entry == first, 1, f"entry {position.index} is {entry}, but was {first}")
            return False
        self._entries[key] = entry
        self.latest[group.id] = max(position, self.latest.get(group.id, position))
        if body and group.is_durable:
            members = decode_members(position.members)
            holders = self._holders[group.id, position.index, position.term]
            for voters in filter(None, (members.voters, members.outgoing)):
                count = len(holders.intersection(voters))
                text = f"entry {position.index} is applied, and synced on {count} of {len(voters)}"
                require(2 * count > len(voters), 1, text)
        return True


def _last(logged: LoggedGroup) -> int:
    return logged.base[0] + len(logged.entries)
