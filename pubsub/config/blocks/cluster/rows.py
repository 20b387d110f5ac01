"""The rows about the other servers of a cluster."""

from __future__ import annotations

from typing import Any

from pubsub.config.blocks.authorization.rows import permissions_rows
from pubsub.config.blocks.tls.rows import tls_rows
from pubsub.config.row import Flag, Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS"]


def _row(name: str, kind: K, description: str, *aliases: str, **keywords: Any) -> Option:
    return Option(f"cluster.{name}", kind, description, aliases, attribute=None, **keywords)


ROWS = (
    Option("cluster", K.BLOCK, "Connections to the other servers of the cluster",
           attribute="cluster", reloadable=True, go_name="Cluster"),
    _row("listen", K.ADDRESS, "Address for other servers; without it there are no routes"),
    _row("host", K.STRING, "Host to listen on", "net"),
    _row("port", K.PORT, "Port to listen on; usually 6222"),
    _row("authorization", K.BLOCK, "Credentials of the other servers", reloadable=True),
    _row("authorization.user", K.STRING, "User", "username", reloadable=True),
    _row("authorization.password", K.STRING, "Password, may be a bcrypt or argon2 hash", "pass",
         secret=True, reloadable=True),
    _row("authorization.timeout", K.SECONDS, "Time limit for CONNECT", unit="seconds",
         reloadable=True),
    _row("authorization.token", K.STRING, "Not supported for routes", secret=True),
    _row("authorization.users", K.LIST, "Not supported for routes"),
    _row("authorization.permissions", K.ANY, "Deprecated: use permissions of cluster"),
    _row("allow_anonymous", K.BOOL, "Admit any server without a login, although clients need one",
         default=False, own=True, reloadable=True),
    *tls_rows("cluster.tls", "TLS for routes, inbound and outbound"),
    _row("name", K.STRING, "Name of the cluster", reloadable=True,
         flag=Flag(("cluster_name",), "<string>", "Cluster",
                   "Cluster Name, if not set one will be dynamically generated")),
    _row("url", K.ACTION, "Cluster URL for solicited routes",
         flag=Flag(("cluster", "cluster_listen"), "<cluster-url>", "Cluster")),
    _row("routes", K.STRINGS, "Routes to solicit and connect", reloadable=True,
         flag=Flag(("routes",), "<rurl-1, rurl-2>", "Cluster")),
    _row("advertise", K.STRING, "Cluster URL to advertise to other servers",
         "cluster_advertise", reloadable=True,
         flag=Flag(("cluster_advertise",), "<string>", "Cluster")),
    _row("no_advertise", K.BOOL, "Do not announce the other servers to clients", default=False,
         reloadable=True,
         flag=Flag(("no_advertise",), "", "Cluster",
                   "Do not advertise known cluster information to clients")),
    _row("connect_retries", K.INTEGER, "For implicit routes, number of connect retries",
         default=0, reloadable=True,
         flag=Flag(("connect_retries",), "<number>", "Cluster")),
    _row("connect_backoff", K.BOOL, "Increase the time between attempts", default=False,
         since="2.12", reloadable=True),
    *(
        row.with_changes(reloadable=True)
        for row in permissions_rows(
            "cluster.permissions",
            description="Subjects that routes may import and export",
            grants=False,
        )
    ),
    _row("pool_size", K.INTEGER, "Connections to each server; -1 for a single one, no pool",
         default=3, since="2.10", reloadable=True),
    _row("accounts", K.STRINGS, "Accounts with a separate connection", since="2.10",
         reloadable=True),
    _row("compression", K.ANY, "Compression: a mode, or a block", since="2.10", reloadable=True),
    _row("compression.mode", K.STRING,
         "off, accept, s2_auto, s2_fast, s2_better or s2_best", reloadable=True),
    _row("compression.rtt_thresholds", K.DURATION_LIST,
         "For s2_auto: maximum round-trip time for each level", "thresholds", "rtts", "rtt",
         reloadable=True),
    _row("ping_interval", K.DURATION, "Time between PINGs, at most 30 seconds", unit="seconds",
         reloadable=True),
    _row("ping_max", K.INTEGER, "Unanswered PINGs before the connection is closed",
         reloadable=True),
    _row("write_deadline", K.DURATION, "Close a connection that accepts no data for this time",
         unit="seconds", reloadable=True),
    _row("write_timeout", K.CHOICE, "Action after write_deadline",
         choices=("default", "close", "retry"), default="default", reloadable=True),
)  # fmt: skip
