"""The description of a connection for monitoring pages, events and services."""

from __future__ import annotations

from typing import NamedTuple

from pubsub.connection.handshake_settings import TlsDetails
from pubsub.errors import ClosedState
from pubsub.interfaces import LinkCounters, SubscriptionInfo

__all__ = ["NO_COUNTERS", "ConnectionInfo"]

#: the traffic of a connection without a link
NO_COUNTERS = LinkCounters(0, 0, 0, 0, 0, 0, 0)


_NO_TLS = TlsDetails()


class ConnectionInfo(NamedTuple):
    """A snapshot of one connection. Times are epoch seconds.

    A tuple, since a page about ten thousand connections creates as many of them.
    """

    cid: int
    #: the peer's address and port from the PROXY header or the socket; port 0 without either
    ip: str
    port: int
    start: float
    last_activity: float
    #: round-trip time in seconds, 0.0 if it was never measured
    rtt: float
    counters: LinkCounters
    name: str = ""
    lang: str = ""
    version: str = ""
    #: the authenticated user, ``"[REDACTED]"`` for a token, ``""`` without one
    user: str = ""
    account: str = ""
    #: version, cipher suite and certificates; all empty without TLS
    tls: TlsDetails = _NO_TLS
    #: the TLS handshake preceded INFO
    tls_first: bool = False
    kind: str = "Client"
    type: str = "nats"
    #: when and why it was closed; 0.0 and ``None`` while it is open
    stop: float = 0.0
    reason: ClosedState | None = None
    subscriptions: tuple[SubscriptionInfo, ...] = ()
    #: the user's JWT in operator mode; ``""`` for a bearer token, which is a secret
    jwt: str = ""
    #: the key that signed the JWT, or the account
    issuer_key: str = ""
    tags: tuple[str, ...] = ()
    #: the public key of the trusted proxy that forwarded the connection, ``""`` without one
    proxy_key: str = ""
    #: the client id of an MQTT client
    mqtt_client: str = ""

    def describe(self) -> ConnectionInfo:
        """Return this object (:class:`ClosedConnection`)."""
        return self

    def without_subscriptions(self) -> ConnectionInfo:
        """Return a copy without the subscriptions."""
        return self._replace(subscriptions=())

    def __repr__(self) -> str:
        # a traceback contains the repr of arguments, and a JWT may be a secret
        return f"<ConnectionInfo about cid {self.cid}>"
