"""One replica of one stream: the state machine of its group on this server.

Theory of operation. A replica has one :class:`ReplicaState`, and :meth:`Replica._update` moves it
towards the one that the group, the account and the health of the store call for::

                 promote                    drain
    following ─────────────▶ leading ─────────────▶ draining
      │ ▲                       │ abandon               │
      │ │        resume         ▼                       │
      │ └────────────────── reopening ◀─────────────────┘
      └───▶ ended

following   It applies the committed entries. It may also lead the group, but without a stream.
leading     A :class:`~pubsub.jetstream.replicas.leadership.Leadership` runs the stream on it. That
            begins only when the store has all entries that the group will ever commit before.
draining    The stream is unsubscribed, and its last commits are under way.
reopening   It drops what was not committed, and the group applies nothing meanwhile. After a
            drain, there is nothing to drop, and this takes no time. A follower that differs from
            its leader comes here, too.
ended       It has left its group for good. A stream that becomes a single one goes on running.

Each transition is a method that refuses the wrong origin, and :meth:`Replica._verify` has the
invariants. A violation is a bug, after which nothing in memory can be trusted: the replica ends,
and keeps its files for the next start of the server.

A store that is behind or damaged is left to :mod:`~pubsub.jetstream.replicas.catchup`. Its replica
goes on voting, but does not lead.

This is one file because each transition depends on the whole state.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Generator, Mapping, Sequence
from enum import Enum
from typing import TYPE_CHECKING, Any, NamedTuple, cast

from twisted.internet.defer import Deferred, ensureDeferred, fail, inlineCallbacks, succeed
from twisted.logger import Logger, LogLevel
from zope.interface import implementer

from pubsub.consensus.interfaces import FORKED, IStateMachine, NotLeader, server_of
from pubsub.jetstream.errors import ApiError, OutcomeUnknown
from pubsub.jetstream.fields import InvalidField
from pubsub.jetstream.interfaces import CHANGE_HANDOVER
from pubsub.jetstream.replicas import info
from pubsub.jetstream.replicas.catchup import Recovery
from pubsub.jetstream.replicas.following import Following
from pubsub.jetstream.replicas.handover import INVITATION, Handover
from pubsub.jetstream.replicas.health import NO_QUORUM, ReplicaHealth
from pubsub.jetstream.replicas.interfaces import IRecoveringReplica
from pubsub.jetstream.replicas.leadership import Leadership
from pubsub.jetstream.replicas.local_reads import LocalReads
from pubsub.jetstream.store.interfaces import Diverged, IReplicaObserver
from pubsub.jetstream.streams.config import FILE, StreamConfig
from pubsub.jetstream.streams.notes import MessageNotes
from pubsub.runtime.slots import Slotted
from pubsub.steps import awaited
from pubsub.store_interfaces import StoreFailed
from pubsub.wire.gojson import InvalidJson

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime
    from twisted.python.failure import Failure

    from pubsub.consensus.interfaces import IGroup, IHost, Position
    from pubsub.jetstream.catalog.meta import Report
    from pubsub.jetstream.interfaces import IAdvisories
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.jetstream.replicas.handover_buffer import HandoverSite
    from pubsub.jetstream.store.interfaces import Headed, IReplicatedStream, IReplicatingStore
    from pubsub.jetstream.usage import Usage
    from pubsub.steps import Slices, Steps
    from pubsub.store_interfaces import IStore

__all__ = ["Replica", "ReplicaSite", "ReplicaState"]

#: Seconds until a replica that has ended begins again.
_RETRY = 1.0
#: Seconds that a stopping server takes to hand a stream over. The others may be stopping, too.
_FAREWELL = 1.0


class ReplicaState(Enum):
    """What a replica does with its store."""

    FOLLOWING = "following"
    LEADING = "leading"
    DRAINING = "draining"
    REOPENING = "reopening"
    ENDED = "ended"


FOLLOWING, LEADING, DRAINING, REOPENING, ENDED = ReplicaState
#: the states that have a stream
_RUNNING = (LEADING, DRAINING)


class ReplicaSite(NamedTuple):
    """What all replicas of a server share."""

    host: IHost
    #: by the value of ``storage``
    stores: Mapping[str, IStore]
    #: the storage that all accounts use together
    usage: Usage
    clock: IReactorTime
    slices: Slices
    #: returns the time in nanoseconds since 1970
    now: Callable[[], int]
    cluster: str
    system_account: str
    #: returns the name of the server with a key; ``""`` if it is unknown
    name_of: Callable[[int], str]
    #: those of the system account
    advisories: IAdvisories
    #: called in a later turn when the leader or the members of a replica's group have changed, or
    #: its stream has started or stopped
    changed: Callable[[Replica], object]
    #: lets other servers send no more messages to a stream that is about to stop; fires when those
    #: on their way have arrived
    conceal: Callable[[JetStreamAccount, HostedStream], Deferred[Any]]
    handovers: HandoverSite
    #: returns the last report of another server; ``None`` if it is offline
    report_of: Callable[[int], Report | None] = lambda key: None


@implementer(IStateMachine, IReplicaObserver, IRecoveringReplica)
class Replica(metaclass=Slotted):
    """A replica of a stream. It begins with :meth:`found` or :meth:`open`.

    :param created: when the stream was created, in nanoseconds since 1970.
    :ivar group: ``None`` while it is closed.
    :ivar store: ``None`` while it is reopened, and before a first catch-up.
    :ivar servers: the keys of the servers that should have the replicas.
    :ivar reserved: the ids that some of them are still to take.
    :ivar is_removed: whether the group has removed this replica.
    :ivar is_forked: whether its store has another history than the group, and must be set aside.
    :ivar gives_way: see :meth:`give_way`.
    """

    _log = Logger()

    def __init__(
        self,
        site: ReplicaSite,
        account_name: str,
        name: str,
        storage: str,
        created: int,
        group_id: int,
    ) -> None:
        self.site = site
        self.account_name, self.name = account_name, name
        self.storage, self.created, self.group_id = storage, created, group_id
        #: When this server got it, on the reactor's clock.
        self.added: float = site.clock.seconds()
        self.account: JetStreamAccount | None = None
        self.group: IGroup | None = None
        self.store: IReplicatedStream | None = None
        self.servers: Collection[int] = ()
        self.reserved: Collection[int] = ()
        self.desired: Mapping[str, Any] | None = None
        self.state, self.is_removed = FOLLOWING, False
        self.is_forked = self.gives_way = False
        self.health = ReplicaHealth(self)
        stores = cast("IReplicatingStore", site.stores[storage])
        self.recovery = Recovery(
            self, stores, account_name, name, created, group_id, site.clock, site.slices
        )
        #: exactly while it leads or drains
        self._leadership: Leadership | None = None
        #: of a group that was founded here: the term before which it had no leader
        self._first_term = 0
        #: the store, once it has left the group
        self.single: IReplicatedStream | None = None
        self._following, self._reads = Following(site, storage, account_name), LocalReads(self)
        self._handover = Handover(self)
        #: Own entries that were not applied yet. A stream must not start before them.
        self._proposed = 0
        #: the entries that wait until a new group has elected its founder; ``None`` after that
        self._early: list[bytes] | None = None
        #: the number of requested transfers under way, and of streams that still have subjects
        self._transfers = self._releases = 0
        #: what its owner has asked for; ``state`` follows when it can
        self._is_founding = self._is_retired = self._is_closed = self._is_forgotten = False
        self._is_updating = self._is_outdated = False
        #: what the group was told last: whether to pause, and whether to decline
        self._switches = (False, False)
        self._timers: dict[Callable[[], object], IDelayedCall] = {}
        self._waiting: list[Deferred[None]] = []

    # state

    @property
    def hosted(self) -> HostedStream | None:
        """The stream, while its account has it."""
        leadership = self._leadership
        return leadership.hosted if leadership is not None and self.state is LEADING else None

    @property
    def reopening(self) -> bool:
        """Whether it is about to have a store again."""
        return self.state is REOPENING

    @property
    def config(self) -> StreamConfig | None:
        """The configuration in the store; ``None`` if it is unknown, or cannot be read."""
        return self._following.config

    @property
    def leads(self) -> bool:
        """Whether this replica leads its group."""
        return self.group is not None and bool(self.group.leads)

    @property
    def leader(self) -> int:
        """The key of the leader's server; 0 if none is known."""
        return server_of(self.group.leader) if self.group is not None else 0

    @property
    def is_settled(self) -> bool:
        """Whether the wanted servers are the voters."""
        return self.group is not None and bool(self.group.is_settled)

    def cluster_info(self) -> dict[str, Any]:
        """``ClusterInfo``, as answers contain it."""
        return info.cluster_info(self)

    def describe(self) -> dict[str, Any] | None:
        """``StreamInfo`` from the store, which may be behind; ``None`` if there is none."""
        return info.stream_info(self, self.account.domain if self.account is not None else "")

    def describe_consumer(self, name: str) -> dict[str, Any] | None:
        """``ConsumerInfo`` in the same way; ``None`` if the store has no such consumer."""
        return info.consumer_info(self, name)

    # the beginning

    def found(self, store: IReplicatedStream, replica: int = 0) -> Deferred[None]:
        """Begin a group whose only voter has this store. If the account of :meth:`serve` runs the
        stream, it goes on; and it stays a single one if the Deferred fails.

        :param replica: the id of this replica, if that is drawn already.
        """

        def declare(position: Position) -> Deferred[Any]:
            if self.state is ENDED:
                return fail(StoreFailed("the replica has ended"))
            self._first_term = position.term + 1
            account = self.account
            hosted = account.streams.get(self.name) if account is not None else None
            if account is None or hosted is None or hosted.stream.store is not store:
                stored: Deferred[None] = store.set_position(self.group_id, position)
                self._adopt(store)
                return stored
            hosted.store_all()
            stored = store.set_position(self.group_id, position)
            # without a position, its last write has failed, and so has the result
            if store.applied is not None:
                self._keep_running(account, hosted, store)
            return stored

        def failed(failure: Failure) -> Deferred[None]:
            ready = self._stopped() if self.state is REOPENING else succeed(None)
            left = ready.addCallback(lambda _: self._leave_group(self.store or store))
            return left.addBoth(lambda _: failure)

        durable = self.storage == FILE
        founded: Deferred[IGroup] = self.site.host.found(
            self.group_id, self, declare, durable, replica
        )
        return founded.addCallbacks(self._join, failed)

    def open(self, store: IReplicatedStream | None, unopened: str = "") -> None:
        """Continue with a recovered store, or join the group without one.

        :param unopened: why the store has the stream, but could not open it.
        """
        self._adopt(store)
        if unopened:
            self.recovery.rebuild(unopened)
        self._open_group()

    def _open_group(self) -> None:
        position, durable = self.recovery.position(), self.storage == FILE
        self._join(self.site.host.open(self.group_id, self, position, durable))

    def _join(self, group: IGroup) -> None:
        if self._is_closed:
            group.close(self._is_forgotten)
            return
        self.group = group
        self._switches, self._proposed = (False, False), 0
        if self.servers:
            group.want(self.servers, self.reserved)
        self.recovery.check()
        if self.store is not None and self.store.erased_at:
            # the server may have stopped before it could overwrite the entry
            self.erased()
        # a founder may have been elected before it got its group
        if group.leads:
            self.lead()
        self.changed()

    def serve(self, account: JetStreamAccount | None, *, founding: bool = False) -> None:
        """Set the account that runs the stream while this replica leads.

        :param account: ``None`` if it is unknown, or loses JetStream: the stream leaves it at once.
        :param founding: true while the stream must not run yet.
        """
        if account is not self.account:
            self.health.unstartable = ""
        self.account, self._is_founding = account, founding
        self._update()

    def want(
        self,
        servers: Collection[int],
        desired: Mapping[str, Any] | None = None,
        reserved: Collection[int] = (),
    ) -> None:
        """Set the servers that should have the replicas.

        :param desired: ``created``, and optionally ``name`` and ``origin``, of a change that is
            under way; for :meth:`cluster_info`.
        """
        grows = len(self.servers) <= 1 < len(servers)
        self.servers, self.desired, self.reserved = servers, desired, reserved
        if grows and self.state in _RUNNING:
            self.site.slices.run(info.advise_all(self, "LEADER_ELECTED"))
        if self.group is not None:
            self.group.want(servers, reserved)
        elif self.is_removed:
            self._later(_RETRY, self._begin_again)

    def give_way(self, gives_way: bool) -> None:
        """Set whether other replicas should be elected first. If this one is elected, it leads."""
        if gives_way != self.gives_way:
            self.gives_way = gives_way
            self._update()

    # the store

    def _adopt(self, store: IReplicatedStream | None, notes: MessageNotes | None = None) -> None:
        self.store = store
        if store is not None:
            store.observer = self
        self._following.begin(notes)
        self._count()

    def _count(self) -> None:
        self._following.update(self.store, is_running=self.state in _RUNNING)
        if self.store is not None and not self.recovery.busy:
            self._following.complete(self.store)
        if self._reads.is_wanted or self._following.has_local_reads:
            self._update_reads()

    def _update_reads(self) -> None:
        follows = self.state is FOLLOWING and self.group is not None and not self._is_unfit
        self._reads.update(is_following=follows and not self._is_retired)
        if self.group is not None:
            self.group.may_lag = not (self._following.has_local_reads or self._is_unfit)

    def headers_applied(
        self, messages: Sequence[Headed], added: Sequence[tuple[str, bytes]]
    ) -> None:
        """Note the ids and TTLs of new messages."""
        notes = self._following.notes
        if notes is not None and not self.recovery.busy:
            notes.add(messages, added)

    def erased(self) -> None:
        """Overwrite an erased message in the Raft log, too."""
        self._later(0, self._erase)

    def _erase(self) -> None:
        def failed(failure: Failure) -> None:
            if self.group is group:
                reason = failure.getErrorMessage()
                self.health.log(f"cannot overwrite an erased message yet: {reason}")
            if not self._is_closed:
                self._later(NO_QUORUM, self._erase)

        group = self.group
        if group is None or self.store is None:
            self._later(_RETRY, self._erase)
        else:
            group.erase().addErrback(failed)

    def damaged(self) -> None:
        """Step down, and have the store repaired."""
        self._later(0, self._check)

    def stalled(self) -> None:
        """Neither apply entries nor lead while the store cannot write."""
        self._later(0, self._update)
        self.recovery.stalled()

    def _check(self) -> None:
        self._update()
        if not self.reopening and self.group is not None:
            self.recovery.check()

    # for catching up (IRecoveringReplica)

    def server_name(self, server: int) -> str:
        """The name of the server with a key."""
        return self.site.name_of(server) or f"{server:08x}"

    def committed(self) -> Deferred[None]:
        """Fires when all that the store shows now is committed; fails if that stays unknown."""
        if self._leadership is not None and not (self.store and self.store.is_committed):
            return self._leadership.hosted.stream.context.commits.outcome()
        return succeed(None) if self.store is not None else fail(OutcomeUnknown())

    def adopt(self, store: IReplicatedStream | None) -> None:
        """Use a store that catching up has created or rebuilt."""
        self.health.unstartable = ""
        self._adopt(store)

    def free_memory(self, copy: IReplicatedStream | None) -> int:
        """The bytes by which the memory budget allows a copy to grow."""
        return self._following.free_memory(copy)

    def recovery_changed(self) -> None:
        """Catching up has begun or ended."""
        if self.state not in _RUNNING:
            self._following.begin()
        self._count()
        self._update()

    # for the group (IStateMachine)

    def apply(self, position: Position, bodies: Sequence[bytes | memoryview]) -> None:
        """Apply committed entries, which end at a position."""
        store = self.store
        if store is None:
            self._fail(f"it has got entry {position.index} without a store")
        if store is None or not self._verify():
            return
        if self._proposed and bodies[0]:
            self._proposed = max(self._proposed - len(bodies), 0)
            if not self._proposed and self.state not in _RUNNING:
                self._later(0, self._update)
        try:
            store.apply(position, *bodies)
        except Diverged as error:
            self.health.diverged = f"it differs from its leader at entry {position.index}: {error}"
            self._update()
            return
        if store.write_error:
            self._update()
        self._count()
        if self._leadership is not None:
            self._leadership.applied()

    def lead(self) -> None:
        """Start the stream, or pass on the entries of one that is running already."""
        if self.group is None:
            return
        early, self._early = self._early, None
        if self._leadership is not None and early is not None:
            self._leadership.group = self.group
            for body in early:
                self._propose(body)
        self.changed()

    def _propose(self, body: bytes) -> None:
        if self._early is not None:
            self._early.append(body)
        elif self.group is None:
            raise NotLeader("the replica has ended")
        else:
            self.group.propose(body)
            self._proposed += 1
            if proposals := getattr(self.store, "proposals", None):
                proposals.is_near = self.site.host.is_near

    def follow(self) -> None:
        """Stop the stream at once."""
        self._proposed = 0
        if self.state in _RUNNING:
            self._abandon()
        self.changed()

    def changed(self) -> None:
        """Notice another leader, or other members."""
        self._handover.leader_changed()
        if self.health.note_leader():
            self._later(NO_QUORUM, self._lost_quorum)
        elif self.leader:
            self._cancel(self._lost_quorum)
        has_ended = self.is_removed or self.health.ended
        if has_ended and self.group is not None and self.group.is_current:
            self.is_removed, self.health.ended = False, ""
        self._later(0, self._notify)
        self._update()

    def _notify(self) -> None:
        self.site.changed(self)

    def _lost_quorum(self) -> None:
        self._update()
        self.health.lost_quorum()

    def sync(self) -> Deferred[int]:
        """Make the applied entries durable."""
        if self.store is None:
            return fail(StoreFailed("the store is not open"))
        synced: Deferred[int] = self.store.sync()
        return synced

    def catch_up(self) -> None:
        """Fetch the state of another replica."""
        self.recovery.catch_up()

    def answer(self, replica: int, request: bytes) -> Deferred[bytes]:
        """Answer a replica that catches up, or hands over."""
        if request.startswith(INVITATION):
            return ensureDeferred(self._handover.invited(server_of(replica), request))
        if request.startswith(CHANGE_HANDOVER) and self.group is not None:
            key, changes = (self.account_name, self.name), self.site.handovers.changes
            return changes.answer(key, self.group, server_of(replica), request)
        return self.recovery.answer(replica, request)

    def ended(self, reason: str) -> None:
        """Stop the stream. The store has only committed changes, so it can join again."""
        self.group, self._early, self.is_removed = None, None, not reason
        self.is_forked |= reason == FORKED
        if reason:
            self.health.group_ended(reason)
        if self.state in _RUNNING:
            self._abandon()
        self._later(_RETRY, self._begin_again)
        self.changed()

    def _begin_again(self) -> None:
        if self.is_forked:
            return
        if self.reopening:
            self._later(_RETRY, self._begin_again)
        elif self.group is None and (not self.is_removed or self.site.host.server in self.servers):
            self._open_group()

    # roles

    @property
    def _is_unfit(self) -> bool:
        """Whether the store cannot take changes."""
        store = self.store
        if store is None or self.health.violation or self.health.diverged or self.recovery.busy:
            return True
        return bool(store.write_error or store.damage)

    @property
    def _declines(self) -> bool:
        """Whether another replica should lead. The group then hands over by itself, so a stream has
        to be drained before."""
        # the group would not choose the successor that buffers the traffic
        if self.state in _RUNNING or (self._handover.buffer is not None and self._can_finish):
            return False
        if self._is_retired or self.health.unstartable or (self._is_unfit and not self.reopening):
            return True
        if self.gives_way and self.leader != self.site.host.server:
            return True
        # If no server has the account, one leads all the same, so that the members can change.
        return self.account is None and self.health.leaderless < NO_QUORUM

    @property
    def _can_finish(self) -> bool:
        return bool(self._transfers) or (self._may_run and not self._is_unfit)

    @property
    def can_lead(self) -> bool:
        """Whether this follower would run the stream if it were elected."""
        return self.state is FOLLOWING and self._may_run and not self._declines

    def review(self) -> None:
        """Reconsider the role in the next turn."""
        self._later(0, self._update)

    @property
    def _may_run(self) -> bool:
        """Whether the stream should run if this replica leads."""
        if self._is_founding or self._transfers or self.health.unstartable or self._is_closed:
            return False
        return self.account is not None

    def _update(self) -> None:
        """Change the role as needed. Calls from within that lead to another round."""
        self._is_outdated = True
        if self._is_updating:
            return
        self._is_updating = True
        try:
            while self._is_outdated:
                self._is_outdated = False
                if self._verify():
                    self._change_role()
                self._set_switches()
                self._update_reads()
        finally:
            self._is_updating = False
        while self._waiting and self.state in (FOLLOWING, ENDED):
            self._waiting.pop(0).callback(None)

    def _change_role(self) -> None:
        if self.state is FOLLOWING:
            is_complete = self.leads and not self._proposed and not self._is_unfit
            if self.health.diverged and self.store is not None:
                self._distrust()
            elif is_complete and self._may_run and not self._releases:
                self._promote()
        elif (leadership := self._leadership) is not None:
            is_wanted = self._may_run and leadership.account is self.account
            if self._is_unfit:
                self._abandon()
            elif self.state is LEADING and not is_wanted:
                self._drain()

    def _set_switches(self) -> None:
        group, store = self.group, self.store
        if group is None:
            return
        pauses = self.reopening or self.recovery.busy or bool(self.health.diverged)
        switches = pauses or bool(store is not None and store.write_error), self._declines
        if switches != self._switches:
            self._switches = switches
            group.pause(switches[0])
            group.decline(switches[1])

    # invariants

    def _verify(self) -> bool:
        """End the replica unless its invariants hold; return whether they do."""
        group, store, runs = self.group, self.store, self.state in _RUNNING
        if runs != (self._leadership is not None):
            self._fail(f"it is {self.state.value} {'without' if runs else 'with'} a stream")
        elif self.state is FOLLOWING and store is not None and store.uncommitted:
            self._fail("it follows, and its store has proposals")
        # a group that has ended says so only later
        elif group is not None and self.site.host.groups.get(self.group_id) is group:
            applied, committed, last = group.applied.index, group.committed, group.log_range[1]
            if not applied <= committed <= last:
                self._fail(f"of {last} entries, {committed} are committed and {applied} applied")
            elif not group.leads and (self._proposed or (runs and self._early is None)):
                self._fail(f"it has {'a stream' if runs else 'proposals'}, and does not lead")
        return not self.health.violation

    def _may(self, transition: str, *origins: ReplicaState) -> bool:
        """End the replica unless it is in one of these states; return whether it is."""
        if self.state in origins:
            return True
        self._fail(f"it cannot {transition} while it is {self.state.value}")
        return False

    def _fail(self, reason: str) -> None:
        """Leave the stream to the other replicas."""
        if self.health.violation:
            return
        self.health.violated(reason)
        # the state itself may be what is wrong
        if self._leadership is not None:
            self.state = DRAINING
        elif self.state in _RUNNING:
            self.state = FOLLOWING
        self._halt().addCallback(lambda _: self.site.changed(self))

    # transitions

    def _keep_running(
        self, account: JetStreamAccount, hosted: HostedStream, store: IReplicatedStream
    ) -> None:
        """Lead a new group with a stream that has been a single one."""
        if self._may("found a group", FOLLOWING):
            # from now on: an entry must not become durable before the local commits that it follows
            self._early = []
            store.lead(self._propose)
            self.state, self._leadership = LEADING, Leadership(self, account, hosted, store)
            self._adopt(store)

    def _promote(self) -> None:
        """Start the stream."""
        if not self._may("start its stream", FOLLOWING):
            return
        account, store = self.account, self.store
        assert account is not None
        assert store is not None
        try:
            hosted = account.recover(store)
        except (ApiError, InvalidField, InvalidJson) as error:
            self._not_started(str(error))
            return
        notes = self._following.notes or MessageNotes(hosted.stream.config, store, self.site.now())
        store.lead(self._propose)
        self.recovery.leads()
        leadership = Leadership(self, account, hosted, store)
        self.state, self._leadership = LEADING, leadership
        leadership.group, self._following.notes = self.group, None
        is_founder = self.group is None or self.group.term == self._first_term
        if self.group is not None and not is_founder:
            hosted.stream.context.commits.take_over(self.group.leader_changed)
        self._count()

        def failed(failure: Failure) -> None:
            if self.hosted is hosted:
                if not failure.check(ApiError, InvalidField, InvalidJson, StoreFailed):
                    self._log.failure("Stream {name} has failed to start", failure, name=self.name)
                self._not_started(failure.getErrorMessage())

        self._handover.promoted(hosted)
        if self.group is not None:
            self.site.handovers.changes.promoted((self.account_name, self.name), self.group)
        # for what the recovery has changed
        hosted.stream.context.commits.touched()
        leadership.start(notes).addCallbacks(self._started, failed)

    def _started(self, _: object) -> None:
        self.health.log("this server is its leader", LogLevel.info)
        self._later(0, self._notify)
        if len(self.servers) > 1:
            self.site.slices.run(info.advise_all(self, "LEADER_ELECTED"))

    def _not_started(self, reason: str) -> None:
        self.health.not_started(reason)
        self._update()

    def _drain(self, *, deleted: bool = False) -> Deferred[None]:
        """Take the stream out of its account, and stop it after its last commits. One that was
        deleted has none, and the caller stops it."""
        leadership = self._leadership
        if not self._may("drain its stream", LEADING) or leadership is None:
            return succeed(None)
        self.state = DRAINING
        if deleted:
            return leadership.delete()
        drained = leadership.drain()
        return drained.addCallback(
            lambda _: self._abandon() if self._leadership is leadership else None
        )

    def _abandon(self) -> None:
        """Stop the stream at once, and let the store follow."""
        leadership = self._leadership
        if not self._may("stop its stream", *_RUNNING) or leadership is None:
            return
        self.state, self._leadership, self._early = REOPENING, None, None
        self._releases += 1
        if not self._transfers:
            self._handover.end("" if self._is_forgotten else "this server no longer leads")

        def released(_: None) -> None:
            self._releases -= 1
            self._update()

        freed = leadership.abandon()
        self._reopen(leadership.notes)
        freed.addCallback(released)
        self._later(0, self._notify)

    def _distrust(self) -> None:
        """Drop the state of a follower that differs from its leader."""
        if self._may("read its store again", FOLLOWING):
            self.state = REOPENING
            self._reopen(None)

    def _resume(self, store: IReplicatedStream | None, notes: MessageNotes | None = None) -> None:
        """Follow with the store that was reopened."""
        if self._may("take a reopened store", REOPENING):
            self.state = FOLLOWING
            self._adopt(store, notes)

    def _reopen(self, notes: MessageNotes | None) -> None:
        """Let the store have exactly the applied entries."""
        before, self.store = self.store, None
        self._following.begin()
        assert before is not None

        def reopened(store: IReplicatedStream) -> None:
            if notes is not None and store is not before:
                notes.revert(store, self.site.slices)
            self._resume(store, notes)
            group, applied = self.group, store.applied
            if self._is_closed or group is None or applied is None or self.health.diverged:
                return
            if applied.index < group.applied.index:
                # the log still has the entries that the store could not write
                group.close()
                self._open_group()

        def failed(failure: Failure) -> None:
            failure.trap(StoreFailed)
            self.health.diverged = failure.getErrorMessage()
            self._resume(None)

        def go_on(_: None) -> None:
            reason, self.health.diverged = self.health.diverged, ""
            if reason and not self._is_closed:
                self.recovery.rebuild(reason)
            if self.group is not None and not self._is_closed:
                self.recovery.check()
            self._update()

        before.follow().addCallbacks(reopened, failed).addCallback(go_on)
        self._update()

    def _stopped(self) -> Deferred[None]:
        """Fires when no stream runs on the store, and it is not being reopened."""
        done: Deferred[None] = Deferred()
        self._waiting.append(done)
        self._update()
        return done

    def able_followers(self) -> list[int]:
        """The servers of the current voters; none unless this replica leads."""
        followers = self.group.followers() if self.group is not None and self.leads else ()
        return [server_of(each.replica) for each in followers if each.is_voter and each.is_current]

    def step_down(
        self, server: int = 0, may_begin: Callable[[], bool] | None = None
    ) -> Deferred[bool]:
        """Hand the leadership to a current voter; the result tells whether that succeeded.
        Otherwise the stream goes on here.

        :param server: its key; by default the best one.
        :param may_begin: asked last. With it, the stream also stays if anything could be lost.
        """
        if not (able := self.able_followers()) or server not in (0, *able):
            return succeed(False)
        if self._is_closed:
            return self.transfer(server)
        return self._handover.step_down(server, may_begin)

    @inlineCallbacks
    def transfer(self, server: int, *, conceal: bool = False) -> Generator[Any, Any, bool]:
        """Stop the stream, and transfer the leadership: the end of :meth:`step_down`."""
        if conceal and self._leadership is not None and self.hosted and not self._is_closed:
            yield self._leadership.conceal()
        self._transfers += 1
        try:
            yield self._stopped()
            if self.group is None or not self.leads:
                return not self._is_closed and self.leader != self.site.host.server
            return bool((yield self.group.transfer(server)))
        finally:
            self._transfers -= 1
            self._update()

    def resign(self) -> bool:
        """Hand the leadership over, as this server is slow, or not wanted any more."""
        return bool(self._transfers) or self._handover.resign()

    def retire(self) -> Deferred[bool]:
        """Step down, and do not lead again, as the server will stop."""

        def steps() -> Steps[bool]:
            return (yield from awaited(self._retire()))

        # a server may lead thousands of streams
        return self.site.slices.begin(steps())

    def _retire(self) -> Deferred[bool]:
        self._is_retired = True
        done = self.step_down() if self._is_closed else ensureDeferred(self._handover.retire())
        self._update()
        return done

    # the end

    @inlineCallbacks
    def close(self) -> Generator[Any, Any]:
        """Hand the stream over if that takes little time, and close the group and the store. The
        stream leaves its account at once."""
        self._is_closed = True
        handed: Deferred[object] = Deferred()

        def go_on(_: object = None) -> None:
            if not handed.called:
                handed.callback(None)

        limit = self.site.clock.callLater(_FAREWELL, go_on)
        self._retire().addCallback(lambda _: self._stopped()).addBoth(go_on)
        yield handed
        if limit.active():
            limit.cancel()
        store = yield self._end()
        if store is not None:
            yield store.close()

    @inlineCallbacks
    def destroy(self, deleted: bool = True) -> Generator[Any, Any]:
        """End the replica, and delete its store.

        :param deleted: whether the stream was deleted; otherwise other servers keep it.
        """
        ending = self._drain(deleted=True) if deleted and self.state is LEADING else None
        self._is_closed = self._is_forgotten = True
        yield ending
        store = yield self._end()
        if store is not None:
            yield store.destroy()

    def leave(self) -> Deferred[IReplicatedStream | None]:
        """End the replica; the result is its store, which belongs to the caller."""
        self._is_forgotten = True
        return self._end()

    @inlineCallbacks
    def _halt(self) -> Generator[Any, Any]:
        """Close the group, and stop all that uses the store."""
        stopping = self.recovery.stop()
        self._close_group()
        if self.state in _RUNNING:
            self._abandon()
        yield stopping
        yield self._stopped()
        if self._may("end", FOLLOWING, ENDED):
            self.state = ENDED

    @inlineCallbacks
    def _end(self) -> Generator[Any, Any, IReplicatedStream | None]:
        """Close the group; the result is the store, which nothing uses any more."""
        yield self._halt()
        store = self.store
        self._adopt(None)
        if store is not None:
            store.observer = None
        return store

    def _close_group(self) -> None:
        group, self.group, self._is_closed = self.group, None, True
        self._handover.end()
        if group is not None:
            group.close(self._is_forgotten)
        for call in [*self._timers]:
            self._cancel(call)

    @inlineCallbacks
    def dissolve(self) -> Generator[Any, Any]:
        """End a group whose only voter is this replica. A running stream goes on as a single one;
        otherwise the store belongs to the caller, as ``single``.

        :raises StoreFailed: (by the Deferred) there is no usable store, or it cannot be written.
        """
        yield self._handover.ended()
        if self.hosted is None:
            self._is_founding = True
            yield self._stopped()
        store = self.store
        if store is None or self._is_unfit:
            raise StoreFailed(self.health.problem or "the store is not open")
        yield self._leave_group(store)

    def _leave_group(self, store: IReplicatedStream) -> Deferred[None]:
        """Make the store a single one."""
        if not self._may("leave its group", FOLLOWING, *_RUNNING, ENDED):
            return fail(StoreFailed(self.health.violation))
        group, self.group = self.group, None
        leadership, self._leadership, self.state = self._leadership, None, ENDED
        self._close_group()
        self.recovery.stop()
        self._adopt(None)
        store.observer, self.single = None, store
        if group is not None:
            group.pause(True)
        dropped: Deferred[None] = store.drop_position()
        if leadership is not None:
            leadership.dissolve()

        def close(failure: Failure | None) -> Failure | None:
            if group is not None:
                # only now: after a crash, a store with a position needs its log
                group.close(forget=failure is None)
            return failure

        return dropped.addBoth(close)

    # timers

    def _later(self, seconds: float, call: Callable[[], object]) -> None:
        """Make a call after some time, unless it is planned already."""

        def run() -> None:
            del self._timers[call]
            call()

        if call not in self._timers and not (self._is_closed and self.group is None):
            self._timers[call] = self.site.clock.callLater(seconds, run)

    def _cancel(self, call: Callable[[], object]) -> None:
        if call in self._timers:
            self._timers.pop(call).cancel()
