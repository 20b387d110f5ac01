"""The metrics of the connections to other servers: routes, gateways and leaf nodes.

Those of gateways and leaf nodes have the names and labels of prometheus-nats-exporter, which has
none for routes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from pubsub.connection.info import NO_COUNTERS
from pubsub.monitor.metrics.table import (
    COUNTER,
    SERVER,
    Labelled,
    Metric,
    MetricGroup,
    one_row,
)

if TYPE_CHECKING:
    from pubsub.cluster.gateways.protocol import GatewayProtocol
    from pubsub.interfaces import LinkCounters
    from pubsub.monitor.metrics.table import Rows, Scrape
    from pubsub.state.interfaces import IServerState

__all__ = ["INBOUND", "LEAFS", "LEAF_COUNT", "OUTBOUND", "ROUTES"]


class _Link:
    """A connection to another server, with its counters and times."""

    def __init__(self, connection: Any, now: float) -> None:
        link = connection.link
        self.counters: LinkCounters = link.counters() if link is not None else NO_COUNTERS
        self.rtt: float = connection.rtt
        self.start: float = connection.start
        self.uptime = now - self.start
        last = link.last_activity if link is not None else 0.0
        self.idle = now - max(last, self.start)
        self.oversized: int = getattr(connection, "oversized", 0)
        self.configured = int(getattr(connection, "remote", None) is not None)


def _traffic(*names: str, kind: str = "gauge") -> tuple[Metric, ...]:
    """The counters of a connection. The names are for messages, bytes and others, in this order."""
    in_msgs, out_msgs, in_bytes, out_bytes, subscriptions = names
    return (
        Metric(in_msgs, "Messages received.", lambda link: link.counters.in_msgs, kind),
        Metric(out_msgs, "Messages sent.", lambda link: link.counters.out_msgs, kind),
        Metric(in_bytes, "Bytes received.", lambda link: link.counters.in_bytes, kind),
        Metric(out_bytes, "Bytes sent.", lambda link: link.counters.out_bytes, kind),
        Metric(
            subscriptions,
            "Subscriptions of the other server.",
            lambda link: link.counters.subscriptions,
        ),
    )


def _rtt(name: str) -> Metric:
    return Metric(name, "Round-trip time in seconds.", lambda link: link.rtt)


def _pending(name: str) -> Metric:
    return Metric(name, "Bytes waiting to be sent.", lambda link: link.counters.pending_bytes)


def _routes(scrape: Scrape) -> Rows:
    now = scrape.state.now()
    for each in list(scrape.state.cluster.members.routes()):
        yield Labelled((str(each.cid), each.remote_name), _Link(each, now))


def _count(connections: Iterable[object]) -> int:
    return sum(1 for _ in connections)


ROUTES = MetricGroup(
    "routes",
    "Routes",
    (SERVER, "cid", "remote_name"),
    (
        *_traffic(
            "pubsub_route_in_messages_total",
            "pubsub_route_out_messages_total",
            "pubsub_route_in_bytes_total",
            "pubsub_route_out_bytes_total",
            "pubsub_route_subscriptions",
            kind=COUNTER,
        ),
        _pending("pubsub_route_pending_bytes"),
        _rtt("pubsub_route_rtt_seconds"),
    ),
    _routes,
    lambda state: _count(state.cluster.members.routes()),
)


def _gateways(
    direction: str, select: Callable[[IServerState], Iterable[GatewayProtocol]]
) -> MetricGroup:
    """The gateways of one direction, ``inbound`` or ``outbound``."""
    head = f"gnatsd_gatewayz_{direction}_gateway"

    def rows(scrape: Scrape) -> Rows:
        now, own = scrape.state.now(), scrape.state.options.gateway.name
        for each in list(select(scrape.state)):
            yield Labelled((own, str(each.cid), each.name), _Link(each, now))

    return MetricGroup(
        f"{direction}_gateways",
        f"{direction.capitalize()} gateways",
        (SERVER, "gateway_name", "cid", "remote_gateway_name"),
        (
            *_traffic(
                f"{head}_conn_in_msgs",
                f"{head}_conn_out_msgs",
                f"{head}_conn_in_bytes",
                f"{head}_conn_out_bytes",
                f"{head}_conn_subscriptions",
            ),
            _pending(f"{head}_conn_pending_bytes"),
            _rtt(f"{head}_conn_rtt"),
            Metric(
                f"{head}_configured",
                "1 if the configuration has the other cluster, else 0.",
                lambda link: link.configured,
            ),
            Metric(
                f"{head}_conn_start_time_seconds",
                "Start of the connection in seconds since 1970.",
                lambda link: link.start,
            ),
            Metric(
                f"{head}_conn_uptime_seconds",
                "Seconds since the start of the connection.",
                lambda link: link.uptime,
            ),
            Metric(
                f"{head}_conn_idle_seconds",
                "Seconds since the last message.",
                lambda link: link.idle,
            ),
        ),
        rows,
        lambda state: _count(select(state)),
    )


OUTBOUND = _gateways("outbound", lambda state: state.gateways.outbound())
INBOUND = _gateways("inbound", lambda state: state.gateways.inbound())


def _leafs(scrape: Scrape) -> Rows:
    now = scrape.state.now()
    for each in list(scrape.state.leafs.linked()):
        labels = (each.account, each.account, each.host, str(each.port), each.remote_server)
        yield Labelled(labels, _Link(each, now))


LEAFS = MetricGroup(
    "leafnodes",
    "Leaf nodes",
    (SERVER, "account", "account_id", "ip", "port", "name"),
    (
        *_traffic(
            "gnatsd_leafz_conn_in_msgs",
            "gnatsd_leafz_conn_out_msgs",
            "gnatsd_leafz_conn_in_bytes",
            "gnatsd_leafz_conn_out_bytes",
            "gnatsd_leafz_conn_subscriptions_total",
        ),
        _rtt("gnatsd_leafz_conn_rtt"),
        Metric(
            "pubsub_leafnode_oversized_messages_total",
            "Messages that were dropped because they exceed max_payload of either end.",
            lambda link: link.oversized,
            COUNTER,
        ),
    ),
    _leafs,
    lambda state: len(state.leafs.linked()),
)

LEAF_COUNT = MetricGroup(
    "leafnode_count",
    "Number of leaf nodes",
    (SERVER,),
    (
        Metric(
            "gnatsd_leafz_conn_nodes_total",
            "Connections to leaf nodes and hubs.",
            lambda leafs: len(leafs.linked()),
        ),
        Metric(
            "pubsub_leafnode_forbidden_total",
            "Messages and subscriptions that the permissions of a leaf node's user have stopped."
            " The sending end counts a recently repeated subject once.",
            lambda leafs: leafs.table.forbidden if leafs.table else 0,
            COUNTER,
        ),
    ),
    one_row(lambda scrape: scrape.state.leafs),
)
