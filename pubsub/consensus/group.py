"""One replica of one group: its proposals, its roles, and the calls to its state machine.

The engine's events only change fields here. The machine is called afterwards, from ``attend``, so
it may call any method of the group, and each of those only queues work for the next turn.

This is one file because each call to the machine depends on the role, the log and the reads.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.consensus.compaction import LogCompaction
from pubsub.consensus.entries import ENTRY_COST, GroupLog
from pubsub.consensus.interfaces import (
    FORKED,
    Follower,
    IGroup,
    IStateMachine,
    LogFailed,
    LoggedEntry,
    NotLeader,
    Position,
    server_of,
)
from pubsub.consensus.library import Command, Condition, Event
from pubsub.consensus.limits import MAX_BODY
from pubsub.consensus.members import FollowerProgress, Members, Membership, decode_members
from pubsub.runtime.slots import Slotted

if TYPE_CHECKING:
    from pubsub.consensus.host import RaftHost

_STATE: Final = struct.Struct("<5Q")
#: replica, and the fields of :class:`FollowerProgress`
_PROGRESS: Final = struct.Struct("<QQ????B")
#: the ticks after which a read, a handover or a call of ``catch_up`` is repeated
_RETRY_TICKS: Final = 3
#: the ticks that the machine on a hung disk has to finish its work before the group hands over
_DRAIN_TICKS: Final = 15
#: the weight of the committed entries that a follower may collect: it applies them in a millisecond
_COLLECTED: Final = 32 << 10

#: what to call when a read may be answered, and when it is refused
_Read = tuple[Callable[[], object], Callable[[], object]]


@implementer(IGroup)
class RaftGroup(metaclass=Slotted):
    """See :class:`~pubsub.consensus.interfaces.IGroup`."""

    _log = Logger()

    def __init__(
        self,
        host: RaftHost,
        entries: GroupLog,
        machine: IStateMachine,
        applied: Position,
        durable: bool,
    ) -> None:
        self._host, self._entries, self._machine = host, entries, machine
        self.id, self.replica, self.is_durable = entries.group, entries.replica, durable
        self.leader, self.leader_changed, self.term = 0, host.clock.seconds(), entries.term
        self.applied = applied
        #: of the present opening in the engine
        self.handle = 0
        self.is_closed = False
        self.membership = Membership(host, self, entries.log)
        self.compaction = LogCompaction(host, self, entries, machine)
        entries.open(host.budget, durable)

        #: ``leads`` lags behind the engine: it is true from ``lead`` to ``follow``, for this term.
        self.leads = False
        self._leading_term = 0
        #: the bodies that were proposed in that term, and are not in the log yet
        self._proposed: deque[bytes] = deque()
        #: Entries up to this index may be applied, and these of them change the members.
        self.committed = 0
        self._changes: dict[int, bytes] = {}
        self._declines = self.is_paused = self.may_lag = False
        #: whether applying waits for the disk
        self._is_fetching = False
        #: The log begins after ``applied``, or the leader's log begins after this one.
        self._is_cut_off = self._is_behind = False
        #: whether the log has durably noted that the machine may get ahead of it
        self._may_restore = False
        #: The reads that share a question to the leader: with its number, and then with
        #: the index that has to be applied. An answer also holds for all earlier questions.
        self._asked: deque[tuple[int, list[_Read]]] = deque()
        self._answered: deque[tuple[int, list[_Read]]] = deque()
        #: The last question, and its turn. An answer to an earlier opening must match none.
        self._question, self._question_turn = host.random.getrandbits(62), 0
        #: whether the last of ``_asked`` waits for the answer to the one before it
        self._is_question_held = False
        #: the result, the server and the last tick of each transfer
        self._transfers: list[tuple[Deferred[bool], int, int]] = []
        #: the tick at which a leader stops waiting for its machine; 0 unless its disk hangs
        self._drain_tick = 0

        self._needs_review = False
        #: the ticks of the next review, the last question for reads, and the last ``catch_up``
        self._reminder = self._read_tick = 0
        self._catch_up_tick = -_RETRY_TICKS
        #: what the machine knows: the leader, the members, and whether they are the wanted ones
        self._shown = 0, applied.members, False
        self._start(applied)

    def _start(self, applied: Position) -> None:
        """Open the replica in the engine, in place of an earlier opening."""
        host, entries = self._host, self._entries
        self._is_cut_off, self._is_behind = applied.index < entries.base, False
        self.applied, self.committed = applied, max(applied.index, entries.base)
        self._may_restore = False
        self._changes.clear()
        entries.drop_bodies()
        self.compaction.drop_holds()
        self._set_restoring(self._is_cut_off or self.is_paused)
        handle = self.handle = host.register(self)
        commit = max(min(entries.commit, entries.last), self.committed)
        base = entries.base, entries.term_at(entries.base)
        state = _STATE.pack(entries.term, entries.vote, *base, host.started)
        host.command(Command.OPEN, handle, self.id, self.replica, commit, self.is_durable, state)
        for index, term, kind, data in entries.entries:
            host.command(Command.LOAD, handle, index, term, 0, kind, data)
        members = b"" if self._is_cut_off else applied.members
        host.command(
            Command.START,
            handle,
            self.committed,
            self.leader,
            self._condition,
            self._is_cut_off,
            members,
        )
        self._set_leader(0, entries.term)

    # What the machine calls

    @property
    def members(self) -> Members:
        """The voters and learners at ``applied``."""
        return decode_members(self.applied.members)

    @property
    def log_range(self) -> tuple[int, int]:
        """The index before the first entry of the log, and that of the last."""
        return self._entries.base, self._entries.last

    @property
    def vote(self) -> int:
        """The replica that it has voted for in this term; 0 for none."""
        return self._entries.vote

    @property
    def last_term(self) -> int:
        """The term of the last entry of the log."""
        return self._entries.term_at(self._entries.last)

    @property
    def is_settled(self) -> bool:
        """Whether the members are the wanted ones, and all of them vote."""
        return self.membership.is_settled

    @property
    def is_current(self) -> bool:
        """Whether it is a voter that has a leader, and all that was committed a moment ago."""
        index = self.committed if self in self._host.collecting else self.applied.index
        return (
            self.leader != 0
            and self._is_applying
            and self.applied.term == self.term
            and self.replica in self.members.voters
            and self.members.has_vote(self.replica)
            and 0 < self._host.status(self)[0] <= index
        )

    def followers(self) -> Sequence[Follower]:
        """Describe the other members."""
        members, progress = self.members, self.progress()
        return [
            Follower(
                replica,
                is_voter=members.has_vote(replica),
                is_current=replica in progress and progress[replica].is_current,
                lag=max(self.committed - progress[replica].match, 0) if replica in progress else 0,
                silence=self._host.silence(server_of(replica)),
            )
            for replica in members.replicas
            if replica != self.replica
        ]

    def want(self, servers: Collection[int], reserved: Collection[int] = ()) -> None:
        """Set the servers that should have the voters."""
        self.membership.want(servers, reserved)
        self.review_soon()

    def propose(self, body: bytes) -> None:
        """Propose an entry."""
        if not self.leads:
            raise NotLeader("this replica does not lead")
        if not 0 < len(body) <= MAX_BODY:
            raise ValueError(f"an entry cannot have {len(body)} bytes")
        self._proposed.append(body)
        may_lag = self.may_lag and self._host.is_busy
        self._host.command(Command.PROPOSE, self.handle, self._leading_term, len(body), 0, may_lag)

    def confirm(self, done: Callable[[], object], refused: Callable[[], object]) -> None:
        """Call ``done`` when all that was committed before the call is applied."""
        # A machine that has yet to be told of its deposition must not read as a follower.
        if not self.leader or (
            self.leads and (self.leader, self.term) != (self.replica, self._leading_term)
        ):
            refused()
        elif self._asked and (self._is_question_held or self._question_turn == self._host.turns):
            # The answer to a question that has left may be older than this call.
            self._asked[-1][1].append((done, refused))
        else:
            # Between near servers, another question in flight costs more time than it saves.
            self._is_question_held = bool(self._asked) and self._host.is_near
            self._question += 1
            self._asked.append((self._question, [(done, refused)]))
            if not self._is_question_held:
                self._request_read_index()

    def read(self) -> Deferred[None]:
        """Like :meth:`confirm`."""
        result: Deferred[None] = Deferred()
        self.confirm(
            lambda: result.callback(None),
            lambda: result.errback(NotLeader("the group has no leader, or a new one")),
        )
        return result

    def transfer(self, server: int = 0) -> Deferred[bool]:
        """Hand the leadership to a current voter."""
        if not self.is_elected or server == self._host.server:
            return succeed(self.is_elected)
        if not self.hand_over([server] if server else ()):
            return succeed(False)
        # The engine waits that long for the entries under way, and again for the successor.
        ticks = 2 * self._host.limits.election + 2
        result: Deferred[bool] = Deferred()
        self._transfers.append((result, server, self._host.ticks + ticks))
        self.review_soon()
        return result

    def decline(self, declines: bool) -> None:
        """Do not lead, or do so again."""
        self._set_condition(declines, self.is_paused)

    def pause(self, paused: bool) -> None:
        """Apply no entries, or go on."""
        self._set_condition(self._declines, paused)

    def request(self, server: int, request: bytes, size: int = 0) -> Deferred[bytes]:
        """Ask the machine of the replica on another server."""
        return self._host.requests.send(self, server, request, size)

    def request_window(self, server: int, size: int) -> int:
        """The number of requests with answers of this size that fill the link to a server."""
        return self._host.requests.window(server, size)

    def unapplied(self) -> Sequence[LoggedEntry]:
        """The entries of the log after ``applied``, committed or not."""
        start = self.applied.index - self._entries.base
        return [*self._entries.entries][start:] if start >= 0 else []

    def load_unapplied(self) -> Deferred[None]:
        """Read their bodies into memory, up to a damaged one."""
        entries = self._entries
        loaded: Deferred[None] = Deferred()

        def load(_: int = 0) -> None:
            # ``body`` reports the damage
            with suppress(LogFailed):
                first = self.applied.index + 1
                if not self.is_closed and (cold := entries.keep(first, entries.last)):
                    entries.fetch(cold, load)
                    return
            loaded.callback(None)

        load()
        return loaded

    def body(self, index: int) -> bytes:
        """The body of an entry that was loaded."""
        try:
            return self._entries.body(index)
        except BlockingIOError:
            raise LogFailed(f"entry {index} was not read") from None

    def keep_log(self, replica: int) -> Position:
        """Keep the entries after ``applied`` for a replica that catches up."""
        self.compaction.keep(replica, self.applied.index)
        return self.applied

    def restored(self, position: Position) -> None:
        """Go on from the machine's new state."""
        if self.is_closed:
            return
        decode_members(position.members)
        entries = self._entries
        if position.index >= entries.base and entries.term_at(position.index) != position.term:
            entries.reset(position.index, position.term)
        self._host.count("restores")
        self._start(position)

    def erase(self) -> Deferred[None]:
        """Sync the machine, and overwrite the applied entries in the log."""
        return self.compaction.erase()

    def close(self, forget: bool = False) -> None:
        """Stop; the machine is not called any more."""
        if not self.is_closed:
            self.is_closed, self.leads = True, False
            self._proposed.clear()
            self.compaction.continue_erasing()
            self._entries.drop_bodies()
            self._set_leader(0, self.term)
            self._host.unregister(self)
            self._entries.log.recovered[self.id] = self._entries.describe()
            transfers, self._transfers = self._transfers, []
            for result, _, _ in transfers:
                self._host.call_soon(result.callback, False)
        logged = self._entries.log.recovered.get(self.id)
        if forget and logged is not None and logged.replica == self.replica:
            self._host.forget(self.id)
            # The group is in reference cycles, so it stays until a full garbage collection.
            self._entries.discard(max(self.applied.index, self._entries.base))

    # What the other parts of the host call

    @property
    def is_elected(self) -> bool:
        """Whether the engine leads, which the machine may not do yet, or not at all."""
        return self.leader == self.replica

    def progress(self) -> dict[int, FollowerProgress]:
        """Empty unless elected."""
        data = self._host.status(self)[1] if self.is_elected else b""
        return {row[0]: FollowerProgress(*row[1:]) for row in _PROGRESS.iter_unpack(data)}

    def successor(self, servers: Collection[int] = ()) -> int:
        """The voter that should lead next, on these servers if any; 0 if none can."""
        voters, wanted = self.members.voters, self.membership.wanted
        ranks = {
            # Equal voters share the groups of a server that hands over all.
            replica: (server_of(replica) in wanted, each.match, self._host.random.random())
            for replica, each in self.progress().items()
            if each.is_current and each.condition == Condition.FIT and replica in voters
            if not servers or server_of(replica) in servers
        }
        return max(ranks, key=ranks.__getitem__, default=0)

    def hand_over(self, servers: Collection[int] = ()) -> bool:
        """Begin a transfer to the :meth:`successor`; tell whether there is one."""
        if successor := self.successor(servers):
            self._host.command(Command.HAND_OVER, self.handle, self.term, successor)
        return bool(successor)

    def resign(self) -> bool:
        """Ask the machine for a transfer, unless one is under way; tell whether that is so."""
        return bool(self._transfers or self._machine.resign())

    def answer(self, replica: int, request: bytes) -> Deferred[bytes]:
        """Pass on the request of another replica."""
        self.compaction.renew(replica)
        return maybeDeferred(self._machine.answer, replica, request)

    def may_collect(self) -> bool:
        """Whether nothing waits for the committed entries, so that more may join them."""
        return (
            self.may_lag
            and self.leader != self.replica
            and self.applied.term == self.term
            and not (self._answered or self._changes or self.is_paused or self._is_cut_off)
            and self._entries.weight(self.applied.index, self.committed) < _COLLECTED
        )

    def takes_entries(self) -> bool:
        """A follower bounds its memory and its log by ignoring appends; the leader then stops."""
        if self._host.budget.is_exceeded and not self._is_applying:
            return self.applied.index == self.committed
        return self.applied.index == self.committed or (
            self._entries.weight(self.applied.index, self.committed) <= self._host.limits.backlog
        )

    def term_at(self, index: int) -> int:
        """The term of an entry; 0 outside the log."""
        return self._entries.term_at(index)

    def bodies(self, first: int, count: int) -> list[bytes] | None:
        """The bodies for an append; None if they are gone.

        :raises BlockingIOError: they have to be fetched.
        """
        entries = self._entries
        if count and first <= entries.base:
            return None
        index = first
        try:
            bodies = []
            for index in range(first, first + count):
                bodies.append(entries.body(index))
        except LogFailed as error:
            self._log.error(
                "Entry {index} of group {group:x} cannot be read from the Raft log: {error}",
                index=index,
                group=self.id,
                error=error,
            )
            if index > self.applied.index:
                self.end(f"the Raft log is damaged: {error}", True)
            else:
                self.compaction.abandon(index)
            return None
        return bodies

    def wake(self) -> None:
        """End the sleep of the group in the engine, and tell it the present condition."""
        self._host.command(Command.CONDITION, self.handle, flag=self._condition)

    def review_soon(self) -> None:
        """Look at roles, members and pending work in the next turn."""
        self._needs_review = True
        self._host.attend_soon(self)

    def remind(self, ticks: int) -> None:
        """Review the group after this many ticks, or earlier."""
        due = self._host.ticks + max(ticks, 1)
        if not self._host.ticks < self._reminder <= due:
            self._reminder = due
            self._host.remind(self, due)

    def end(self, reason: str, forget: bool) -> None:
        """Close the group, and tell the machine why."""
        if self.is_closed:
            return
        if reason:
            self._host.count("failures")
            self._log.error(
                "The replica of group {group:x} has stopped: {reason}", group=self.id, reason=reason
            )
        self.close(forget)
        self._host.call_soon(self._machine.ended, reason)

    # The events of the engine

    def append(self, entry: LoggedEntry, body: bytes | None) -> None:
        """Log an entry, whose body is the next proposal if it is None."""
        if body is None:
            body = self._proposed.popleft()
        entries = self._entries
        entries.append(entry, body)
        most = self._host.limits.entries
        if not entry.index % (most // 4 or 1) and len(entries.entries) > most // 2:
            self.compaction.shrink(entry.index - most // 2)

    def handle_event(self, kind: int, flag: int, a: int, b: int, c: int, data: bytes) -> None:
        """Take one of the events that do not come with each entry."""
        if kind == Event.READ:
            while self._asked and self._asked[0][0] <= a <= self._question:
                self._answered.append((b, self._asked.popleft()[1]))
            if self._is_question_held and len(self._asked) == 1:
                self._request_read_index()
            self._host.attend_soon(self)
        elif kind == Event.STATE:
            self._entries.write_state(a, b, c)
            if self.is_durable:
                self._host.sync_later()
        elif kind == Event.ROLE:
            self._set_leader(a, b)
        elif kind == Event.MEMBERS:
            self._changes[a] = data
        elif kind == Event.FORKED:
            self.end(FORKED, True)
        elif kind == Event.FAULT:
            reason = data.decode(errors="replace")
            self.end(reason if flag else f"Raft has failed: {reason}", bool(flag))
        else:
            self._is_behind = self._is_behind or kind == Event.BEHIND
            self.review_soon()

    def _set_leader(self, leader: int, term: int) -> None:
        if (leader, term) != (self.leader, self.term):
            for reads in self._answered, self._asked:
                while reads:
                    for _, refused in reads.popleft()[1]:
                        self._host.call_soon(refused)
        if leader != self.leader:
            self.leader_changed = self._host.clock.seconds()
            if leader:
                self._host.count("leader_changes")
        self.leader, self.term = leader, term
        self.review_soon()

    # What follows from them

    def attend(self, budget: int) -> int:
        """Call the machine with all that is new; return what is left of the turn's budget."""
        entries, machine = self._entries, self._machine
        while self.applied.index < self.committed and self._is_applying and not self._is_fetching:
            if budget <= 0:
                self._host.attend_soon(self)
                break
            index, term, members = self.applied
            entry = entries.entries[index - entries.base]
            if self.leads and entry.term != self._leading_term:
                self._follow()
                continue
            last = self.committed
            if entry.kind or entry.term != term:
                last, self._needs_review = entry.index, True
                members = self._changes.pop(last, members)
            try:
                bodies, budget = entries.take(entry.index, last, budget)
            except LogFailed as error:
                self.end(f"the Raft log is damaged: {error}", True)
                break
            if not bodies:
                self._is_fetching = True
                entries.fetch(entry.index, self._fetched)
                break
            # The constructor of a named tuple is Python code.
            self.applied = tuple.__new__(Position, (index + len(bodies), entry.term, members))
            machine.apply(self.applied, bodies)
        while self._answered and self._answered[0][0] <= self.applied.index:
            for done, _ in self._answered.popleft()[1]:
                done()
        if self._needs_review:
            self._needs_review = False
            budget -= 2 * ENTRY_COST
            # Each step may call the machine, which may close the group.
            for step in self._review_role, self._review_members, self._review_work:
                if not self.is_closed:
                    step()
        return budget

    def _fetched(self, last: int) -> None:
        self._is_fetching = False
        if self._is_applying:
            try:
                self._entries.keep(self.applied.index + 1, min(last, self.committed))
            except LogFailed as error:
                self.end(f"the Raft log is damaged: {error}", True)
            self._host.attend_soon(self)

    @property
    def _is_applying(self) -> bool:
        return not (self.is_paused or self._is_cut_off or self.is_closed)

    @property
    def _condition(self) -> int:
        if self.is_paused:
            return Condition.STALLED
        return Condition.DECLINING if self._declines else Condition.FIT

    def _set_condition(self, declines: bool, paused: bool) -> None:
        if (declines, paused) != (self._declines, self.is_paused) and not self.is_closed:
            self._declines, self.is_paused = declines, paused
            self._set_restoring(paused or self._is_cut_off or self._may_restore)
            self.wake()
            self.review_soon()

    def _set_restoring(self, restoring: bool) -> None:
        """A machine that is ahead of the log shows that the log has lost entries, and maybe votes,
        unless the log has noted that a state may be fetched."""
        if restoring != self._entries.restoring:
            self._entries.set_restoring(restoring)
            if restoring and self.is_durable:
                self._host.sync_soon()

    def _follow(self) -> None:
        self.leads, self._drain_tick = False, 0
        self._proposed.clear()
        self._machine.follow()

    def _review_role(self) -> None:
        if self.leads and (self.leader, self.term) != (self.replica, self._leading_term):
            self._follow()
        if not self.is_elected:
            return
        if self._condition != Condition.FIT or (self.is_durable and self._host.problem):
            self.hand_over()
            self.remind(_RETRY_TICKS)
        elif not self._gives_way() and not self.leads and self.applied.term == self.term:
            self.leads, self._leading_term = True, self.term
            self._machine.lead()

    def _gives_way(self) -> bool:
        """Hand over if the disk is slow. It helps only if the fit voters are a quorum: otherwise
        the next leader would wait for a slow disk, too.

        :return: whether the machine must not begin to lead. Unless the disk hangs, it has to: it
            may be a successor that has buffered messages.
        """
        host, voters, fit = self._host, self.members.voters, 0
        if host.is_slow and self.is_durable:
            fit = sum(
                each.is_current and each.condition == Condition.FIT and replica in voters
                for replica, each in self.progress().items()
            )
            self.remind(host.limits.election)
        if 2 * fit <= len(voters):
            self._drain_tick = 0
            return False
        self.remind(_RETRY_TICKS)
        self._drain_tick = (self._drain_tick or host.ticks + _DRAIN_TICKS) if host.is_hung else 0
        if host.is_hung and (not self.leads or host.ticks >= self._drain_tick):
            self.hand_over()
        elif self.leads:
            self.resign()
        return host.is_hung

    def _review_members(self) -> None:
        if self.membership.is_dismissed(self.committed):
            self.end("", True)
            return
        self.membership.review()
        shown = self.leader, self.applied.members, self.is_settled
        if shown != self._shown and not self.is_closed:
            self._shown = shown
            self._machine.changed()

    def _review_work(self) -> None:
        if self._asked:
            if self._host.ticks - self._read_tick >= _RETRY_TICKS:
                self._request_read_index()
            self.remind(_RETRY_TICKS)
        if self._transfers:
            self._review_transfers()
        if not self.is_closed:
            self.compaction.review(self._is_applying)
        if (self._is_behind or self._is_cut_off) and not self.is_closed:
            self._catch_up()

    def _request_read_index(self) -> None:
        self._read_tick, self._question_turn = self._host.ticks, self._host.turns
        self._is_question_held = False
        self._host.command(Command.READ, self.handle, self._question)
        if self.leader != self.replica:
            # A leader repeats its heartbeats by itself.
            self.remind(_RETRY_TICKS)

    def _review_transfers(self) -> None:
        succeeded = self.leader != 0 and not self.is_elected
        transfers, self._transfers = self._transfers, []
        for result, server, deadline in transfers:
            if succeeded or self._host.ticks >= deadline:
                hit = succeeded and server in (0, server_of(self.leader))
                self._host.call_soon(result.callback, hit)
            else:
                self._transfers.append((result, server, deadline))
                self.remind(deadline - self._host.ticks)

    def _catch_up(self) -> None:
        if self._is_cut_off:
            self.remind(_RETRY_TICKS)
        if self._host.ticks - self._catch_up_tick < _RETRY_TICKS:
            self._is_behind = False
        elif self._may_restore:
            self._is_behind, self._catch_up_tick = False, self._host.ticks
            self._machine.catch_up()
        else:
            self._set_restoring(True)
            self._entries.log.sync().addBoth(self._restoring_noted, self.handle)

    def _restoring_noted(self, failure: Failure | None, handle: int) -> None:
        # The host reports a failure of the log, and the leader's next heartbeat repeats the try.
        if failure is None and handle == self.handle and self._entries.restoring:
            self._may_restore = True
            self.review_soon()
