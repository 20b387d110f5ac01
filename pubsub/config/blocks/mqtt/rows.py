"""The rows of the ``mqtt`` block."""

from __future__ import annotations

from typing import Any

from pubsub.config.blocks.listeners import listener_rows
from pubsub.config.row import Option
from pubsub.config.row import ValueKind as K

__all__ = ["RELOADABLE", "ROWS"]


def _row(name: str, kind: K, description: str, *aliases: str, **keywords: Any) -> Option:
    return Option(f"mqtt.{name}", kind, description, aliases, attribute=None, **keywords)


def _own(name: str, kind: K, description: str, default: object = None) -> Option:
    return _row(name, kind, description, default=default, reloadable=True, own=True)


ROWS = (
    *listener_rows("mqtt", "Clients that speak MQTT 3.1, 3.1.1 or 5", since="2.2"),
    _row("no_auth_user", K.STRING, "The user of clients without credentials"),
    _row("proxy_protocol", K.BOOL,
         "Require a PROXY protocol header, or refuse it; needed if the top level has the option",
         own=True),
    _row("ack_wait", K.DURATION,
         "Repeat an unacknowledged message to a client of MQTT 3 after this time; by "
         "default only when the session resumes", "ackwait", reloadable=True),
    _row("js_api_timeout", K.DURATION, "Time limit for an answer of JetStream", "api_timeout",
         since="2.12", default="5s"),
    _row("max_ack_pending", K.INTEGER, "Unacknowledged messages to one client", "max_pending",
         "max_inflight", default=1024, reloadable=True),
    _row("js_domain", K.STRING, "The JetStream domain with the sessions and retained messages"),
    _row("stream_replicas", K.INTEGER,
         "Replicas of new streams for sessions and retained messages; by default one for each "
         "server with JetStream, at most 3", reloadable=True),
    _row("consumer_replicas", K.INTEGER, "Causes a warning: sessions have no consumers",
         reloadable=True),
    _row("consumer_memory_storage", K.BOOL, "Causes a warning: sessions have no consumers",
         reloadable=True),
    _row("consumer_inactive_threshold", K.DURATION, "The default of session_expiry",
         "consumer_auto_cleanup", reloadable=True),
    _row("reject_qos2_publish", K.BOOL, "Disconnect clients that publish with QoS 2",
         since="2.10"),
    _row("downgrade_qos2_subscribe", K.BOOL, "Use QoS 1 for subscriptions with QoS 2",
         since="2.10"),
    _own("session_expiry", K.DURATION,
         "Remove a session that was offline for so long; MQTT 5 clients may choose less"),
    _own("max_queued", K.INTEGER,
         "Messages that wait for one session, above which the oldest is dropped; 0 for no limit"),
    _own("max_sessions", K.INTEGER, "Persistent sessions of one account; 0 for no limit"),
    _own("max_sessions_per_user", K.INTEGER,
         "Persistent sessions of one user with grants; 0 for no limit"),
    _own("max_keepalive", K.DURATION, "The longest keepalive of MQTT 5 clients"),
    _own("max_topic_aliases", K.INTEGER, "Topic aliases of a connection, in each direction", 64),
    _own("receive_maximum", K.INTEGER, "Unanswered messages from one client", 1024),
)  # fmt: skip

RELOADABLE = frozenset(row.name for row in ROWS if row.reloadable and row.path.count(".") == 1)
