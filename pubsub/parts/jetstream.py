"""JetStream as a part of the server, which a reload can turn on and off.

A server without JetStream does not load its modules.
"""

from __future__ import annotations

from functools import cached_property
from typing import TYPE_CHECKING, TypeAlias, cast

from twisted.internet.defer import Deferred, ensureDeferred, succeed
from twisted.internet.task import deferLater
from twisted.logger import Logger

from pubsub.errors import ConfigError
from pubsub.monitor.usage import UsageMeter
from pubsub.parts.part import ServerPart
from pubsub.process.limits import hard_limit

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from twisted.python.failure import Failure

    from pubsub.config.options import Options
    from pubsub.interfaces import IStreamHook
    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.interfaces import IStreamService, LateRefusal
    from pubsub.jetstream.lifecycle.account import FindReserved, JetStreamAccount
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.jetstream.service import JetStream
    from pubsub.jetstream.shards.catalog import Shards
    from pubsub.part_interfaces import Reload
    from pubsub.parts.access import ServerAccess
    from pubsub.parts.account_announcements import AccountAnnouncements
    from pubsub.parts.jetstream_peers import JetStreamPeers
    from pubsub.parts.replication import Replication
    from pubsub.parts.shared_shards import SharedShards
    from pubsub.parts.shared_streams import SharedStreams
    from pubsub.state.interfaces import IServerState
    from pubsub.store_interfaces import IShard, IStore, StoreProblem

    #: JetStream, or what turns it on while this server has streams of a database
    _Prepared: TypeAlias = JetStream | SharedStreams | SharedShards

__all__ = ["NoStreams", "Streams"]


_RIVALS = (
    "JetStream is suspended: it cannot form one system with that of {names} in the same domain. "
    "A cluster needs pubsub servers with replication and a system account, or with the same "
    "PostgreSQL database. Otherwise enable JetStream on only one of the servers, or give each its "
    "own domain and connect them as leaf nodes"
)
#: Seconds for which a starting server keeps clients waiting until it knows its cluster, and between
#: two looks.
_INTRODUCTION, _GLANCE = 1.0, 0.01


class _JetStreamPart(ServerPart):
    """What each process does for JetStream, wherever that runs."""

    name = "jetstream"

    def __init__(self, options: Options, access: ServerAccess) -> None:
        self._options = options
        self._access = access
        self.reserved: FindReserved = lambda account, stream, is_protected: {}
        self.late_refusal: LateRefusal = lambda sender, subject, payload: None
        self._announcements: AccountAnnouncements | None = None
        self._pass_on_requests()

    def _pass_on_requests(self, suspended: bool = False) -> None:
        is_off = suspended or not self._options.jetstream.enabled
        self._access.accounts.pass_on_jetstream(is_off and self._options.is_clustered)

    def _announce_accounts(self) -> None:
        options, access = self._options, self._access
        has_others = options.is_clustered or options.workers != 1
        if has_others and access.system_account and access.accounts.missing is not None:
            from pubsub.parts.account_announcements import AccountAnnouncements

            self._announcements = AccountAnnouncements(access)

    def close(self) -> None:
        """Announce no more accounts."""
        if self._announcements is not None:
            self._announcements.close()
            self._announcements = None


