"""A client over WebSocket, on the reactor of the test suite."""

from __future__ import annotations

import json
from typing import Any

from pubsub.server import PubSubServer
from tests.support.peer_frames import ACCEPTED, REQUEST, masked
from tests.support.reactor_peer import Peer, connect


class Browser:
    """A client that sends masked frames."""

    def __init__(self, peer: Peer) -> None:
        self.peer = peer

    async def upgrade(self, headers: bytes = b"", path: bytes = b"/") -> dict[str, Any]:
        """Send the request, and return INFO."""
        request = REQUEST.replace(b"GET /", b"GET " + path)
        self.peer.send(request[:-2] + headers + b"\r\n")
        assert await self.peer.until(b"\r\n\r\n") == ACCEPTED
        line = await self.peer.until(b"\r\n")
        info: dict[str, Any] = json.loads(line[line.index(b"{") :])
        return info

    async def connect(self, fields: bytes = b'{"verbose":false}') -> None:
        """Send CONNECT, and wait until the server has read it."""
        self.send(b"CONNECT " + fields + b"\r\nPING\r\n")
        await self.peer.until(b"PONG\r\n")

    def send(self, data: bytes) -> None:
        self.peer.send(masked(data))


async def browser(one: PubSubServer) -> Browser:
    """Connect a client to the WebSocket listener of a server."""
    return Browser(await connect("127.0.0.1", one.websockets.port))
