"""The end of a leaf node link that accepted the connection: INFO, CONNECT, registration.

The order of steps is nats-server's (createLeafNode, processConnect, processLeafNodeConnect):

1. INFO, with a nonce; CONNECT is read, and the authenticators decide;
2. clients, gateways, clusters with this cluster's name, and servers that are too old are refused;
3. the link is registered in its account, and an older link of the same server is closed;
4. a second INFO is sent, with the user's permissions, followed by all interest.

A leaf node may send CONNECT again, as a client may: its registration ends, and all steps are
repeated. It can then be another user, in another account.
"""

from __future__ import annotations

import re
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.logger import LogLevel

from pubsub.client.authentication import authenticate, call_authenticators
from pubsub.cluster.leafnodes.permissions import LeafPermissions, as_accepted
from pubsub.cluster.leafnodes.protocol import MIN_VERSION, SAME_CLUSTER, LeafProtocol
from pubsub.connection import keepalive
from pubsub.connection.handshake import Preamble, PreambleSettings
from pubsub.errors import AuthorizationViolation, ClientFault, ClosedState, MalformedArguments
from pubsub.grants.rights import is_restricted
from pubsub.interfaces import GLOBAL_ACCOUNT, ConnectionAttempt, PeerKind
from pubsub.transport.admission import time_lost
from pubsub.transport.tcp import input_silence
from pubsub.values.account_hashes import expand_denied
from pubsub.values.clusters import cluster_name_fault
from pubsub.values.compression import NOT_SUPPORTED
from pubsub.values.connection_type import ConnectionType
from pubsub.values.links import HEADER_ROOM
from pubsub.wire.connect import ConnectError
from pubsub.wire.info import new_nonce
from pubsub.wire.server_lines import TRACING_PROTOCOL, LeafConnect, LeafInfo, Lists

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.config.options import TlsOptions
    from pubsub.interfaces import IAuthenticator, Identity, Permissions
    from pubsub.values.accounts import AccountOptions, UserOptions
    from pubsub.values.compression import CompressionOptions

__all__ = ["AcceptedLeaf", "permission_lists"]

#: The maximum size of input before CONNECT.
LONGEST_CONNECT = 256 * 1024
#: How often input prolongs the TLS handshake, which has up to three round trips with INFO.
_PROLONGATIONS = 3
_VERSION = re.compile(r"v?(\d+)\.(\d+)\.(\d+)")


