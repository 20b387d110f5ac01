"""The TCP transport: like Twisted's, with and without a router that reads the socket itself."""

from __future__ import annotations

import select
import socket
import ssl
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import pytest_twisted
from pytest_twisted import blockon
from twisted.internet import reactor as installed
from twisted.internet.defer import Deferred
from twisted.internet.error import CannotListenError, ConnectionDone, ConnectionLost
from twisted.internet.interfaces import IHalfCloseableProtocol, ITCPTransport, ITLSTransport
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread
from twisted.python.failure import Failure
from zope.interface import implementer
from zope.interface.verify import verifyObject

from pubsub.interfaces import IRouter, LinkOptions, PeerKind, RouterSettings
from pubsub.router.python.backend import PythonBackend
from pubsub.transport.tcp import AcceptedConnection, listen_tcp, round_trip
from pubsub.transport.tls import ServerTls
from tests.conftest import LoggedFailures
from tests.router.recording import Recorder
from tests.support.certs import Authority
from tests.support.needs.router import native_backend
from tests.support.patience import PATIENCE, until
from tests.support.reactor_peer import Peer, connect

reactor: Any = installed


@implementer(IHalfCloseableProtocol)
class Side(Protocol):
    """The server's protocol: sends a greeting, then passes the socket to a link."""

    transport: Any

    def __init__(self, world: World) -> None:
        self.world = world
        self.received = b""
        #: fires with the reason for the end of the connection
        self.reason: Deferred[BaseException] = Deferred()
        self.half_closed = 0
        self.handler = Recorder("side", world.calls)
        # like the real handler: output that the router does not write itself goes to the transport
        self.handler.on["transmit"] = lambda data: self.transport.write(data)
        self.bound: bool | None = None
        self.link: Any = None

    def connectionMade(self) -> None:
        self.transport.write(self.world.greeting)
        self.world.sides.append(self)
        if self.world.bind:
            self.bind()

    def bind(self) -> None:
        self.link = self.world.router.attach(self.handler, PeerKind.CLIENT, 1, "$G")
        self.handler.link = self.link
        self.link.options = LinkOptions(verbose=False, pedantic=False)
        self.bound = self.transport.native_link(self.link)

    def dataReceived(self, data: bytes) -> None:
        self.received += data

    def readConnectionLost(self) -> None:
        self.half_closed += 1
        self.transport.loseConnection()

    def writeConnectionLost(self) -> None:
        self.half_closed += 10

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self.reason.callback(reason.value)


class World:
    """A listening port, its router, and its connections."""

    def __init__(self, router: IRouter) -> None:
        self.router = router
        self.greeting = b"INFO {}\r\n"
        self.bind = True
        self.sides: list[Side] = []
        self.calls: list[tuple[Any, ...]] = []
        self.peers: list[Peer] = []
        factory = Factory()
        factory.noisy = False
        factory.buildProtocol = lambda addr: Side(self)  # type: ignore[method-assign,assignment]
        self.port: Any = listen_tcp(reactor, 0, factory, "127.0.0.1", flush=router.flush)

    async def pair(self) -> tuple[Peer, Side]:
        """Open a connection, and return both ends."""
        count = len(self.sides)
        peer = await connect("127.0.0.1", self.port.getHost().port)
        self.peers.append(peer)
        await until(lambda: len(self.sides) > count)
        return peer, self.sides[-1]


def read_exactly(plain: socket.socket, count: int) -> bytes:
    """Read ``count`` bytes from a blocking socket."""
    text = bytearray()
    while len(text) < count:
        chunk = plain.recv(min(65536, count - len(text)))
        if not chunk:
            raise EOFError(f"{len(text)} of {count} bytes came")
        text += chunk
    return bytes(text)


@pytest.fixture
def world() -> Iterator[World]:
    """A listening port with the compiled router."""
    made = World(native_backend().create(RouterSettings(seed=1)))
    yield made
    blockon(made.port.stopListening())
    for peer in made.peers:
        if peer.transport is not None:
            peer.transport.abortConnection()
    for side in made.sides:
        if side.transport is not None and side.transport.connected:
            side.transport.abortConnection()
            blockon(side.reason)


@pytest_twisted.ensureDeferred
async def test_transport_provides_tcp_and_tls_interfaces(world: World) -> None:
    peer, side = await world.pair()
    assert verifyObject(ITCPTransport, side.transport)
    assert ITLSTransport.providedBy(side.transport)
    assert isinstance(side.transport, AcceptedConnection)
    assert side.transport.getTcpNoDelay()
    assert side.transport.getPeer() == peer.transport.getHost()
    assert side.transport.getHost() == peer.transport.getPeer()
    assert str(peer.transport.getHost().port) in repr(side.transport)
    assert side.transport.logPrefix().endswith(",127.0.0.1")


