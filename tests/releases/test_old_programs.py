"""The deprecated names, and plugins without the optional members, do their work."""

from __future__ import annotations

import asyncio
import socket
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import nats
import pytest
from twisted.internet.testing import MemoryReactorClock, StringTransport
from zope.interface import implementer
from zope.interface.verify import verifyObject

from pubsub import passwd
from pubsub.config.build import configure
from pubsub.credentials.nkeys import KeyPair
from pubsub.errors import ClosedState
from pubsub.interfaces import ILink, ILinkHandler, IRouter, PeerKind, RouterSettings
from pubsub.router.python.backend import PythonBackend
from pubsub.server import PubSubServer
from tests.patience import PATIENCE
from tests.releases import first_router
from tests.router.recording import native_backend


def test_router_of_the_first_release_fits_the_interfaces() -> None:
    router = first_router.FirstBackend().create(RouterSettings())
    verifyObject(IRouter, router)
    verifyObject(ILink, router.attach(Handler(), PeerKind.CLIENT, 1, "A"))
    assert not hasattr(router, "share_turns")


def test_router_of_the_first_release_serves_a_cluster_and_streams(
    pubsub_server_factory, free_port, tmp_path, monkeypatch
) -> None:
    plugins = tmp_path / "twisted" / "plugins"
    plugins.mkdir(parents=True)
    (plugins / "first.py").write_text(
        "from tests.releases.first_router import FirstBackend\nbackend = FirstBackend()\n"
    )
    monkeypatch.syspath_prepend(tmp_path)
    # last, so that the checkout does not hide an installed wheel
    monkeypatch.setattr(sys, "path", [*sys.path, str(Path(__file__).parents[2])])
    cluster = "router: first\ncluster { name: c, listen: '127.0.0.1:%d', routes: [%s] }\n"
    port = free_port()
    one = pubsub_server_factory(cluster % (port, "") + f"jetstream {{ store_dir: '{tmp_path}' }}")
    two = pubsub_server_factory(cluster % (free_port(), f"'nats://127.0.0.1:{port}'"))

    async def use() -> list[bytes]:
        near, far = await nats.connect(one.url), await nats.connect(two.url)
        streams = near.jetstream()
        await streams.add_stream(name="S", subjects=["s"])
        for _ in range(1000):
            try:
                await far.request("s", b"over the route", timeout=PATIENCE)
                break
            except nats.errors.NoRespondersError:
                await asyncio.sleep(0.02)
        messages = await (await streams.pull_subscribe("s")).fetch(1, timeout=PATIENCE)
        await near.close()
        await far.close()
        return [message.data for message in messages]

    assert asyncio.run(use()) == [b"over the route"]
    assert "The router first lacks few_matching, " in one.log
    assert "[ERR]" not in one.log + two.log


@implementer(ILinkHandler)
class Handler:
    """Has the members of the first release, and keeps the output."""

    def __init__(self) -> None:
        self.output = b""

    def transmit(self, data) -> None:
        self.output += data

    def __getattr__(self, name):
        if name not in first_router.MEMBERS["ILinkHandler"]:
            raise AttributeError(name)
        return lambda *arguments: None


@pytest.fixture(params=["python", "native"])
def router(request):
    backend = PythonBackend() if request.param == "python" else native_backend()
    return backend.create(RouterSettings())


def test_handler_of_the_first_release_gets_all_of_a_long_input(router) -> None:
    clock, handler = MemoryReactorClock(), Handler()
    verifyObject(ILinkHandler, handler)
    router.share_turns(clock, 0, 1)
    link = router.attach(handler, PeerKind.CLIENT, 1, "A")
    link.feed(b"SUB a 1\r\n" + b"PUB a 0\r\n\r\n" * 20_000)
    while clock.getDelayedCalls():
        clock.advance(0)
    router.flush()
    assert handler.output.count(b"MSG a 1 0") == 20_000


def test_link_hears_and_unhears(router) -> None:
    link = router.attach(Handler(), PeerKind.ROUTE, 1, "A")
    with pytest.deprecated_call():
        assert link.hear("A", b"a", b"", 1, b"")
    assert len(router.matching("A", b"a")) == 1
    with pytest.deprecated_call():
        link.unhear("A", b"a", b"", b"")
    assert not router.matching("A", b"a")


def test_program_ends_the_clients_of_a_server_itself() -> None:
    loaded = configure(text="server_name: one")
    assert loaded.places is loaded.options.places
    options = replace(loaded.options, dont_listen=True)
    reactor = MemoryReactorClock()
    server, transport = PubSubServer(options, reactor), StringTransport()
    server.open()
    with pytest.deprecated_call():
        client = server.factory.buildProtocol(transport.getPeer())
        client.makeConnection(transport)
        client.dataReceived(b'CONNECT {"protocol":1}\r\nPING\r\n')
        # On a busy machine, the client's slice of the turn ends before its PING.
        reactor.advance(0)
        server.stop_listening()
        server.send_lame_duck_info()
        (connection,) = server.connections()
        server.close_connection(connection, ClosedState.SERVER_SHUTDOWN)
    server.router.flush()
    assert b'"ldm":true' in transport.value()
    assert connection.closed_state is ClosedState.SERVER_SHUTDOWN


def test_service_run_is_a_server(free_port) -> None:
    port = free_port()
    program = (
        "import sys; from pubsub import main, service\n"
        "from pubsub.config.flags import parse_command_line\n"
        "line = parse_command_line(sys.argv[1:], {}, main.read_file)\n"
        "sys.exit(service.run(line.options, line))"
    )
    command = [sys.executable, "-c", program, "-a", "127.0.0.1", "-p", str(port)]
    with subprocess.Popen(command, stderr=subprocess.PIPE) as server:
        try:
            assert any(b"Server is ready" in line for line in server.stderr)
            with socket.create_connection(("127.0.0.1", port), PATIENCE) as client:
                assert client.recv(5) == b"INFO "
        finally:
            server.terminate()
            # Python exits with 120 if it cannot flush the last lines of the log
            server.communicate(timeout=PATIENCE)
    assert server.returncode == 0


@pytest.mark.parametrize("letter", "UX")
def test_passwd_converts_seeds(letter) -> None:
    pair = KeyPair.generate(letter)
    kind, seed = passwd.decode_seed(pair.seed)
    assert passwd.encode_seed(kind, seed) == pair.seed
    assert passwd.public_key_of(kind, seed) == pair.public_key
