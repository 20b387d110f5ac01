"""The leaf nodes and hubs of a server: the listener and outgoing connections."""

from __future__ import annotations

import ipaddress
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, maybeDeferred, succeed
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.cluster.interfaces import ILeafLinks
from pubsub.cluster.leafnodes.accepting import AcceptedLeaf
from pubsub.cluster.leafnodes.auth import LeafUsers, make_leaf_users
from pubsub.cluster.leafnodes.context import LeafContext
from pubsub.cluster.leafnodes.domains import jetstream_side
from pubsub.cluster.leafnodes.factory import LeafFactory
from pubsub.cluster.leafnodes.reload import change_remotes, check_links, reconsider
from pubsub.cluster.leafnodes.remote import LeafRemote
from pubsub.cluster.leafnodes.table import LeafTable
from pubsub.parts.link_tls import LinkTls, details_of, join_tls
from pubsub.process import startup
from pubsub.process.addresses import local_addresses
from pubsub.process.announcements import advertised
from pubsub.transport.accepting import RestingPort
from pubsub.transport.connect import connect_tcp
from pubsub.transport.listen import bind_tcp
from pubsub.values.addresses import host_port
from pubsub.values.places import concerning
from pubsub.wire.gojson import go_json

if TYPE_CHECKING:
    from twisted.internet.interfaces import IListeningPort, IProtocolFactory

    from pubsub.client.context import ClientContext
    from pubsub.cluster.leafnodes.protocol import LeafProtocol
    from pubsub.cluster.local_interest import LocalInterest
    from pubsub.config.options import (
        LeafNodeOptions,
        LeafRemoteOptions,
        Options,
        TlsOptions,
    )
    from pubsub.parts.access import ServerAccess
    from pubsub.transport.tls import ServerTls
    from pubsub.values.accounts import UserOptions

__all__ = ["Leafs"]

#: the prepared part of a reload: TLS of the listener, and its users
Prepared = tuple["ServerTls | None", "LeafUsers | None"]


