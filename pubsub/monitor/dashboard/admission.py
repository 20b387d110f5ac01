"""Decides which browsers may connect as clients through the monitoring port.

The port is often easier to reach than the client port, for the sake of probes and metrics. So a
browser must meet the conditions of the client port. The server cannot see a firewall in front of
that port, so a browser on another machine also needs the consent of the configuration.

``Origin`` and ``Host`` protect against other sites in an honest browser. A program can send any
value in them: only addresses, TLS and credentials protect against programs.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from pubsub.connection.handshake_settings import TlsDetails
from pubsub.connection.tls_refusal import no_chain_refusal, tls_refusal
from pubsub.transport.bound import WILDCARDS
from pubsub.values.origins import Origin, is_loopback, names_this_machine

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.config.options import Options

__all__ = ["Visitor", "login_refusal"]


@dataclass(frozen=True)
class Visitor:
    """A browser that wants to log in."""

    #: its IP address, and the one of this machine that it has connected to
    peer: str
    reached: str
    #: the headers ``Origin`` and ``Host``
    origin: str
    host: str
    #: a header shows that the peer is a proxy
    forwarded: bool = False
    #: it is an operator in ``http_users``
    operator: bool = False
    tls: TlsDetails = TlsDetails()

    @property
    def local(self) -> bool:
        """Whether browser and page are on this machine."""
        named = names_this_machine(self.host)
        # the sidecar of a service mesh connects from loopback to the address of its pod
        is_here = is_loopback(self.peer) and is_loopback(self.reached)
        return named and self.same_origin and is_here and not self.forwarded

    @property
    def same_origin(self) -> bool:
        """Whether the page is from the address that it connects to."""
        page, scheme = _origin(self.origin), "https" if self.tls.version else "http"
        return page is not None and page == _origin(f"{scheme}://{self.host}")

    @property
    def trusted(self) -> bool:
        """Whether it may have what the server gives to clients without credentials."""
        return self.local or self.operator


def login_refusal(visitor: Visitor, context: ClientContext) -> str:
    """Return why a browser may not connect, ``""`` if the authenticators decide."""
    options = context.options
    if not options.http_login:
        return "http_login is off"
    if options.http_users and not visitor.operator:
        return "A user with read_only in http_users cannot log in"
    listed = _origin(visitor.origin) in [*map(Origin.parse, options.http_login_origins)]
    if not (listed or (visitor.same_origin and visitor.trusted)):
        if visitor.same_origin and not is_loopback(visitor.reached):
            # Behind the published port of a container, the page may be at localhost already.
            other = ", or the address of this page in http_login_origins" * context.required
            return f"A browser outside the server's machine or container needs http_users{other}"
        return (
            "Open the dashboard as localhost on the machine of the server, "
            "or add the address of this page to http_login_origins"
        )
    if not (visitor.trusted or context.required):
        return "This server has no users, so a browser on another machine needs http_users"
    return _address_refusal(visitor, context) or _encryption_refusal(visitor.tls, options)


def _address_refusal(visitor: Visitor, context: ClientContext) -> str:
    hosts = context.listening_hosts()
    if not hosts:
        # also in lame duck mode, and if the permissions of a Unix socket select the clients
        return "The server accepts no clients over TCP"
    if visitor.local:
        return ""
    if context.options.proxy_protocol:
        return "Clients have to connect through the proxy of the client port (proxy_protocol)"
    # A proxy reaches the loopback address, but its users do not.
    same = visitor.reached in hosts and not is_loopback(visitor.reached)
    if same or any(host in WILDCARDS for host in hosts):
        return ""
    return "The client port does not accept connections from the network of this browser"


def _encryption_refusal(details: TlsDetails, options: Options) -> str:
    tls = options.tls
    if tls is None or (options.allow_non_tls and not details.version):
        return ""
    if not details.version:
        return "Clients need TLS, so a login needs https_port"
    if (tls.verify or tls.verify_and_map) and not details.peer_certificates:
        return "Clients need a certificate, so a login needs one that http_users names"
    # The port has verified the chain and its revocation, see pubsub.monitor.https.
    return tls_refusal(details, tls, no_chain_refusal)


def _origin(text: str) -> Origin | None:
    try:
        return Origin.parse(text)
    except ValueError:
        return None
