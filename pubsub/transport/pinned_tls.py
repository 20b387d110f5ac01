"""``pinned_certs`` for outgoing connections whose protocol cannot check it, such as HTTP."""

from __future__ import annotations

from pubsub.config.options import TlsOptions
from pubsub.transport.tls import ClientTls
from pubsub.transport.verification import verify_server

__all__ = ["PinnedClientTls"]


class PinnedClientTls(ClientTls):
    """Also refuses a server whose key is not one of ``pinned_certs``, even with ``insecure``."""

    def __init__(self, options: TlsOptions, hostname: str) -> None:
        super().__init__(options, hostname)
        if pinned := options.pinned_certs:
            verify_server(self._context, [hostname], pinned, insecure=options.insecure)
