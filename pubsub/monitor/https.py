"""Applies the options of the ``tls`` block that OpenSSL does not apply to ``https_port``."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.connection.rate_limited_log import RateLimitedLog
from pubsub.connection.tls_refusal import ChainRefusal, no_chain_refusal, tls_refusal

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.transport.tls import ServerTls

__all__ = ["HttpsPeers"]


class HttpsPeers:
    """Decides whether the other end of an HTTPS connection may send requests.

    :param tls: the TLS of the client listener, with its current options.
    :param certified: whether the port requests certificates. If not, only ``min_version`` applies.
    """

    _log = Logger()

    def __init__(self, tls: ServerTls, clock: IReactorTime, *, certified: bool) -> None:
        self._tls = tls
        self._certified = certified
        self._refusals = RateLimitedLog(clock.seconds, "refused monitoring connections")

    def connected(self, transport: Any) -> None:
        """Apply ``ocsp_peer`` to a new connection."""
        if self._certified:
            self._tls.check_revocation(transport)

    def admits(self, transport: Any, *, outdated: bool) -> bool:
        """Whether the current options accept a completed handshake; logs the reason if not.

        :param outdated: there was a reload since the connection was opened.
        """
        options = self._tls.options
        chain_refusal: ChainRefusal = no_chain_refusal
        if not self._certified:
            options = replace(options, pinned_certs=frozenset())
        elif outdated:
            # Otherwise OpenSSL has verified the chain with the current authorities.
            chain_refusal = self._tls.chain_refusal
        refusal = tls_refusal(self._tls.details(transport), options, chain_refusal)
        if refusal:
            host = getattr(transport.getPeer(), "host", "")
            if self._refusals.admits(host):
                self._log.warn("monitoring: refused {host}: {refusal}", host=host, refusal=refusal)
        return not refusal
