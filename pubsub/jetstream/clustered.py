"""What JetStream has in addition when its server is one of a cluster::

    request ──▶ RequestArrivals ──▶ RequestRouter ──▶ the server that answers, and there:

                Dispatcher ──▶ ClusterHomes
                                 │       │
                  MetaGroup ◀────┘       └────▶ CatalogMembers ──▶ the others
                      │
                      └───────▶ Assignments ──▶ Home ──▶ a single stream, or a Replica

A server that is in no cluster does not load this module.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import TYPE_CHECKING, Any, cast

from twisted.internet.defer import Deferred, gatherResults, succeed
from twisted.internet.task import deferLater
from twisted.logger import Logger

from pubsub.jetstream.advisories import Advisories
from pubsub.jetstream.catalog.absences import Absences
from pubsub.jetstream.lifecycle.fence import Fence
from pubsub.jetstream.lifecycle.members import CatalogMembers
from pubsub.jetstream.replicas.assignments import Assignments
from pubsub.jetstream.replicas.cluster_homes import ClusterHomes
from pubsub.jetstream.replicas.handover_buffer import HandoverSite
from pubsub.jetstream.replicas.lag_watch import LagWatch
from pubsub.jetstream.replicas.replica import ReplicaSite
from pubsub.jetstream.replicas.room import Room
from pubsub.jetstream.routing.arrivals import RequestArrivals
from pubsub.jetstream.routing.router import RequestRouter
from pubsub.jetstream.routing.takers import ChangeTakers
from pubsub.runtime.end_of_turn import EndOfTurnCall
from pubsub.steps import for_each, wait_until

if TYPE_CHECKING:
    from pubsub.consensus.interfaces import IHost
    from pubsub.interfaces import IServerAccess
    from pubsub.jetstream.api.dispatcher import Dispatcher
    from pubsub.jetstream.catalog.meta import MetaGroup
    from pubsub.jetstream.interfaces import LinkFlush
    from pubsub.jetstream.lifecycle.account import JetStreamAccount
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.jetstream.lifecycle.owners import StreamOwners
    from pubsub.jetstream.service import JetStream
    from pubsub.steps import Slices, Steps

__all__ = ["ClusteredJetStream"]

#: Seconds between two measurements of the accounts with limits; nats-server is as late.
_MEASURING = 1.0
#: Seconds that a stopping server waits for its last requests. Its own clients may send more.
_LAST_REQUESTS = 1.0
#: Seconds within which an entry server routes a returned request again.
_REDIRECT_DELAY = 0.02
#: No client would retry these, so a stream without a buffer takes them until it stops.
_ANSWERS = (b"$JS.ACK.", b"$JS.FC.")


class ClusteredJetStream:
    """Connects a server's JetStream with the meta group.

    :param dispatchers: those of the accounts that have JetStream here.
    :ivar homes: this server's streams and replicas.
    :ivar room: watches the limits of this server.
    :ivar members: asks the other servers.
    """

    _log = Logger()

    def __init__(
        self,
        service: JetStream,
        server: IServerAccess,
        meta: MetaGroup,
        dispatchers: Mapping[str, Dispatcher],
        owners: StreamOwners,
        slices: Slices,
        now: Callable[[], int],
    ) -> None:
        self.meta = meta
        self._is_silent, self._is_leaving = True, False
        self._service, self._server, self._slices = service, server, slices
        self._unannounced: dict[tuple[str, str, bool], list[Callable[[], object]]] = {}
        self._announcing = EndOfTurnCall(server.clock, self._announce_all)
        self._accounts = accounts = service.accounts
        system, domain = server.system_account, service.domain
        self._client = server.internal_client(system)
        self.members = CatalogMembers(
            server.internal_client(system),
            server.clock,
            slices,
            self,
            accounts,
            self._prefix(meta.server) + b".ALL",
            lambda: self.room.check(),
            _MEASURING,
            b"$NRG.API.*.ALL",
        )
        self.members.actions["flush"] = self._flush_gateways
        site = ReplicaSite(
            cast("IHost", None),
            service.stores,
            service.usage,
            server.clock,
            slices,
            now,
            "",
            system,
            meta.name_of,
            Advisories(self._client, domain, now, system),
            lambda replica: None,
            self._conceal,
            HandoverSite(
                server.router, server.server_id, cast("LinkFlush", service.flush), self._is_far
            ),
            lambda key: None if key == meta.server else meta.reports.get(key),
        )
        self._handovers = site.handovers
        self.homes = Assignments(meta, site, accounts, service.singles, owners.fetch)
        self.room = Room(self.homes, service.usage)
        self.lag = LagWatch(self.homes)
        self.absences = Absences(meta)
        service.entry.admission.distance = lambda: cast("LinkFlush", service.flush).distance()
        self._start_routing(dispatchers, owners.fetch_once)

    def _start_routing(
        self, dispatchers: Mapping[str, Dispatcher], fetch: Callable[[str], object]
    ) -> None:
        service, server, meta = self._service, self._server, self.meta
        self.router = RequestRouter(
            server,
            lambda server: b"%b.%d" % (self._prefix(server), server),
            self.homes,
            dispatchers,
            fetch,
            self.announce,
            service.entry.admission,
        )
        # The queue group has to give up the changes before a taker's fence.
        meta.watch(self._meta_changed)
        self.takers = ChangeTakers(self.router, self.homes, self._handovers.links)
        self._handovers.changes = meta.changes = self.takers.handovers
        self.arrivals = RequestArrivals(
            server,
            self.router,
            self.takers,
            meta,
            self._prefix(meta.server),
            lambda requester: service.is_addressed(requester),
            service.late_refusal,
        )

    def _prefix(self, server: int) -> bytes:
        return f"$NRG.API.{self.meta.domains.get(server, self._service.domain) or '_'}".encode()

    def _is_far(self, server: int) -> bool:
        record = self.meta.catalog.servers.get(server)
        return record is not None and record.cluster != self.meta.cluster

    def homes_of(self, account: JetStreamAccount) -> ClusterHomes:
        """Let a new account keep its streams in the cluster."""
        account.cluster, account.level = self.meta.cluster, self.meta.level
        account.fence = partial(self._fence, account)
        return ClusterHomes(account, self.homes, self.members)

    def _fence(self, account: JetStreamAccount, stream: str) -> Fence:
        def warn(text: str) -> None:
            line = "Stream {account} > {stream}: {text}"
            self._log.warn(line, account=account.name, stream=stream, text=text)

        dropped = partial(account.late_drops.add, stream)
        return Fence(account.clock, self._handovers.links, warn, dropped, is_far=True)

    @property
    def is_suspended(self) -> bool:
        """Whether this server leaves all requests to the others."""
        return self._is_silent

    def keep_silent(self, silent: bool) -> None:
        """Leave all requests to the other servers, or take a share of them."""
        self._is_silent = silent
        self._meta_changed()

    def _meta_changed(self) -> None:
        # each domain has its own queue group, and only one server may take a request
        is_first = all(self._service.domain <= each for each in self.meta.domains.values())
        is_in_queue = is_first and not self._is_silent and not self._is_leaving
        self.arrivals.take_imported(is_member=not self._is_silent, is_in_queue=is_in_queue)
        for account in self._accounts.values():
            account.cluster, account.level = self.meta.cluster, self.meta.level

    def announce(
        self, account: str, cluster: str, has_hub: bool, then: Callable[[], object]
    ) -> None:
        """Call a function after :meth:`announced`. The calls of a turn share their round trips."""
        self._unannounced.setdefault((account, cluster, has_hub), []).append(then)
        self._announcing.plan()

    def _announce_all(self) -> None:
        while self._unannounced:
            key, calls = self._unannounced.popitem()
            self.announced(*key).addCallback(
                lambda _, calls: self._slices.start(for_each(calls, lambda call: call())), calls
            )

    def announced(self, account: str, cluster: object, has_hub: bool) -> Deferred[Any]:
        """Fires when a client can reach new subscriptions of this server through any server of its
        cluster, which is the argument, and of this one.

        :param has_hub: whether the client may be behind a hub, and has to pass a new fence.
        """
        flush, servers = self._service.flush, self.meta.catalog.servers
        if flush is None:
            return succeed(None)
        done = flush.routes(account)
        if cluster and cluster != self.meta.cluster:
            # each server passes the interest of its cluster on to the gateways that end at it
            near = [key for key in self.other_parts() if servers[key].cluster == self.meta.cluster]
            done.addCallback(
                lambda _: gatherResults(
                    [flush.gateways(), self._slices.begin(self.members.perform("flush", near))]
                )
            )
        return gatherResults([done, flush.behind_hubs()]) if has_hub else done

    def _conceal(self, account: JetStreamAccount, hosted: HostedStream) -> Deferred[Any]:
        """Fires when the other servers send nothing more to a stream, and all has arrived."""
        flush, name = self._service.flush, hosted.stream.name
        if flush is None:
            return succeed(None)

        def steps() -> Steps[None]:
            for _, _, subject, queue in hosted.entrances():
                # only what will still end may be counted in advance
                if account.streams.get(name) is hosted and not subject.startswith(_ANSWERS):
                    flush.conceal(account.name, subject, queue)
                yield
            yield gatherResults([flush.routes(account.name), flush.gateways()])
            # the stream gets its messages after the rest of the same input
            yield deferLater(self._server.clock, 0)

        return self._slices.begin(steps())

    def _flush_gateways(self) -> Deferred[Any]:
        return succeed(None) if self._service.flush is None else self._service.flush.gateways()

    # for CatalogMembers

    @property
    def database(self) -> str:
        """Identifies the cluster."""
        return str(self.meta.membership.group if self.meta.membership is not None else "")

    def own_parts(self) -> Collection[int]:
        """The key of this server; none while it is silent, as another one may have its name."""
        return () if self._is_silent else (self.meta.server,)

    def other_parts(self) -> Collection[int]:
        """The keys of the other servers that are online."""
        meta = self.meta
        return [key for key in meta.catalog.servers if key != meta.server and meta.is_online(key)]

    async def retire(self) -> None:
        """Hand all streams over, and finish the requests that other servers have passed here."""
        self._is_leaving = True
        self._meta_changed()
        await self.homes.retire()
        if far := [*filter(self.meta.is_in_reach, filter(self._is_far, self.other_parts()))]:
            # Servers of other clusters may still follow a redirect to this one.
            await deferLater(self._server.clock, _REDIRECT_DELAY)
            await self._slices.begin(self.members.perform("ping", far))
        if self._service.flush is not None:
            await self._service.flush.everywhere()
        await wait_until(
            self._server.clock,
            lambda: (
                self.router.is_idle and self.takers.handovers.is_idle and not self._handovers.size
            ),
            _LAST_REQUESTS,
        )
        if self._service.flush is not None:
            # What was passed on last has to arrive before the routes close.
            await self._service.flush.everywhere()

    def close(self) -> Sequence[Deferred[None]]:
        """Take no more requests; each Deferred fires when one replica is closed."""
        self._announcing.cancel()
        self._announce_all()
        self.router.close()
        self.takers.handovers.close()
        self.members.close()
        return self.homes.close()

    def leave(self) -> None:
        """Stop publishing, after all replicas are closed."""
        self._client.close()
