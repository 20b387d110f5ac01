"""The rows of the list ``http_users``."""

from __future__ import annotations

from pubsub.config.row import Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS"]


def _row(name: str, kind: K, description: str, *aliases: str, secret: bool = False) -> Option:
    return Option(
        f"http_users.{name}",
        kind,
        description,
        aliases,
        own=True,
        secret=secret,
        attribute=None,
    )


ROWS = (
    Option(
        "http_users",
        K.LIST,
        "Users of the monitoring port and prof_port; each request then needs credentials",
        own=True,
        reloadable=True,
    ),
    _row("user", K.STRING, "User for basic authentication", "username"),
    _row("password", K.STRING, "Password, may be a bcrypt or argon2 hash", "pass", secret=True),
    _row("token", K.STRING, "Bearer token, may be a bcrypt or argon2 hash", secret=True),
    _row("certificate", K.STRING, "Subject, e-mail address, DNS name or URI in a certificate"),
    _row("read_only", K.BOOL, "The user may not close connections or stop the server"),
)
