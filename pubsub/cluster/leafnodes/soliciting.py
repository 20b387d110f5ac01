"""The end of a leaf node link that opened the connection: INFO, TLS, CONNECT, second INFO.

nats-server: processLeafnodeInfo, leafNodeResumeConnectProcess, leafNodeFinishConnectProcess. The
first INFO is read here and not by the router, since TLS may have to follow it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from twisted.internet.protocol import connectionDone
from twisted.logger import LogLevel
from twisted.python.failure import Failure

from pubsub._release import NATS_VERSION
from pubsub.cluster.leafnodes.credentials import credentials
from pubsub.cluster.leafnodes.permissions import as_solicited
from pubsub.cluster.leafnodes.protocol import LeafProtocol
from pubsub.config.options import TlsOptions
from pubsub.connection import keepalive
from pubsub.connection.handshake_settings import loss_text
from pubsub.errors import (
    ClosedState,
    CredentialsError,
    MalformedArguments,
    PubSubError,
    StaleConnection,
)
from pubsub.interfaces import GLOBAL_ACCOUNT, Identity
from pubsub.values.account_hashes import expand_denied
from pubsub.values.clusters import cluster_name_fault
from pubsub.values.links import HEADER_ROOM
from pubsub.wire.server_lines import TRACING_PROTOCOL, LeafConnect, LeafInfo

if TYPE_CHECKING:
    from collections.abc import Callable

    from pubsub.cluster.leafnodes.interfaces import Remote
    from pubsub.cluster.leafnodes.table import LeafTable
    from pubsub.values.compression import CompressionOptions

__all__ = ["SolicitedLeaf"]

#: maximum length of the first INFO; even with a thousand servers in the cluster it is shorter
LONGEST_INFO = 256 * 1024
#: nats-server's connectProcessTimeout: seconds from CONNECT to the INFO that answers it
CONNECT_TIMEOUT = 2.0
_WRONG_PORT = "attempted to connect to wrong port: use the port in the hub's leafnodes block"
_TLS_BEHIND_PROXY = (
    "TLS configuration mismatch: the hub requires TLS, and a remote with a proxy does not use it"
    " unless it has a tls block"
)


class SolicitedLeaf(LeafProtocol):
    """A link that this server has opened to a hub.

    :param remote: the entry of ``remotes`` that the link belongs to.
    """

    remote: Remote
    #: whether TLS may begin after the first INFO; over WebSocket, it is complete before
    tls_follows_info = True

    def __init__(self, table: LeafTable, remote: Remote) -> None:
        super().__init__(table)
        options = remote.options
        self.remote = remote
        self.account = options.account
        self.identity = Identity(account=self.account)
        self.spoke = not options.hub
        self.isolated = self.isolated or options.isolate_leafnode_interest
        self.info: LeafInfo | None = None
        #: the INFO whose permissions apply
        self._granted: LeafInfo | None = None
        #: TLS protected the first INFO
        self.info_protected = False
        self._has_begun_tls = False

    # start and end

    def connectionMade(self) -> None:
        """Store the link in its remote, and begin."""
        self.remote.connected(self)
        super().connectionMade()

    def start_handshake(self) -> None:
        """Wait for INFO, or begin TLS."""
        if self.context.client.accounts.find(self.account) is None:
            self.log(
                LogLevel.error,
                f"Unable to lookup account {self.account} for solicited leafnode connection",
            )
            self.close(ClosedState.MISSING_ACCOUNT)
        else:
            self.await_info()

    def await_info(self) -> None:
        """Wait for INFO, or begin TLS if that comes first."""
        tls = self.remote.options.tls if self.tls_follows_info else None
        if tls is not None and tls.handshake_first is not False:
            self._start_tls(tls)
        else:
            self._await_hub(self.remote.options.first_info_timeout, _too_late)

    def _await_hub(self, seconds: float, too_late: Callable[[SolicitedLeaf], None]) -> None:
        """Wait for a step of the handshake; longer after attempts that have timed out."""

        def late(leaf: SolicitedLeaf) -> None:
            leaf.remote.timed_out()
            too_late(leaf)

        self.await_step(seconds * self.remote.patience, late)

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Notify the remote after the transport was closed by either side."""
        super().connectionLost(reason)
        self.remote.lost(self)

    # the first INFO, and TLS

    def configured_compression(self) -> CompressionOptions:
        """``compression`` of the remote."""
        return self.remote.options.compression

    def first_input_received(self, data: bytes) -> None:
        """Process input until the first line is complete, and pass on the rest."""
        assert self.first_input is not None
        self.first_input += data
        line, newline, rest = self.first_input.partition(b"\n")
        if not newline:
            if len(self.first_input) > LONGEST_INFO:
                self._not_info()
            return
        self.first_input = rest
        verb, _, argument = line.strip().partition(b" ")
        if verb.upper() == b"-ERR":
            self.error_received(argument)
            return
        if verb.upper() != b"INFO":
            self._not_info()
            return
        self.info_protected = bool(self.tls.version)
        try:
            self.info = LeafInfo.parse(argument)
        except MalformedArguments as fault:
            self.fault(fault)
            return
        self._first_info_received(self.info)

    def _not_info(self) -> None:
        self.log(LogLevel.error, "The first line is not INFO")
        self.close(ClosedState.PARSE_ERROR)

    def _first_info_received(self, info: LeafInfo) -> None:
        options = self.remote.options
        self.step_completed()
        encrypted = bool(self.tls.version)
        tls_may_follow = self.tls_follows_info and not encrypted
        tunnelled = options.proxy is not None and options.tls is None
        if info.tls_required and tls_may_follow and tunnelled:
            self.log(LogLevel.error, _TLS_BEHIND_PROXY)
            self.close(ClosedState.TLS_HANDSHAKE_ERROR)
            return
        if tls_may_follow and (info.tls_required or options.needs_tls):
            if self.first_input:
                # An attacker in the network could have sent this data, so it must not be treated as
                # protected by TLS.
                self.log(LogLevel.error, "Received plaintext after INFO where TLS should begin")
                self.close(ClosedState.TLS_HANDSHAKE_ERROR)
                return
            self._start_tls(options.tls or TlsOptions())
            return
        # A hub with no_advertise sends no addresses. Hubs older than info_on_connect always send
        # some.
        if not info.cid or (info.leafnode_urls is None and not info.info_on_connect):
            self.log(LogLevel.error, _WRONG_PORT)
            self.close(ClosedState.WRONG_PORT)
            return
        fault = cluster_name_fault(info.cluster)
        if fault:
            self.refuse(fault)
            return
        if not self.compression and self._begin_compression(info):
            # another INFO follows
            return
        self.nonce = info.nonce
        self.learn_limit(info)
        self.headers = info.headers and not self.context.options.no_header_support
        self.tracing = info.proto >= TRACING_PROTOCOL
        self.remote_server = info.server_name or info.server_id
        self.remote_jetstream, self.remote_domain = info.jetstream, info.domain
        self.remote_cluster = info.cluster.encode("utf-8", "surrogateescape")
        self.name_origin(info.server_id)
        if self.info_protected or not encrypted:
            # An attacker could have changed an INFO before TLS, and this server would send its
            # credentials to these addresses. The INFO after CONNECT contains them, too.
            self.discovered(info)
        self._apply_permissions(info)
        rest, self.first_input = self.first_input or b"", None
        self.attach(self.account or GLOBAL_ACCOUNT, awaiting_connect=False)
        self._send_connect(info)
        if rest and self.closed_state is None and self.link is not None:
            self.link.feed(rest)
        self.context.router.flush()

    def _begin_compression(self, info: LeafInfo) -> bool:
        """Answer the first INFO with another one if the link is to be compressed."""
        try:
            wanted = self.negotiate(info.compression, self.context.wall() - self.start)
        except ValueError as error:
            self.refuse(str(error))
            return True
        if not wanted:
            return False
        context = self.context
        answer = LeafInfo(
            server_id=context.server_id,
            server_name=context.server_name(),
            version=NATS_VERSION,
            proto=TRACING_PROTOCOL,
            go="python",
            headers=not context.options.no_header_support,
            cid=self.cid,
            compression=self.announced_mode(),
        )
        self.transport.write(answer.to_bytes())
        rest, self.first_input = self.first_input or b"", b""
        self.compress()
        self._await_hub(self.remote.options.first_info_timeout, _too_late)
        if rest:
            self.dataReceived(rest)
        return True

    def discovered(self, info: LeafInfo) -> None:
        """Add the addresses that the hub has announced."""
        self.remote.discovered(info.leafnode_urls or ())

    def tls_options(self) -> TlsOptions | None:
        """Return the TLS options of the remote, or the defaults if only the hub or its URL requires
        TLS."""
        options = self.remote.options
        if options.tls is None and (self.tls.version or options.needs_tls):
            return TlsOptions()
        return options.tls

    def _start_tls(self, options: TlsOptions) -> None:
        self._has_begun_tls = True
        self._await_hub(options.timeout or 2.0, _tls_too_late)
        self.debug("Starting TLS leafnode client handshake")
        try:
            names = self.remote.certificate_names()
            self.context.join_tls(self.transport, self, options, names)
        except PubSubError as error:
            self.fail_tls(str(error))

    def interrupted(self, reason: Failure) -> None:
        """Close after the transport was lost, and log the reason if the TLS handshake failed."""
        if self._has_begun_tls and not self.tls.version:
            self.fail_tls(loss_text(reason))
        else:
            super().interrupted(reason)

    def handshakeCompleted(self) -> None:
        """Continue after the TLS handshake (IHandshakeListener)."""
        if self.closed_state is not None:
            return
        self.tls = self.context.tls_details(self.transport)
        self.step_completed()
        self.debug("TLS handshake complete")
        if not self.check_tls():
            return
        if self.info is not None:
            self._first_info_received(self.info)
        else:
            self._await_hub(self.remote.options.first_info_timeout, _too_late)

    # CONNECT, and the INFO that answers it

    def _send_connect(self, info: LeafInfo) -> None:
        """Send CONNECT, and set the deadline for the INFO that answers it."""
        context, options = self.context, self.remote.options
        jetstream = context.jetstream()
        try:
            fields = credentials(options, self.remote.url, self.nonce)
        except CredentialsError as error:
            self.log(LogLevel.error, str(error))
            self.close(ClosedState.WRITE_ERROR)
            return
        self.leaf_connect = LeafConnect(
            version=NATS_VERSION,
            server_id=context.server_id,
            domain=jetstream.domain,
            jetstream=jetstream.enabled,
            name=context.server_name(),
            is_hub=options.hub,
            go="python" if options.hub else "",
            cluster=context.cluster_name(),
            headers=self.headers,
            deny_pub=options.deny_imports,
            isolate=options.request_isolation,
            compress_mode=self.compression,
            remote_account=self.account,
            protocol=TRACING_PROTOCOL,
            max_payload=self.announce_limit(),
            header_room=HEADER_ROOM,
            **fields,
        )
        self.send(self.leaf_connect.to_bytes())
        self.debug("Remote leafnode connect msg sent")
        self._await_hub(CONNECT_TIMEOUT, _no_answer)
        if not info.info_on_connect:
            self._finish()

    def connect_received(self, argument: bytes) -> None:
        """Ignore CONNECT, which hubs do not send."""

    def info_received(self, argument: bytes) -> None:
        """Process a later INFO: the answer to CONNECT, or new addresses of servers."""
        info = self.checked_info(argument)
        if info is None:
            return
        if info.leafnode_urls:
            self.discovered(info)
        learned = not self.remote_account and self._names_remote_account
        self.remote_account = info.remote_account or self.remote_account
        given = info.imports is not None or info.exports is not None
        if self.link is not None and (given or (learned and self.remote_account)):
            self.update_permissions(info)
        if info.connect_info:
            self._finish()

    def update_permissions(self, info: LeafInfo | None = None) -> None:
        """Apply the permissions in an INFO, by default the last ones, and the remote's lists."""
        if self.link is not None and (info := info or self._granted) is not None:
            propagation = self.context.propagation
            before = propagation.announced(self, self.account)
            self._apply_permissions(info)
            self.configure_link(self.link)
            propagation.permissions_changed(self, self.account, before)

    @property
    def _names_remote_account(self) -> bool:
        """Whether a denied subject contains the hash of an account."""
        options = self.remote.options
        return any("{{" in subject for subject in (*options.deny_imports, *options.deny_exports))

    def _apply_permissions(self, info: LeafInfo) -> None:
        options, domain = self.remote.options, self.info.domain if self.info is not None else ""
        self._granted = info
        self.permissions = as_solicited(
            info.imports,
            info.exports,
            expand_denied(options.deny_imports, self.account, self.remote_account),
            expand_denied(options.deny_exports, self.account, self.remote_account),
            self.context.denied(self.account, domain),
            copies=not self.spoke or info.go == "python",
        )

    def _finish(self) -> None:
        """Complete the handshake, and register the link."""
        if self.linked or self.closed_state is not None or self.link is None:
            return
        self.step_completed()
        if self.remote_cluster and any(
            other.remote is None
            and other.account == self.account
            and not other.spoke
            and other.remote_cluster == self.remote_cluster
            for other in self.table.linked.values()
        ):
            # a leaf node of that cluster is already connected to this server
            self.close_loop(notify=True)
            return
        fault = self.join()
        if fault is not None:
            self.fault(fault)
            return
        self.configure_link(self.link)
        if self.info is not None and (self.info.jetstream or self.info.domain):
            self.warn_of_extension(self.info.domain)
        self.remote.linked()
        self.share_interest()
        self.announce()
        keepalive.plan_first_ping(self)


def _too_late(leaf: SolicitedLeaf) -> None:
    leaf.auth_deadline = None
    leaf.debug("Timed out waiting for INFO")
    leaf.close(ClosedState.READ_ERROR)


def _tls_too_late(leaf: SolicitedLeaf) -> None:
    leaf.auth_deadline = None
    leaf.log(LogLevel.error, "TLS leafnode handshake timeout")
    leaf.close(ClosedState.TLS_HANDSHAKE_ERROR)


def _no_answer(leaf: SolicitedLeaf) -> None:
    leaf.auth_deadline = None
    leaf.fault(StaleConnection("Stale Leaf Node Connection - Closing"))
