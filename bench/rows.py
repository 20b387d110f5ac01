"""The rows of the benchmark: the arguments of the load generator, and the resulting metrics."""

from __future__ import annotations

import fnmatch
from collections.abc import Sequence
from dataclasses import dataclass, replace

from bench.metrics import METRICS
from bench.servers import SYNC_INTERVAL_SINCE

__all__ = ["DATABASE", "ROWS", "STORE", "WEBSOCKET_PORT", "Row", "select"]

#: In the configuration of a row: a new directory for the streams of a server.
STORE = "$STORE"
#: Likewise: a free port, to which the clients connect over WebSocket.
WEBSOCKET_PORT = "$WEBSOCKET_PORT"
#: Likewise: the connection string of an empty PostgreSQL database.
DATABASE = "$DATABASE"


@dataclass(frozen=True)
class Row:
    """One measurement, which is made on every server.

    ``kind`` selects the function in :mod:`bench.measure` that computes the metrics; ``arguments``
    are those of the generator; ``metrics`` are shown in the tables, the most important first.
    """

    name: str
    group: str
    title: str
    kind: str
    arguments: tuple[str, ...]
    metrics: tuple[str, ...] = ("rate", "cpu", "rss", "hwm")
    #: with TLS, the kind of the server's key: see bench.certificates
    tls: str = ""
    #: the number of items, for rows that are not limited by time
    count: int = 0
    #: the items of the rate, by which the CPU time is also divided
    items: str = "deliveries"
    #: the connections between several servers, a key of :data:`bench.systems.SYSTEMS`; subscribers
    #: and the responder connect to the others
    system: str = ""
    #: also measured with mixed systems of this server and a peer
    mixed: bool = False
    #: router backends that are measured, all if empty
    backends: tuple[str, ...] = ()
    #: whether only this server can be measured, as the others lack the feature
    only_ours: bool = False
    #: the row with this server's figure, if only peers are measured; both rows take turns
    beside: str = ""
    #: the first version of a peer that has the feature
    peers_since: tuple[int, ...] = ()
    #: the measured process, for the title of the metric ``took``
    what: str = ""
    #: further lines of the server's configuration
    config: str = ""
    #: the option ``workers`` of this server; other servers use all cores by themselves
    workers: int = 1
    #: additional metrics in the short table, besides the first one and those with a target
    also: tuple[str, ...] = ()

    def metric_title(self, metric: str) -> str:
        """Return the title of a metric in this row: ``"deliveries per second"``."""
        return METRICS[metric].title.format(
            items=self.items, item=_singular(self.items), what=self.what
        )


def _singular(items: str) -> str:
    return "delivery" if items == "deliveries" else items.removesuffix("s")


#: One account, in which the publisher has permissions that the server must check.
_PERMISSIONS = """
authorization {
  users = [
    {user: publisher, password: bench, permissions: {
      publish: {allow: ["orders.>", "bench.*", "wild.>", "audit.*.in"], deny: ["bench.secret"]}
      subscribe: {deny: ["private.>"]}
    }}
    {user: subscriber, password: bench, permissions: {subscribe: [">"], publish: [">"]}}
  ]
}
"""
#: Two accounts; one imports streams and a service from the other.
_IMPORTS = """
accounts {
  MAKER {
    users = [{user: publisher, password: bench}, {user: responder, password: bench}]
    exports = [{stream: "bench.>"}, {service: "bench.service"}]
  }
  TAKER {
    users = [{user: subscriber, password: bench}, {user: requester, password: bench}]
    imports = [
      {stream: {account: MAKER, subject: "bench.>"}}
      {service: {account: MAKER, subject: "bench.service"}}
    ]
  }
}
"""

#: The fields of a stream that client libraries create for a key-value bucket.
_BUCKET = (
    ',"max_msgs_per_subject":1,"discard":"new","allow_rollup_hdrs":true,"deny_delete":true'
    ',"allow_direct":true'
)

_LATENCY = ("rate", "p50", "p99", "p999", "cpu", "rss", "hwm")


def _reconnect(in_flight: int) -> Row:
    return Row(
        name=f"reconnect-{in_flight}",
        group="connections",
        title=f"clients that connect and leave, {in_flight} at a time",
        kind="reconnect",
        arguments=("reconnect", "--in-flight", str(in_flight)),
        items="connections",
    )


def _publish(size: int) -> Row:
    return Row(
        name=f"publish-{size}",
        group="publish",
        title=f"publish only, {size} B",
        kind="publish",
        arguments=("flow", "--publishers", "1", "--subscribers", "0", "--size", str(size)),
        items="messages",
    )


