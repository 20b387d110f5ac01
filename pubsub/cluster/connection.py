"""The common base of routes and gateways: a connection to another server, opened by either side.

The states are those of any connection (:mod:`pubsub.connection.base`). While *attached*, the
connection is first in its *handshake* and then a *member*:

* handshake: CONNECT and INFO are exchanged;
* member: the other server is identified and registered in a table; the connection carries interest
  and messages.

When the connection is *closed*, the interest of the other server is dropped. If this server has to
connect to the other one again, the next attempt is planned.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from twisted.logger import LogLevel
from twisted.python.failure import Failure

from pubsub.cluster.authorization import Terms, reconsider
from pubsub.cluster.probes import GRACE, Probes, ProbeTarget
from pubsub.cluster.round_trips import SynchronizedConnection
from pubsub.connection.handshake_settings import TlsDetails, loss_text
from pubsub.connection.tls_refusal import ChainRefusal, tls_refusal
from pubsub.errors import ClientFault, ClosedState, PublishPermissionViolation, SlowConsumer, quoted
from pubsub.interfaces import GLOBAL_ACCOUNT, ILink, LinkOptions, ServerPeer
from pubsub.router.restrictions import unlabelled

if TYPE_CHECKING:
    from collections.abc import Iterable

    from pubsub.cluster.context import LinkContext
    from pubsub.config.options import ClusterOptions, GatewayOptions, TlsOptions
    from pubsub.connection.table import ConnectionTable

__all__ = ["ServerConnection"]

#: Maximum bytes passed to the link at once: the lines of 100,000 subscriptions take a few
#: megabytes.
_PIECE = 64 * 1024

_LINK_OPTIONS = LinkOptions(
    verbose=False, pedantic=False, echo=True, headers=True, max_payload=-1, max_subscriptions=0
)

#: Pull requests, direct gets and writes to buckets. Streams and consumers receive these themselves,
#: and do not know which server has sent them.
_WITHIN_DOMAIN = (b"$JS.API.CONSUMER.MSG.NEXT.", b"$JS.API.DIRECT.GET.", b"$KV.", b"$O.")


def _may_enter(subject: bytes) -> bool:
    return not unlabelled(subject).startswith(_WITHIN_DOMAIN)


def _may_leave(subject: bytes, queue: bytes) -> bool:
    return _may_enter(subject)


class ServerConnection(SynchronizedConnection):
    """A connection to another server.

    :param dialled: this server opened the connection.
    :ivar no_reconnect: this server does not connect again after the connection ends, whatever the
        reason.
    :ivar credentials: user and password from the CONNECT of the other server. Checked again
        after a reload.
    :ivar distrust: the warning if ``ca_file`` no longer vouches for the other server, or ``""``.
    """

    context: LinkContext

    def __init__(self, context: LinkContext, table: ConnectionTable[Any], *, dialled: bool) -> None:
        super().__init__(context, table)
        self.dialled = dialled
        self.no_reconnect = False
        self.credentials = ("", "")
        self.separates_domains = False
        self.distrust = ""
        self.remote_id = ""
        self._probes: Probes | None = None

    # methods that routes and gateways define

    def tls_options(self) -> TlsOptions | None:
        """The ``tls`` block for this connection."""
        raise NotImplementedError

    def port_options(self) -> ClusterOptions | GatewayOptions:
        """The block of the port for such connections."""
        raise NotImplementedError

    def terms(self) -> Terms:
        """The credentials that a server needs now to connect here."""
        raise NotImplementedError

    def peer_addresses(self) -> Iterable[tuple[str, int]]:
        """The hosts and ports at which the other server may listen, the likeliest first."""
        raise NotImplementedError

    def certificate_names(self) -> tuple[str, ...]:
        """The names that the certificate of a server that was dialled may have."""
        raise NotImplementedError

    def pinned_certs(self) -> frozenset[str]:
        """The certificates that other servers may use; an empty set allows any."""
        raise NotImplementedError

    def join_tls(self) -> None:
        """Begin TLS as the client."""
        raise NotImplementedError

    def first_peer(self) -> ServerPeer:
        """The assumptions about the other server before its first line."""
        return ServerPeer()

    def start_handshake(self) -> None:
        """Start the handshake on the new link, and set its deadline."""
        raise NotImplementedError

    # start and end

    def begin(self) -> None:
        """Begin the connection, with TLS if configured."""
        self.table.add(self)
        tls = self.tls_options()
        if tls is None:
            self._be_ready()
            return
        self.await_step(tls.timeout, _handshake_timeout)
        if self.dialled:
            self.join_tls()
        else:
            self.context.serve_tls(self.transport, self)

    def handshakeCompleted(self) -> None:
        """Continue after the TLS handshake (IHandshakeListener)."""
        if self.closed_state is not None:
            return
        self.step_completed()
        self.tls = self.context.tls_details(self.transport)
        if self.check_tls():
            self._be_ready()

    def tls_refusal(self) -> str:
        """Return why the current TLS options would refuse the other server, ``""`` if they accept
        it."""
        return self._refusal_of(self.tls, self._chain_refusal)

    def _refusal_of(self, details: TlsDetails, chain_refusal: ChainRefusal) -> str:
        options, pinned = self.tls_options(), self.pinned_certs()
        return tls_refusal(details, options, chain_refusal, dialled=self.dialled, pinned=pinned)

    def _chain_refusal(self, details: TlsDetails, remote: TlsOptions | None) -> str:
        """Give the server of an open connection time for a new handshake, see
        :mod:`pubsub.cluster.probes`."""
        refusal = self.context.chain_refusal(details, remote)
        if self.link is None:
            return refusal
        if not refusal:
            self._stop_probes()
        elif self._probes is None:
            name = f"{self.kind.noun} to {quoted(self.peer_name())} at {self.host}"
            self.distrust = f"the CA of the {name} was removed: {refusal}"
            text = f"Closing in {GRACE:g} seconds, unless the server passes a new handshake"
            self.log(LogLevel.info, f"{text}: {self.distrust}")
            self._probes = Probes(self.context, self._probe_targets, self._probed, self._unproven)
        return ""

    def _probe_targets(self) -> list[ProbeTarget]:
        tls = self.tls_options()
        if tls is None:
            return []
        # The certificate of a server that connects here needs no particular name.
        tls = replace(tls, insecure=tls.insecure or not self.dialled)
        names = self.certificate_names() if self.dialled else ()
        own = [(self.host, self.port)] if self.dialled else []
        addresses = dict.fromkeys([*own, *self.peer_addresses()])
        return [ProbeTarget(host, port, tls, names or (host,)) for host, port in addresses]

    def _probed(self, server_id: str, details: TlsDetails) -> str:
        """Adopt a new handshake, or return why it does not count."""
        if not server_id or server_id != self.remote_id:
            return "another server has answered"
        if refusal := self._refusal_of(details, self.context.chain_refusal):
            return refusal
        self._stop_probes()
        self.tls = details
        self.log(LogLevel.info, "The server has passed a new handshake")
        if not self.dialled:
            reconsider(self, self.terms())
        return ""

    def _unproven(self, failure: str) -> None:
        self.fail_tls(f"{self.distrust}; a new handshake has failed: {failure}")

    def _stop_probes(self) -> None:
        probes, self._probes, self.distrust = self._probes, None, ""
        if probes is not None:
            probes.stop()

    def _be_ready(self) -> None:
        self.attach(GLOBAL_ACCOUNT, awaiting_connect=not self.dialled)
        self.start_handshake()

    def configure_link(self, link: ILink) -> None:
        """Set the options of the link: servers do not limit each other."""
        link.options = _LINK_OPTIONS
        link.peer = self.first_peer()

    def interrupted(self, reason: Failure) -> None:
        """Log that the transport was lost while the connection was open, and close."""
        if self.link is None:
            self.fail_tls(loss_text(reason))
        else:
            super().interrupted(reason)

    def separate_domains(self, separates: bool) -> None:
        """Keep the requests for one JetStream from crossing in either direction, or let them."""
        if self.link is not None and separates != self.separates_domains:
            self.separates_domains = separates
            enter, leave = (_may_enter, _may_leave) if separates else (None, None)
            self.link.set_permissions(enter, None, leave)

    def fault(self, fault: ClientFault) -> None:
        """Handle an error of the other server. A request for its own domain is none."""
        if not isinstance(fault, PublishPermissionViolation):
            super().fault(fault)

    def describe_fault(self, fault: ClientFault) -> tuple[LogLevel, str]:
        """Return the log line for an error of the other server."""
        if isinstance(fault, SlowConsumer) and self.link is not None:
            waiting = self.link.pending_bytes
            noun = self.kind.noun
            text = f"Slow Consumer Detected: {waiting} bytes are waiting for the {noun}"
            return LogLevel.error, text
        return super().describe_fault(fault)

    # sending

    def send(self, data: bytes) -> None:
        """Append protocol bytes to the pending output, which is flushed soon."""
        if self.link is not None and data:
            super().send(data)

    def send_all(self, lines: Iterable[bytes]) -> None:
        """Append many lines."""
        pieces: list[bytes] = []
        size = 0
        for line in lines:
            pieces.append(line)
            size += len(line)
            if size > _PIECE:
                self.send(b"".join(pieces))
                pieces.clear()
                size = 0
        self.send(b"".join(pieces))

    # closing

    def leave(self, state: ClosedState) -> None:
        """Remove the connection from the table, which plans the next attempt to connect if
        necessary."""
        self._stop_probes()
        name = self.kind.name
        self.log(LogLevel.info, f"{name} connection closed: {state.value}", once=True)
        self.table.remove(self)


def _handshake_timeout(connection: ServerConnection) -> None:
    connection.auth_deadline = None
    connection.fail_tls("timeout")
