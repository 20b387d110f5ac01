"""The rows about accounts, their exports and imports."""

from __future__ import annotations

from typing import Any

from pubsub.config.blocks.authorization.rows import permissions_rows, user_rows
from pubsub.config.row import Option
from pubsub.config.row import ValueKind as K

__all__ = ["ROWS", "mapping_rows"]


def mapping_rows(path: str) -> tuple[Option, ...]:
    """The rows of the entries of a ``mappings`` block at ``path``."""

    def row(name: str, kind: K, description: str, *aliases: str, unit: str = "") -> Option:
        return Option(f"{path}.*{name}", kind, description, aliases, unit=unit, attribute=None)

    return (
        row("", K.ANY, "The destination: a subject, a block, or a list of these"),
        row(".destination", K.STRING, "Subject to map to", "dest"),
        row(".weight", K.INTEGER, 'Share of the messages: 0 to 100, or "20%"', unit="percent"),
        row(".cluster", K.STRING, "Apply only in the cluster with this name"),
    )


def _row(name: str, kind: K, description: str, *aliases: str, **keywords: Any) -> Option:
    keywords.setdefault("reloadable", not keywords.get("unsupported"))
    return Option(f"accounts.*.{name}", kind, description, aliases, attribute=None, **keywords)


_ACCOUNTS = (
    Option("accounts", K.MAP, "Accounts by name, or a list of names", since="2.0",
           reloadable=True),
    Option("accounts.*", K.BLOCK, "One account", attribute=None, reloadable=True),
    _row("nkey", K.STRING, "Public key of the account"),
    _row("users", K.LIST, "Users of the account, as in authorization"),
    *user_rows("accounts.*.users"),
    *permissions_rows("accounts.*.default_permissions",
                      description="Permissions of users that have none of their own"),
    _row("mappings", K.MAP, "Subject mappings of the account, as at the top level", "maps"),
    *mapping_rows("accounts.*.mappings"),
    _row("limits", K.BLOCK, "Limits of the account"),
    _row("limits.max_connections", K.INTEGER, "Maximum number of connections; -1 for no limit",
         "max_conn", default=-1),
    _row("limits.max_subscriptions", K.INTEGER,
         "Maximum number of subscriptions of each connection", "max_subs", default=-1),
    _row("limits.max_payload", K.SIZE, "Maximum size of a message", "max_pay", unit="bytes",
         default=-1),
    _row("limits.max_leafnodes", K.INTEGER, "Maximum number of leaf nodes", "max_leafs",
         default=-1),
    _row("msg_trace", K.ANY,
         "Trace messages whose header ``traceparent`` has the sampled flag: the subject of the "
         "reports, or a block", "trace_dest", since="2.11"),
    _row("msg_trace.dest", K.STRING, "Subject of the reports"),
    _row("msg_trace.sampling", K.ANY, 'Share of these messages: 1 to 100, or "20%"',
         unit="percent", default=100),
)  # fmt: skip

_BORDERS = (
    _row("exports", K.LIST, "Subjects that other accounts may import"),
    _row("exports.stream", K.STRING, "Subject to which other accounts may subscribe"),
    _row("exports.service", K.STRING, "Subject to which other accounts may send requests"),
    _row("exports.accounts", K.STRING_LIST,
         "Accounts that may import the subject; all by default"),
    _row("exports.response_type", K.STRING, "Answers to a request: single, stream or chunked",
         "response", default="single"),
    _row("exports.response_threshold", K.STRICT_DURATION, "Time limit for an answer",
         "threshold", "response_max_time", "response_time", since="2.2", default=120.0),
    _row("exports.latency", K.ANY,
         "Publish measurements of the service: their subject, or a block"),
    _row("exports.latency.subject", K.STRING, "Subject of the measurements"),
    _row("exports.latency.sampling", K.ANY,
         'Share of the requests: 1 to 100, "20%", or "headers" for those with tracing headers',
         unit="percent", default=100),
    _row("exports.account_token_position", K.INTEGER,
         "Position of the ``*`` in the subject that must be the name of the "
         "importing account; 1 is the first token",
         since="2.2"),
    _row("exports.allow_trace", K.BOOL,
         "Message traces of requesters continue in this account; for services", since="2.11",
         default=False),
    _row("imports", K.LIST, "Subjects imported from other accounts"),
    _row("imports.stream", K.BLOCK, "Import a stream"),
    _row("imports.stream.account", K.STRING, "Name of the exporting account"),
    _row("imports.stream.subject", K.STRING, "Subject in the exporting account"),
    _row("imports.service", K.BLOCK, "Import a service"),
    _row("imports.service.account", K.STRING, "Name of the exporting account"),
    _row("imports.service.subject", K.STRING, "Subject in the exporting account"),
    _row("imports.prefix", K.STRING,
         "Prefix for the subjects of a stream; cannot be combined with to"),
    _row("imports.to", K.STRING, "Subject in this account; the same by default"),
    _row("imports.share", K.BOOL, "Describe the requesting client to the service", since="2.2",
         default=False),
    _row("imports.allow_trace", K.BOOL,
         "Message traces of publishers continue in this account; for streams", since="2.11",
         default=False),
)  # fmt: skip


def _jetstream(name: str, kind: K, description: str, *aliases: str, since: str = "") -> Option:
    return _row(f"jetstream{name}", kind, description, *aliases, since=since)


_STREAMS = (
    _jetstream("", K.ANY, "JetStream for the account, and its limits", since="2.2"),
    _jetstream(".max_memory", K.SIZE, "Memory limit for all streams", "max_mem", "mem", "memory"),
    _jetstream(".max_store", K.SIZE, "Disk limit for all streams",
               "max_file", "max_disk", "store", "disk"),
    _jetstream(".max_streams", K.INTEGER, "Maximum number of streams", "streams"),
    _jetstream(".max_consumers", K.INTEGER, "Maximum number of consumers per stream", "consumers"),
    _jetstream(".max_bytes_required", K.BOOL, "Streams must set max_bytes",
               "max_stream_bytes", "max_bytes"),
    _jetstream(".mem_max_stream_bytes", K.SIZE, "Maximum max_bytes of a stream in memory",
               "memory_max_stream_bytes"),
    _jetstream(".disk_max_stream_bytes", K.SIZE, "Maximum max_bytes of a stream on disk",
               "store_max_stream_bytes"),
    _jetstream(".max_ack_pending", K.INTEGER, "Maximum max_ack_pending of a consumer"),
    _jetstream(".cluster_traffic", K.CHOICE,
               "Has no effect here, and is logged: replicas use the system account",
               ).with_changes(choices=("system", "owner")),
)  # fmt: skip

_SYSTEM = (
    Option("system_account", K.STRING, "Name of the system account, or its public key",
           ("system",), zero_is_default=True, go_name="SystemAccount"),
    Option("no_system_account", K.BOOL, "Run without a system account",
           ("no_system", "no_sys_acc"), go_name="NoSystemAccount"),
)  # fmt: skip

ROWS = (*_ACCOUNTS, *_BORDERS, *_STREAMS, *_SYSTEM)
