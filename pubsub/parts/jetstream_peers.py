"""The JetStreams of other servers behind routes and gateways.

Theory of operation. Servers of one domain are expected to form one JetStream. This server can do
that with servers that share its database, or, without one, with those that announce themselves for
replication. Beside any other one, two servers would answer each request, and "stream not found"
could come first. So such a server is a *rival*, and this one serves no streams as long as there is
any. A new pubsub server is *awaited* for a moment, as its announcement comes after its route.

The INFO of a route says at once whether the other server has JetStream. Its statistics in the
system account say so, too, also behind gateways and after a reload, and name its database. They
also come from leaf nodes, whose JetStream is separate: so a server counts only while there is a
route to it, or a gateway to its cluster.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from typing import TYPE_CHECKING, NamedTuple, cast

from pubsub.wire.gojson import Fields, InvalidJson, decode_object

if TYPE_CHECKING:
    from pubsub.cluster.routes.members import ClusterMembers
    from pubsub.interfaces import InternalMessage
    from pubsub.parts.access import ServerAccess
    from pubsub.state.interfaces import IServerState

__all__ = ["JetStreamPeers", "Peer"]

#: Seconds without statistics after which a server counts as gone. They come every 10 seconds, from
#: nats-server before 2.11 every 30.
_SILENCE = 75.0
#: The maximum number of stored servers; a system has hundreds at most.
_MOST = 4096
#: ``flags`` of our servers with JetStream. Those of nats-server include ways to replicate.
_OWN_FLAGS = 1
#: The number of ticks with a request for statistics after a gateway has connected. The first one
#: may come before the interest of the other cluster.
_PINGS = 3
#: Seconds for the announcement of a new server, and for those of the servers behind a new gateway.
_AWAITED = 2.0
_DISTANT = 1.0


class Peer(NamedTuple):
    """Another server."""

    name: str
    domain: str
    jetstream: bool
    is_pubsub: bool
    cluster: str = ""
    #: identifies the database that it shares with others, ``""`` if none is known
    database: str = ""
    #: when its statistics arrived, in seconds of the reactor's clock
    received: float = 0.0


class JetStreamPeers:
    """Keeps track of the JetStreams of the other servers.

    :param database: returns the identity of this server's database; ``""`` while it is unknown,
        ``None`` if it shares none.
    :param changed: called when the rivals may be others.
    :ivar connected: called when there is a new route or gateway.
    :ivar disconnected: called with the id of a server whose route has closed.
    :ivar domains: those of the servers with which this one is one JetStream.
    """

    def __init__(
        self,
        access: ServerAccess,
        state: IServerState,
        database: Callable[[], str | None],
        changed: Callable[[], None],
    ) -> None:
        self._state = state
        self._clock = access.clock
        self._server_id = access.server_id
        self._database = database
        self._changed = changed
        self._announced: dict[str, Peer] = {}
        self._gateways: set[str] = set()
        self._pings = 0
        self.domains: Collection[str] = ()
        self.connected: Callable[[], object] = lambda: None
        self.disconnected: Callable[[str], object] = lambda server_id: None
        #: whether this server replicates; the ids of the linked servers that have said so, too
        self._replicates = self._is_clustered = False
        self._heard: set[str] = set()
        #: The same, also before a cut. After one, statistics can come long before an announcement.
        self._once_heard: set[str] = set()
        #: By id: since when a server is awaited. In a cluster that is 0 until its first statistics,
        #: which may overtake the announcement of a server that starts slowly.
        self._awaited: dict[str, float] = {}
        self._gateway_time = 0.0
        self._routes = cast("ClusterMembers", state.cluster.members)
        self._routes.listeners.append(self._route_changed)
        self._contexts = [each.context for each in (self._routes, state.gateways.table) if each]
        for context in self._contexts:
            context.identified = self._separate_domains
        self._inbox = f"_INBOX.{access.server_id}.JETSTREAM".encode()
        self._client = None
        if access.system_account:
            self._client = client = access.internal_client(access.system_account)
            client.subscribe(b"$SYS.SERVER.*.STATSZ", self._statsz_received)
            client.subscribe(b"$SYS.SERVER.*.SHUTDOWN", self._server_stopped)
            client.subscribe(self._inbox, self._statsz_received)

    def close(self) -> None:
        """Unsubscribe."""
        self._routes.listeners.remove(self._route_changed)
        for context in self._contexts:
            context.identified = lambda: None
        gateways = self._state.gateways
        for link in (*self._routes.routes(), *gateways.outbound(), *gateways.inbound()):
            link.separate_domains(False)
        if self._client is not None:
            self._client.close()

    def _route_changed(self, server_id: str, connected: bool) -> None:
        if not connected:
            self.disconnected(server_id)
            return
        if self._replicates and not self._is_clustered:
            # it has dialled first, and this server has to know at which of its addresses it is
            self._routes.solicitor.hurry()
        self.connected()

    def replicate_with(self, servers: Collection[str], is_clustered: bool) -> None:
        """This server replicates, and these have announced that they do so, too."""
        self._replicates, self._is_clustered = True, is_clustered
        self._heard.update(servers)
        self._once_heard.update(servers)
        self._separate_domains()

    def unreached(self, *, yet: bool = False) -> list[str]:
        """The configured routes and gateways that are not connected, and the awaited servers.

        :param yet: leave out the gateways, and the routes to which an attempt has failed.
        """
        options, routes = self._state.options, self._routes
        names = [
            name
            for url in options.cluster.routes
            for name in routes.addresses.unreached(url, yet=yet)
        ]
        known = self._known_clusters()
        names += [
            f"the gateway {remote.name}"
            for remote in options.gateway.gateways
            if not yet and remote.name not in (options.gateway.name, *known)
        ]
        return names + [peer.name for key, peer in self._linked() if self._is_unheard(key, peer)]

    def silent(self, online: Collection[str]) -> list[str]:
        """The names of the linked servers with JetStream in this domain whose ids are not among
        these. The connections of a frozen server stay open for a long time."""
        domain = self._state.options.jetstream.domain
        linked = (peer for key, peer in self._linked() if key not in online)
        return [peer.name for peer in linked if peer.jetstream and peer.domain == domain]

    def has_met_others(self) -> bool:
        """Whether there are other servers, and no announcement is on its way.

        A link alone shows nothing: it may close before its server has announced a cluster.
        """
        return bool(self._routes.remotes or self._known_clusters()) and not self.unreached(yet=True)

    def _known_clusters(self) -> Collection[str]:
        """The clusters behind gateways whose servers have had the time to announce themselves."""
        is_recent = self._gateway_time + _DISTANT > self._clock.seconds()
        return () if is_recent or self._new_gateways() else self._state.gateways.nearest()

    def _new_gateways(self) -> bool:
        return any(each.remote_id not in self._gateways for each in self._state.gateways.outbound())

    def _statsz_received(self, message: InternalMessage) -> None:
        try:
            event = Fields(decode_object(message.payload))
            server = event.struct("server")
            server_id = server.text("id")
            peer = Peer(
                server.text("name"),
                server.text("domain"),
                server.flag("jetstream"),
                server.integer("flags") == _OWN_FLAGS,
                server.text("cluster"),
                event.struct("statsz").struct("jetstream").text("database"),
                self._clock.seconds(),
            )
        except InvalidJson:
            return
        before = self._announced.get(server_id)
        if server_id == self._server_id or (before is None and len(self._announced) >= _MOST):
            return
        self._announced[server_id] = peer
        if before is None or before._replace(received=peer.received) != peer:
            self._separate_domains()
            self._changed()

    def _server_stopped(self, message: InternalMessage) -> None:
        server_id = message.subject.split(b".")[2].decode(errors="replace")
        if server_id in self._announced and server_id not in self._state.cluster.members.remotes:
            del self._announced[server_id]
            self._changed()

    def tick(self) -> None:
        """Forget silent servers, and ask those of a new gateway for their statistics."""
        oldest = self._clock.seconds() - _SILENCE
        self._announced = {
            key: peer for key, peer in self._announced.items() if peer.received >= oldest
        }
        linked = dict(self._linked())
        self._heard &= linked.keys()
        if len(self._once_heard) > _MOST:
            self._once_heard = {*self._heard}
        self._awaited = {
            key: self._awaited.get(key)
            or (self._clock.seconds() if peer.received or not self._is_clustered else 0.0)
            for key, peer in linked.items()
            if self._replicates and self._is_unheard(key, peer)
        }
        if any(not self._is_rival(key, linked[key]) for key in self._awaited):
            self._pings = max(self._pings, 1)
        if self._new_gateways():
            self._pings, self._gateway_time = _PINGS, self._clock.seconds()
            self.connected()
        self._gateways = {gateway.remote_id for gateway in self._state.gateways.outbound()}
        if self._pings and self._client is not None:
            self._pings -= 1
            self._client.publish(b"$SYS.REQ.SERVER.PING", b"", self._inbox)
        self._separate_domains()
        self._changed()

    def _linked(self) -> Iterator[tuple[str, Peer]]:
        """The servers behind routes and gateways, with their ids."""
        for server_id, remote in self._state.cluster.members.remotes.items():
            route = remote.any()
            if server_id in self._announced:
                yield server_id, self._announced[server_id]
            elif route is not None and (info := route.info) is not None:
                is_pubsub = info.members.get("go") == "python"
                yield server_id, Peer(info.server_name, info.domain, info.jetstream, is_pubsub)
        clusters = self._state.gateways.nearest()
        if clusters:
            yield from (
                (key, peer) for key, peer in self._announced.items() if peer.cluster in clusters
            )

    def rivals(self) -> list[str]:
        """Return the sorted names of the servers whose JetStream excludes that of this one."""
        return sorted({peer.name for key, peer in self._linked() if self._is_rival(key, peer)})

    def _is_unheard(self, server_id: str, peer: Peer) -> bool:
        """Whether a server has JetStream in this domain, and has not announced itself."""
        is_near = peer.jetstream and peer.domain == self._state.options.jetstream.domain
        return bool(is_near) and server_id not in self._heard

    def _is_rival(self, server_id: str, peer: Peer) -> bool:
        if not self._is_unheard(server_id, peer):
            return False
        if self._replicates and peer.is_pubsub and not peer.database:
            if self._is_clustered and server_id in self._once_heard:
                return False
            # A cluster goes on beside a server that is only silent: statistics show that this one
            # sends no announcements.
            now: float = self._clock.seconds()
            proven = peer.received if self._is_clustered else now
            return proven >= (self._awaited.get(server_id) or now) + _AWAITED
        database = self._database()
        if database is None or not peer.is_pubsub:
            return True
        # A server that names no database waits for the same one, or is older. If it has files
        # instead, it gives way itself.
        return bool(database and peer.database) and database != peer.database

    def _is_foreign(self, peer: Peer) -> bool:
        """Whether the clients of a server use another JetStream than this one."""
        is_other = peer.domain not in (self._state.options.jetstream.domain, *self.domains)
        return bool(is_other and (peer.jetstream or peer.domain))

    def _separate_domains(self) -> None:
        """Tell each route and gateway whether it leads to other domains only."""
        linked, gateways = dict(self._linked()), self._state.gateways
        foreign = {key for key, peer in linked.items() if self._is_foreign(peer)}
        for route in self._routes.routes():
            route.separate_domains(route.remote_id in foreign)
        for gateway in (*gateways.outbound(), *gateways.inbound()):
            # statistics come later than the first messages
            first = Peer("", gateway.info.domain if gateway.info else "", False, True)
            peers = {gateway.remote_id: linked.get(gateway.remote_id, first)}
            if gateway.dialled:
                # it carries messages to a whole cluster, but only those of one server from it
                peers |= {key: peer for key, peer in linked.items() if peer.cluster == gateway.name}
            users = [peer for peer in peers.values() if peer.jetstream or peer.domain]
            gateway.separate_domains(bool(users) and all(map(self._is_foreign, users)))

    def is_addressed(self, requester: object) -> bool:
        """Whether a request to the API is for the JetStream of this server.

        :param requester: the handler of the link that has delivered the request.
        """
        # a new gateway knows the other domain before the statistics of its servers arrive
        if getattr(requester, "separates_domains", False):
            return False
        sender, members = getattr(requester, "remote_id", ""), self._heard
        remotes = self._routes.remotes
        if not sender and members.issuperset(remotes) and members.issuperset(self._announced):
            # All servers are members, as usual.
            return True
        for server_id, peer in self._linked():
            is_awaited = self._replicates and self._is_unheard(server_id, peer)
            if self._is_rival(server_id, peer) or (is_awaited and not self._is_clustered):
                return False
            if server_id == sender and self._is_foreign(peer):
                return False
        return True
