"""The connections to other servers, for a drawing."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import chain
from typing import TYPE_CHECKING, Any

from pubsub.connection.info import NO_COUNTERS
from pubsub.monitor.dashboard.rates import RateMeter
from pubsub.steps import for_each

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.interfaces import LinkCounters
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["LinkRates", "Links"]

#: The number of other servers of each kind that are drawn, the busiest first.
_DRAWN = 12


def _connections(state: IServerState) -> Iterable[Any]:
    gateways = state.gateways
    return chain(
        list(state.cluster.members.routes()),
        gateways.outbound(),
        gateways.inbound(),
        list(state.leafs.linked()),
    )


class LinkRates(RateMeter[int, "LinkCounters"]):
    """The counters of the connections to other servers by connection id."""

    def __init__(self, state: IServerState, clock: IReactorTime) -> None:
        def read() -> Iterator[tuple[int, LinkCounters]]:
            for each in _connections(state):
                yield each.cid, each.link.counters() if each.link is not None else NO_COUNTERS

        super().__init__(clock, read, columns=4)


class _Peer:
    """Another server, or another cluster, with the sums of its connections."""

    def __init__(self, name: str) -> None:
        self._shown: dict[str, Any] = {
            **dict.fromkeys(("in", "out", "bytes"), 0.0),
            **dict.fromkeys(("connections", "pending"), 0),
            "name": name,
            "address": "",
            "rtt": 0.0,
        }

    def add(self, connection: Any, rates: LinkRates) -> None:
        """Add a connection."""
        received, received_bytes, sent, sent_bytes = rates.per_second.get(
            connection.cid, (0.0, 0.0, 0.0, 0.0)
        )
        shown = self._shown
        shown["in"] += received
        shown["out"] += sent
        shown["bytes"] += received_bytes + sent_bytes
        shown["connections"] += 1
        shown["pending"] += rates.counts.get(connection.cid, NO_COUNTERS).pending_bytes
        shown["rtt"] = connection.rtt or shown["rtt"]
        shown["address"] = f"{connection.host}:{connection.port}"

    def rate(self) -> float:
        """Messages per second."""
        total: float = self._shown["in"] + self._shown["out"]
        return total

    def row(self) -> dict[str, Any]:
        """Describe it."""
        return self._shown


class Links:
    """The neighbours of this server: members of its cluster, other clusters, leaf nodes and hubs.

    If there are several connections to one of them, they are added up.
    """

    def __init__(self, state: IServerState, rates: LinkRates) -> None:
        self._state = state
        self._rates = rates

    def update(self) -> Steps[dict[str, Any]]:
        """The current connections."""
        yield from self._rates.update()
        state, leafs = self._state, list(self._state.leafs.linked())
        gateways = (*state.gateways.outbound(), *state.gateways.inbound())
        members = list(state.cluster.members.routes())
        kinds: dict[str, Iterable[tuple[str, Any]]] = {
            "members": ((each.remote_name or each.remote_id, each) for each in members),
            "clusters": ((each.name, each) for each in gateways),
            "leafs": ((each.remote_server, each) for each in leafs if not each.spoke),
            "hubs": ((each.remote_server, each) for each in leafs if each.spoke),
        }
        shown: dict[str, Any] = {}
        for kind, connections in kinds.items():
            shown[kind] = yield from self._peers(connections)
        missing = [
            ", ".join(url.address for url in each.urls)
            for each in state.leafs.disconnected_remotes()
        ]
        info = state.cluster.add_cluster_info(state.info)
        return {
            "server": info.server_name,
            "cluster": info.cluster or state.options.gateway.name,
            "missing": missing[:_DRAWN],
            **shown,
        }

    def _peers(self, connections: Iterable[tuple[str, Any]]) -> Steps[dict[str, Any]]:
        peers: dict[str, _Peer] = {}

        def add(item: tuple[str, Any]) -> None:
            name, connection = item
            if name not in peers:
                peers[name] = _Peer(name)
            peers[name].add(connection, self._rates)

        yield from for_each(connections, add)
        busiest = sorted(peers.values(), key=_Peer.rate, reverse=True)[:_DRAWN]
        return {"total": len(peers), "rows": [peer.row() for peer in busiest]}
