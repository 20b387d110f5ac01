"""All Raft groups of one server, and the turns in which they advance together.

A turn is one call of the engine with all commands and frames since the last one. Its events go to
the log and the other servers first, so that a leader's own sync runs beside those of its followers.
State machines are called last, and within a budget.

This is one file because safety rests on the order of the steps of a turn, from a frame to its sync.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Collection, Iterable, Mapping
from functools import partial
from random import Random
from typing import Any, Final, NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.consensus.budget import EntryBudget
from pubsub.consensus.compaction import SyncSlots
from pubsub.consensus.entries import GroupLog, body_size
from pubsub.consensus.frames import (
    APPEND_HEAD,
    CALL,
    MEMBERSHIP,
    BadFrame,
    Buffer,
    RecordKind,
    decode_frame,
)
from pubsub.consensus.group import RaftGroup
from pubsub.consensus.interfaces import (
    ConsensusError,
    IGroup,
    IHost,
    INetwork,
    IRaftLog,
    IStateMachine,
    LogFailed,
    LoggedEntry,
    Position,
    server_of,
)
from pubsub.consensus.library import RECORD, Command, Event, RaftEngine, Reach
from pubsub.consensus.limits import TICK, HostLimits
from pubsub.consensus.members import Members, decode_members
from pubsub.consensus.memory import MemoryRaftLog
from pubsub.consensus.peers import RaftPeer
from pubsub.consensus.requests import ReplicaRequests
from pubsub.runtime.end_of_turn import EndOfTurnCall
from pubsub.runtime.slots import Slotted

_FLUSH: Final = RECORD.pack(Command.FLUSH, 0, 0, 0, 0, 0, 0)
#: the bytes that state machines get before the reactor has its turn: a few milliseconds
_BUDGET: Final = 4 << 20
#: The turns in a row, when one causes the next. So a proposal from ``apply`` leaves at once.
_TURNS: Final = 3
#: the ticks after which a failed sync is repeated, and what needs none gets one
_SYNC_TICKS: Final = 10
#: Servers that take no part in any group are forgotten after a silence of this many ticks. That is
#: also the least time between two warnings about frames.
_MINUTE: Final = 600
#: about the memory that an entry takes beside its body
_ENTRY_SIZE: Final = 512
#: With so many entries in a tick, followers collect committed entries for so many seconds. Applying
#: ten at once takes about twice the time of one.
_BUSY_ENTRIES: Final = 32
_COLLECTING: Final = 0.2
#: far more than any cluster has
_MAX_PEERS: Final = 1024
_COUNTERS: Final = (
    *("frames_sent", "frames_received", "frames_refused", "bytes_sent", "bytes_received", "gaps"),
    *("entries", "releases", "restores", "leader_changes", "failures"),
)


class _Append(NamedTuple):
    """An append without its bodies; ``term`` is that of its last entry."""

    first: int
    last: int
    term: int
    cost: int
    head: bytes


@implementer(IHost)
class RaftHost(metaclass=Slotted):
    """See :class:`~pubsub.consensus.interfaces.IHost`. The first group loads the engine, and raises
    :class:`~pubsub.consensus.library.EngineUnavailable` if that fails.

    :param server: the key of this server.
    :param random: the source of all ids and jitter. Its seed must differ at each start.
    """

    _log = Logger()

    def __init__(
        self,
        server: int,
        log: IRaftLog,
        network: INetwork,
        clock: IReactorTime,
        random: Random,
        limits: HostLimits | None = None,
    ) -> None:
        self.server, self.clock, self.random = server, clock, random
        self.limits = limits or HostLimits()
        self.started = 0
        self._network, self._disk_log = network, log
        self._memory_log = MemoryRaftLog(log.identity)
        log.crowded = self._crowded
        self.engine: RaftEngine | None = None
        self.groups: dict[int, RaftGroup] = {}
        self.problem: str | None = None
        self.failure = ""
        self.is_slow = self.is_hung = self.is_near = False
        self.ticks = self.turns = 0
        self.requests = ReplicaRequests(self)
        self.sync_slots = SyncSlots()
        self.budget = EntryBudget(self.groups, self.limits.memory)
        self._handles: dict[int, RaftGroup] = {}
        self._last_handle = 0
        self._peers: dict[int, RaftPeer] = {}
        #: The appends for each server that wait for the disk. The engine's credit bounds them.
        self._unread: dict[tuple[RaftGroup, int], deque[_Append]] = {}
        self._counts = Counter(dict.fromkeys(_COUNTERS, 0))
        self._warned = -_MINUTE
        self._is_closed = self._is_turning = self._is_idle = False
        #: whether a state machine was called since the end of the last sync
        self._has_called = False

        # The work for the next turn. Dictionaries are sets that keep their order.
        self._commands: list[Buffer] = []
        self._frames: list[bytes] = []
        self.sending: dict[RaftPeer, None] = {}
        self._attending: dict[RaftGroup, None] = {}
        #: the groups that collect entries, with the time at which each one has to apply them
        self.collecting: dict[RaftGroup, float] = {}
        #: whether the last tick had many entries, and the count of all entries at its end
        self.is_busy, self._entries_before = False, 0
        self._calls: deque[tuple[Callable[..., object], tuple[Any, ...]]] = deque()
        self._reminders: dict[int, list[RaftGroup]] = {}
        self._turn_call = EndOfTurnCall(clock, self._run)
        self._tick_call: IDelayedCall | None = None
        self._later_call: IDelayedCall | None = None

        #: the engine's number of the last sync that it has asked for, and whether one is to start
        self._sync_number = 0
        self._must_sync = False
        #: the tick at which one starts in any case; 0 for never
        self._sync_tick = 0
        #: the bytes of all entries given to the disk's log, and of those that are synced
        self._written = self._synced = 0
        #: the latter when the syncs of the machines began to hang; ``None`` unless they do
        self._hung: int | None = None

    # IHost

    def found(
        self,
        group: int,
        machine: IStateMachine,
        store: Callable[[Position], Deferred[object]],
        durable: bool = True,
        replica: int = 0,
    ) -> Deferred[IGroup]:
        """Begin a new group whose only voter is this replica."""

        async def found() -> IGroup:
            log = self._prepare(group, durable)
            entries = GroupLog.begin(log, group, replica or self.draw_id(self.server), 1, 1)
            log.recovered[group] = entries.describe()
            position = Position(1, 1, Members((entries.replica,)).encode())
            # A machine with a position whose log is missing could never get a leader.
            await log.sync()
            await store(position)
            return self.open(group, machine, position, durable)

        return Deferred.fromCoroutine(found())

    def open(
        self, group: int, machine: IStateMachine, applied: Position | None, durable: bool = True
    ) -> RaftGroup:
        """Continue the replica in the log, or begin one that joins."""
        log = self._prepare(group, durable)
        index, term, members = applied = applied or Position(0, 0, b"")
        decode_members(members)
        logged = log.recovered.pop(group, None)
        entries = None if logged is None else GroupLog(log, group, logged)
        if entries is not None and server_of(entries.replica) != self.server:
            entries = None
        elif entries is not None and index >= entries.base and entries.term_at(index) != term:
            if entries.restoring:
                entries.reset(index, term)
            else:
                self._log.warn(
                    "The Raft log of group {group:x} lacks entry {index}, which was applied. The "
                    "replica will rejoin as a new member",
                    group=group,
                    index=index,
                )
                entries = None
        if entries is None:
            entries = GroupLog.begin(log, group, self.draw_id(self.server), index, term)
        opened = self.groups[group] = RaftGroup(self, entries, machine, applied, durable)
        return opened

    def reserve(self, group: int, replica: int, durable: bool = True) -> Deferred[None]:
        """Begin a replica in the log, without opening it."""
        log = self._prepare(group, durable)
        log.recovered[group] = GroupLog.begin(log, group, replica, 0, 0).describe()
        return log.sync()

    def closed_groups(self) -> Collection[int]:
        """The groups in the log that are not open."""
        return [*self._disk_log.recovered, *self._memory_log.recovered]

    def forget(self, group: int) -> None:
        """Remove a replica that is not open from the log."""
        for log in self._disk_log, self._memory_log:
            if log.recovered.pop(group, None) is not None and not self._is_closed:
                log.remove(group)
                self._erase(log, group)

    def received(self, frame: bytes) -> None:
        """Take a frame of another server. All that arrive together share a turn."""
        if self.engine is not None and not self._is_closed:
            self._frames.append(frame)
            self.schedule()

    def disconnected(self, server: int) -> None:
        """The connection to a server has closed."""
        if self._frames:
            # after its last frames, which would bring the server back in reach
            self.call_soon(self._lose, server)
        else:
            self._lose(server)

    def _lose(self, server: int) -> None:
        if (peer := self._peers.get(server)) is not None:
            peer.lose(Reach.CLOSED)

    def silence(self, server: int) -> float | None:
        """Seconds since a server was heard; ``None`` if it is not reachable."""
        if server == self.server:
            return 0.0
        peer = self._peers.get(server)
        if peer is None or peer.reach != Reach.REACHABLE or peer.last_time is None:
            return None
        return max(self.clock.seconds() - peer.last_time, 0.0)

    def in_contact_since(self, server: int) -> float:
        """When a server last came back into reach, on the clock; infinite while it is not."""
        peer = self._peers.get(server)
        return peer.in_contact_since if peer is not None else 0.0

    def rate_disk(self, is_slow: bool, is_hung: bool, hangs: bool) -> None:
        """Take the owner's verdict on the disk."""
        self.is_hung = is_hung
        if not hangs or self._hung is None:
            self._hung = self._synced if hangs else None
        if is_slow != self.is_slow:
            self.is_slow = is_slow
            self.command(Command.SLOW, flag=is_slow)
            self._review_leaders()

    def statistics(self) -> Mapping[str, int]:
        """Counters since the start, and four present amounts."""
        return {
            **self._counts,
            "groups": len(self.groups),
            "leaderships": sum(group.leads for group in self.groups.values()),
            "unsynced_bytes": self._written - self._synced,
            "queued_bytes": sum(peer.queued for peer in self._peers.values()),
        }

    def close(self) -> Deferred[None]:
        """Close all groups, and the log."""
        for group in list(self.groups.values()):
            group.close()
        # The other servers learn that the groups are gone, and elect at once.
        self._run()
        self._is_closed = True
        self._turn_call.cancel()
        for call in self._tick_call, self._later_call:
            if call is not None and call.active():
                call.cancel()
        for peer in list(self._peers.values()):
            self.requests.abandon(peer)
        self._make_calls()
        if self.engine is not None:
            self.engine.close()
        self._memory_log.close()
        return self._disk_log.close()

    def _prepare(self, group: int, durable: bool) -> IRaftLog:
        if self._is_closed or group in self.groups:
            raise ConsensusError(f"group {group:x} is open already, or the host is closed")
        if self.engine is None:
            self.engine = RaftEngine(self.random.getrandbits(64), self.limits.election)
            self._tick_call = self.clock.callLater(TICK, self._tick)
            # A crash may have come between the release of entries and their erasure.
            self._erase(self._disk_log, None)
        return self._disk_log if durable else self._memory_log

    def _erase(self, log: IRaftLog, group: int | None) -> None:
        """A replica that is gone would not learn that a message in its entries is to be erased.
        The log reports its own failures, and the next start tries again."""
        log.erase(group).addErrback(lambda failure: failure.trap(LogFailed) and None)

    def draw_id(self, server: int) -> int:
        """A new id for a replica on a server."""
        # Raft reserves the two highest numbers.
        return server << 32 | self.random.randrange(1, (1 << 32) - 2)

    # What groups and peers call

    def register(self, group: RaftGroup) -> int:
        """Give a group a new handle; the events for its earlier one are dropped."""
        self._handles.pop(group.handle, None)
        self._last_handle += 1
        self._handles[self._last_handle] = group
        return self._last_handle

    def unregister(self, group: RaftGroup) -> None:
        """Remove a group that has closed."""
        del self.groups[group.id], self._handles[group.handle]
        self.command(Command.CLOSE, group.handle)

    def command(
        self,
        kind: int,
        handle: int = 0,
        a: int = 0,
        b: int = 0,
        c: int = 0,
        flag: int = 0,
        data: Buffer = b"",
    ) -> None:
        """Queue a command for the engine."""
        self._commands += RECORD.pack(kind, flag, len(data), handle, a, b, c), data
        if not self._is_turning:
            self.schedule()

    def status(self, group: RaftGroup) -> tuple[int, bytes]:
        """The number and the data of ``Event.STATUS``, at once."""
        assert self.engine is not None
        event = self.engine.call(RECORD.pack(Command.STATUS, 0, 0, group.handle, 0, 0, 0))
        if not event:
            return 0, b""
        _, _, size, _, commit, _, _ = RECORD.unpack_from(event)
        return commit, event[RECORD.size : RECORD.size + size]

    def peer(self, server: int) -> RaftPeer:
        """The link to a server, which is made when it is first needed."""
        peer = self._peers.get(server)
        if peer is None:
            peer = self._peers[server] = RaftPeer(self, server)
            # The engine may remember a server that was forgotten here.
            self.report(peer)
        return peer

    def watch(self, servers: Iterable[int]) -> None:
        """Exchange heartbeats with these servers."""
        for server in sorted(servers):
            if server != self.server:
                self.peer(server)

    def report(self, peer: RaftPeer) -> None:
        """The reach of a server has changed, or frames from it were lost."""
        self.command(Command.SERVER, 0, peer.server, flag=peer.reach)
        if peer.reach != Reach.REACHABLE:
            self.call_soon(self.requests.abandon, peer)

    def send_frame(self, server: int, frame: bytes) -> None:
        """Pass a frame to the network."""
        self._counts["frames_sent"] += 1
        self._counts["bytes_sent"] += len(frame)
        self._network.send(server, frame)

    def is_receiving(self, server: int) -> bool:
        """See :meth:`INetwork.is_receiving`."""
        return self._network.is_receiving(server)

    def count(self, name: str) -> None:
        """Add one to a counter of :meth:`statistics`."""
        self._counts[name] += 1

    def attend_soon(self, group: RaftGroup) -> None:
        """Let a group call its machine in the next turn."""
        self._attending[group] = None
        self.schedule()

    def call_soon(self, function: Callable[..., object], *arguments: Any) -> None:
        """Call what may reach a state machine, when the events of a turn are handled."""
        self._calls.append((function, arguments))
        self.schedule()

    def remind(self, group: RaftGroup, tick: int) -> None:
        """Review a group at this tick."""
        self._reminders.setdefault(tick, []).append(group)

    def sync_soon(self) -> None:
        """Sync the log in the next turn."""
        self._must_sync = True
        self.schedule()

    def sync_later(self) -> None:
        """Nothing waits for what was written, but it should not stay in memory for good."""
        self._sync_tick = self._sync_tick or self.ticks + _SYNC_TICKS

    def schedule(self) -> None:
        """Have a turn soon."""
        if not self._is_turning and not self._is_closed:
            self._turn_call.plan()

    # Turns

    def _run(self, kind: int = 0, a: int = 0, budget: int = _BUDGET) -> None:
        """Have a turn now, with one more command; or after the turn that is running."""
        if kind:
            self._commands.append(RECORD.pack(kind, 0, 0, 0, a, 0, 0))
        if self._is_turning or self._is_closed:
            return
        self._is_turning = True
        try:
            for _ in range(_TURNS):
                budget = self._turn(budget)
                has_input = self._commands or self._frames or self._must_sync
                has_work = has_input or self._attending or self.sending or self._calls
                if not has_work or self._is_closed:
                    return
        except Exception as error:  # noqa: BLE001 - the other groups go on
            self._fail("A turn of the Raft groups has failed", error)
        finally:
            self._is_turning = False
        self.schedule()

    def _turn(self, budget: int) -> int:
        # Frames come after all other commands, so none reaches an opening that is about to end.
        sources: list[memoryview] = []
        if self._frames:
            frames, self._frames = self._frames, []
            for frame in frames:
                try:
                    self._receive(frame, sources)
                except BadFrame as error:
                    self._refuse(str(error))
        if self._commands and self.engine is not None:
            commands, self._commands = self._commands, []
            commands.append(_FLUSH)
            self.turns += 1
            self._is_idle = False
            self._handle(self.engine.call(b"".join(commands)), sources)
        if self.sending:
            sending, self.sending = self.sending, {}
            for peer in sending:
                peer.flush()
            self._network.flush()
        if self._must_sync:
            self._sync()
        if self._calls:
            self._make_calls()
        attending, collecting = self._attending, self.collecting
        for group, due in collecting.items():
            if self.is_busy and due > self.clock.seconds():
                break
            attending[group] = None
        while attending and budget > 0:
            group = next(iter(attending))
            del attending[group]
            collecting.pop(group, None)
            self._has_called = True
            try:
                budget = group.attend(budget)
            except Exception as error:  # noqa: BLE001 - the other groups go on
                self._log.failure("The state machine of group {group:x} has failed", group=group.id)
                group.end(f"its state machine has failed: {error!r}", False)
        return budget

    def _make_calls(self) -> None:
        self._has_called = True
        while self._calls:
            function, arguments = self._calls.popleft()
            try:
                function(*arguments)
            except Exception as error:  # noqa: BLE001 - the other groups go on
                self._fail("A call to a state machine has failed", error)

    def _fail(self, text: str, error: Exception) -> None:
        """Report an exception that ends no group, although one may have missed an event."""
        self._log.failure(text)
        self.failure = self.failure or f"{text} with {error!r}; restart this server"

    def _receive(self, frame: bytes, sources: list[memoryview]) -> None:
        """Turn a frame into commands, and note where the bodies of its entries are."""
        (sender, receiver, deaf, position, confirmed), data = decode_frame(frame)
        if receiver != self.server or sender in (0, self.server):
            raise BadFrame("a frame is for another server, or two servers have the same name")
        if (peer := self._peers.get(sender)) is None:
            if len(self._peers) >= _MAX_PEERS:
                raise BadFrame("frames come from too many servers")
            peer = self.peer(sender)
        self._counts["frames_received"] += 1
        self._counts["bytes_received"] += len(frame)
        for kind, record in peer.receive(deaf, position, confirmed, data):
            if kind == RecordKind.MESSAGES:
                if record:
                    self.command(Command.MESSAGES, 0, sender, data=record)
            elif kind == RecordKind.APPEND and len(record) >= APPEND_HEAD.size:
                group_id, size = APPEND_HEAD.unpack_from(record)
                group = self.groups.get(group_id)
                if group is None or self._takes_entries(group):
                    head, bodies = (
                        record[: APPEND_HEAD.size + size],
                        record[APPEND_HEAD.size + size :],
                    )
                    sources.append(bodies)
                    self.command(Command.APPEND, 0, sender, len(sources), len(bodies), data=head)
            elif RecordKind.REQUEST <= kind <= RecordKind.REFUSAL and len(record) >= CALL.size:
                self.call_soon(self.requests.receive, peer, kind, record)
            elif RecordKind.ANNOUNCEMENT <= kind <= RecordKind.INVITATION and (
                len(record) == MEMBERSHIP.size
            ):
                group_id, replica, index = MEMBERSHIP.unpack(record)
                if (group := self.groups.get(group_id)) is not None:
                    group.membership.receive(sender, kind, replica, index)
                    group.review_soon()
            else:
                raise BadFrame(f"a record of kind {kind} has {len(record)} bytes")

    def _takes_entries(self, group: RaftGroup) -> bool:
        # The log cannot shrink while the machines cannot sync.
        synced = self._synced if self._hung is None else self._hung
        if group.is_durable and (
            self.problem is not None or self._written - synced > self.limits.unsynced
        ):
            return False
        # A group that collects entries has only a small backlog.
        return group in self.collecting or group.takes_entries()

    def _refuse(self, reason: str) -> None:
        self._counts["frames_refused"] += 1
        if self.ticks - self._warned >= _MINUTE:
            self._warned = self.ticks
            self._log.warn("Replication ignores bad input: {reason}", reason=reason)

    def _handle(self, events: bytes, sources: list[memoryview]) -> None:
        handles, unpack, end, total = self._handles, RECORD.unpack_from, 0, len(events)
        while end < total:
            kind, flag, size, handle, a, b, c = unpack(events, end)
            end += RECORD.size + size
            data = events[end - size : end]
            if not handle:
                self._handle_own(kind, a, data)
            elif (group := handles.get(handle)) is not None:
                try:
                    if kind == Event.ENTRY:
                        # The constructor of a named tuple is Python code.
                        entry = tuple.__new__(LoggedEntry, (a, b, flag, data))
                        self._append(group, entry, c, sources)
                    elif kind == Event.COMMITTED:
                        self._commit(group, a)
                    elif kind == Event.APPEND:
                        self._send_append(group, a, b, c, data)
                    else:
                        group.handle_event(kind, flag, a, b, c, data)
                except Exception as error:  # noqa: BLE001 - the other groups go on
                    # The engine must not confirm what has not reached the log. For a log in
                    # memory it has done so already, which ends the id.
                    self._log.failure("An event of group {group:x} has failed", group=group.id)
                    group.end(f"an event has failed: {error!r}", not group.is_durable)
            elif kind == Event.APPEND:
                self.peer(a >> 32).refund(c)

    def _commit(self, group: RaftGroup, index: int) -> None:
        group.committed = index
        if not (self.is_busy and group.may_collect()):
            self._attending[group] = None
            self.collecting.pop(group, None)
        elif group not in self.collecting:
            self.collecting[group] = self.clock.seconds() + _COLLECTING

    def _handle_own(self, kind: int, number: int, data: bytes) -> None:
        if kind == Event.MESSAGES:
            self.peer(number).send_urgent(RecordKind.MESSAGES, data)
        elif kind == Event.SYNC:
            self._sync_number, self._must_sync = number, True
        elif kind == Event.IDLE:
            self._is_idle = True
        elif kind == Event.LATER:
            self._later_call = self.clock.callLater(number / 1000, self._run, Command.LATER)
        else:
            self._refuse(data.decode(errors="replace"))

    def _append(
        self, group: RaftGroup, entry: LoggedEntry, place: int, sources: list[memoryview]
    ) -> None:
        size, start = body_size(entry), place & 0xFFFFFFFF
        if size and not place:
            group.append(entry, None)
        else:
            body = bytes(sources[(place >> 32) - 1][start : start + size]) if size else b""
            group.append(entry, body)
        self._counts["entries"] += 1
        if group.is_durable:
            self._written += size + _ENTRY_SIZE

    def _send_append(self, group: RaftGroup, to: int, first: int, cost: int, head: bytes) -> None:
        server, count = to >> 32, to & 0xFFFFFFFF
        waiting = self._unread.get((group, server))
        if waiting is None:
            try:
                bodies = group.bodies(first, count)
            except BlockingIOError:
                waiting = self._unread[group, server] = deque()
                self.call_soon(self._send_unread, group, server)
            else:
                if bodies is None:
                    self.peer(server).refund(cost)
                else:
                    self.peer(server).send(RecordKind.APPEND, (head, *bodies), cost, group.id)
                return
        waiting.append(
            _Append(first, first + count - 1, group.term_at(first + count - 1), cost, head)
        )

    def _send_unread(self, group: RaftGroup, server: int) -> None:
        """Send the appends that wait for the disk, in order. To Raft, the network delays them."""
        waiting, peer = self._unread[group, server], self.peer(server)
        self.schedule()
        while waiting:
            first, last, term, cost, head = waiting[0]
            # Entries are the same as long as the last one has its term.
            is_same = not group.is_closed and group.term_at(last) == term
            try:
                bodies = group.bodies(first, last + 1 - first) if is_same else None
            except BlockingIOError:
                for each in waiting:
                    if each.first == last + 1:
                        last = each.last
                self._disk_log.fetch(
                    group.id, first, last, partial(self._send_unread, group, server)
                )
                return
            waiting.popleft()
            if bodies is None:
                peer.refund(cost)
            else:
                peer.send(RecordKind.APPEND, (head, *bodies), cost, group.id)
        del self._unread[group, server]

    # The log

    def _sync(self) -> None:
        self._must_sync, self._sync_tick = False, 0
        self._disk_log.sync_then(partial(self._sync_ended, self._sync_number, self._written))

    def _sync_ended(self, number: int, written: int, result: Failure | None) -> None:
        if self._is_closed:
            return
        if result is not None:
            self._set_problem(result.getErrorMessage() or "the Raft log has failed")
            self.sync_later()
            return
        self._synced = written
        if self.problem is not None:
            self._set_problem(None)
        # The log begins its next write when this returns, and that should not wait for machines.
        self._has_called = False
        self._run(Command.SYNCED, number, _BUDGET if written == self._written else 0)
        if self._has_called and not self._is_turning and not self._is_closed:
            # What the machines have answered need not wait for the reactor's other events.
            self._network.flush()

    def _set_problem(self, problem: str | None) -> None:
        changed = (problem is None) != (self.problem is None)
        self.problem = problem
        if not changed:
            return
        if problem is None:
            self._log.info("The Raft log can be written again")
        else:
            self._log.error(
                "The Raft log cannot be written: {problem}. This server stops acknowledging "
                "entries and transfers its leaderships; check the disk and its free space",
                problem=problem,
            )
        self.command(Command.FAILING, flag=problem is not None)
        self._review_leaders()

    def _review_leaders(self) -> None:
        for group in self.groups.values():
            if group.is_elected:
                group.review_soon()

    def _crowded(self, indexes: Mapping[int, int]) -> None:
        for group_id, index in indexes.items():
            if (group := self.groups.get(group_id)) is not None:
                group.compaction.shrink(index)

    # Time

    def _tick(self) -> None:
        self.ticks += 1
        self._tick_call = self.clock.callLater(TICK, self._tick)
        # What follows is the beginning of this tick's turn.
        self._is_turning = True
        try:
            for peer in self._peers.values():
                peer.tick()
            self.is_near = not any(peer.is_distant for peer in self._peers.values())
            before, self._entries_before = self._entries_before, self._counts["entries"]
            self.is_busy = self._entries_before - before >= _BUSY_ENTRIES
            for group in self._reminders.pop(self.ticks, ()):
                group.review_soon()
            self.sync_slots.offer()
            if self.budget.is_exceeded:
                self.budget.review()
            self.call_soon(self.requests.tick)
            if 0 < self._sync_tick <= self.ticks:
                self._must_sync = True
            if not self.ticks % _MINUTE:
                self._forget_peers()
        finally:
            self._is_turning = False
        self._run(0 if self._is_idle and not self._commands else Command.TICK)

    def _forget_peers(self) -> None:
        silent = {key for key, peer in self._peers.items() if self.ticks - peer.last_tick > _MINUTE}
        for group in self.groups.values():
            if not silent:
                return
            silent -= {*group.membership.wanted, *map(server_of, group.members.replicas)}
        for server in sorted(silent):
            self._peers.pop(server).return_credit()