class AcceptedLeaf(LeafProtocol):
    """A link that a leaf node has opened."""

    connection_type = ConnectionType.LEAFNODE
    #: its key in ``table.named``
    _name: tuple[str, ...] = ()
    _prolongations = 0
    #: its user, if that is in one of the lists for clients
    listed: UserOptions | None = None

    # INFO and TLS

    def start_handshake(self) -> None:
        """Send INFO, before or after the TLS handshake."""
        tls = self.tls_options()
        self.nonce = new_nonce()
        if tls is None:
            self.send_info(None, False)
            self.ready(b"")
            return
        settings = PreambleSettings(
            tls=True,
            tls_timeout=tls.timeout,
            handshake_first=tls.handshake_first,
            pinned_certs=tls.pinned_certs,
            peer=self.address(),
        )
        lost = partial(self._more_time, tls.timeout)
        self.preamble = Preamble(settings, self, self.context.client.deadlines, time_lost=lost)
        self.preamble.start()

    def _more_time(self, timeout: float) -> float:
        """The seconds by which to prolong the handshake: its timeout counts from the last input."""
        lost, silence = time_lost(self.transport), input_silence(self.transport)
        if lost or silence is None or not self._prolongations:
            return lost
        self._prolongations -= 1
        return max(timeout - silence, 0.0)

    def tls_options(self) -> TlsOptions | None:
        """``leafnodes { tls }``."""
        return self.context.leafnodes.tls

    def send_info(self, tls_required: bool | None, client_ip: bool) -> None:
        """Send the first INFO (IPreambleDriver)."""
        mode = self.announced_mode()
        info = replace(self._server_info(), nonce=self.nonce, compression=mode)
        self.send(info.to_bytes())

    def start_tls(self, pending: bytes) -> None:
        """Start TLS (IPreambleDriver)."""
        self._prolongations = _PROLONGATIONS
        self.context.serve_tls(self.transport, self, pending)

    def peer_known(self, host: str, port: int) -> None:
        """Do nothing: this port has no PROXY headers (IPreambleDriver)."""

    def ready(self, rest: bytes) -> None:
        """Wait for the first line; ``rest`` is input that was read already (IPreambleDriver)."""
        if self.preamble is not None:
            self.tls = self.preamble.tls_details or self.tls
        self.preamble = None
        if not self.check_tls():
            return
        self.await_step(self.context.leafnodes.timeout)
        if not self.compression_options().negotiates:
            self._await_connect(rest)
        elif rest:
            self.dataReceived(rest)

    def _await_connect(self, rest: bytes) -> None:
        """Let the router read CONNECT and all later input, beginning with ``rest``."""
        self.first_input = None
        self.attach(GLOBAL_ACCOUNT, awaiting_connect=True)
        if rest and self.link is not None:
            self.link.feed(rest)
        self.context.router.flush()

    # compression

    def configured_compression(self) -> CompressionOptions:
        """``leafnodes { compression }``."""
        return self.context.leafnodes.compression

    def largest_chunk(self) -> int:
        """The maximum size of a chunk, which is small until the leaf node is accepted."""
        return super().largest_chunk() if self.linked else LONGEST_CONNECT

    def first_input_received(self, data: bytes) -> None:
        """Process INFO, by which the leaf node begins compression, or CONNECT."""
        assert self.first_input is not None
        data = self.first_input + data
        if self.compression or data[:5].upper() != b"INFO "[: len(data)]:
            self._await_connect(data)
            return
        line, newline, rest = data.partition(b"\n")
        if newline:
            self._first_info_received(line[5:], rest)
        elif len(data) > LONGEST_CONNECT:
            self.fault(AuthorizationViolation())
        else:
            self.first_input = data

    def _first_info_received(self, argument: bytes, rest: bytes) -> None:
        """Begin compression with another INFO if both ends want it."""
        self.first_input = b""
        try:
            theirs = LeafInfo.parse(argument).compression
            wanted = self.negotiate(theirs, self.context.wall() - self.start)
        except MalformedArguments as fault:
            self.fault(fault)
            return
        except ValueError as error:
            self.refuse(str(error))
            return
        if wanted:
            self.compress()
            # CONNECT takes another round trip
            self.await_step(self.context.leafnodes.timeout)
            self.send_info(None, False)
        if rest:
            self.dataReceived(rest)

    def _server_info(self) -> LeafInfo:
        """Return the fields that every INFO on this connection contains."""
        context = self.context
        info, options, tls = context.client.info.info, context.options, context.leafnodes.tls
        urls, jetstream = context.urls(), context.jetstream()
        host, port = context.address
        return LeafInfo(
            server_id=context.server_id,
            server_name=context.server_name(),
            version=info.version,
            proto=TRACING_PROTOCOL,
            git_commit=info.git_commit,
            go=info.go,
            host=host,
            port=port,
            headers=not options.no_header_support,
            auth_required=True,
            tls_required=tls is not None,
            tls_verify=tls is not None and tls.verify,
            jetstream=jetstream.enabled,
            max_payload=self.announce_limit(),
            header_room=HEADER_ROOM,
            ip=urls[0] if urls else "",
            cid=self.cid,
            cluster=context.cluster_name(),
            domain=jetstream.domain,
            ws_connect_urls=() if context.leafnodes.no_advertise else info.ws_connect_urls,
            leafnode_urls=tuple(urls),
            info_on_connect=True,
            api_lvl=info.api_lvl,
        )

    def send_async_info(self) -> None:
        """Send INFO after a change of the addresses for leaf nodes."""
        self.send(self._server_info().to_bytes())

    def _send_second_info(self) -> None:
        imports, exports = permission_lists(self.permissions.user)
        info = replace(
            self._server_info(),
            connect_info=True,
            remote_account=self.account,
            imports=imports,
            exports=exports,
            acc_is_sys=self.account == self.context.client.system_account,
        )
        self.send(info.to_bytes())

    # CONNECT

    def connect_received(self, argument: bytes) -> None:
        """Process CONNECT: step 1."""
        link = self.link
        assert link is not None
        self.step_completed()
        link.awaiting_connect = False
        if self.linked:
            self._start_over()
        try:
            self.connect = self.connect.updated(argument)
            self.leaf_connect = LeafConnect.parse(argument)
        except ConnectError as error:
            self.fault(MalformedArguments(str(error)))
            return
        except MalformedArguments as fault:
            self.fault(fault)
            return
        self.rtt = 0.0
        authenticate(self, self._decided)

    def info_received(self, argument: bytes) -> None:
        """Check a later INFO, of which only ``max_payload`` is used."""
        self.checked_info(argument)

    def _start_over(self) -> None:
        """Remove the interest and the registration of the leaf node at a second CONNECT."""
        assert self.link is not None
        self.link.clear_subscriptions()
        self.leave_account()
        self.linked = self.announced = False
        self.isolated = self.context.leafnodes.isolate_leafnode_interest

    def authenticator(self) -> IAuthenticator:
        """The users of ``leafnodes``, or the authenticators for clients."""
        return self.context.authenticator or self.context.client.authenticator

    def call_authenticator(self) -> Any:
        """Call the authenticator."""
        attempt = ConnectionAttempt(
            connect=self.connect.fields(),
            peer=self.address(),
            kind=PeerKind.LEAF,
            connection_type=self.connection_type,
            nonce=self.nonce.encode("ascii", "replace"),
            tls_certificate=self.certificate(),
            tls_chain=self.tls.verified_chain,
            tls_version=self.tls.version,
            tls_cipher=self.tls.cipher_suite,
            host=self.host,
            cid=self.cid,
            start=self.start,
            connected=self.linked,
        )
        if self.context.authenticator is not None:
            return self.context.authenticator.authenticate(attempt)
        return call_authenticators(self.client_context(), attempt)

    def entry_of(self, identity: Identity) -> UserOptions | None:
        """Return the user in the lists for clients, if those apply to leaf nodes."""
        has_own_users = self.context.authenticator is not None
        return None if has_own_users else self.context.client.users.entry_of(identity)

    def client_context(self) -> ClientContext:
        """The context whose authenticators and ``no_auth_user`` apply."""
        return self.context.client

    def close_after_error(self) -> None:
        """Close the connection after an error in this server."""
        self.close(ClosedState.PROTOCOL_VIOLATION)

    def _decided(self, identity: Identity | None, fault: ClientFault | None) -> None:
        if identity is None or fault is not None:
            self.fault(fault or AuthorizationViolation())
            return
        if self.context.client.accounts.find(identity.account) is None:
            self.debug(f"account {identity.account!r} of the leaf node is missing")
            self.fault(AuthorizationViolation())
            return
        self.identity, self.account = identity, identity.account
        self.listed = self.entry_of(identity)
        account = self.context.client.accounts.find(self.account)
        if not (self._refuse_grants(account) or self._is_refused()):
            self._link(identity)

    def _refuse_grants(self, account: AccountOptions | None) -> bool:
        """Close a link whose user has grants, and return whether it has. A link carries the
        requests and inboxes of many users, which this server cannot tell apart."""
        if not is_restricted(self.identity.permissions_in(account)):
            return False
        user = self.identity.user
        self.fault(
            AuthorizationViolation(f"user {user!r} has grants, which a leaf node cannot have")
        )
        return True

    def _is_refused(self) -> bool:
        """Perform step 2; return whether the leaf node was refused."""
        connect, cluster = self.leaf_connect, self.context.cluster_name()
        if connect.lang:
            self.refuse("attempted to connect to leaf node port", ClosedState.WRONG_PORT)
        elif cluster_name_fault(connect.cluster):
            self.refuse(cluster_name_fault(connect.cluster))
        elif cluster and connect.cluster == cluster:
            self.refuse(SAME_CLUSTER, ClosedState.CLUSTER_NAMES_IDENTICAL)
        elif connect.gateway:
            self.refuse(
                f'Rejecting connection from gateway "{connect.gateway}" on the leafnode port',
                ClosedState.WRONG_GATEWAY,
            )
        elif _is_too_old(connect.version, self.context.leafnodes.min_version):
            # lets newer servers distinguish this from other refusals
            self._send_second_info()
            self.refuse_old_version()
        return self.closed_state is not None

    def refuse_old_version(self) -> bool:
        """Close a leaf node that is older than ``min_version``; return whether it was closed."""
        minimum = self.context.leafnodes.min_version
        if not _is_too_old(self.leaf_connect.version, minimum):
            return False
        self.refuse(f'{MIN_VERSION} "{minimum}"', ClosedState.MINIMUM_VERSION_REQUIRED)
        return True

    def _link(self, identity: Identity) -> None:
        """Perform steps 3 and 4."""
        context, connect, link = self.context, self.leaf_connect, self.link
        assert link is not None
        self.headers = connect.headers and not context.options.no_header_support
        self.tracing = connect.protocol >= TRACING_PROTOCOL
        self.compression = self.compression or connect.compress_mode or NOT_SUPPORTED
        self.remote_server, self.remote_account = connect.name, connect.remote_account
        self.remote_cluster = connect.cluster.encode("utf-8", "surrogateescape")
        self.isolated = self.isolated or connect.isolate
        self.spoke = connect.is_hub
        self.name_origin(connect.server_id)
        self.remote_jetstream, self.remote_domain = connect.jetstream, connect.domain
        self.learn_limit(connect)
        # the second INFO has the limit of the user
        self.announce_limit()
        self.permissions = self._permissions_in(context.client.accounts.find(self.account))
        self._replace_old()
        fault = self.join()
        if fault is not None:
            self.fault(fault)
            return
        if link.account != self.account:
            link.account = self.account
        self.configure_link(link)
        if not self.check_subscriptions():
            return
        if connect.jetstream:
            self.warn_of_extension(connect.domain)
        self.expire_at(identity.expires)
        keepalive.plan_first_ping(self)
        self._send_second_info()
        self.share_interest()
        self.announce()

    def _permissions_in(self, account: AccountOptions | None) -> LeafPermissions:
        """Return the permissions of the link, from the user's or the account's default ones."""
        user, connect = self.identity.permissions_in(account), self.leaf_connect
        denied = self.context.denied(self.account, connect.domain)
        refused = expand_denied(connect.deny_pub, connect.remote_account, self.account)
        return as_accepted(user, refused, denied, not self.spoke or connect.go == "python")

    def account_changed(self, account: AccountOptions) -> None:
        """Apply the limits and default permissions of the account (IAccountMember)."""
        self.update_permissions(account)
        super().account_changed(account)

    def update_permissions(self, account: AccountOptions | None) -> None:
        """Enforce changed permissions at once, and send them to the other end. The link stays."""
        if self._refuse_grants(account):
            return
        old, new = self.permissions, self._permissions_in(account)
        if new.user == old.user or self.link is None or self.closed_state is not None:
            return
        propagation = self.context.propagation
        # The other end has ignored the services and mappings that it was not allowed to use.
        announced = propagation.announced(self, self.account)
        known = {key: count for key, count in announced.items() if old.may_announce(key[0])}
        self.permissions = new
        self.configure_link(self.link)
        imports, exports = permission_lists(new.user)
        if exports in (None, (None, ())):
            # Without any lists, the other end would keep the old ones.
            exports = (">",), ()
        info = replace(
            self._server_info(), remote_account=self.account, imports=imports, exports=exports
        )
        self.send(info.to_bytes())
        propagation.permissions_changed(self, self.account, known)
        is_nats_server = not self.leaf_connect.header_room
        if is_nats_server and old.user_may_send and new.user_outbound != old.user_outbound:
            self.log(
                LogLevel.warn,
                f"The subscribe permissions of {self.remote_server} have changed. If they allow"
                " more, nats-server announces its existing subscriptions only when it reconnects",
            )

    def _replace_old(self) -> None:
        """Close an older link of the same server, so that a broken link does not prevent
        reconnecting.

        Both links must have the same user, since names of servers and clusters are not secret. In
        nats-server, a leaf node can close the link of another one of its account by using its name.
        """
        connect = self.leaf_connect
        if not connect.name or not connect.remote_account:
            return
        accounts = self.account, connect.remote_account
        self._name = self.identity.user, connect.name, connect.cluster, *accounts
        if (old := self.table.named.get(self._name)) is not None:
            old.refuse(
                "Duplicate Remote LeafNode Connection",
                ClosedState.DUPLICATE_REMOTE_LEAFNODE_CONNECTION,
            )
            self.log(LogLevel.warn, "Replacing connection from same server")
        self.table.named[self._name] = self

    def leave_account(self) -> None:
        """Also give up the name."""
        self.table.named.pop(self._name, None)
        self._name = ()
        super().leave_account()


def permission_lists(permissions: Permissions | None) -> tuple[Lists | None, Lists | None]:
    """Return ``import`` and ``export`` of the INFO after CONNECT, from the permissions of the
    user."""
    if permissions is None:
        return None, None
    return (
        (permissions.subscribe_allow, permissions.subscribe_deny),
        (permissions.publish_allow, permissions.publish_deny),
    )


def _is_too_old(version: str, minimum: str) -> bool:
    if not minimum:
        return False
    needed, found = _VERSION.match(minimum), _VERSION.match(version)
    if needed is None:
        return False
    return found is None or tuple(map(int, found.groups())) < tuple(map(int, needed.groups()))
