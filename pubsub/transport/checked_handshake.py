"""Checks the certificate of the other side after a TLS handshake, before its protocol begins.

The check (:mod:`pubsub.ocsp.peers`) may take seconds, because it asks other servers. In the
meantime, this object is between the TLS layer and the protocol::

    handshake complete ──▶ check ──▶ accepted: the protocol takes its place, and receives the data
                                └──▶ refused: the connection closes, as after a failed handshake
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from cryptography import x509
from twisted.internet.defer import CancelledError, Deferred, maybeDeferred
from twisted.internet.interfaces import IHandshakeListener
from twisted.internet.protocol import Protocol, connectionDone
from twisted.logger import Logger
from twisted.protocols.tls import TLSMemoryBIOProtocol
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.transport.tls_details import verified_chain
from pubsub.transport.verification import CertificateRefused

__all__ = ["CheckedHandshake", "PeerCheck"]

#: A function that returns why the other side is refused, ``""`` if it is accepted. Its argument is
#: the verified chain, from the certificate of the other side to the root.
PeerCheck = Callable[[Sequence[x509.Certificate]], Deferred[str]]

#: Bytes to keep until the end of the check; after that, the server does not read any more.
_MOST_EARLY = 64 * 1024


@implementer(IHandshakeListener)
class CheckedHandshake(Protocol):
    """Stands in for the protocol above a TLS layer until the check is complete.

    :param layer: Twisted's TLS layer, whose handshake has not begun.
    """

    _log = Logger()

    def __init__(self, layer: TLSMemoryBIOProtocol, check: PeerCheck) -> None:
        self._layer = layer
        self._check = check
        self._protocol: Any = layer.wrappedProtocol
        self._checking: Deferred[None] | None = None
        self._refusal: Failure | None = None
        self._early = b""
        layer.wrappedProtocol = self

    def handshakeCompleted(self) -> None:
        """Begin the check (IHandshakeListener)."""
        checked = maybeDeferred(lambda: self._check(verified_chain(self._layer.getHandle())))
        self._checking = checked.addCallback(self._decided)
        self._checking.addErrback(self._failed)

    def dataReceived(self, data: bytes) -> None:
        """Keep the data for the protocol."""
        if self._refusal is not None:
            return
        self._early += data
        if len(self._early) > _MOST_EARLY:
            self._layer.pauseProducing()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Pass on why the connection was closed."""
        if self._checking is not None:
            self._checking.cancel()
        self._protocol.connectionLost(self._refusal or reason)

    def _decided(self, refusal: str) -> None:
        if refusal:
            self._refuse(refusal)
            return
        protocol, early = self._protocol, self._early
        self._layer.wrappedProtocol = protocol
        if len(early) > _MOST_EARLY:
            self._layer.resumeProducing()
        if IHandshakeListener.providedBy(protocol):
            protocol.handshakeCompleted()
        if early:
            protocol.dataReceived(early)

    def _failed(self, failure: Failure) -> None:
        if failure.check(CancelledError) is None:
            self._log.failure("The check of a certificate failed", failure)
            self._refuse("the certificate could not be checked")

    def _refuse(self, why: str) -> None:
        """Close both layers, without waiting for the other side to end TLS."""
        self._refusal = Failure(CertificateRefused(why))
        self._early = b""
        self._layer.loseConnection()
        transport: Any = self._layer.transport
        transport.loseConnection()