@pytest_twisted.ensureDeferred
async def test_router_reads_and_writes_the_socket_after_info(world: World) -> None:
    """INFO was still in Twisted's buffer when the router took over."""
    peer, side = await world.pair()
    assert side.bound is True
    peer.send(b"PING\r\nSUB a 1\r\nPUB a 2\r\nhi\r\n")
    assert await peer.until(b"hi\r\n") == b"INFO {}\r\nPONG\r\nMSG a 1 2\r\nhi\r\n"
    assert side.received == b""


@pytest_twisted.ensureDeferred
async def test_info_larger_than_the_socket_buffer_is_sent_first(world: World) -> None:
    world.greeting = b"INFO {%s}\r\n" % (b" " * 8_000_000)
    peer, side = await world.pair()
    side.transport.write(b"second\r\n")
    side.link.write(b"third\r\n")
    side.link.flush()
    side.transport.writeSequence([b"fo", b"urth\r\n"])
    assert await peer.until(b"fourth\r\n") == (world.greeting + b"second\r\nthird\r\nfourth\r\n")


@pytest_twisted.ensureDeferred
async def test_router_that_does_not_bind_leaves_twisted_in_charge() -> None:
    world = World(PythonBackend().create(RouterSettings(seed=1)))
    peer, side = await world.pair()
    assert side.bound is False
    peer.send(b"hello")
    assert await peer.until(b"\r\n") == world.greeting
    await until(lambda: side.received == b"hello")
    peer.transport.loseConnection()
    await side.reason
    await peer.closed()
    await world.port.stopListening()


@pytest_twisted.ensureDeferred
async def test_closing_connection_is_not_bound(world: World) -> None:
    world.bind = False
    peer, side = await world.pair()
    side.transport.loseConnection()
    side.bind()
    assert side.bound is False
    await peer.closed()


@pytest_twisted.ensureDeferred
async def test_lose_connection_sends_queued_output_first(world: World) -> None:
    peer, side = await world.pair()
    side.link.write(bytes(5_000_000) + b"\r\n")
    side.link.flush()
    side.transport.loseConnection()
    assert len(await peer.closed()) == len(world.greeting) + 5_000_002
    assert isinstance(await side.reason, ConnectionDone)


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("waiting", [0, 1 << 24])
async def test_connection_is_closed_with_the_input_that_ends_it(world: World, waiting: int) -> None:
    world.bind = False
    peer, side = await world.pair()
    side.transport.pauseProducing()
    side.transport.write_now(b"x" * waiting)
    side.dataReceived = lambda data: side.transport.loseConnection()  # type: ignore[method-assign]
    peer.transport.write(b"bye")
    await deferToThread(select.select, [side.transport], [], [])
    side.transport.doRead()
    # at once, unless output is waiting
    assert side.reason.called is not bool(waiting)
    assert len(await peer.closed()) == waiting + len(world.greeting)
    assert isinstance(await side.reason, ConnectionDone)


@pytest_twisted.ensureDeferred
async def test_output_of_a_router_that_was_bound_by_the_last_input_is_sent(world: World) -> None:
    """For example, the first input of a client can contain its CONNECT and an invalid operation."""
    world.bind = False
    peer, side = await world.pair()

    def answer(data: bytes) -> None:
        side.bind()
        side.link.write(bytes(20_000_000))
        side.link.flush()
        side.transport.loseConnection()

    side.dataReceived = answer  # type: ignore[method-assign]
    peer.send(b"bye")
    assert len(await peer.closed()) == len(world.greeting) + 20_000_000
    assert isinstance(await side.reason, ConnectionDone)


@pytest_twisted.ensureDeferred
async def test_abort_connection_drops_queued_output(world: World) -> None:
    peer, side = await world.pair()
    peer.transport.pauseProducing()
    side.link.write(bytes(50_000_000))
    side.link.flush()
    assert side.link.pending_bytes > 0
    side.transport.abortConnection()
    await side.reason
    peer.transport.resumeProducing()
    assert len(await peer.closed()) < 50_000_000


@pytest_twisted.ensureDeferred
async def test_end_of_input_is_a_half_close(world: World) -> None:
    """Messages published before it are delivered and answered."""
    peer, side = await world.pair()
    peer.send(b"SUB a 1\r\nPUB a 2\r\nhi\r\n")
    peer.transport.loseWriteConnection()
    assert (await peer.closed()).endswith(b"MSG a 1 2\r\nhi\r\n")
    await side.reason
    assert side.half_closed == 1


