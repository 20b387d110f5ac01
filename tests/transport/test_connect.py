"""Outgoing connections over real sockets."""

from __future__ import annotations

from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.error import ConnectionRefusedError as Refused
from twisted.internet.error import DNSLookupError, UserError
from twisted.internet.protocol import Factory, Protocol

from pubsub.transport.connect import ClientConnection, connect_tcp
from pubsub.transport.listen import bind_tcp
from tests.support.patience import until


class LineClient(Protocol):
    """Sends its name, and stores received data."""

    def __init__(self) -> None:
        self.made: Deferred[None] = Deferred()
        self.received: Deferred[bytes] = Deferred()
        self.lost: Deferred[None] = Deferred()

    def connectionMade(self) -> None:
        self.made.callback(None)

    def dataReceived(self, data: bytes) -> None:
        if not self.received.called:
            self.received.callback(data)

    def connectionLost(self, reason: Any = None) -> None:
        self.lost.callback(None)


class Talkers(Factory):
    """Creates and records these protocols."""

    noisy = False

    def __init__(self) -> None:
        self.made: list[LineClient] = []

    def buildProtocol(self, addr: Any) -> LineClient:
        self.made.append(LineClient())
        return self.made[-1]


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
@pytest_twisted.inlineCallbacks
def test_connect_by_address_and_by_name(host: str) -> Any:
    """Data arrives in both directions; the router could read the transport directly."""
    servers = Talkers()
    listening, address = bind_tcp(reactor, "test", "127.0.0.1", 0, servers)
    client = yield connect_tcp(
        reactor, host, address.port, Talkers(), flush=lambda: None,
        choose=lambda found: "127.0.0.1",
    )  # fmt: skip
    yield client.made
    assert isinstance(client.transport, ClientConnection)
    client.transport.flush_router()
    client.transport.write(b"hello")
    yield until(lambda: servers.made)
    assert (yield servers.made[0].received) == b"hello"
    servers.made[0].transport.write(b"you")
    assert (yield client.received) == b"you"
    client.transport.loseConnection()
    yield client.lost
    yield servers.made[0].lost
    yield listening.stopListening()


def _turn() -> Deferred[None]:
    later: Deferred[None] = Deferred()
    reactor.callLater(0, later.callback, None)  # type: ignore[attr-defined]
    return later


@pytest_twisted.inlineCallbacks
def test_refused_connection_is_an_error() -> Any:
    listening, address = bind_tcp(reactor, "test", "127.0.0.1", 0, Talkers())
    yield listening.stopListening()
    with pytest.raises(Refused):
        yield connect_tcp(reactor, "127.0.0.1", address.port, Talkers())


@pytest_twisted.inlineCallbacks
def test_unknown_host_name_is_an_error() -> Any:
    with pytest.raises(DNSLookupError):
        yield connect_tcp(reactor, "nowhere.invalid", 1, Talkers())


@pytest_twisted.inlineCallbacks
def test_connect_can_be_cancelled() -> Any:
    """While connecting, and while the name is resolved."""
    servers = Talkers()
    listening, address = bind_tcp(reactor, "test", "127.0.0.1", 0, servers)
    for host in ("127.0.0.1", "localhost"):
        made = Talkers()
        connecting = connect_tcp(reactor, host, address.port, made)
        connecting.cancel()
        with pytest.raises((CancelledError, UserError)):
            yield connecting
        yield _turn()
        assert made.made == []
    yield listening.stopListening()
    for server in servers.made:
        server.transport.abortConnection()
        yield server.lost


@pytest_twisted.inlineCallbacks
def test_each_address_of_a_name_is_tried(monkeypatch: pytest.MonkeyPatch) -> Any:
    monkeypatch.setattr("pubsub.runtime.lookups._addresses", lambda _: ["::1", "127.0.0.1"])
    servers = Talkers()
    listening, address = bind_tcp(reactor, "test", "127.0.0.1", 0, servers)
    client = yield connect_tcp(reactor, "hub", address.port, Talkers(), choose=lambda left: left[0])
    yield until(lambda: servers.made and client.transport)
    client.transport.loseConnection()
    yield servers.made[0].lost
    yield listening.stopListening()
    with pytest.raises(Refused):
        yield connect_tcp(reactor, "hub", address.port, Talkers(), choose=lambda left: left[0])
