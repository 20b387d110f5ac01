"""Clients as a server part: their port, their INFO, and lame duck mode."""

from __future__ import annotations

from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.task import Clock
from zope.interface.verify import verifyObject

from pubsub.config.options import Options
from pubsub.errors import InvalidOption
from pubsub.parts.clients import Clients, make_context
from pubsub.server import PubSubServer
from pubsub.state.interfaces import ILameDuckServer
from pubsub.transport.inprocess import InProcessRefused
from tests.server.conftest import Serve, serve

__all__ = ["serve"]


def clients_of(server: PubSubServer) -> Clients:
    part = server.part("clients")
    assert isinstance(part, Clients)
    return part


def test_clients_provide_i_lame_duck_server() -> None:
    assert verifyObject(ILameDuckServer, clients_of(PubSubServer(Options(), Clock())))


@pytest_twisted.ensureDeferred
async def test_port_is_reserved_before_clients_are_accepted() -> None:
    server = PubSubServer(Options(host="127.0.0.1", port=-1), reactor)
    part = clients_of(server)
    with pytest.raises(InProcessRefused):
        part.in_process_factory()
    part.open()
    port = part.port
    assert port > 0
    assert server.info.port == port
    await part.start()
    assert part.port == port
    assert part.in_process_factory() is not part.factory
    part.stop()
    await part.close()
    assert part.port == 0
    with pytest.raises(InProcessRefused):
        part.in_process_factory()
    await server.close()


def test_invalid_client_advertise_refuses_the_reload() -> None:
    part = clients_of(PubSubServer(Options(), Clock()))
    assert part.prepare(Options(client_advertise="edge:4222")) is None
    with pytest.raises(InvalidOption, match="client_advertise"):
        part.prepare(Options(client_advertise="a:b:c"))


@pytest_twisted.ensureDeferred
async def test_new_client_advertise_is_sent_to_modern_clients(serve: Serve) -> None:
    one = await serve()
    client = await one.modern_client()
    one.reload(client_advertise="edge:7")
    info: dict[str, Any] = await client.info()
    assert (info["host"], info["port"]) == ("edge", 7)


def test_without_authenticators_every_client_is_refused() -> None:
    """No client can connect at that time; if one could, it must not be accepted."""
    server = PubSubServer(Options(), Clock())
    context = make_context(Options(), Clock(), server.router, server.security)
    assert context.authenticator.required
    assert context.nonce() == ""
