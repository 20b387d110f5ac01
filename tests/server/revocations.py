"""A server whose configuration withdraws each kind of login."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, NamedTuple

from twisted.internet import reactor as installed

from pubsub.config.build import configure
from pubsub.config.options import Options
from pubsub.server import PubSubServer
from tests.support.reactor_peer import Peer, connect

reactor: Any = installed


class Changing:
    """A server whose configuration changes."""

    def __init__(self, text: str) -> None:
        self._options = self._configure(text)
        self.server = PubSubServer(self._options, reactor, read_options=lambda: self._options)

    @staticmethod
    def _configure(text: str) -> Options:
        text = f'listen: "127.0.0.1:-1"\n{text}'
        if "gateway" in text:
            # Leaf nodes without credentials are refused if there are accounts.
            text += "\nsystem_account: S, accounts { S {} }"
        return configure(text=text, path="server.conf").options

    def reload(self, text: str) -> None:
        self._options = self._configure(text)
        self.server.reload()

    async def peer(self) -> Peer:
        """Open a client connection, without reading from it."""
        return await connect("127.0.0.1", self.server.port)


class Kind(NamedTuple):
    """A kind of link.

    :ivar listener: the block that listens; ``MORE`` is for the options that a reload changes.
    :ivar dialler: the block of a server that connects to ``PORT``.
    :ivar links: returns the links of a server.
    """

    listener: str
    dialler: str
    port: Callable[[PubSubServer], int]
    links: Callable[[PubSubServer], list[Any]]


KINDS = {
    "route": Kind(
        'cluster { name: c, pool_size: -1, listen: "127.0.0.1:-1", MORE }',
        'cluster { name: c, pool_size: -1, listen: "127.0.0.1:-1"'
        ', routes: [ "nats://u:p@127.0.0.1:PORT" ], MORE }',
        lambda server: server.cluster.port,
        lambda server: [each for each in server.cluster.members.open.values() if each.remote_id],
    ),
    "gateway": Kind(
        'gateway { name: A, listen: "127.0.0.1:-1", MORE }',
        'gateway { name: B, listen: "127.0.0.1:-1"'
        ', gateways: [ { name: A, url: "nats://127.0.0.1:PORT" } ], MORE }',
        lambda server: server.gateways.port,
        lambda server: [*server.gateways.inbound(), *server.gateways.outbound()],
    ),
    "leaf node": Kind(
        'leafnodes { listen: "127.0.0.1:-1", MORE }',
        'leafnodes { remotes: [ { url: "nats://u:p@127.0.0.1:PORT", MORE } ] }',
        lambda server: server.leafs.port,
        lambda server: server.leafs.linked(),
    ),
}