@implementer(ILeafLinks)
class Leafs:
    """The leaf node links of one server.

    :param access: the interface of the server for its parts.
    :param clients: the context of the server's clients.
    :param interest: the interest of the server.
    :ivar context: the context of the links, ``None`` if nothing is configured.
    :ivar table: the links, ``None`` if nothing is configured.
    :raises pubsub.errors.PubSubError: the TLS options or a password hash are invalid.
    """

    _log = Logger()

    def __init__(
        self,
        reactor: Any,
        access: ServerAccess,
        clients: ClientContext,
        interest: LocalInterest,
    ) -> None:
        self._reactor = reactor
        self._clients = clients
        self._access = access
        self._port: IListeningPort | None = None
        self._remotes: list[LeafRemote] = []
        self._tls = LinkTls(self._make_tls(clients.options.leafnodes), "leafnodes")
        self.port = 0
        self.context: LeafContext | None = None
        self.table: LeafTable | None = None
        options = clients.options.leafnodes
        if not options.present:
            return
        self.context = LeafContext(
            clients,
            access.server_id,
            lambda: access.server_name,
            interest,
            self._connect,
            cluster_name=lambda: clients.info.info.cluster,
            serve_tls=self._tls.serve,
            join_tls=self._join_tls,
            tls_details=details_of,
            chain_refusal=self._tls.chain_refusal,
            authenticator=self._make_users(clients.options),
            gateways=bool(clients.options.gateway.port),
            account_linked=self._account_linked,
            jetstream=lambda: jetstream_side(clients.options),
        )
        self.table = LeafTable(self.context)
        access.users.listen(self._user_changed)
        clients.leads_to_sessions = lambda account, domain: any(
            (leaf.account, leaf.remote_domain) == (account, domain) and not leaf.has_own_sessions
            for leaf in self.linked()
        )

    def _make_users(self, options: Options) -> LeafUsers | None:
        with concerning("leafnodes", "authorization"):
            return make_leaf_users(
                options.leafnodes,
                self._access.defer_to_thread,
                self._reactor.seconds,
                options.trusted_proxies,
                options.allowed_algorithms,
            )

    def _user_changed(self, key: str, user: UserOptions | None) -> None:
        """Check leaf nodes after a program has added, changed or removed a user of the server's
        lists.

        After the first user was added, leaf nodes need credentials. During a reload, this does
        nothing, since the reload checks all leaf nodes at its end.
        """
        context = self.context
        if context is None or context.authenticator is not None or self._clients.reloading:
            return
        for leaf in self.linked():
            if isinstance(leaf, AcceptedLeaf) and leaf.identity.user in ("", key):
                reconsider(leaf)

    def _account_linked(self, account: str) -> None:
        """Notify other clusters of a new leaf node (nats-server: sendLeafNodeConnectMsg)."""
        access = self._access
        if not (self._clients.options.gateway.port and access.system_account):
            return
        subject = f"$SYS.ACCOUNT.{account}.LEAFNODE.CONNECT".encode("utf-8", "surrogateescape")
        payload = go_json({"server": dict(access.server_info()), "acc": account})
        access.router.publish(access.system_account, subject, b"", b"", payload)
        assert self.table is not None
        self.table.flush_soon()

    def _make_tls(self, options: LeafNodeOptions) -> ServerTls | None:
        """Create the TLS of the listener.

        :raises pubsub.errors.PubSubError: the TLS options of the listener or of a remote are
            invalid.
        """
        ours = options.tls
        theirs = {
            index: remote.tls
            for index, remote in enumerate(options.remotes)
            if remote.tls is not None
        }
        if ours is None and not theirs:
            return None
        # imported here, because OpenSSL is slow to import
        from pubsub.transport.tls import ClientTls, ServerTls

        for index, tls in theirs.items():
            with concerning("leafnodes", "remotes", index, "tls"):
                ClientTls(tls, "")
        with concerning("leafnodes", "tls"):
            if ours is None:
                return None
            if not options.port:
                # without a listener, missing files are still reported
                ClientTls(ours, "")
                return None
            return ServerTls(ours, self._reactor)

    def _join_tls(
        self, transport: Any, protocol: Any, options: TlsOptions, names: tuple[str, ...]
    ) -> None:
        check = self._clients.check_peer
        checked = partial(check, options, "Leafnode", "server") if check is not None else None
        join_tls(transport, protocol, options, names, checked)

    def _connect(
        self, host: str, port: int, factory: IProtocolFactory, timeout: float
    ) -> Deferred[Any]:
        flush = self._clients.router.flush
        return connect_tcp(self._reactor, host, port, factory, timeout=timeout, flush=flush)

    # start and end

    def open(self) -> None:
        """Listen, and connect to the hubs.

        :raises pubsub.errors.ListenError: the address is not available.
        """
        table = self.table
        if table is None:
            return
        options = table.context.leafnodes
        self._tls.warn()
        if options.port:
            self._listen(table, options)
        self._remotes = [LeafRemote(table, remote) for remote in options.remotes]
        for remote in self._remotes:
            remote.start()

    def _listen(self, table: LeafTable, options: LeafNodeOptions) -> None:
        self._port, address = bind_tcp(
            self._reactor,
            "leafnodes",
            options.host,
            options.port,
            LeafFactory(table),
            self._clients.router.flush,
        )
        self.port = address.port
        if isinstance(self._port, RestingPort):
            self._port.admission.totals = self._clients.registry.totals.admission
        host = options.host
        if not options.advertise and host in ("", "0.0.0.0", "::"):
            host = _public_address() or host
        table.context.address = advertised(options.advertise, host, address.port)
        where = host_port(options.host, address.port)
        startup.log_lines(self._log, startup.Line(f"Listening for leafnode connections on {where}"))

    def own_url(self) -> str:
        """Return the ``host:port`` that other members announce to their leaf nodes; ``""`` for
        none."""
        return self.context.own_url() if self.context is not None else ""

    def use_members(self, others: tuple[str, ...]) -> None:
        """Announce these addresses of other members to leaf nodes."""
        context = self.context
        if context is None or context.leafnodes.no_advertise:
            return
        context.other_urls = others
        self._send_info()

    def announce_lame_duck(self) -> None:
        """Enter lame duck mode: accept no leaf nodes, and announce the other servers to connected
        ones.

        Leaf nodes stay connected until the server stops. (nats-server does not send them URLs, and
        still accepts new ones.)
        """
        self.stop_listening()
        if self.context is not None:
            self.context.lame_duck = True
            self._send_info()

    def _send_info(self) -> None:
        for leaf in self.linked():
            if isinstance(leaf, AcceptedLeaf):
                leaf.send_async_info()

    def addresses(self) -> list[tuple[str, int]]:
        """Host, as configured, and port of the listener, if there is one."""
        return [(self._clients.options.leafnodes.host, self.port)] if self.port else []

    def linked(self) -> list[LeafProtocol]:
        """The connections that are registered in their accounts."""
        return list(self.table.linked.values()) if self.table is not None else []

    def disconnected_remotes(self) -> list[LeafRemoteOptions]:
        """Return the configured hubs without a connection."""
        return [
            remote.options
            for remote in self._remotes
            if not remote.options.disabled and (remote.leaf is None or not remote.leaf.linked)
        ]

    @property
    def tls(self) -> ServerTls | None:
        """The TLS of the listener, ``None`` without one."""
        return self._tls.listener

    @property
    def tls_not_after(self) -> float:
        """The expiry of the listener's certificate in epoch seconds; 0.0 without TLS."""
        return self._tls.not_after

    # reloads

    def prepare(self, options: Options) -> Prepared | None:
        """Create the TLS and the users for ``options``; ``None`` without leaf nodes.

        :raises pubsub.errors.PubSubError: the TLS options or a password hash are invalid.
        """
        if self.context is None:
            return None
        return self._make_tls(options.leafnodes), self._make_users(options)

    def reload(self, old: Options, prepared: Prepared | None) -> None:
        """Apply the options of a reload. Cannot fail.

        :param old: the previous options of the server.
        """
        context, table = self.context, self.table
        if context is None or table is None or prepared is None:
            return
        tls, context.authenticator = prepared
        self._tls.replace(tls)
        self._remotes = change_remotes(table, self._remotes, context.leafnodes.remotes)
        check_links(table, old)

    def stop_listening(self) -> Deferred[None]:
        """Stop accepting leaf nodes."""
        port, self._port = self._port, None
        if port is None:
            return succeed(None)
        stopping: Any = port.stopListening
        stopped: Deferred[None] = maybeDeferred(stopping)
        return stopped

    def close(self) -> Deferred[None]:
        """Close all links. The Deferred fires when nothing is left open."""
        for remote in self._remotes:
            remote.stop()
        stopped = self.stop_listening()
        return stopped.addCallback(lambda _: self.table.close_all() if self.table else None)


def _public_address() -> str:
    """Return an address of this machine that other machines can reach, ``""`` if there is none."""
    for text in local_addresses():
        address = ipaddress.ip_address(text)
        if not (address.is_loopback or address.is_link_local or address.is_multicast):
            return text
    return ""
