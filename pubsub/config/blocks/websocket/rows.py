"""The rows of the ``websocket`` block."""

from __future__ import annotations

from typing import Any

from pubsub.config.blocks.listeners import listener_rows
from pubsub.config.row import Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS"]


def _row(name: str, kind: K, description: str, *aliases: str, **keywords: Any) -> Option:
    return Option(f"websocket.{name}", kind, description, aliases, attribute=None, **keywords)


ROWS = (
    *listener_rows("websocket", "Clients over WebSocket", "ws", since="2.2"),
    _row("advertise", K.STRING, "Address that clients should use: host or host:port"),
    _row("no_tls", K.BOOL, "Accept clients without a tls block: ws:// in place of wss://"),
    _row("same_origin", K.BOOL, "Accept only pages from the host and port of this listener"),
    _row("allowed_origins", K.STRINGS, "Accept only pages from these URLs", "allowed_origin",
         "allow_origins", "allow_origin", "origins", "origin"),
    _row("handshake_timeout", K.STRICT_DURATION,
         "Time limit for the HTTP request; tls.timeout limits the TLS handshake"),
    _row("compression", K.BOOL, "Compress frames for clients that support it", "compress"),
    _row("jwt_cookie", K.STRING, "Cookie with a user JWT"),
    _row("user_cookie", K.STRING, "Cookie with a user name"),
    _row("pass_cookie", K.STRING, "Cookie with a password"),
    _row("token_cookie", K.STRING, "Cookie with a token", since="2.11"),
    _row("no_auth_user", K.STRING, "The user of clients without credentials"),
    _row("headers", K.MAP, "Extra headers for the HTTP upgrade response"),
    _row("ping_interval", K.DURATION, "Time between PINGs"),
)  # fmt: skip
