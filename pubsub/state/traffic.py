"""Statistics of the connections between servers."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any

from pubsub.interfaces import LinkCounters, TrafficCounters

if TYPE_CHECKING:
    from pubsub.cluster.gateways.table import GatewayTable
    from pubsub.cluster.interfaces import IMembers
    from pubsub.connection.table import ConnectionTable
    from pubsub.state.interfaces import IServerState

__all__ = [
    "all_traffic",
    "gateway_stats",
    "route_stats",
    "routed_traffic",
    "slow_consumers",
    "stale_connections",
]


def _all(table: ConnectionTable[Any] | IMembers) -> Iterator[LinkCounters]:
    yield table.past
    for each in table.open.values():
        if each.link is not None:
            yield each.link.counters()


def _sum(counters: Iterable[Iterable[int]]) -> TrafficCounters:
    sums = [0, 0, 0, 0]
    for each in counters:
        for index, count in zip(range(4), each, strict=False):
            sums[index] += count
    return TrafficCounters(*sums)


def routed_traffic(table: ConnectionTable[Any] | IMembers | None) -> TrafficCounters:
    """Return the traffic of the routes, gateways or leaf nodes in a table, closed ones included."""
    return _sum(_all(table) if table is not None else ())


def all_traffic(server: IServerState) -> TrafficCounters:
    """Return the total traffic of clients, other servers and leaf nodes."""
    tables = (server.cluster.members, server.gateways.table, server.leafs.table)
    return _sum((server.router.counters(), *map(routed_traffic, tables)))


def slow_consumers(server: IServerState) -> dict[str, int]:
    """Return the number of connections that were closed because the peer read too slowly, by
    kind."""
    return _by_kind(server, "slow_consumers")


def stale_connections(server: IServerState) -> dict[str, int]:
    """Return the number of connections that were closed because the peer did not answer PINGs, by
    kind."""
    return _by_kind(server, "stale_connections")


def _by_kind(server: IServerState, name: str) -> dict[str, int]:
    tables: dict[str, object] = {
        "clients": server.registry,
        "routes": server.cluster.members,
        "gateways": server.gateways.table,
        "leafs": server.leafs.table,
    }
    return {kind: getattr(table, name, 0) for kind, table in tables.items()}


def route_stats(members: IMembers) -> list[dict[str, Any]]:
    """Return one row for each route, in the format of nats-server's ``RouteStat``."""
    rows = []
    for route in members.routes():
        if route.link is not None:
            counters = route.link.counters()
            rows.append(
                {
                    "rid": route.cid,
                    "name": route.remote_name,
                    "sent": {"msgs": counters.out_msgs, "bytes": counters.out_bytes},
                    "received": {"msgs": counters.in_msgs, "bytes": counters.in_bytes},
                    "pending": counters.pending_bytes,
                }
            )
    return rows


def gateway_stats(table: GatewayTable | None) -> list[dict[str, Any]]:
    """Return one row for each cluster with an outbound gateway, in the format of nats-server's
    ``GatewayStat``."""
    rows: list[dict[str, Any]] = []
    for name, gateway in table.outbound.items() if table is not None else ():
        assert table is not None
        if gateway.link is None:
            continue
        links = [each.link for each in table.inbound.values() if each.name == name]
        counters = gateway.link.counters()
        received = _sum(link.counters() for link in links if link is not None)
        rows.append(
            {
                "gwid": gateway.cid,
                "name": name,
                "sent": {"msgs": counters.out_msgs, "bytes": counters.out_bytes},
                "received": {"msgs": received.in_msgs, "bytes": received.in_bytes},
                "inbound_connections": len(links),
            }
        )
    return rows
