"""The rows about limits and timeouts of clients."""

from __future__ import annotations

from pubsub.config.row import Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS"]

#: nats-server keeps these in 32 bits.
_INT32 = 2**31 - 1

ROWS = (
    Option(
        "max_connections",
        K.INTEGER,
        "Maximum number of clients; 0 or less for no limit",
        aliases=("max_conn",),
        reloadable=True,
    ),
    Option(
        "max_connections_per_user",
        K.INTEGER,
        "Maximum number of clients of one user on this server; 0 or -1 for no limit",
        minimum=-1,
        own=True,
        reloadable=True,
    ),
    Option(
        "max_payload",
        K.SIZE,
        "Maximum size of a message, including headers",
        unit="bytes",
        minimum=-1,
        maximum=_INT32,
        zero_is_default=True,
        reloadable=True,
    ),
    Option(
        "max_control_line",
        K.SIZE,
        "Maximum length of a protocol line",
        unit="bytes",
        minimum=0,
        maximum=_INT32,
        zero_is_default=True,
        reloadable=True,
    ),
    Option(
        "max_connect_line",
        K.SIZE,
        "Maximum length of CONNECT; by default 64 KiB with operators, auth callout, OIDC, "
        "auth plugins or post-quantum keys, else max_control_line",
        unit="bytes",
        minimum=0,
        maximum=_INT32,
        since="2.15",
        reloadable=True,
    ),
    Option(
        "max_pending",
        K.SIZE,
        "Maximum unsent data per client; a client with more is closed as a slow consumer",
        unit="bytes",
        minimum=0,
        zero_is_default=True,
        go_name="MaxPending",
    ),
    Option(
        "max_subscriptions",
        K.INTEGER,
        "Maximum number of subscriptions of one client; 0 or less for no limit",
        aliases=("max_subs",),
        go_name="MaxSubs",
    ),
    Option(
        "max_sub_tokens",
        K.INTEGER,
        "Maximum number of tokens in the subject of a subscription, 1 to 255",
        aliases=("max_subscription_tokens",),
        since="2.7",
        go_name="MaxSubTokens",
    ),
    Option(
        "max_closed_clients",
        K.INTEGER,
        "Number of closed connections that monitoring shows",
        minimum=0,
        zero_is_default=True,
        go_name="MaxClosedClients",
    ),
    Option(
        "ping_interval",
        K.DURATION,
        "Time between PINGs to a client",
        unit="seconds",
        zero_is_default=True,
        reloadable=True,
    ),
    Option(
        "ping_max",
        K.INTEGER,
        "Unanswered PINGs before a connection is closed as stale",
        minimum=0,
        zero_is_default=True,
        reloadable=True,
    ),
    Option(
        "write_deadline",
        K.DURATION,
        "Close a client that accepts no data for this time",
        unit="seconds",
        zero_is_default=True,
        reloadable=True,
    ),
    Option(
        "write_timeout",
        K.CHOICE,
        "What to do after write_deadline",
        choices=("default", "close", "retry"),
        since="2.12",
        go_name="WriteTimeout",
    ),
    Option(
        "no_fast_producer_stall",
        K.BOOL,
        "Drop messages for a slow consumer instead of pausing its publishers",
        since="2.10",
        reloadable=True,
    ),
    Option(
        "stall_remote_publishers",
        K.BOOL,
        "Let a slow client of this server also pause the publishers of other servers",
        own=True,
        reloadable=True,
    ),
    Option(
        "connect_error_reports",
        K.INTEGER,
        "Log one in this many failed attempts to connect to another server for the first time",
        minimum=0,
        zero_is_default=True,
        reloadable=True,
    ),
    Option(
        "reconnect_error_reports",
        K.INTEGER,
        "Log one in this many failed attempts to reconnect to another server",
        minimum=0,
        zero_is_default=True,
        reloadable=True,
    ),
)