def _flow(publishers: int, subscribers: int, size: int, text: str) -> Row:
    return Row(
        name=f"flow-{publishers}-{subscribers}-{size}",
        group="flow",
        title=f"{publishers}:{subscribers}, {text}",
        kind="flow",
        arguments=(
            *("flow", "--publishers", str(publishers), "--subscribers", str(subscribers)),
            *("--size", str(size)),
            # sixteen times sixteen streams: the same bytes in flight as with four
            *("--window", str(min(16 << 20, (64 << 20) // subscribers))),
        ),
    )


def _requests(requesters: int) -> Row:
    plural = "s" if requesters > 1 else ""
    return Row(
        name=f"requests-{requesters}",
        group="requests",
        title=f"request/reply, {requesters} requester{plural}",
        kind="requests",
        arguments=("requests", "--requesters", str(requesters), "--size", "128"),
        metrics=_LATENCY,
        items="requests",
        also=("p50", "p99"),
    )


def _storing(name: str, title: str, *arguments: str, sync: str = "") -> Row:
    """Messages that a stream stores and acknowledges, 128 B unless said otherwise."""
    return Row(
        name=f"store-{name}",
        group="streams",
        title=f"stored and acknowledged, {title}",
        kind="storing",
        arguments=("storing", "--size", "128", *arguments),
        items="messages",
        config=f'jetstream {{ store_dir: "{STORE}"\n{sync} }}',
        peers_since=SYNC_INTERVAL_SINCE if sync else (),
    )


def _in_postgresql(row: Row) -> Row:
    """Return the same row with streams in a database."""
    database = f'backend: postgresql, backend_options {{ url: "{DATABASE}" }}'
    return replace(
        row,
        name=row.name.replace("store", "postgresql"),
        title=f"{row.title}, in PostgreSQL",
        config=f'jetstream {{ store_dir: "{STORE}", {database} }}',
        backends=("native",),
        only_ours=True,
    )


def _consuming(name: str, title: str, *arguments: str, subjects: int = 1000) -> Row:
    """Messages of a stream that one client reads."""
    return Row(
        name=f"consume-{name}",
        group="streams",
        title=title,
        kind="consuming",
        arguments=("consuming", "--size", "128", "--subjects", str(subjects), *arguments),
        count=500_000,
        items="messages",
        config=f'jetstream {{ store_dir: "{STORE}" }}',
    )


def _login(row: Row, name: str, title: str, config: str) -> Row:
    """Return the same row with clients that authenticate as users of ``config``."""
    return replace(
        row,
        name=name,
        group="accounts",
        title=f"{row.title}, {title}",
        arguments=(*row.arguments, "--users"),
        config=config,
    )


def _websocket(row: Row, name: str) -> Row:
    """Return the same row with clients over WebSocket, and one message in each frame."""
    return replace(
        row,
        name=f"websocket-{name}",
        group="websocket",
        title=f"{row.title}, WebSocket",
        arguments=(*row.arguments, "--websocket", "1"),
        config=f'websocket {{ listen: "127.0.0.1:{WEBSOCKET_PORT}", no_tls: true }}',
    )


def _shared(row: Row, name: str) -> Row:
    """Return the same row with two processes of this server."""
    title = f"{row.title}, two workers"
    return replace(row, name=name, group="workers", title=title, workers=2)


def _across(row: Row, name: str, title: str, system: str) -> Row:
    """Return the same row with subscribers on another server."""
    title = f"{row.title}, {title}"
    return replace(row, name=name, group="cluster", title=title, system=system, mixed=True)


ROWS = (
    _publish(128),
    _flow(1, 1, 128, "128 B"),
    _flow(1, 4, 128, "128 B"),
    _flow(4, 4, 128, "128 B"),
    _flow(1, 1, 4096, "4 KiB"),
    Row(
        name="queue-1-4",
        group="flow",
        title="queue group 1:4, 128 B",
        kind="flow",
        arguments=("flow", "--publishers", "1", "--subscribers", "4", "--queue", "--size", "128"),
    ),
    Row(
        name="wildcard",
        group="flow",
        title="10,000 wildcards and subjects, 128 B",
        kind="flow",
        arguments=("flow", "--subscribers", "1", "--subjects", "10000", "--size", "128"),
    ),
    Row(
        name="tls-1-1",
        group="flow",
        title="TLS 1:1, 128 B",
        kind="flow",
        arguments=("flow", "--publishers", "1", "--subscribers", "1", "--size", "128"),
        tls="ecdsa",
    ),
    _requests(1),
    _requests(16),
    _websocket(_flow(1, 1, 128, "128 B"), "1-1"),
    _websocket(_requests(16), "requests"),
    _login(_publish(128), "permitted-128", "with permissions", _PERMISSIONS),
    _login(_flow(1, 1, 128, "128 B"), "imported-1-1", "imported by another account", _IMPORTS),
    _across(_flow(1, 1, 128, "128 B"), "routed-1-1", "over a route", "route"),
    _across(_requests(1), "routed-requests-1", "over a route", "route"),
    Row(
        name="propagation",
        group="cluster",
        title="100,000 subscriptions",
        kind="propagation",
        arguments=("propagation",),
        metrics=("took", "rate", "rss", "hwm"),
        count=100_000,
        items="subscriptions",
        system="route",
        mixed=True,
        what="until another server knows them",
    ),
    Row(
        name="death",
        group="cluster",
        title="death of one of 3 servers",
        kind="death",
        arguments=(),
        metrics=("took", "lost", "rss", "hwm"),
        system="cluster",
        mixed=True,
        what="until routing is clean",
    ),
    Row(
        name="mesh-9",
        group="cluster",
        title="mesh of 9 servers",
        kind="mesh",
        arguments=(),
        metrics=("took", "settled", "rss", "hwm"),
        system="mesh",
        mixed=True,
        backends=("native",),
        what="from their start",
        also=("settled",),
    ),
    _across(_flow(1, 1, 128, "128 B"), "gateway-1-1", "over a gateway", "gateway"),
    _across(_flow(1, 1, 128, "128 B"), "leaf-1-1", "leaf node to hub", "leaf"),
    _shared(_flow(1, 1, 128, "128 B"), "workers-1-1"),
    _shared(_reconnect(64), "workers-reconnect"),
    _storing("4096", "4,096 in flight", "--in-flight", "4096"),
    _storing(
        "always",
        "4,096 in flight, each on disk",
        *("--in-flight", "4096"),
        sync="sync_interval: always",
    ),
    _storing("1", "one in flight", "--in-flight", "1"),
    _storing(
        "1-always", "one in flight, each on disk", "--in-flight", "1", sync="sync_interval: always"
    ),
    _storing(
        "64-single", "64 publishers, one in flight", *("--in-flight", "1", "--publishers", "64")
    ),
    _storing("1024", "1 KiB", "--in-flight", "2048", "--size", "1024"),
    _storing(
        "full",
        "at the limit of 10,000 messages",
        *("--in-flight", "4096", "--limits", ',"max_msgs":10000'),
    ),
    _storing(
        "bucket",
        "10,000 keys of a bucket",
        *("--in-flight", "4096", "--subjects", "10000", "--limits", _BUCKET),
    ),
    _in_postgresql(_storing("4096", "4,096 in flight", "--in-flight", "4096")),
    _in_postgresql(_storing("1", "one in flight", "--in-flight", "1")),
    _consuming("in-order", "a stream read in order"),
    _consuming("acked", "a stream read, each message acknowledged", "--acks"),
    _consuming(
        "queue", "a work queue emptied", "--acks", *("--limits", ',"retention":"workqueue"')
    ),
    _consuming("keys-plain", "100,000 keys pulled and acknowledged", "--pull", subjects=100_000),
    replace(
        _consuming(
            "keys-ordered",
            "100,000 keys pulled and acknowledged, in order per key",
            *("--pull", "--per-key"),
            subjects=100_000,
        ),
        only_ours=True,
    ),
    Row(
        name="idle",
        group="scale",
        title="10,000 idle connections",
        kind="idle",
        arguments=("idle",),
        metrics=("bytes_each", "rate", "rss", "hwm"),
        count=10_000,
        items="connections",
        also=("rate",),
    ),
    Row(
        name="idle-tls",
        group="scale",
        title="2,000 idle TLS connections",
        kind="idle",
        arguments=("idle",),
        metrics=("bytes_each", "rss", "hwm"),
        tls="ecdsa",
        count=2_000,
        items="connections",
    ),
    *map(_reconnect, (1, 64)),
    replace(
        _reconnect(1),
        name="reconnect-tls",
        title="clients that connect with TLS (ECDSA) and leave, one at a time",
        tls="ecdsa",
    ),
    replace(
        _reconnect(1),
        name="reconnect-tls-rsa",
        title="clients that connect with TLS (RSA) and leave, one at a time",
        tls="rsa",
    ),
    Row(
        name="subscriptions",
        group="scale",
        title="1,000,000 subscriptions",
        kind="subscriptions",
        arguments=("subscriptions",),
        metrics=("rate", "bytes_each", "rss", "hwm"),
        count=1_000_000,
        items="subscriptions",
    ),
    Row(
        name="startup",
        group="scale",
        title="start-up",
        kind="startup",
        arguments=(),
        metrics=("ready", "rss", "hwm"),
    ),
    Row(
        name="shutdown",
        group="scale",
        title="shutdown",
        kind="shutdown",
        arguments=(),
        metrics=("took", "rss", "hwm"),
        what="last close to end of process",
    ),
)


def select(patterns: Sequence[str]) -> tuple[Row, ...]:
    """Return the rows that match one of these patterns: a name, a group, a shell pattern, a part of
    a name.

    :raises ValueError: a pattern matches no row.
    """
    chosen: set[str] = set()
    for pattern in patterns:
        names = _matching(pattern)
        if not names:
            known = ", ".join(row.name for row in ROWS)
            raise ValueError(f"no row is called {pattern!r}; there are {known}")
        chosen |= names
    return tuple(row for row in ROWS if not patterns or row.name in chosen)


def _matching(pattern: str) -> set[str]:
    # an exact name selects only that row, since requests-1 is also a part of requests-16
    exact = {row.name for row in ROWS if pattern in (row.name, row.group)}
    return exact or {row.name for row in ROWS if fnmatch.fnmatch(row.name, f"*{pattern}*")}
