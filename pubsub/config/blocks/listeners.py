"""The rows that the blocks ``websocket`` and ``mqtt`` have in common."""

from __future__ import annotations

from pubsub.config.blocks.tls.rows import tls_rows
from pubsub.config.row import Option
from pubsub.config.row import ValueKind as K

__all__ = ["listener_rows"]


def listener_rows(path: str, what: str, *aliases: str, since: str) -> tuple[Option, ...]:
    """The rows of the block at ``path``: its address, credentials and TLS."""

    def row(name: str, kind: K, description: str, *aliases: str, secret: bool = False) -> Option:
        return Option(
            f"{path}.{name}",
            kind,
            description,
            aliases,
            secret=secret,
            attribute=None,
        )

    return (
        Option(
            path,
            K.BLOCK,
            what,
            aliases,
            since=since,
            attribute=path,
            reloadable=True,
        ),
        row("listen", K.ADDRESS, "Address to listen on"),
        row("host", K.STRING, "Host to listen on", "net"),
        row("port", K.PORT, "Port to listen on"),
        row(
            "authorization",
            K.BLOCK,
            "Authentication of clients",
            "authentication",
        ),
        row("authorization.user", K.STRING, "User", "username"),
        row("authorization.password", K.STRING, "Password", "pass", secret=True),
        row("authorization.token", K.STRING, "Token", secret=True),
        row("authorization.timeout", K.SECONDS, "Time limit for CONNECT"),
        *tls_rows(f"{path}.tls", "TLS for the clients of this listener"),
    )
