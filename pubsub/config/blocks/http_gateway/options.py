"""The options of the ``http_gateway`` block."""

from __future__ import annotations

from dataclasses import dataclass

from pubsub.config.blocks.tls.options import TlsOptions

__all__ = ["HttpGatewayOptions"]


@dataclass(frozen=True)
class HttpGatewayOptions:
    """The ``http_gateway`` block: publishing and reading over HTTP."""

    host: str = "0.0.0.0"
    #: 0 for no gateway, -1 lets the kernel choose
    port: int = 0
    #: accept calls without TLS; ignored if there is a ``tls`` block
    no_tls: bool = False
    tls: TlsOptions | None = None
    #: only pages from these URLs may call it
    allowed_origins: tuple[str, ...] = ()
    #: these headers of a request become headers of its message
    pass_headers: tuple[str, ...] = ()
    #: the cookie that replaces a bearer header in the calls of allowed pages
    token_cookie: str = ""
