"""Replicated JetStream in a server: the Raft log, the host of its groups, and the meta group."""

from __future__ import annotations

import secrets
import time
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from random import Random
from typing import TYPE_CHECKING

from twisted.internet.defer import DeferredList, ensureDeferred
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.consensus import library
from pubsub.consensus.interfaces import LogFailed
from pubsub.errors import ConfigError
from pubsub.health import conditions as health
from pubsub.jetstream.catalog.founding import Founding
from pubsub.jetstream.catalog.interfaces import IFoundingServer
from pubsub.jetstream.catalog.meta import Report
from pubsub.jetstream.catalog.operations import MetaOperations
from pubsub.jetstream.catalog.records import ServerRecord
from pubsub.jetstream.catalog.snapshot import MetaFiles
from pubsub.jetstream.catalog.upkeep import CatalogUpkeep
from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.keys import encrypted_framing, load_secret, plain_framing
from pubsub.jetstream.streams.config import FILE, MEMORY
from pubsub.parts.interest_flush import InterestFlush
from pubsub.parts.leader_migration import LeaderMigration
from pubsub.parts.stores import encryption_keys
from pubsub.steps import wait_until
from pubsub.store_interfaces import StoreFailed, StoreProblem

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.consensus.interfaces import IHost, INetwork
    from pubsub.jetstream.service import JetStream
    from pubsub.jetstream.store.files.frames import Framing
    from pubsub.parts.access import ServerAccess
    from pubsub.parts.jetstream_peers import JetStreamPeers
    from pubsub.state.interfaces import IServerState
    from pubsub.store_interfaces import EncryptionKeys

__all__ = ["Replication"]

#: Seconds for which a stopping server waits until others have taken over its leaderships.
#: Kubernetes kills it after 30.
_HANDOVER = 20
#: The ticks after which a silent leader is replaced, on servers with gateways: twice the usual.
_DISTANT_ELECTION = 30
#: The entries of Raft groups take at most this part of a hard limit of memory, but may take twice
#: what one leader leaves uncommitted. Those of memory streams stay in memory with their bodies.
_ENTRY_SHARE, _LEAST_ENTRIES = 8, 16 * 1024 * 1024


