"""The rows of the ``http_gateway`` block."""

from __future__ import annotations

from pubsub.config.blocks.tls.rows import tls_rows
from pubsub.config.row import Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS"]

_PATH = "http_gateway"

ROWS = (
    Option(_PATH, K.BLOCK, "Publishing and reading over HTTP", own=True, attribute=_PATH,
           reloadable=True),
    *(
        Option(f"{_PATH}.{name}", kind, text, own=True, attribute=None)
        for name, kind, text in (
            ("listen", K.ADDRESS, "Address to listen on"),
            ("host", K.STRING, "Host to listen on"),
            ("port", K.PORT, "Port to listen on"),
            ("no_tls", K.BOOL, "Accept calls without a tls block: http:// in place of https://"),
            ("allowed_origins", K.STRINGS, "Accept calls of pages from these URLs, and no others"),
            ("pass_headers", K.STRINGS, "Copy these headers of a request to its message"),
            ("token_cookie", K.STRING, "Cookie with a token; needs allowed_origins"),
        )
    ),
    *tls_rows(f"{_PATH}.tls", "TLS for the calls"),
)  # fmt: skip