@pytest_twisted.ensureDeferred
async def test_closing_the_write_side_sends_queued_output_first(world: World) -> None:
    """The read side stays open."""
    peer, side = await world.pair()
    side.link.write(bytes(3_000_000) + b"end\r\n")
    side.link.flush()
    side.transport.loseWriteConnection()
    assert (await peer.until(b"end\r\n")).endswith(b"end\r\n")
    await until(lambda: side.half_closed == 10)
    side.transport.write(b"nobody hears this")
    await peer.closed()
    await side.reason


@pytest_twisted.ensureDeferred
async def test_reset_is_a_lost_connection(world: World) -> None:
    peer, side = await world.pair()
    await peer.until(b"\r\n")
    peer.transport.abortConnection()
    assert isinstance(await side.reason, ConnectionLost)


@pytest_twisted.ensureDeferred
async def test_input_is_read_to_its_end_although_answers_cannot_be_sent(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Waiting to send them would close the connection before the rest is read."""
    world.bind = False
    peer, side = await world.pair()
    await peer.until(b"\r\n")
    side.transport.pauseProducing()
    side.transport.bufferSize = 1
    peer.transport.getHandle().sendall(b"abc")
    peer.transport.abortConnection()
    await peer.closed()

    def answer(data: bytes) -> None:
        side.received += data
        side.transport.write_now(b"answer")

    monkeypatch.setattr(side, "dataReceived", answer)
    side.transport.doRead()
    assert side.transport not in reactor.getWriters()
    side.transport.resumeProducing()
    await side.reason
    assert side.received == b"abc"


@pytest_twisted.ensureDeferred
async def test_peer_that_disconnects_while_output_waits_is_a_lost_connection(world: World) -> None:
    peer, side = await world.pair()
    peer.transport.pauseProducing()
    side.link.write(bytes(20_000_000))
    side.link.flush()
    assert side.link.blocked_since > 0
    peer.transport.abortConnection()
    assert isinstance(await side.reason, ConnectionLost)


@pytest_twisted.ensureDeferred
async def test_paused_transport_reads_nothing(world: World) -> None:
    peer, side = await world.pair()
    await peer.until(b"\r\n")
    side.transport.pauseProducing()
    peer.send(b"PING\r\n")
    await deferLater(reactor, 0.02)
    assert peer.received == b""
    side.transport.resumeProducing()
    assert await peer.until(b"\r\n") == b"PONG\r\n"


@pytest_twisted.ensureDeferred
async def test_bound_connection_can_start_tls(world: World, tmp_path: Path) -> None:
    """The router returns the socket with unwritten output and unparsed input."""
    ca = Authority(tmp_path)
    tls = ServerTls(ca.issue("server").options(), reactor)
    world.greeting = b""
    host, port = world.port.socket.getsockname()[:2]

    answered = threading.Event()

    def client() -> bytes:
        context = ssl.create_default_context(cafile=ca.cert_file)
        with socket.create_connection((host, port), timeout=PATIENCE) as plain:
            plain.sendall(b"PING\r\n")
            pong = read_exactly(plain, 6)
            answered.set()
            read_exactly(plain, 5_000_000)
            with context.wrap_socket(plain, server_hostname="localhost") as secret:
                secret.sendall(b"secret\r\n")
                return pong + secret.recv(100)

    answer = deferToThread(client)
    await until(answered.is_set)
    side = world.sides[0]
    side.link.write(bytes(5_000_000))
    side.link.flush()
    assert side.link.pending_bytes > 0
    side.transport.startTLS(tls)
    assert side.link.pending_bytes == 0
    assert side.transport.native_link(side.link) is False
    await until(lambda: side.received == b"secret\r\n")
    side.transport.write(b"yes\r\n")
    assert await answer == b"PONG\r\nyes\r\n"
    await side.reason


@pytest_twisted.ensureDeferred
async def test_without_a_flush_function_reads_work() -> None:
    """As with our own reactor, which flushes once a turn."""
    router = native_backend().create(RouterSettings())
    world = World(router)
    del world.port.flush
    peer, _ = await world.pair()
    await peer.until(b"\r\n")
    peer.send(b"PING\r\n")
    await until(lambda: world.sides[0].link.pending_bytes > 0)
    router.flush()
    await peer.until(b"PONG\r\n")
    peer.transport.loseConnection()
    await world.sides[0].reason
    await world.port.stopListening()


def test_address_in_use_is_an_error() -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        with pytest.raises(CannotListenError):
            listen_tcp(reactor, taken.getsockname()[1], Factory(), "127.0.0.1")


@pytest_twisted.ensureDeferred
async def test_ipv6_listener_accepts_ipv4() -> None:
    """As in Go."""
    factory = Factory.forProtocol(Protocol)
    factory.noisy = False
    port: Any = listen_tcp(reactor, 0, factory, "::")
    number = port.getHost().port
    with socket.create_connection(("127.0.0.1", number)), socket.create_connection(("::1", number)):
        await deferLater(reactor, 0.01)
    await port.stopListening()


@pytest_twisted.ensureDeferred
async def test_our_reactor_closes_a_connection_in_the_turn_in_which_its_input_ends(
    world: World,
) -> None:
    peer, side = await world.pair()
    transport = side.transport
    transport.input_ended()
    assert side.half_closed == 1
    assert isinstance(await side.reason, ConnectionDone)
    assert transport.fileno() == -1
    assert not hasattr(transport, "socket")
    assert await peer.closed() == world.greeting


@pytest_twisted.ensureDeferred
async def test_output_queued_when_the_input_ends_is_sent(world: World) -> None:
    """Also output that the protocol writes when it is notified of the end."""
    for late in (False, True):
        peer, side = await world.pair()
        peer.transport.pauseProducing()

        def exchange(link: Any = side.link) -> None:
            link.write(bytes(20_000_000))
            link.flush()

        def send_last(side: Side = side, exchange: Any = exchange) -> None:
            exchange()
            side.transport.loseConnection()

        if late:
            side.readConnectionLost = send_last  # type: ignore[method-assign]
        else:
            exchange()
        side.transport.input_ended()
        assert side.transport.connected
        peer.transport.resumeProducing()
        assert len(await peer.closed()) == len(world.greeting) + 20_000_000
        assert isinstance(await side.reason, ConnectionDone)


@pytest_twisted.ensureDeferred
async def test_protocol_may_write_after_the_end_of_input(world: World) -> None:
    peer, side = await world.pair()
    side.readConnectionLost = lambda: None  # type: ignore[method-assign]
    side.transport.input_ended()
    side.transport.write(b"more\r\n")
    await peer.until(b"more\r\n")
    side.transport.loseConnection()
    await peer.closed()
    assert isinstance(await side.reason, ConnectionDone)


@pytest_twisted.ensureDeferred
async def test_close_with_unread_input_sends_no_reset(
    world: World,
) -> None:
    """A reset would make some clients lose the error that was sent before it."""
    host, port = world.port.socket.getsockname()[:2]
    with socket.create_connection((host, port), timeout=PATIENCE) as plain:
        await until(lambda: bool(world.sides))
        side = world.sides[0]
        side.transport.pauseProducing()
        plain.sendall(b"PUB a 2\r\nhi\r\n")
        side.transport.write(b"-ERR 'no'\r\n")
        side.transport.loseConnection()
        await side.reason
        expected = world.greeting + b"-ERR 'no'\r\n"
        assert read_exactly(plain, len(expected)) == expected
        assert plain.recv(1) == b""


@pytest_twisted.ensureDeferred
async def test_exception_in_a_protocol_closes_one_connection(
    world: World, logged_failures: LoggedFailures
) -> None:
    """Its descriptor is closed, and others are accepted."""
    failing, working = Side(world), Side(world)
    failing.makeConnection = lambda transport: 1 / 0  # type: ignore[method-assign,assignment]
    sides = [failing, working]
    world.port.factory.buildProtocol = lambda addr: sides.pop(0)
    for expected in (b"", world.greeting):
        peer = await connect("127.0.0.1", world.port.getHost().port)
        world.peers.append(peer)
        assert await (peer.until(expected) if expected else peer.closed()) == expected
    assert len(logged_failures.flush(ZeroDivisionError)) == 1


@pytest_twisted.ensureDeferred
async def test_descriptor_is_closed_without_compiled_modules(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The links between workers begin as descriptors, whether or not anything is compiled."""
    monkeypatch.setattr("pubsub.transport.tcp.hang_up", None)
    peer, side = await world.pair()
    side.transport.loseConnection()
    assert await peer.closed() == world.greeting
    assert isinstance(await side.reason, ConnectionDone)


def test_kernel_knows_the_round_trip_of_tcp_connections() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as near,
        socket.socket(socket.AF_UNIX) as other,
    ):
        expected = sys.platform.startswith("linux")
        assert (0.0 < round_trip(_Handle(near)) < 1.0) is expected
        assert round_trip(_Handle(other)) == 0.0
    assert round_trip(object()) == 0.0


class _Handle:
    """A transport with this socket."""

    def __init__(self, connected: socket.socket) -> None:
        self.getHandle = lambda: connected
