"""The rows about other clusters of the same system."""

from __future__ import annotations

from typing import Any

from pubsub.config.blocks.tls.rows import tls_rows
from pubsub.config.row import Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS"]


def _row(name: str, kind: K, description: str, *aliases: str, **keywords: Any) -> Option:
    return Option(f"gateway.{name}", kind, description, aliases, attribute=None, **keywords)


_AUTHORIZATION = (
    _row("authorization", K.BLOCK, "Credentials of the other clusters"),
    _row("authorization.user", K.STRING, "User", "username"),
    _row("authorization.password", K.STRING, "Password, may be a bcrypt or argon2 hash", "pass",
         secret=True),
    _row("authorization.timeout", K.SECONDS, "Time limit for CONNECT", unit="seconds"),
    _row("authorization.token", K.STRING, "Not supported for gateways", secret=True),
    _row("authorization.users", K.LIST, "Not supported for gateways"),
    _row("authorization.auth_callout", K.BLOCK, "Not supported for gateways", "auth_hook"),
    _row("authorization.permissions", K.ANY, "Not supported for gateways", "default_permission",
         "default_permissions"),
)  # fmt: skip

_REMOTES = (
    _row("gateways", K.LIST, "The other clusters; this one may be among them"),
    _row("gateways.name", K.STRING, "Name of a cluster"),
    _row("gateways.url", K.STRING, "URL of one of its servers: nats://user:password@host:7222"),
    _row("gateways.urls", K.STRINGS, "URLs of several of its servers"),
    *tls_rows("gateway.gateways.tls", "TLS for connecting to this cluster, instead of gateway.tls"),
)  # fmt: skip

ROWS = (
    Option("gateway", K.BLOCK, "Connections to other clusters", since="2.0",
           attribute="gateway", go_name="Gateway"),
    _row("name", K.STRING, "Name of this cluster; cluster.name must be the same"),
    _row("listen", K.ADDRESS, "Address for other clusters; without it there are no gateways"),
    _row("host", K.STRING, "Host to listen on", "net"),
    _row("port", K.PORT, "Port to listen on; usually 7222"),
    *_AUTHORIZATION,
    _row("allow_anonymous", K.BOOL, "Admit any server without a login, although clients need one",
         default=False, own=True, reloadable=True),
    *tls_rows("gateway.tls", "TLS for gateway connections, inbound and outbound"),
    _row("advertise", K.STRING, "host:port to advertise to other clusters"),
    _row("connect_retries", K.INTEGER,
         "Number of further attempts to connect to a cluster that other servers announced",
         default=0),
    _row("connect_backoff", K.BOOL, "Increase the time between attempts", default=False,
         since="2.12"),
    *_REMOTES,
    _row("reject_unknown_cluster", K.BOOL, "Refuse clusters that are not in gateways",
         "reject_unknown", default=False),
    _row("ping_interval", K.DURATION, "Time between PINGs, at most 15 seconds", unit="seconds",
         since="2.15"),
    _row("ping_max", K.INTEGER, "Unanswered PINGs before the connection is closed", since="2.15"),
    _row("write_deadline", K.DURATION, "Close a connection that accepts no data for this time",
         unit="seconds"),
    _row("write_timeout", K.CHOICE, "Action after write_deadline",
         choices=("default", "close", "retry"), default="default"),
)  # fmt: skip
