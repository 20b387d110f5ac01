"""The meta group: the catalog of a domain, replicated on all its JetStream servers.

Theory of operation. Each member has the whole catalog in memory, and can read it, bring it up to
date, and propose changes. An entry may have thousands of subjects, so entries wait in a queue, and
are applied in steps. Snapshots pass through the same queue, and so see whole entries only.

A member that lacks entries fetches a snapshot from the leader, in pieces. So does one whose own
snapshot is damaged: until then the catalog is *unknown*, which is not the same as empty.
:mod:`~pubsub.jetstream.catalog.founding` decides which group a server belongs to.

This is one file because entries, snapshots and reads all depend on the order of that queue.
"""

from __future__ import annotations

import struct
from collections import deque
from collections.abc import Callable, Collection, Coroutine, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from twisted.internet.defer import (
    CancelledError,
    Deferred,
    DeferredLock,
    FirstError,
    ensureDeferred,
    fail,
    gatherResults,
    succeed,
)
from twisted.internet.task import deferLater
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.consensus.interfaces import (
    FORKED,
    ConsensusError,
    IStateMachine,
    NotLeader,
    server_key,
    server_of,
)
from pubsub.consensus.limits import MAX_BODY
from pubsub.jetstream import errors
from pubsub.jetstream.catalog.placement import Candidate, choose_servers
from pubsub.jetstream.catalog.quota import NO_QUOTA, Quota
from pubsub.jetstream.catalog.records import StreamRecord
from pubsub.jetstream.catalog.set_aside import SetAsideNotices
from pubsub.jetstream.catalog.snapshot import CatalogSnapshot
from pubsub.jetstream.catalog.state import Catalog, Conflict, Load, count_load
from pubsub.jetstream.catalog.writes import PATIENCE, CatalogEntry, Unavailable, Writes
from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.interfaces import CHANGE_HANDOVER, META
from pubsub.jetstream.streams.config import MEMORY
from pubsub.jetstream.usage import UNLIMITED
from pubsub.runtime.slots import Slotted
from pubsub.steps import Slices, complete, for_each
from pubsub.values.levels import LEVEL_1

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime
    from twisted.python.failure import Failure

    from pubsub.consensus.interfaces import IGroup, IHost, Position
    from pubsub.consensus.log import RaftLog
    from pubsub.jetstream.catalog.records import Change, ServerRecord
    from pubsub.jetstream.catalog.snapshot import MetaFiles, MetaMembership
    from pubsub.jetstream.interfaces import ChangeHandover
    from pubsub.jetstream.streams.config import StreamConfig
    from pubsub.steps import Steps

__all__ = ["MetaGroup", "Report", "Stored"]

_T = TypeVar("_T")

#: The kinds of requests between members.
_PROPOSE, _FETCH = b"P", b"F"
#: After ``_FETCH``: the index of the snapshot (0 for a new one) and an offset. Before a piece: the
#: index and the size of the snapshot.
_piece = struct.Struct("<QQ")
_PIECE = 256 * 1024
#: Seconds between two attempts to read while there is no leader.
_PAUSE = 0.05
#: Seconds to wait for a leader that is reachable. Under load, its responses queue behind the data
#: of streams, and a client with a long timeout still expects its own.
_BUSY = 20.0
#: Nanoseconds between two snapshots of a catalog that changes, unless the Raft log needs one.
_STORED = 60 * 10**9
#: Seconds between two lines of the log about a snapshot that does not arrive.
_REPORTS = 10.0
#: The share of its memory budget from which on a server gets new streams only if no other can.
_CROWDED = 0.9


class Report(NamedTuple):
    """What an online server says about itself."""

    #: the bytes that its streams use
    file: int = 0
    memory: int = 0
    is_leaving: bool = False
    #: see :class:`~pubsub.jetstream.disk_watch.DiskWatch`; the time of a sync is 0 if it is unknown
    is_slow: bool = False
    sync_micros: int = 0
    #: the number of replicated streams that it leads, and whether it evens that out with others
    leaders: int = 0
    balances: bool = False
    #: whether its disk is full, so that it refuses messages for streams in files
    is_full: bool = False
    #: the accounts in which it has a connection to a hub, one on each line
    hubs: str = ""
    #: see :mod:`pubsub.jetstream.streams.memory_budget`; the budget is -1 if it has none
    memory_budget: int = -1
    memory_used: int = 0


