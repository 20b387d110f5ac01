"""A client that sends bytes and waits for output."""

from __future__ import annotations

import json
from typing import Any

from twisted.internet import reactor as installed
from twisted.internet.defer import Deferred
from twisted.internet.endpoints import HostnameEndpoint, connectProtocol
from twisted.internet.error import ConnectionDone
from twisted.internet.protocol import Protocol, connectionDone
from twisted.python.failure import Failure

from tests.support.patience import PATIENCE

reactor: Any = installed


class Peer(Protocol):
    """A minimal client.

    :ivar received: received data that was not read yet.
    :ivar gone: fires with the unread data when the connection has ended.
    :ivar reset: the connection was reset, not closed.
    """

    transport: Any

    def __init__(self) -> None:
        self.received = b""
        self.gone: Deferred[bytes] = Deferred()
        self.lost = self.reset = False
        self._waiting: list[tuple[bytes, Deferred[bytes]]] = []

    def dataReceived(self, data: bytes) -> None:
        self.received += data
        self._check()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self.lost = True
        self.reset = reason.check(ConnectionDone) is None
        self.transport = None
        waiting, self._waiting = self._waiting, []
        for text, deferred in waiting:
            deferred.errback(AssertionError(f"waited for {text!r}, closed after {self.received!r}"))
        self.gone.callback(self.received)

    def send(self, data: bytes) -> None:
        self.transport.write(data)

    def until(self, text: bytes) -> Deferred[bytes]:
        """Return all data up to and including ``text``, when it has arrived."""
        deferred: Deferred[bytes] = Deferred()
        self._waiting.append((text, deferred))
        self._check()
        return deferred.addTimeout(PATIENCE, reactor)

    def closed(self) -> Deferred[bytes]:
        """Return the remaining data when the connection has ended."""
        deferred: Deferred[bytes] = Deferred()

        def forward(rest: bytes) -> bytes:
            deferred.callback(rest)
            return rest

        self.gone.addCallback(forward)
        return deferred.addTimeout(PATIENCE, reactor)

    async def info(self) -> dict[str, Any]:
        """Return the next INFO."""
        line = await self.until(b"\r\n")
        verb, _, fields = line.partition(b" ")
        assert verb == b"INFO", line
        found: dict[str, Any] = json.loads(fields)
        return found

    async def round_trip(self, data: bytes) -> bytes:
        """Send ``data`` and a PING, and return the output before its PONG."""
        self.send(data + b"PING\r\n")
        answer = await self.until(b"PONG\r\n")
        return answer[: -len(b"PONG\r\n")]

    def _check(self) -> None:
        while self._waiting and self._waiting[0][0] in self.received:
            text, deferred = self._waiting.pop(0)
            end = self.received.index(text) + len(text)
            taken, self.received = self.received[:end], self.received[end:]
            deferred.callback(taken)


async def connect(host: str, port: int) -> Peer:
    """Return a connected peer."""
    peer: Peer = await connectProtocol(HostnameEndpoint(reactor, host, port), Peer())
    return peer
