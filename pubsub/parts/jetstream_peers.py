"""The JetStreams of other servers behind routes and gateways.

Theory of operation. Servers of one domain are expected to form one JetStream. This server can do
that only with servers that share its database. Beside any other one, two servers would answer each
request, and "stream not found" could come first. So such a server is a *rival*, and this one serves
no streams as long as there is any.

The INFO of a route says at once whether the other server has JetStream. Its statistics in the
system account say so, too, also behind gateways and after a reload, and name its database. They
also come from leaf nodes, whose JetStream is separate: so a server counts only while there is a
route to it, or a gateway to its cluster.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from pubsub.gojson import Fields, InvalidJson, decode_object

if TYPE_CHECKING:
    from pubsub.interfaces import InternalMessage
    from pubsub.parts.access import ServerAccess
    from pubsub.server_interfaces import IServerState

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
        self._inbox = f"_INBOX.{access.server_id}.JETSTREAM".encode()
        self._client = None
        if access.system_account:
            self._client = client = access.internal_client(access.system_account)
            client.subscribe(b"$SYS.SERVER.*.STATSZ", self._statsz_received)
            client.subscribe(b"$SYS.SERVER.*.SHUTDOWN", self._server_stopped)
            client.subscribe(self._inbox, self._statsz_received)

    def close(self) -> None:
        """Unsubscribe."""
        if self._client is not None:
            self._client.close()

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
        gateways = {gateway.remote_id for gateway in self._state.gateways.outbound()}
        if gateways - self._gateways:
            self._pings = _PINGS
        self._gateways = gateways
        if self._pings and self._client is not None:
            self._pings -= 1
            self._client.publish(b"$SYS.REQ.SERVER.PING", b"", self._inbox)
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
        return sorted({peer.name for _, peer in self._linked() if self._is_rival(peer)})

    def _is_rival(self, peer: Peer) -> bool:
        if not peer.jetstream or peer.domain != self._state.options.jetstream.domain:
            return False
        database = self._database()
        if database is None or not peer.is_pubsub:
            return True
        # A server that names no database waits for the same one, or is older. If it has files
        # instead, it gives way itself.
        return bool(database and peer.database) and database != peer.database

    def is_addressed(self, requester: object) -> bool:
        """Whether a request to the API is for the JetStream of this server.

        :param requester: the handler of the link that has delivered the request.
        """
        sender, domain = getattr(requester, "remote_id", ""), self._state.options.jetstream.domain
        for server_id, peer in self._linked():
            if self._is_rival(peer):
                return False
            if server_id == sender and peer.domain != domain and (peer.jetstream or peer.domain):
                return False
        return True