class ClockToken(NamedTuple):
    """A reading of another server's clock, and the time of this server's when it arrived."""

    reading: float
    received: float


class Stored(NamedTuple):
    """The last snapshot of this server, for monitoring. Times are in nanoseconds."""

    entry: int = 0
    applied_bytes: int = 0
    time: int = 0
    duration: int = 0


@implementer(IStateMachine)
class MetaGroup(metaclass=Slotted):
    """This server's member of the meta group.

    :param files: where it keeps its snapshot.
    :param now: returns the time in nanoseconds since 1970.
    :param name: that with which this server has joined.
    :ivar unique_tag: the prefix of a tag in which the servers of a stream have to differ.
    :ivar host: has all groups of this server; ``None`` until the first one is needed.
    :ivar log: that of ``host``, for monitoring.
    :ivar is_stopped: whether an entry could not be applied, so that no later one is.
    :ivar was_forked: whether this server has had a later catalog than the one that the group uses.
    :ivar catalog: for reading. A snapshot replaces it, so keep no reference to it.
    :ivar group: ``None`` while this server is no member.
    :ivar reports: of the online servers, this one included.
    :ivar domains: those of the same servers, which differ during a change of the domain.
    :ivar others_have_leader: whether one of the others has announced that it knows a meta leader.
    :ivar set_aside: reports this server's copies that the catalog had no use for.
    :ivar problem: why the catalog cannot be stored or applied; ``""`` if it can.
    """

    _log = Logger()

    def __init__(
        self,
        files: MetaFiles,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[Any]],
        now: Callable[[], int],
        name: str,
    ) -> None:
        self.host: IHost | None = None
        self.log: RaftLog | None = None
        self.name = name
        self.server = server_key(name)
        self.unique_tag = ""
        self.catalog = Catalog()
        self.membership: MetaMembership | None = None
        self.group: IGroup | None = None
        self.reports: dict[int, Report] = {}
        #: The latest of each server that sends any; see :mod:`pubsub.jetstream.routing.forwarding`.
        self.tokens: dict[int, ClockToken] = {}
        #: the servers that have announced their shutdown, and are gone
        self.stopped: set[int] = set()
        self.domains: dict[int, str] = {}
        self._stream_listeners: list[Callable[[str, str], object]] = []
        self._listeners: list[Callable[[], object]] = []
        #: Set when this server takes API requests.
        self.changes: ChangeHandover | None = None
        self._transfers = 0
        self.problem = ""
        self.was_forked = self.others_have_leader = False
        self._contacts: Collection[int] = ()
        #: that of ``catalog``, and of the file; ``None`` while it is unknown
        self.position: Position | None = None
        self._stored: Position | None = None
        self.stored = Stored()
        #: of all entries since the start
        self.applied_bytes = 0
        self.set_aside = SetAsideNotices(files.disk, files.directory, in_thread)
        self._files = files
        self._now = now
        self._clock = clock
        self._in_thread = in_thread
        self._slices = Slices(clock)
        self._queue: deque[tuple[Steps[Any], Deferred[Any]]] = deque()
        self._storing = DeferredLock()
        self._writes = Writes(self.server, clock, self._latest_write, self._send, self._timeout)
        #: what the changes in ``_writes`` will add
        self._placed = Load()
        self._has_read = self._is_reading = self._is_fetching = self.is_stopped = False
        #: by server: the index and the lines of the snapshot that it is fetching
        self._offered: dict[int, tuple[int, bytes]] = {}
        self._opened = clock.seconds()
        #: when a failure to fetch a snapshot is logged next; ``None`` unless the last one failed
        self._report_at: float | None = None

    # the state

    @property
    def is_known(self) -> bool:
        """Whether ``catalog`` is a state of the group, even an old one."""
        return self.position is not None

    @property
    def is_current(self) -> bool:
        """Whether there is a leader, and the catalog has been up to date since this server has
        become a member. Before that, a missing record means nothing."""
        return self._has_read and bool(self.leader)

    @property
    def has_applied_all(self) -> bool:
        """Whether the catalog has each entry of this server's log. No follower is then ahead of
        a leader."""
        group, position = self.group, self.position
        return group is not None and position is not None and position.index >= group.log_range[1]

    @property
    def level(self) -> int:
        """The level of the cluster, or a lower one; see :mod:`pubsub.values.levels`."""
        return self.catalog.level if self.is_known else LEVEL_1

    @property
    def leads(self) -> bool:
        """Whether this server is the meta leader."""
        return self.group is not None and bool(self.group.leads)

    @property
    def leader(self) -> int:
        """The key of the meta leader; 0 if none is known."""
        return server_of(self.group.leader) if self.group is not None else 0

    @property
    def leaderless(self) -> float:
        """Seconds since there was a leader; 0.0 if there is one."""
        since = self._opened if self.group is None else max(self._opened, self.group.leader_changed)
        return 0.0 if self.leader else self._clock.seconds() - since

    @property
    def pending(self) -> int:
        """The number of changes that wait to be committed or applied."""
        return len(self._writes) + len(self._queue)

    @property
    def cluster(self) -> str:
        """The name of this server's cluster, as the catalog has it."""
        record = self.catalog.servers.get(self.server)
        return record.cluster if record is not None else ""

    def listen(self, changed: Callable[[str, str], object]) -> None:
        """Call a function with account and name when a record or a tombstone has changed."""
        self._stream_listeners.append(changed)

    def watch(self, changed: Callable[[], object]) -> None:
        """Call a function when leader, servers, ``level`` or ``is_current`` may have changed."""
        self._listeners.append(changed)

    @property
    def _is_removed(self) -> bool:
        return self.server in self.catalog.removed

    def note_token(self, server: int, reading: float) -> None:
        """Keep a reading of a server's clock."""
        self.tokens[server] = ClockToken(reading, self._clock.seconds())

    def is_online(self, server: int) -> bool:
        """Whether a server has been heard lately."""
        return server in self.reports

    def is_slow(self, server: int) -> bool:
        """Whether the disk of a server hangs, or is far slower than the others."""
        return server in self.reports and self.reports[server].is_slow

    def is_full(self, server: int, storage: str) -> bool:
        """Whether a full disk makes a server refuse messages for this kind of storage."""
        return storage != MEMORY and server in self.reports and self.reports[server].is_full

    def is_in_reach(self, server: int) -> bool:
        """Whether it is online, and its heartbeats arrive. Those show a frozen server sooner."""
        host = self.host
        return self.is_online(server) and host is not None and host.silence(server) is not None

    def is_impaired(self, server: int) -> bool:
        """Whether a server is slow, or frames do not pass both ways although it may be online."""
        return self.is_slow(server) or not self.is_in_reach(server)

    def name_of(self, server: int) -> str:
        """The name of a server; ``""`` if it is no member."""
        record = self.catalog.servers.get(server)
        return record.name if record is not None else ""

    # reading and writing

    def _timeout(self) -> float:
        """The seconds that a read or a write may take, as the group is now."""
        leader, host = self.leader, self.host
        if not leader or host is None or host.silence(leader) is None or self.is_stopped:
            return PATIENCE
        # Later requests avoid this server's slow disk, and must not queue behind this one.
        return PATIENCE if self.is_slow(self.server) and not self.is_slow(leader) else _BUSY

    def refresh(self) -> Deferred[None]:
        """Fires when the catalog has all changes that were committed before this call. Waits for
        an election; fails with :class:`~pubsub.jetstream.catalog.writes.Unavailable`."""
        return ensureDeferred(self._refresh())

    async def _refresh(self) -> None:
        began = self._clock.seconds()

        def is_late() -> bool:
            return self._clock.seconds() - began >= self._timeout()

        while not is_late() and self.leaderless < PATIENCE:
            group = self.group
            if group is None or not group.leader or not self.is_known:
                await deferLater(self._clock, _PAUSE)
                continue
            try:
                await self._read(group, is_late)
            except CancelledError:
                break
            except NotLeader:
                await deferLater(self._clock, _PAUSE)
            else:
                if self._queue:
                    await self._enqueue(for_each((), id))
                if not self.is_stopped:
                    return
                break
        raise Unavailable

    async def confirm_leadership(self) -> None:
        """Read the catalog before an operator's request begins. A leader that wakes from a pause
        may find requests that were retried at its successor long ago.

        :raises Unavailable: this server does not lead, or the client may have given up.
        """
        deadline = self._clock.seconds() + PATIENCE
        await self._refresh()
        if not self.leads or self._clock.seconds() > deadline:
            raise Unavailable

    async def _read(self, group: IGroup, is_late: Callable[[], bool]) -> None:
        """Cancel a read when its time is over. A new one would start behind the same backlog."""
        read = group.read()
        timer: IDelayedCall

        def check() -> None:
            nonlocal timer
            timer = self._clock.callLater(PATIENCE / 16, check)
            if is_late():
                read.cancel()

        timer = self._clock.callLater(PATIENCE / 16, check)
        try:
            await read
        finally:
            timer.cancel()

    def write(self, change: Change, quota: Quota = NO_QUOTA) -> Deferred[None]:
        """Propose a change; the Deferred fires when ``catalog`` has it.

        It fails with what :meth:`~pubsub.jetstream.catalog.state.Catalog.apply` raises, or with
        :class:`~pubsub.jetstream.catalog.writes.Unavailable`. After a ``Conflict``, the catalog is
        at least as new as the reason for it.

        :param quota: the limits of the account, if the change adds or updates a stream.
        """
        if self.leaderless >= PATIENCE:
            return fail(Unavailable())
        done = self._writes.add(change, quota)
        if isinstance(change, StreamRecord):
            before, more = self.catalog.find(change.account, change.name), Load()
            count_load(more, change)
            if before is not None:
                count_load(more, before, -1)
            self._placed.update(more)
            done.addBoth(self._unplace, more)
        return done

    def _unplace(self, result: _T, more: Load) -> _T:
        self._placed.subtract(more)
        if not any(self._placed.values()):
            # the keys may name servers that are gone
            self._placed.clear()
        return result

    def update(
        self,
        account: str,
        name: str,
        change: Callable[[StreamRecord | None], Change | None],
        quota: Quota = NO_QUOTA,
    ) -> Deferred[StreamRecord | None]:
        """Change a stream whatever others do meanwhile; the result is its record afterwards.

        :param change: gets the latest record, again after each conflict, and returns the change or
            ``None``. Its exceptions are passed on.
        """

        async def attempts() -> StreamRecord | None:
            await self._refresh()
            began = self._clock.seconds()
            while (wanted := change(self.catalog.find(account, name))) is not None:
                seen = self.catalog.version, {**self.catalog.servers}
                try:
                    await self.write(wanted, quota)
                    break
                except Conflict:
                    if seen == (self.catalog.version, self.catalog.servers):
                        raise
                    if self._clock.seconds() - began > self._timeout():
                        raise Unavailable from None
            return self.catalog.find(account, name)

        return ensureDeferred(attempts())

    def _latest_write(self) -> int:
        return self.catalog.writers.get(self.server, 0)

    def _send(self, body: bytes) -> bool:
        group = self.group
        if group is None or not self.is_known:
            return False
        if self.leads:
            group.propose(body)
        elif self.leader in (0, self.server):
            return False
        else:
            sent = group.request(self.leader, _PROPOSE + body)
            sent.addErrback(lambda failure: failure.trap(ConsensusError))
        return True

    # placement

    def place(
        self,
        config: StreamConfig,
        cluster: str = "",
        keep: Sequence[int] = (),
        avoid: Collection[int] = (),
        *,
        moves: bool = False,
    ) -> tuple[int, ...]:
        """Choose ``num_replicas`` servers for a stream. The first one is online, unless it is kept;
        a minority of the others may be offline.

        :param cluster: the preferred one; by default that of the kept servers, or of this one.
        :param keep: servers that stay, the most important first.
        :param avoid: servers that are not added.
        :param moves: whether the stream exists, so that the added servers have to copy it.
        :raises ApiError: there are too few suitable servers.
        """
        servers = self.catalog.servers
        near = [servers[key].cluster for key in (*keep, self.server) if key in servers]
        clusters = near[:1] if keep else [cluster, *near, *(s.cluster for s in servers.values())]
        # in an order that differs between streams, so that equal servers lead equally many
        keys = sorted(servers, key=lambda key: (key * (self.catalog.version + 1)) % 65_521)
        keys = [key for key in keys if key in keep or key not in avoid]
        order = dict.fromkeys(filter(None, clusters)) or [""]

        def choose(placed: Load) -> tuple[int, ...]:
            candidates = [self._candidate(key, config, placed) for key in keys]
            return choose_servers(config, candidates, order, self.unique_tag, keep, moves=moves)

        try:
            return choose(self._placed)
        except ApiError:
            # The changes under way may be refused. If they are not, the catalog refuses this one.
            return choose(Load())

    def _candidate(self, key: int, config: StreamConfig, placed: Load) -> Candidate:
        server, report = self.catalog.servers[key], self.reports.get(key, Report(is_leaving=True))
        streams, replicated, reserved = (
            self.catalog.load[key, kind] + placed[key, kind]
            for kind in ("streams", "replicated", config.storage)
        )
        most, used = server.max_file, report.file
        if config.storage == MEMORY:
            most, used = server.max_memory, report.memory
        available = UNLIMITED if most < 0 else most - max(used, reserved)
        is_online = self.is_in_reach(key) and not report.is_leaving
        is_full = self.is_full(key, config.storage)
        is_weak = report.is_slow or 0 <= report.memory_budget * _CROWDED < report.memory_used
        is_weak |= config.storage == MEMORY and 0 <= report.memory_budget < config.max_bytes
        return Candidate(server, is_online, available, streams, replicated, is_weak, is_full)

    def without(
        self, record: StreamRecord, server: int, avoid: Collection[int] = (), *, shrink: bool = True
    ) -> StreamRecord:
        """Return the record with another wanted server in the place of one.

        :param shrink: whether the stream may have fewer replicas if there is no other server.
        :raises ApiError: there is none.
        """
        config = self.catalog.account(record.account).config(record.name)
        keep = tuple(key for key in record.wanted if key != server)
        assert config is not None, "the record is that of the catalog"
        leaving = self.catalog.servers.get(server)
        config = replace(config, num_replicas=len(keep) + 1)
        try:
            cluster = leaving.cluster if leaving else ""
            wanted = self.place(config, cluster, keep, [server, *avoid], moves=True)
        except ApiError:
            if not keep or not shrink:
                raise ApiError(errors.PEER_REMAP) from None
            wanted = keep
        return record._replace(wanted=wanted)

    # beginning and ending

    def load(self, snapshot: CatalogSnapshot) -> None:
        """Take the snapshot of this server, at its start."""
        complete(self._install(snapshot))
        self._stored, self.stored = snapshot.position, Stored(snapshot.position.index)

    def open(self, membership: MetaMembership) -> None:
        """Go on as a member of a group, or ask to become one. The catalog of another group stays
        readable until that of this one has arrived."""
        assert self.host is not None
        if membership != self.membership:
            self._forget()
            self.position = self._stored = None
        self.membership = membership
        self.group = self.host.open(membership.group, self, self.position)
        self._opened = self._clock.seconds()
        self.changed()

    def _forget(self) -> None:
        """End this server's replica of the present group, which may be closed."""
        self.leave(forget=True)
        if self.host is not None and self.membership is not None:
            self.host.forget(self.membership.group)

    async def found(self, membership: MetaMembership, servers: Sequence[ServerRecord]) -> None:
        """Begin a group as its only voter, with the present catalog and these servers. That may
        lack the latest streams, so all servers have to offer theirs again."""
        assert self.host is not None
        self._forget()
        await self._enqueue(for_each((), id))
        if not membership.generation:
            # A new cluster inherits no servers from one that this server has left.
            self.catalog = Catalog()
        known = self.catalog.servers
        for record in (*known.values(), *servers):
            known[record.key] = record._replace(adopted=False)
        if not membership.generation:
            self.catalog.level = min(record.level for record in servers)
        self.membership, self.position = membership, None
        self.catalog.writers.clear()
        for each in [each for each in self.catalog.streams() if each.reserved]:
            # a lost entry may have said that these ids are in use
            self.catalog.accounts[each.account].records[each.name] = each._replace(reserved=())
        self.catalog.changed = self._stream_changed

        def store(position: Position) -> Deferred[Any]:
            self.position, self._stored = position, None
            return self.sync()

        self.group = await self.host.found(membership.group, self, store)
        self._opened = self._clock.seconds()
        self.changed()

    def reach(self, servers: Collection[int], domains: dict[int, str]) -> None:
        """Name the online servers of the group, which an old catalog may not have."""
        if (servers, domains) != (self._contacts, self.domains):
            self._contacts, self.domains = servers, domains
            self.changed()

    def retire(self) -> Deferred[bool]:
        """Lead no more; the result tells whether another server has taken over."""
        if (group := self.group) is None:
            return succeed(False)

        def transfer() -> Deferred[bool]:
            handed: Deferred[bool] = group.transfer() if group.leads else succeed(False)
            group.decline(True)
            return handed

        return self._hand_over(group, transfer)

    def transfer(self, server: int = 0) -> Deferred[bool]:
        """Hand the leadership to a server, by default the best; the result tells if it leads."""
        if (group := self.group) is None:
            return succeed(False)
        return self._hand_over(group, partial(group.transfer, server))

    def _hand_over(self, group: IGroup, transfer: Callable[[], Deferred[bool]]) -> Deferred[bool]:
        if self.changes is None or not group.leads:
            return transfer()

        def ended(result: _T) -> _T:
            self._transfers -= 1
            return result

        self._transfers += 1
        able = [server_of(it.replica) for it in group.followers() if it.is_voter and it.is_current]
        return self.changes.hand_over(META, group, able, transfer).addBoth(ended)

    def report(self, problem: str) -> None:
        """Log that the disk has failed, unless that is known; the next snapshot clears it."""
        if not self.problem:
            self._log.error("JetStream: {problem}", problem=problem)
            self.problem = problem

    def leave(self, forget: bool = False) -> None:
        """Close the replica.

        :param forget: remove it from the Raft log.
        """
        group, self.group, self._has_read = self.group, None, False
        if group is not None:
            group.close(forget)
            self._opened = self._clock.seconds()
        self._writes.forget_sent()

    def close(self) -> Deferred[None]:
        """Stop; the Deferred fires when the catalog is on the disk."""
        self._listeners.clear()
        self._stream_listeners.clear()
        self.leave()
        self._opened = -PATIENCE
        self._writes.close()
        stored = self.sync() if self.is_known else succeed(0)
        return stored.addBoth(lambda _: self._slices.stop())

    # IStateMachine

    def apply(self, position: Position, bodies: Sequence[bytes | memoryview]) -> None:
        """Apply entries, soon."""
        for index, body in enumerate(bodies, position.index - len(bodies) + 1):
            self.applied_bytes += len(body)
            steps = self._apply(self.membership, position._replace(index=index), bytes(body))
            self._enqueue(steps).addErrback(self._not_applied, index)

    def _not_applied(self, failure: Failure, index: int) -> None:
        self._failed(failure)
        self._stop(f"entry {index} of the catalog cannot be applied: {failure.value!r}")

    def _apply(
        self, membership: MetaMembership | None, position: Position, body: bytes
    ) -> Steps[None]:
        if self.position is None or membership != self.membership:
            return
        if position.index <= self.position.index or self.is_stopped:
            return
        try:
            entry = CatalogEntry.decode(body) if body else None
        except ValueError as error:
            self._stop(f"entry {position.index} of the catalog cannot be applied: {error}")
            return
        catalog, servers, level = self.catalog, {**self.catalog.servers}, self.catalog.level
        outcomes = entry and (yield from catalog.apply_entry(entry, position.index))
        if membership == self.membership and self.is_known:
            self.position = position
        if level != catalog.level:
            self._log.info("JetStream: the cluster has level {new} now", new=catalog.level)
            # from now on, an earlier release must not start on this store
            self.sync().addErrback(lambda failure: failure.trap(OSError))
        if servers != catalog.servers or level != catalog.level:
            self.changed()
        if entry is not None and outcomes is not None and entry.writer == self.server:
            self._writes.applied(body, outcomes)

    def _stop(self, problem: str) -> None:
        """Apply nothing more, as the catalog would differ from that of the other members."""
        self._log.error("JetStream: {problem}", problem=problem)
        self.problem, self.is_stopped, self._has_read = problem, True, False
        if self.group is not None:
            self.group.pause(True)

    def _enqueue(self, steps: Steps[_T]) -> Deferred[_T]:
        done: Deferred[_T] = Deferred()
        self._queue.append((steps, done))
        if len(self._queue) == 1:
            self._slices.run(self._work())
        return done

    def _work(self) -> Steps[None]:
        while self._queue:
            steps, done = self._queue[0]
            try:
                done.callback((yield from steps))
            except Exception:  # noqa: BLE001  it is passed on
                done.errback()
            self._queue.popleft()

    def _stream_changed(self, account: str, name: str) -> None:
        for listener in self._stream_listeners:
            with self._log.failuresHandled("A change of the catalog has failed"):
                listener(account, name)

    def lead(self) -> None:
        """Tell the listeners."""
        self.changed()

    def resign(self) -> bool:
        """Hand the leadership over, as this server is not wanted any more."""
        if not self._transfers:
            self.transfer()
        return False

    def follow(self) -> None:
        """Tell the listeners."""
        self._offered.clear()
        self.changed()

    def changed(self) -> None:
        """Want all servers of the catalog, send waiting changes to the leader, and tell the
        listeners."""
        if self.group is not None:
            is_member = self.leads or self.is_current or (self._has_read and self._is_removed)
            contacts = () if is_member else (self.server, *self._contacts)
            self.group.want(sorted({*self.catalog.servers, *contacts}))
        if (
            self.leader
            and self.is_known
            and not (self._has_read or self._is_reading or self.is_stopped)
        ):
            self._is_reading = True
            self._run(self._read_first())
        self._writes.repeat()
        for listener in [*self._listeners]:
            with self._log.failuresHandled("A change of the meta group has failed"):
                listener()

    async def _read_first(self) -> None:
        group = self.group
        with suppress(Unavailable):
            await self._refresh()
            self._has_read = group is self.group
        self._is_reading = False
        self.changed()

    def _run(self, work: Coroutine[Deferred[Any], Any, None]) -> None:
        ensureDeferred(work).addErrback(self._failed)

    def _failed(self, failure: Failure) -> None:
        self._log.failure("The meta group has failed", failure)

    def ended(self, reason: str) -> None:
        """Become no member; founding decides whether this server joins again."""
        if reason:
            self._log.error("JetStream has left the meta group: {reason}", reason=reason)
        if reason == FORKED:
            self.position, self._stored, self.was_forked = None, None, True
        self.leave(forget=not reason)
        self.changed()

    # snapshots

    def sync(self) -> Deferred[int]:
        """Store the catalog, if it has changed."""
        return self._storing.run(lambda: ensureDeferred(self._sync()))

    def store_if_due(self) -> None:
        """Store the catalog if its file is not sound, or long out of date: a server that loses its
        Raft log has only that until it finds a leader."""
        is_old = self.position != self._stored and self._now() - self.stored.time > _STORED
        is_due = is_old or self._files.lacks_catalog or self.problem
        if is_due and self.is_known and not self._storing.locked and not self.is_stopped:
            self.sync().addErrback(lambda failure: failure.trap(OSError))

    async def _sync(self) -> int:
        snapshot = await self._enqueue(self._snapshot())
        if snapshot is None:
            return 0
        if snapshot.position != self._stored or self._files.lacks_catalog or self.problem:
            await self._store(snapshot)
        return snapshot.position.index

    async def _store(self, snapshot: CatalogSnapshot) -> None:
        began, applied = self._now(), self.applied_bytes
        try:
            await self._in_thread(self._files.write_catalog, snapshot)
        except OSError as error:
            self.report(f"the catalog cannot be written: {error.strerror or error}")
            raise
        self._stored = snapshot.position
        self.stored = Stored(snapshot.position.index, applied, began, self._now() - began)
        if not self.is_stopped:
            self.problem = ""

    def _snapshot(self) -> Steps[CatalogSnapshot | None]:
        yield from ()
        if self.membership is None or self.position is None:
            return None
        return CatalogSnapshot(self.membership, self.name, self.position, *self.catalog.contents())

    def answer(self, replica: int, request: bytes) -> Deferred[bytes]:
        """Propose the entry of another member, or give it a piece of a snapshot."""
        if request.startswith(CHANGE_HANDOVER) and self.changes and self.group is not None:
            return self.changes.answer(META, self.group, server_of(replica), request)
        kind, rest = request[:1], request[1:]
        # Being elected is enough for a snapshot, which has only committed entries: the leader's
        # first commit may need the member that fetches it.
        if self.group is not None and self.leader == self.server:
            if kind == _FETCH and len(rest) == _piece.size:
                return ensureDeferred(self._offer(self.group, replica, *_piece.unpack(rest)))
            with suppress(ValueError, RecursionError):
                is_proposal = kind == _PROPOSE and self.leads
                if is_proposal and CatalogEntry.decode(rest).writer == server_of(replica):
                    self.group.propose(rest)
        return succeed(b"")

    async def _offer(self, group: IGroup, replica: int, index: int, offset: int) -> bytes:
        server = server_of(replica)
        if not index:
            group.keep_log(replica)
            snapshot = await self._enqueue(self._snapshot())
            if snapshot is not None:
                data = await self._in_thread(snapshot.encode)
                self._offered[server] = snapshot.position.index, data
        offered, data = self._offered.get(server, (0, b""))
        if not offered or index not in (0, offered):
            return b""
        if offset + _PIECE >= len(data):
            del self._offered[server]
        return _piece.pack(offered, len(data)) + data[offset : offset + _PIECE]

    def catch_up(self) -> None:
        """Fetch a snapshot from the leader."""
        if not self._is_fetching and self.group is not None and self.leader:
            self._is_fetching = True
            self._run(self._catch_up(self.group))

    async def _catch_up(self, group: IGroup) -> None:
        try:
            data = await self._fetch(group, self.leader)
            snapshot: CatalogSnapshot = await self._in_thread(CatalogSnapshot.decode, data)
            await self._storing.run(lambda: ensureDeferred(self._restore(group, snapshot)))
            self._report_at = None
        except (ConsensusError, OSError, ValueError) as error:
            self._not_fetched(error)
        finally:
            self._is_fetching = False

    def _not_fetched(self, error: Exception) -> None:
        """Log a failure that lasts, as the host calls again and again. One is usual in an
        election."""
        now = self._clock.seconds()
        if self._report_at is None:
            self._report_at = now + PATIENCE
        elif now >= self._report_at:
            self._report_at = now + _REPORTS
            self._log.warn(
                "JetStream cannot fetch the catalog from the meta leader, and tries again: {error}",
                error=str(error),
            )

    async def _fetch(self, group: IGroup, leader: int) -> bytes:
        def request(index: int, offset: int) -> Deferred[bytes]:
            return group.request(leader, _FETCH + _piece.pack(index, offset), _PIECE)

        answers = [await group.request(leader, _FETCH + _piece.pack(0, 0))]
        if (step := len(answers[0]) - _piece.size) > 0:
            index, size = _piece.unpack_from(answers[0])
            if size > MAX_BODY:
                raise ValueError(f"its snapshot has {size} bytes, more than {MAX_BODY}")
            rest = [request(index, offset) for offset in range(step, size, step)]
            try:
                answers += await gatherResults(rest, consumeErrors=True)
            except FirstError as error:
                error.subFailure.raiseException()
        if min(map(len, answers)) <= _piece.size:
            raise NotLeader("it offers none")
        return b"".join(memoryview(answer)[_piece.size :] for answer in answers)

    async def _restore(self, group: IGroup, snapshot: CatalogSnapshot) -> None:
        if group is not self.group or snapshot.membership != self.membership:
            return
        await self._store(snapshot._replace(name=self.name))
        if group is self.group:
            await self._enqueue(self._install(snapshot))
        if group is self.group:
            group.restored(snapshot.position)
            self.changed()

    def _install(self, snapshot: CatalogSnapshot) -> Steps[None]:
        old, new = self.catalog, Catalog()
        yield from new.fill(snapshot.numbers, snapshot.records)
        if old.writers.get(self.server) != new.writers.get(self.server):
            self._writes.forget_sent()
        new.changed = self._stream_changed
        self.catalog, self.position = new, snapshot.position
        self.membership = snapshot.membership
        names = {(each.account, each.name): None for one in (old, new) for each in one.streams()}
        for key in {**names, **new.tombstones} if self._stream_listeners else ():
            if old.find(*key) != new.find(*key) or key in new.tombstones:
                self._stream_changed(*key)
            yield
