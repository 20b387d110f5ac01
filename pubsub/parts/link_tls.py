"""TLS of links to other servers. OpenSSL is imported only when a link needs it."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.config.options import OcspPeerOptions
from pubsub.errors import InvalidOption

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.config.options import OcspOptions, TlsOptions
    from pubsub.connection.handshake_settings import TlsDetails
    from pubsub.transport.checked_handshake import PeerCheck
    from pubsub.transport.tls import ServerTls

__all__ = ["LinkTls", "details_of", "join_probe", "join_server", "join_tls", "with_status_checks"]


def details_of(transport: Any) -> TlsDetails:
    """Return the TLS details of a transport."""
    from pubsub.transport.tls_details import tls_details

    return tls_details(transport)


def join_tls(
    transport: Any,
    protocol: Any,
    options: TlsOptions,
    names: tuple[str, ...],
    check_peer: PeerCheck | None = None,
) -> None:
    """Begin TLS as the client's side; the server's certificate must be for one of ``names``.

    :param check_peer: see :meth:`pubsub.transport.tls.ClientTls.start_tls`.
    """
    from pubsub.transport.tls import ClientTls

    ClientTls(options, *names).start_tls(transport, protocol, check_peer)


def with_status_checks(tls: TlsOptions, ocsp: OcspOptions) -> TlsOptions:
    """Return the options of a link with ``ocsp_peer`` if this server staples responses for its
    certificate. Then nats-server, too, checks the certificate of the other server."""
    if ocsp.mode == "never":
        return tls
    if ocsp.mode != "always":
        from pubsub.transport.certificates import load_pairs, must_staple

        pairs = load_pairs(tls, needed=False)
        if not any(must_staple(loaded.certificate) for loaded in pairs):
            return tls
    return replace(tls, ocsp_peer=OcspPeerOptions())


def join_server(
    clients: ClientContext,
    kind: str,
    transport: Any,
    protocol: Any,
    options: TlsOptions,
    names: tuple[str, ...],
) -> None:
    """Begin TLS with another server of this cluster or of another one, see :func:`join_tls`.

    :param kind: ``Router`` or ``Gateway``.
    """
    options = with_status_checks(options, clients.options.ocsp)
    if options.ocsp_peer is None:
        join_tls(transport, protocol, options, names)
        return
    from pubsub.transport.tls import ClientTls

    assert clients.check_server is not None
    staples: list[bytes] = []
    check = partial(clients.check_server, kind, staples)
    ClientTls(options, *names).start_tls(transport, protocol, check, staples.append)


def join_probe(
    clients: ClientContext,
    kind: str,
    transport: Any,
    protocol: Any,
    options: TlsOptions,
    names: tuple[str, ...],
) -> None:
    """The same for a probe. With ``insecure``, there is no chain whose status could be checked."""
    if options.insecure:
        join_tls(transport, protocol, options, names)
    else:
        join_server(clients, kind, transport, protocol, options, names)


class LinkTls:
    """The TLS of one listener for other servers. A reload replaces it.

    :ivar listener: ``None`` without TLS.
    :param block: the block with the options, for warnings.
    """

    _log = Logger()

    def __init__(self, listener: ServerTls | None, block: str = "cluster") -> None:
        self.listener = listener
        self._block = block

    def warn(self) -> None:
        """Log warnings about weak or expired certificates."""
        for warning in self.listener.warnings if self.listener is not None else ():
            self._log.warn("{block}.{warning}", block=self._block, warning=warning)

    @property
    def not_after(self) -> float:
        """The expiry of the certificate in epoch seconds; 0.0 without TLS."""
        return self.listener.not_after if self.listener is not None else 0.0

    def replace(self, fresh: ServerTls | None) -> None:
        """Use the certificates and options of ``fresh`` from the next handshake on, and log
        warnings about them. Cannot fail."""
        if self.listener is not None and fresh is not None:
            self.listener.adopt(fresh)
        else:
            self.listener = fresh
        self.warn()

    def serve(self, transport: Any, protocol: Any, pending: bytes = b"") -> None:
        """Begin TLS as the server's side.

        :param pending: bytes of the other server that were read already.
        """
        assert self.listener is not None
        self.listener.start_tls(transport, protocol, pending)

    def chain_refusal(self, details: TlsDetails, remote: TlsOptions | None) -> str:
        """Return why the certificate of a connected peer would be refused now, ``""`` if it is
        valid.

        :param remote: the options for connecting to that server; ``None`` if it connected to this
            one. If their ``ca_file`` can no longer be read, the certificate is refused.
        """
        if remote is None:
            return self.listener.chain_refusal(details) if self.listener is not None else ""
        if remote.insecure:
            return ""
        from pubsub.transport.verification import Authorities

        try:
            return Authorities(remote.ca_file).refusal(details.peer_certificates)
        except InvalidOption as error:
            return str(error)