class Streams(_JetStreamPart):
    """The streams of a server.

    :param hook: gives the current hook for messages, if there is one.
    :param state: has the routes and gateways, behind which there may be other JetStreams.
    :ivar service: ``None`` without JetStream, until the server opens, and while another server has
        the streams.
    :raises ConfigError: the store plugin is not installed, or has invalid options.
    """

    _log = Logger()

    def __init__(
        self,
        options: Options,
        access: ServerAccess,
        hook: Callable[[], IStreamHook | None],
        state: IServerState | None = None,
    ) -> None:
        super().__init__(options, access)
        self.service: JetStream | None = None
        self._state = state
        self._peers: JetStreamPeers | None = None
        #: the names of the servers because of which JetStream is suspended
        self._rivals: Sequence[str] = ()
        self._is_suspended = False
        #: ``None`` without routes and gateways, and with a database
        self.replication: Replication | None = None
        self._hook = hook
        #: fires when the streams that were closed last are on disk
        self._closed: Deferred[None] = succeed(None)
        self._is_closing = False
        #: the lowest and the hard limit of the process, when they were last applied
        self._memory_limits = 0, 0
        #: why a reload could not turn JetStream on
        self._failure: Sequence[StoreProblem] = ()
        #: the warnings about stores that are not served
        self._other_stores: Sequence[StoreProblem] = ()
        #: if other servers have the same streams
        self._shared: SharedStreams | SharedShards | None = None
        if options.jetstream.enabled:
            from pubsub.parts.stores import find_store

            self._shared = self._share(options)
            if self._shared is None:
                find_store(options.jetstream.backend)

    def open(self) -> Deferred[None] | None:
        """Recover the streams, and answer requests.

        :raises ConfigError: their directory is not usable.
        """
        self._announce_accounts()
        if not self._options.jetstream.enabled:
            return None
        from pubsub.parts.default_store import move_default_store
        from pubsub.parts.stores import check_other_stores, recover_streams

        # not at a reload, where clients would wait for the copy
        if not self._options.jetstream.store_dir:
            move_default_store(self._options.jetstream.backend)
        self._other_stores = check_other_stores(self._options.jetstream)
        self._follow_others()
        if self._shared is not None:
            return self._shared.start().addErrback(self._refuse)
        self.service = self._create(self._options)
        self._replicate(self.service)
        recover_streams(self.service, self._options.jetstream)
        return self.service.settled()

    def start(self) -> Deferred[None] | None:
        """Wait a moment for the servers of ``routes``, so that the first client finds a cluster."""
        return None if self.replication is None else ensureDeferred(self._meet())

    async def _meet(self) -> None:
        clock = self._access.clock
        end = clock.seconds() + _INTRODUCTION
        while self._peers and self._peers.unreached(yet=True) and clock.seconds() < end:
            if self._peers.rivals():
                return
            await deferLater(clock, _GLANCE)

    @property
    def meta(self) -> MetaGroup | None:
        """The meta group, if this server belongs to a cluster with replication."""
        replication = self.replication
        return replication.meta if replication and replication.founding.is_clustered else None

    def _replicate(self, service: JetStream) -> None:
        """Form a cluster with other servers, now or when they appear.

        :raises ConfigError: the store belongs to a cluster, and cannot be used.
        """
        from pubsub.parts.stores import check_alone

        state, peers = self._state, self._peers
        if state is None or peers is None or not self._access.system_account:
            check_alone(service.directory)
            return
        from pubsub.parts.replication import Replication

        self.replication = Replication(service, self._access, state, peers, self._give_way)
        self.replication.start()

    # other servers

    def _follow_others(self) -> None:
        """Follow their JetStreams and their accounts while JetStream is enabled."""
        enabled = self._options.jetstream.enabled
        if self._announcements is not None:
            self._announcements.listen(enabled)
        if not enabled and self._peers is not None:
            self._peers.close()
            self._peers, self._rivals, self._is_suspended = None, (), False
        if enabled and self._peers is None and self._state and self._options.is_clustered:
            from pubsub.parts.jetstream_peers import JetStreamPeers

            self._peers = JetStreamPeers(self._access, self._state, self._database, self._give_way)
        self._pass_on_requests(self._is_suspended)

    def _database(self) -> str | None:
        return None if self._shared is None else self._shared.identity

    def _is_addressed(self, requester: object) -> bool:
        return self._peers is None or self._peers.is_addressed(requester)

    @property
    def _refusal(self) -> str:
        return "" if self.replication is None else self.replication.refusal

    def _give_way(self) -> None:
        """Suspend JetStream while there is another one that it cannot join."""
        rivals = self._peers.rivals() if self._peers is not None else []
        if not set(rivals) <= set(self._rivals):
            self._log.error(_RIVALS, names=", ".join(rivals))
        elif self._rivals and not rivals:
            self._log.info("JetStream resumed: no conflicting JetStream remains in its domain")
        self._rivals = rivals
        suspended = bool(rivals or self._refusal)
        if suspended == self._is_suspended:
            return
        self._is_suspended = suspended
        if self.service is not None:
            self.service.keep_silent(suspended)
        self._pass_on_requests(suspended)

    @cached_property
    def _meter(self) -> UsageMeter:
        """Not that of the server, whose CPU time is the average since its last call."""
        return UsageMeter()

    def tick(self) -> None:
        """Look at the disk and the memory, and for other JetStreams."""
        if self.service is not None:
            usage = self._meter()
            if self._memory_limits != (limits := (usage.memory_limit, hard_limit(0))):
                self._memory_limits = limits
                self._limit_space()
            self.service.memory.tick(usage.rss, usage.lowest_limit(self._options.memory_limit))
            self._freed_space.tick()
            self.service.disk.tick(self.replication.meta if self.replication else None)
        if self.replication is not None:
            self.replication.tick()
        if self._peers is not None:
            self._peers.tick()

    def enter_lame_duck(self) -> None:
        """Hand the leaderships over."""
        if self.replication is not None:
            self.replication.retire()

    def problems(self, assigned: bool = True) -> Sequence[StoreProblem]:
        """Return what is lost or unavailable, also while JetStream cannot start."""
        problems = [*self._failure]
        for part in (self._shared, self.replication):
            problems += part.problems() if part is not None else ()
        rivals = self._peers.rivals() if self._peers is not None else []
        # a suspension lasts until the tick after its reason has ended
        if rivals or (self._is_suspended and not self._refusal):
            from pubsub.health.conditions import JETSTREAM_OFF

            text = _RIVALS.format(names=", ".join(rivals)) if rivals else "JetStream is resuming"
            problems.insert(len(self._failure), JETSTREAM_OFF.problem(text))
        if self.service is not None:
            problems += [*self.service.problems(assigned), *self._other_stores]
        return problems

    # the streams

    def _refuse(self, failure: Failure) -> None:
        raise ConfigError(f"jetstream: {failure.getErrorMessage()}")

    def _create(
        self, options: Options, shared: IStore | None = None, shards: Shards | None = None
    ) -> JetStream:
        from pubsub.jetstream.store.threads import disk_pool
        from pubsub.jetstream.usage import FreedSpace
        from pubsub.parts.memory import limit_memory
        from pubsub.parts.mqtt_rules import register_stream_rules
        from pubsub.parts.stores import create_jetstream

        register_stream_rules()
        flags = options.feature_flags
        service = create_jetstream(
            options.jetstream, self._access, self._hook, shared, flags, shards
        )
        self._memory_limits = self._meter.memory_limit, hard_limit(0)
        limit_memory(service, options)
        self._freed_space = FreedSpace(
            service.directory,
            service.usage,
            disk_pool(self._access.clock),
            lambda: self._options.jetstream.max_file_store < 0,
        )
        service.has_peers = options.is_clustered
        service.is_addressed = self._is_addressed
        service.reserved, service.late_refusal = self.reserved, self.late_refusal
        service.create_service = self._create_service
        service.database = self._database() or ""
        service.keep_silent(self._is_suspended)
        if (state := self._state) is not None:
            service.rejections = state.registry.rejections
            # after a reload or a takeover, other servers have announced their interest already
            routes, gateways = state.cluster.members.routes(), state.gateways.outbound()
            for peer in (*routes, *gateways, *state.leafs.linked()):
                for each in peer.link.subscriptions() if peer.link is not None else ():
                    service.namesakes.notice(each.account, each.subject)
            if state.leafs.table is not None:
                service.namesakes.are_possible = True
                state.leafs.table.context.local_acks.is_own = self._is_own_ack
        return service

    def _is_own_ack(self, account: str, subject: bytes) -> bool:
        return self.service is not None and self.service.is_own_ack(account, subject)

    def _create_service(
        self, account: JetStreamAccount, hosted: HostedStream
    ) -> IStreamService | None:
        if not hosted.stream.name.startswith("$MQTT_"):
            return None
        from pubsub.mqtt.store.choose import create_service
        from pubsub.parts.interest_flush import after_routes

        router, accounts = self._access.router, self._access.accounts
        after = None if self._state is None else after_routes(self._state)
        return create_service(account, hosted, router, accounts, lambda: self._options, after)

    def _share(self, options: Options) -> SharedStreams | SharedShards | None:
        """Prepare for streams that other servers have, too; ``None`` if the store has none.

        :raises ConfigError: the options of the store are invalid.
        """
        from pubsub.parts.stores import open_shared_stores

        stores = open_shared_stores(options.jetstream, self._access)
        if stores is None:
            return None
        from pubsub.parts.shared_shards import SharedShards
        from pubsub.parts.shared_streams import SharedStreams

        if len(stores) == 1:
            return SharedStreams(stores[0], self._begin_turn, self._end_turn)
        if not options.cluster.port:
            raise ConfigError("jetstream: shards need a cluster so that clients can reach them")
        return SharedShards(
            cast("Sequence[IShard]", stores),
            self._access.clock,
            self._begin_shards,
            self._end_turn,
            self._limit_space,
        )

    def _begin_turn(self, store: IStore) -> None:
        """Start JetStream, as this server has the shared streams now."""
        from pubsub.parts.stores import recover_streams

        self.service = self._create(self._options, store)
        recover_streams(self.service, self._options.jetstream)

    def _begin_shards(self, shards: Shards) -> JetStream:
        """Start JetStream, as this server will have the first one of its shards."""
        from pubsub.parts.stores import recover_streams

        self.service = service = self._create(self._options, shards.store, shards)
        recover_streams(service, self._options.jetstream)
        return service

    def _limit_space(self) -> None:
        """Apply the limits for all streams to later requests and messages."""
        from pubsub.parts.memory import limit_memory
        from pubsub.parts.stores import server_limits, space_limits

        assert self.service is not None, "JetStream is on"
        options = self._options.jetstream
        limits = server_limits(options, self._options.feature_flags)
        self.service.change_server_limits(limits, space_limits(options, self.service.usage))
        limit_memory(self.service, self._options)

    def _end_turn(self) -> Deferred[None]:
        """Stop JetStream, if this server has the shared streams."""
        service, self.service = self.service, None
        if service is None:
            return succeed(None)
        # the next turn begins with a new copy of the streams, whatever has failed
        return service.close().addErrback(self._failed_to_close)

    def _failed_to_close(self, failure: Failure) -> None:
        self._log.failure("JetStream failed to close", failure)

    def prepare(self, options: Options) -> _Prepared | None:
        """Open the stores, if these options turn JetStream on.

        :raises ConfigError: their directory is not usable.
        """
        if self.service is not None or self._shared is not None or not options.jetstream.enabled:
            return None
        if self._is_closing:
            raise ConfigError("jetstream: it is still being turned off; reload again in a moment")
        from pubsub.parts.stores import check_other_stores

        self._other_stores = check_other_stores(options.jetstream)
        return self._share(options) or self._create(options)

    def discard(self, prepared: _Prepared | None) -> None:
        """Close the stores again."""
        if prepared is not None:
            self._close(prepared)

    def apply(self, reload: Reload, prepared: _Prepared | None) -> None:
        """Turn JetStream on or off, or apply new limits to later requests and messages."""
        self._options = reload.new
        self._failure = ()
        self._follow_others()
        options = reload.new.jetstream
        if prepared is not None:
            self._turn_on(prepared, reload.new)
        elif self._shared is not None and not options.enabled:
            self._close(self._shared)
            self._shared = None
        elif self.service is not None and not options.enabled:
            self._close(self.service)
            self.service = None
        elif self.service is not None:
            from pubsub.parts.stores import change_archive_keys

            self._limit_space()
            change_archive_keys(self.service, options)

    def _turn_on(self, service: _Prepared, options: Options) -> None:
        from pubsub.health.conditions import JETSTREAM_OFF
        from pubsub.parts.shared_shards import SharedShards
        from pubsub.parts.shared_streams import SharedStreams
        from pubsub.parts.stores import recover_streams
        from pubsub.store_interfaces import StoreFailed

        if isinstance(service, (SharedShards, SharedStreams)):
            self._shared = service
            # a failure is logged
            service.start().addErrback(lambda failure: failure.trap(StoreFailed))
            return
        try:
            self.service = service
            self._replicate(service)
            recover_streams(service, options.jetstream)
        except (ConfigError, StoreFailed) as error:
            self.service = None
            self._log.error("JetStream stays off: {error}", error=str(error))
            self._failure = [JETSTREAM_OFF.problem(f"JetStream could not start: {error}")]
            self._close(service)

    def _close(self, service: _Prepared) -> None:
        replication, self.replication = self.replication, None
        self._is_closing = True
        self._closed = service.close() if replication is None else replication.close()
        self._closed.addErrback(self._failed_to_close).addCallback(self._has_closed)

    def _has_closed(self, _: object) -> None:
        self._is_closing = False

    def closed(self) -> Deferred[None]:
        """Fires when the streams that a reload has closed are on disk."""
        done: Deferred[None] = Deferred()
        self._closed.chainDeferred(done)
        return done

    def stop(self) -> Deferred[None]:
        """Close all streams while the clients are still connected. Publishers receive the
        acknowledgements of their last messages, and clients that wait for messages are notified.

        The Deferred fires when all data is on disk.
        """
        if self._peers is not None:
            self._peers.close()
            self._peers = None
        service = self._shared or self.replication or self.service
        return service.close() if service is not None else self._closed


class NoStreams(_JetStreamPart):
    """Replaces :class:`Streams` in a process whose server has its streams in another one.

    The parameters are the same.
    """

    service = None

    def __init__(
        self,
        options: Options,
        access: ServerAccess,
        hook: Callable[[], IStreamHook | None],
        state: IServerState | None = None,
    ) -> None:
        super().__init__(options, access)

    def open(self) -> None:
        """Begin to announce accounts."""
        self._announce_accounts()

    def apply(self, reload: Reload, prepared: None) -> None:
        """Pass requests on to other servers if JetStream is off."""
        self._options = reload.new
        self._pass_on_requests()

    def problems(self, assigned: bool = True) -> Sequence[StoreProblem]:
        """Return none: the process with the streams reports them."""
        return ()
