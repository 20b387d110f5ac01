"""``pinned_certs`` for outgoing connections whose protocol cannot check it, such as HTTP."""

from __future__ import annotations

from OpenSSL import SSL
from twisted.python.failure import Failure

from pubsub.config.options import TlsOptions
from pubsub.transport.tls import ClientTls
from pubsub.transport.tls_details import tls_details
from pubsub.transport.verification import CertificateRefused

__all__ = ["PinnedClientTls"]


class PinnedClientTls(ClientTls):
    """Also refuses a server whose key is not one of ``pinned_certs``, even with ``insecure``."""

    def __init__(self, options: TlsOptions, hostname: str) -> None:
        super().__init__(options, hostname)
        self._pinned = options.pinned_certs
        self._context.set_info_callback(self._handshake_progressed)

    def _handshake_progressed(self, connection: SSL.Connection, where: int, ret: int) -> None:
        layer = connection.get_app_data()
        if where & SSL.SSL_CB_HANDSHAKE_DONE and not tls_details(layer).is_pinned(self._pinned):
            refusal = CertificateRefused("tls: the certificate is not one of pinned_certs")
            layer.failVerification(Failure(refusal))
        elif self._verify:
            super()._handshake_progressed(connection, where, ret)
