"""The settings of a :class:`pubsub.connection.handshake.Preamble`, and the object that it calls."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from twisted.internet.error import ConnectionDone, ConnectionLost
from twisted.internet.interfaces import IReactorTime
from twisted.python.failure import Failure

from pubsub.config.options import Options

if TYPE_CHECKING:
    pass

__all__ = [
    "HandshakeRate",
    "PeerCertificate",
    "PreambleSettings",
    "TlsDetails",
    "loss_text",
]

#: nats-server's DEFAULT_TLS_HANDSHAKE_FIRST_FALLBACK_DELAY: the value of ``auto``
AUTO_FALLBACK_DELAY = 0.05
#: Go's texts for the most frequent errors of OpenSSL, since people search logs for these
_GO_WORDS = {
    "peer did not return a certificate": "tls: client didn't provide a certificate",
    "no shared cipher": "tls: no cipher suite supported by both client and server",
    "unsupported protocol": "tls: client offered only unsupported versions",
}
#: Go's texts for the alerts with which clients refuse this server
_GO_ALERTS = {
    "certificate expired": "expired certificate",
    "certificate revoked": "revoked certificate",
    "certificate unknown": "unknown certificate",
    "protocol version": "protocol version not supported",
    "unknown ca": "unknown certificate authority",
}
#: the names of the TLS versions differ between versions of OpenSSL
_ALERT = re.compile(r"(?:tls|tlsv1|tlsv13|sslv3|ssl/tls) alert (.+)")


@dataclass(frozen=True)
class PeerCertificate:
    """A certificate that a client presented, with the fields that ``/connz?auth=1`` shows."""

    der: bytes
    #: as Go writes a distinguished name: ``CN=client,OU=edge,O=Example``
    subject: str
    #: SHA-256 of its public key (DER SubjectPublicKeyInfo), lower-case hexadecimal, as in
    #: ``pinned_certs``
    spki_sha256: str
    #: SHA-256 of the whole certificate, lower-case hexadecimal
    cert_sha256: str


@dataclass(frozen=True)
class TlsDetails:
    """The result of a completed handshake."""

    #: ``"1.2"`` or ``"1.3"``
    version: str = ""
    #: Go's name, such as ``TLS_AES_128_GCM_SHA256``
    cipher_suite: str = ""
    #: the client's own certificate first, then the rest of its chain; empty without a certificate
    peer_certificates: tuple[PeerCertificate, ...] = ()
    #: The certificates from the peer's own to the trusted authority, in DER format; empty if none
    #: was verified. Only these prove anything, since a peer can send whichever others it likes.
    verified_chain: tuple[bytes, ...] = ()

    def is_pinned(self, pinned: frozenset[str]) -> bool:
        """Whether the peer's certificate is in ``pinned``; an empty set accepts every peer."""
        shown = self.peer_certificates
        return not pinned or (bool(shown) and shown[0].spki_sha256 in pinned)


@dataclass(frozen=True)
class PreambleSettings:
    """The options that decide how a connection starts."""

    tls: bool = False
    #: seconds for the handshake, and for a client to choose between TLS and plain text
    tls_timeout: float = 2.0
    #: see :attr:`pubsub.config.options.TlsOptions.handshake_first`
    handshake_first: bool | float = False
    allow_non_tls: bool = False
    #: hexadecimal SHA-256 of the public keys that may connect; empty: any
    pinned_certs: frozenset[str] = frozenset()
    proxy_protocol: bool = False
    in_process: bool = False
    #: the address of the connection for the log, before any PROXY header
    peer: str = ""
    #: the source of these settings; the server's current options differ from it after a reload
    options: Options | None = field(default=None, compare=False, repr=False)
    #: with ``proxy_protocol``, refuse a client that begins with anything else
    needs_header: bool = False

    @classmethod
    def from_options(
        cls,
        options: Options,
        *,
        in_process: bool = False,
        peer: str = "",
        needs_header: bool = False,
    ) -> PreambleSettings:
        """Return the settings from ``options`` for a connection from ``peer``."""
        tls = options.tls
        if tls is None:
            return cls(
                proxy_protocol=options.proxy_protocol,
                in_process=in_process,
                peer=peer,
                options=options,
                needs_header=needs_header,
            )
        return cls(
            tls=True,
            tls_timeout=tls.timeout,
            handshake_first=tls.handshake_first,
            allow_non_tls=options.allow_non_tls,
            pinned_certs=tls.pinned_certs,
            proxy_protocol=options.proxy_protocol,
            in_process=in_process,
            peer=peer,
            options=options,
            needs_header=needs_header,
        )

    @property
    def needed(self) -> bool:
        """Whether the connection needs a :class:`Preamble`. Without one, it is ready after INFO."""
        return self.tls or self.proxy_protocol

    @property
    def tls_first(self) -> bool:
        """Whether the TLS handshake precedes INFO, unless the client sends nothing during a
        fallback delay."""
        return self.tls and self.handshake_first is not False

    @property
    def fallback_delay(self) -> float:
        """Seconds to wait for a client that starts with TLS; 0.0 for no limit."""
        if not self.tls_first:
            return 0.0
        if not isinstance(self.handshake_first, bool) and self.handshake_first > 0:
            return float(self.handshake_first)
        # an in-process client may use TLS before INFO, TLS after INFO, or plain text
        return AUTO_FALLBACK_DELAY if self.in_process else 0.0

    @property
    def sniff(self) -> bool:
        """Whether the client's first byte decides between TLS and plain text."""
        return self.tls and (self.in_process or self.allow_non_tls)


def loss_text(reason: Failure | None) -> str:
    """Return why a connection was lost, for the log: the error of the TLS layer, if any."""
    if reason is None or reason.check(ConnectionDone, ConnectionLost):
        # Go's text, whether or not the peer ended TLS with close_notify
        return "EOF"
    error = reason.value
    details = error.args[0] if error is not None and error.args else None
    if isinstance(details, list):
        # the argument of OpenSSL.SSL.Error is OpenSSL's queue of (library, function, reason)
        return "; ".join(_in_go_words(str(entry[-1])) for entry in details) or "EOF"
    return str(error) or type(error).__name__


def _in_go_words(text: str) -> str:
    alert = _ALERT.fullmatch(text)
    if alert is None:
        return _GO_WORDS.get(text, text)
    return f"remote error: tls: {_GO_ALERTS.get(alert[1], alert[1])}"


class HandshakeRate:
    """``connection_rate_limit``: limits the TLS handshakes that start in a second.

    A server has one instance. As in nats-server (``rate_counter.go``), a window of one second
    begins with the first handshake after the end of the last window.
    """

    interval = 1.0

    def __init__(self, limit: int, clock: IReactorTime) -> None:
        self._limit = limit
        self._clock = clock
        self._started = 0
        self._end = float("-inf")
        self._refused = 0

    def allow(self) -> bool:
        """Return whether another handshake may start now, and count it."""
        now = self._clock.seconds()
        if now > self._end:
            self._started = 0
            self._end = now + self.interval
        self._started += 1
        if self._limit <= 0 or self._started <= self._limit:
            return True
        self._refused += 1
        return False

    def pop_refused(self) -> int:
        """Return how many handshakes were refused since the last call.

        nats-server logs this number once a second, as a warning, unless it is zero: ``Rejected %d
        connections due to TLS rate limiting``.
        """
        refused, self._refused = self._refused, 0
        return refused