@implementer(IFoundingServer)
class Replication:
    """Makes the JetStream of this server one with those of the others, as soon as there are any.

    :param service: its stores are open, but it has not recovered its streams.
    :param peers: the servers behind routes and gateways.
    :param changed: called when ``refusal`` may have changed.
    :raises ConfigError: the files of the meta group need a later release, or cannot be read.
    """

    _log = Logger()

    def __init__(
        self,
        service: JetStream,
        access: ServerAccess,
        state: IServerState,
        peers: JetStreamPeers,
        changed: Callable[[], object],
    ) -> None:
        self._service = service
        service.flush = InterestFlush(state, access.clock)
        self._access = access
        self._state = state
        self._peers = peers
        self._changed = changed
        self._disk = Disk()
        self._keys: EncryptionKeys | None = None
        self._secret = b""
        self._has_joined = self._is_leaving = self._is_isolated = self._is_running = False
        self._has_hurried = False
        files = MetaFiles(self._disk, service.directory, self._framing)
        try:
            found = files.recall()
            self.founding = Founding(access, self, files, found, service.domain, time.time_ns)
        except (OSError, StoreFailed) as error:
            raise ConfigError(f"jetstream: {service.directory} cannot be used: {error}") from None
        self.meta = self.founding.meta
        self.founding.presence.tolerate(state.options.jetstream.election_timeout)
        self._upkeep = CatalogUpkeep(self.meta, access.clock, time.time_ns)
        self._operations: MetaOperations | None = None
        self._migration: LeaderMigration | None = None

    def start(self) -> None:
        """Go on as a member, or listen for other servers."""
        self._peers.connected = self.founding.hurry
        self._peers.disconnected = self.founding.disconnected
        self._service.usage.memory.on_exceeded = self._announce_soon
        self.founding.start()
        self._is_running = True
        # from the next turn on, when the streams are recovered
        self._is_isolated = library.missing() is None
        self.founding.hurry()

    def _announce_soon(self) -> None:
        """Stop the leaders of this server's replicas before the next tick. The use of memory can
        pass its budget in each turn, so that is done once between two ticks."""
        if not self._has_hurried:
            self._has_hurried = True
            self.founding.hurry()

    def tick(self) -> None:
        """Announce this server, and continue what has had to wait."""
        self._has_hurried = False
        self.founding.tick()
        budgets = {key: report.memory_budget for key, report in self.meta.reports.items()}
        self._service.usage.memory.follow_peers(budgets)
        if (cluster := self._service.cluster) is not None:
            cluster.lag.tick()
            cluster.absences.tick()
            if self._migration is None and self._state.options.leafnodes.remotes:
                self._migration = LeaderMigration(self._access, self._state, cluster.homes)
        if self._migration is not None and not self._is_leaving:
            self._migration.tick()
        self._upkeep.consider()

    @property
    def refusal(self) -> str:
        """Why this server must serve no streams; ``""`` if it may."""
        return self.founding.refusal

    def problems(self) -> Sequence[StoreProblem]:
        """Return why this server is no working member."""
        meta, cluster = self.meta, self._service.cluster
        texts = [
            (health.JETSTREAM_OFF, self.founding.problem),
            (health.JETSTREAM_OFF if meta.is_stopped else health.WRITE_FAILED, meta.problem),
        ]
        if meta.host is not None:
            texts.append((health.REPLICA_FAILED, meta.host.failure))
        if meta.log is not None:
            texts.append((health.WRITE_FAILED, meta.log.problem))
            if meta.log.lost and (cluster is None or cluster.lag.is_meta_late()):
                texts.append((health.CATCHING_UP, meta.log.lost))
        crowded = cluster.room.problems() if cluster is not None else []
        return (
            [condition.problem(text) for condition, text in texts if text]
            + [health.classified(each, health.STORAGE_LIMIT) for each in crowded]
            + [health.classified(each, health.COPY_SET_ASIDE) for each in meta.set_aside.problems()]
        )

    # IFoundingServer

    def describe(self) -> tuple[ServerRecord, Report]:
        """The options of the server, and its present use."""
        options, usage = self._state.options, self._service.usage
        record = ServerRecord(
            self._access.server_name,
            cluster=self._state.cluster.add_cluster_info(self._state.info).cluster,
            tags=tuple(tag.lower() for tag in options.server_tags),
            max_file=usage.most[FILE],
            max_memory=usage.most[MEMORY],
            max_ha_assets=max(options.jetstream.max_ha_assets, 0),
            replicates=options.jetstream.backend == "file",
        )
        report = Report(usage.stored[FILE], usage.stored[MEMORY], self._is_leaving)
        disk, cluster = self._service.disk, self._service.cluster
        # the balance would bring back the streams that have migrated
        migrates = self._migration is not None and self._migration.accounts
        hubs = self._service.flush.hubs() if self._service.flush is not None else ()
        return record, report._replace(
            is_slow=disk.is_slow,
            sync_micros=round(disk.pace * 1e6),
            leaders=len(cluster.homes.balance) if cluster is not None else 0,
            balances=options.jetstream.balance_leaders and not migrates,
            is_full=cluster is not None and cluster.room.is_disk_full,
            memory_budget=usage.memory.most,
            memory_used=usage.memory.used,
            hubs="\n".join(sorted({getattr(each, "account", "") for each in hubs})),
        )

    def unreached(self) -> Sequence[str]:
        """The routes, gateways and servers from which an announcement may still come."""
        return self._peers.unreached()

    def silent(self, online: Collection[str]) -> Sequence[str]:
        """The names of the connected servers of the domain whose ids are not among these."""
        return self._peers.silent(online)

    def has_streams(self) -> bool:
        """Whether any store has a stream or a replica, even one that cannot be opened."""
        service = self._service
        if service.cluster is not None and any(home.replica for home in service.cluster.homes):
            return True
        return any(service.singles) or any(each.streams for each in service.accounts.values())

    def is_isolated(self) -> bool:
        """Whether it has no streams, and has met none of the servers that it should."""
        if self._is_isolated:
            may_serve = self.has_streams() or self._peers.has_met_others()
            self._is_isolated = not may_serve and bool(self.unreached())
        return self._is_isolated

    def open_host(self, server: int, network: INetwork) -> Deferred[tuple[IHost, int]]:
        """Load the library, and open the Raft log: at once at the start, and later in a thread."""
        return ensureDeferred(self._open_host(server, network))

    async def _open_host(self, server: int, network: INetwork) -> tuple[IHost, int]:
        from pubsub.consensus.host import RaftHost
        from pubsub.consensus.limits import TICK, HostLimits
        from pubsub.jetstream.replicas import raft_log
        from pubsub.jetstream.store.threads import disk_pool

        access, options = self._access, self._state.options
        if (missing := library.missing()) is not None:
            raise library.EngineUnavailable(missing)
        try:
            keys = self._encryption()
        except ConfigError as error:
            raise LogFailed(str(error)) from None
        place = self._service.directory, access.clock, disk_pool(access.clock)
        sizes = raft_log.log_sizes(self._service.usage.disk_space)
        if self._is_running:
            log = self.meta.log = await raft_log.open_raft_log_in_thread(*place, keys, sizes)
        else:
            log = self.meta.log = raft_log.open_raft_log(*place, keys=keys, sizes=sizes)
        if not options.server_name:
            self._log.warn(
                "JetStream: set server_name. Without one, this server cannot rejoin as the same "
                "member if its store_dir is lost"
            )
        links = (options.cluster, options.gateway)
        if keys is not None and any(each.port and each.tls is None for each in links):
            self._log.warn(
                "The streams are encrypted on disk, but are replicated without TLS; "
                "add a tls block to cluster and gateway"
            )
        limits = HostLimits(election=_DISTANT_ELECTION) if options.gateway.port else None
        if timeout := options.jetstream.election_timeout:
            limits = HostLimits(election=round(timeout / TICK))
        if 0 < (share := self._service.usage.memory.limit // _ENTRY_SHARE) < HostLimits.memory:
            limits = replace(limits or HostLimits(), memory=max(share, _LEAST_ENTRIES))
        random = Random(secrets.randbits(128))
        return RaftHost(server, log, network, access.clock, random, limits), log.identity

    def changed(self) -> None:
        """Give the meta group to JetStream, once the server is clustered."""
        founding = self.founding
        self.meta.unique_tag = self._state.options.jetstream.unique_tag
        self._peers.domains = self.meta.domains.values()
        self._peers.replicate_with(founding.presence.ids(), founding.is_clustered)
        if founding.is_clustered and not self._has_joined:
            self._has_joined = True
            self._service.join(self.meta)
            assert self._service.cluster is not None
            self._operations = MetaOperations(
                founding,
                self._access,
                self._service.domain,
                time.time_ns,
                self._peers.is_addressed,
                self._service.cluster.arrivals.answers_operator,
                strict=self._state.options.jetstream.strict,
            )
        self._changed()

    def _encryption(self) -> EncryptionKeys | None:
        self._keys = self._keys or encryption_keys(self._state.options.jetstream)
        return self._keys

    def _framing(self, name: str) -> Framing:
        keys = self._encryption()
        if keys is None:
            return plain_framing(name)
        if not self._secret:
            self._secret = load_secret(self._disk, self._service.directory, keys, create=False)
        return encrypted_framing(self._secret, keys.cipher)(name)

    # the end

    def retire(self) -> Deferred[None]:
        """Take no new streams, and hand the leaderships over, within a timeout."""
        return ensureDeferred(self._retire())

    async def _retire(self) -> None:
        self._is_leaving = True
        if self._migration is not None:
            self._migration.close()
        self.founding.consider()
        if not self._has_joined:
            return
        both = DeferredList([self.meta.retire(), self._service.retire()], consumeErrors=True)

        def is_over() -> bool:
            # when all servers stop together, there is no successor
            return both.called or all(each.is_leaving for each in self.meta.reports.values())

        for _ in range(_HANDOVER):
            if await wait_until(self._access.clock, is_over, 1.0):
                return
            # a stopping server has no ticks, and must not seem offline
            self.founding.tick()
            self._log.info("JetStream: waiting for other servers to take over the leaderships")
        self._log.warn(
            "JetStream: not all leaderships were handed over; the remaining streams will fail "
            "over, and their in-flight messages may be lost. Retry unacknowledged messages with "
            "the same Nats-Msg-Id"
        )

    def close(self) -> Deferred[None]:
        """Hand the leaderships over, and close JetStream, the meta group and the log."""
        self._changed = lambda: None
        return ensureDeferred(self._close())

    async def _close(self) -> None:
        await self._retire()
        await self.founding.stop()
        self._upkeep.close()
        if self._operations is not None:
            self._operations.close()
        try:
            await self._service.close()
        finally:
            self.founding.close()
            await self.meta.close()
            if self.meta.host is not None:
                await self.meta.host.close()
