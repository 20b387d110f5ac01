"""Routes, gateways and leaf nodes of a server, as the pages see them."""

from __future__ import annotations

from typing import Any

from tests.cluster.gateways.world import Server as GatewayServer
from tests.cluster.leafnodes.world import Server as LeafServer


class LinkedGateways:
    """A server's gateways, as the pages see them."""

    port = 17222
    address = ("out", 7222)
    tls_not_after = 0.0

    def __init__(self, server: GatewayServer) -> None:
        self.table = server.gateways

    def outbound(self) -> list[Any]:
        return list(self.table.outbound.values())

    def inbound(self) -> list[Any]:
        return list(self.table.inbound.values())


class LinkedLeafs:
    """A server's links, as the pages see them."""

    port = 17422
    tls_not_after = 0.0

    def __init__(self, server: LeafServer) -> None:
        self._server = server
        self.table = server.table

    def linked(self) -> list[Any]:
        return list(self._server.table.linked.values())

    def disconnected_remotes(self) -> list[Any]:
        return []


class Clustered:
    """A server's routes, as the pages see them."""

    port = 16222
    tls_not_after = 0.0

    def __init__(self, members: Any) -> None:
        self.members = members
