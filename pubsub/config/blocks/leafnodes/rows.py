"""The rows about leaf nodes: those that connect to this server, and those it connects to."""

from __future__ import annotations

from typing import Any

from pubsub.config.blocks.tls.rows import tls_rows
from pubsub.config.row import Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS"]


def _row(name: str, kind: K, description: str, *aliases: str, **keywords: Any) -> Option:
    keywords.setdefault("reloadable", not keywords.get("unsupported"))
    return Option(f"leafnodes.{name}", kind, description, aliases, attribute=None, **keywords)


def _remote(name: str, kind: K, description: str, *aliases: str, **keywords: Any) -> Option:
    return _row(f"remotes.{name}", kind, description, *aliases, **keywords)


def _tls(path: str, description: str) -> tuple[Option, ...]:
    rows = tls_rows(path, description)
    return tuple(row.with_changes(reloadable=not row.unsupported) for row in rows)


_AUTHORIZATION = (
    _row("authorization", K.BLOCK, "Authentication of leaf nodes"),
    _row("authorization.user", K.STRING, "User", "username"),
    _row("authorization.password", K.STRING, "Password, may be a bcrypt or argon2 hash", "pass",
         secret=True),
    _row("authorization.nkey", K.STRING, "Public key, in place of a user and password"),
    _row("authorization.account", K.STRING, "Account of the user or the nkey"),
    _row("authorization.timeout", K.SECONDS, "Time limit for CONNECT", unit="seconds"),
    _row("authorization.users", K.LIST, "Several users, each with an account"),
    _row("authorization.users.user", K.STRING, "User", "username"),
    _row("authorization.users.password", K.STRING, "Password", "pass", secret=True),
    _row("authorization.users.account", K.STRING, "Account"),
    _row("authorization.users.proxy_required", K.BOOL,
         "Accept this user only through a trusted proxy"),
    _row("authorization.proxy_required", K.BOOL,
         "Accept leaf nodes only through a trusted proxy"),
)  # fmt: skip

_REMOTES = (
    _row("remotes", K.LIST, "Servers to connect to as a leaf node"),
    _remote("urls", K.STRINGS, "URLs of the hub: nats-leaf://user:password@host:7422", "url"),
    _remote("no_randomize", K.BOOL, "Try the URLs in the given order", "dont_randomize"),
    _remote("account", K.STRING, "Local account of the connection", "local"),
    _remote("credentials", K.STRING, "Credentials file", "creds"),
    _remote("nkey", K.STRING, "Seed of an nkey", "seed", secret=True),
    *_tls("leafnodes.remotes.tls", "TLS for connecting to this remote"),
    _remote("hub", K.BOOL, "This server is the hub"),
    _remote("deny_imports", K.STRINGS, "Subjects that are not received from the hub",
            "deny_import"),
    _remote("deny_exports", K.STRINGS, "Subjects that are not sent to the hub", "deny_export"),
    _remote("ws_compression", K.BOOL, "Compress WebSocket frames", "ws_compress",
            "websocket_compress", "websocket_compression"),
    _remote("ws_no_masking", K.BOOL, "Do not mask WebSocket frames if the hub allows that",
            "websocket_no_masking"),
    _remote("jetstream_cluster_migrate", K.ANY,
            "While disconnected, hand the account's streams to connected servers: true, or a block",
            "js_cluster_migrate"),
    _remote("jetstream_cluster_migrate.leader_migrate_delay", K.DURATION,
            "Time without a connection before that", unit="seconds"),
    _remote("isolate_leafnode_interest", K.BOOL,
            "Hide the subscriptions of this server's leaf nodes from the hub", "isolate"),
    _remote("request_isolation", K.BOOL,
            "Ask the hub to hide the subscriptions of its other leaf nodes from this server"),
    _remote("compression", K.ANY, "Compression: a mode, or a block", since="2.10"),
    _remote("first_info_timeout", K.DURATION, "Time limit for the first INFO"),
    _remote("dial_timeout", K.DURATION, "Time limit for connecting"),
    _remote("disabled", K.BOOL, "Do not connect"),
    _remote("proxy", K.BLOCK, "HTTP proxy to connect through", since="2.14"),
    _remote("proxy.url", K.STRING, "URL of the proxy: http://host:port", secret=True),
    _remote("proxy.username", K.STRING, "User"),
    _remote("proxy.password", K.STRING, "Password", secret=True),
    _remote("proxy.timeout", K.DURATION, "Time limit for the proxy to connect", unit="seconds"),
    _remote("proxy.tls", K.BLOCK, "TLS to a proxy with an https:// URL", since="2.15",
            unsupported="TLS to a proxy"),
    _remote("ignore_discovered_servers", K.BOOL,
            "Use only the URLs in the configuration, not those that the hub announces"),
)  # fmt: skip

ROWS = (
    Option("leafnodes", K.BLOCK, "Connections of leaf nodes", ("leaf",), since="2.0",
           attribute="leafnodes", reloadable=True, go_name="LeafNode"),
    _row("listen", K.ADDRESS, "Address for leaf nodes; without it none can connect",
         reloadable=False),
    _row("host", K.STRING, "Host to listen on", "net", reloadable=False),
    _row("port", K.PORT, "Port to listen on; usually 7422", reloadable=False),
    *_AUTHORIZATION,
    _row("allow_anonymous", K.BOOL,
         "Admit leaf nodes without a login, although clients need a certificate", default=False,
         own=True),
    *_tls("leafnodes.tls", "TLS for leaf nodes that connect to this server"),
    _row("reconnect", K.DURATION, "Time between two attempts to connect", "reconnect_delay",
         "reconnect_interval", default=1.0, unit="seconds"),
    _row("dial_timeout", K.DURATION, "Time limit for connecting", default=1.0, unit="seconds"),
    _row("advertise", K.STRING, "host:port to advertise to leaf nodes", "leafnode_advertise",
         reloadable=False),
    _row("no_advertise", K.BOOL, "Announce no addresses to leaf nodes", default=False,
         reloadable=False),
    _row("min_version", K.STRING, "Minimum version of leaf nodes", "minimum_version"),
    _row("compression", K.ANY, "Compression: a mode, or a block", since="2.10"),
    _row("compression.mode", K.STRING,
         "off, accept, s2_auto, s2_fast, s2_better or s2_best"),
    _row("compression.rtt_thresholds", K.DURATION_LIST,
         "For s2_auto: maximum round-trip time for each level", "thresholds", "rtts", "rtt"),
    _row("isolate_leafnode_interest", K.BOOL,
         "Hide the subscriptions of leaf nodes from other leaf nodes", "isolate", default=False,
         reloadable=False),
    _row("ping_interval", K.DURATION, "Time between PINGs; by default that of the top level",
         unit="seconds", since="2.15"),
    _row("ping_max", K.INTEGER,
         "Unanswered PINGs before the connection is closed; by default that of the top level",
         since="2.15"),
    _row("outage_timeout", K.DURATION,
         "Close a connection whose other end is unreachable for this time; by default 30 s, or"
         " write_deadline if that is longer", unit="seconds", own=True),
    _row("write_deadline", K.DURATION, "Close a connection that accepts no data for this time",
         unit="seconds"),
    _row("write_timeout", K.CHOICE, "Action after write_deadline",
         choices=("default", "close", "retry"), default="default"),
    *_REMOTES,
)  # fmt: skip
