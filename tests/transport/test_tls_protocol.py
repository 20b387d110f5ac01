"""TLS on real sockets, against clients with Python's ``ssl``."""

from __future__ import annotations

import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from typing import Any

import pytest
import pytest_twisted
from twisted.internet import reactor as installed
from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectionDone
from twisted.internet.interfaces import IHandshakeListener
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.internet.task import Clock
from twisted.internet.threads import deferToThread
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.config.options import CertificatePair, TlsOptions
from pubsub.connection.handshake_settings import TlsDetails, loss_text
from pubsub.transport.tcp import listen_tcp
from pubsub.transport.tls import ServerTls
from tests.support.certs import Authority
from tests.support.patience import PATIENCE, until, wait_for
from tests.support.tls_peer import Conversation, client_context

reactor: Any = installed


@implementer(IHandshakeListener)
class Side(Protocol):
    """The server's protocol: begins TLS at once, and sends a greeting after the handshake."""

    transport: Any

    def __init__(self, tls: ServerTls) -> None:
        self.tls = tls
        self.received = b""
        self.details = TlsDetails()
        self.paused = False
        self.orderly = False
        #: fires with the reason for the end of the connection, as in the log
        self.lost: Deferred[str] = Deferred()

    def connectionMade(self) -> None:
        self.tls.start_tls(self.transport, self)
        self.transport.write(b"oh, ")

    def handshakeCompleted(self) -> None:
        self.details = ServerTls.details(self.transport)
        self.transport.write(b"hello")

    def dataReceived(self, data: bytes) -> None:
        self.received += data
        if self.received.endswith(b"bye"):
            self.transport.writeSequence([b"good", b"bye"])
            self.transport.loseConnection()
            self.transport.write(b"too late")

    def pauseProducing(self) -> None:
        self.paused = True

    def resumeProducing(self) -> None:
        self.paused = False

    def stopProducing(self) -> None:
        """Do nothing: the connection is lost."""

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self.orderly = reason.check(ConnectionDone) is not None
        self.lost.callback(loss_text(reason))


class Served:
    """A listener whose connections are TLS from the first byte."""

    def __init__(self, options: TlsOptions) -> None:
        self.tls = ServerTls(options)
        self.sides: list[Side] = []
        factory = Factory()
        factory.noisy = False
        factory.buildProtocol = self._build  # type: ignore[method-assign,assignment]
        self.port: Any = listen_tcp(reactor, 0, factory, "127.0.0.1")

    def _build(self, address: object) -> Side:
        self.sides.append(Side(self.tls))
        return self.sides[-1]

    def run_client(self, function: Callable[[socket.socket], Any]) -> Deferred[Any]:
        """Run a client in a thread, and return its result."""

        def client() -> Any:
            address = ("127.0.0.1", self.port.getHost().port)
            with socket.create_connection(address, timeout=PATIENCE) as plain:
                return function(plain)

        return deferToThread(client)


@pytest.fixture(scope="module")
def ca(tmp_path_factory: pytest.TempPathFactory) -> Authority:
    return Authority(tmp_path_factory.mktemp("ca"))


@pytest.fixture
def served(ca: Authority) -> Iterator[Served]:
    made = Served(ca.issue("server").options())
    yield made
    pytest_twisted.blockon(made.port.stopListening())
    for side in made.sides:
        if side.transport.connected:
            side.transport.abortConnection()
            pytest_twisted.blockon(side.lost)


def read_exactly(secure: ssl.SSLSocket, size: int) -> bytes:
    """Read ``size`` bytes, in any number of records."""
    received = b""
    while len(received) < size:
        received += secure.recv(size - len(received))
    return received


def read_all(secure: ssl.SSLSocket) -> bytes:
    """Read until the proper end of TLS; any other end is an error."""
    return b"".join(iter(lambda: secure.recv(65536), b""))


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("version", ["1.2", "1.3"])
async def test_conversation_closed_by_the_server(
    served: Served, ca: Authority, version: str
) -> None:
    def client(plain: socket.socket) -> bytes:
        context = client_context(ca.cert_file, version=version)
        context.set_ciphers("ECDHE-ECDSA-AES128-GCM-SHA256")
        with context.wrap_socket(
            plain, server_hostname="localhost", suppress_ragged_eofs=False
        ) as secure:
            secure.sendall(b"x" * 1_000_000 + b"bye")
            return read_all(secure)

    assert await served.run_client(client) == b"oh, hellogoodbye"
    (side,) = served.sides
    assert await side.lost == "EOF"
    assert len(side.received) == 1_000_003
    assert side.details.version == version
    assert side.details.cipher_suite.startswith("TLS_")
    assert side.details.peer_certificates == ()


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("polite", [True, False])
async def test_conversation_closed_by_the_client(
    served: Served, ca: Authority, polite: bool
) -> None:
    """With and without ending TLS first."""

    def client(plain: socket.socket) -> None:
        secure = client_context(ca.cert_file).wrap_socket(plain, server_hostname="localhost")
        assert read_exactly(secure, 9) == b"oh, hello"
        secure.sendall(b"last words")
        if polite:
            secure = secure.unwrap()  # type: ignore[assignment]
        secure.close()

    await served.run_client(client)
    (side,) = served.sides
    assert await side.lost == "EOF"
    assert side.received == b"last words"
    # otherwise /connz would show "Read Error" in place of "Client Closed"
    assert side.orderly


@pytest_twisted.ensureDeferred
async def test_client_that_distrusts_the_server_is_logged_with_the_text_of_go(
    served: Served, tmp_path_factory: pytest.TempPathFactory
) -> None:
    other_authority = Authority(tmp_path_factory.mktemp("stranger"))

    def client(plain: socket.socket) -> None:
        with client_context(other_authority.cert_file).wrap_socket(
            plain, server_hostname="localhost", do_handshake_on_connect=False
        ) as secure:
            with pytest.raises(ssl.SSLCertVerificationError):
                secure.do_handshake()
            # Closing with unread data resets the connection, and Windows then drops the alert.
            wait_for(lambda: served.sides[0].lost.called, "the end of the connection")

    await served.run_client(client)
    assert await served.sides[0].lost == "remote error: tls: unknown certificate authority"


@pytest_twisted.ensureDeferred
async def test_client_without_a_common_suite_gets_an_alert(served: Served, ca: Authority) -> None:
    def client(plain: socket.socket) -> None:
        context = client_context(ca.cert_file, version="1.2")
        context.set_ciphers("AES128-SHA:@SECLEVEL=0")
        with pytest.raises(ssl.SSLError, match=r"(?i)handshake[ _]failure"):
            context.wrap_socket(plain, server_hostname="localhost")

    await served.run_client(client)
    assert await served.sides[0].lost == "tls: no cipher suite supported by both client and server"


@pytest_twisted.ensureDeferred
async def test_producer_is_paused_while_the_client_does_not_read(
    served: Served, ca: Authority
) -> None:
    """All data arrives when the client reads again."""
    go_on = threading.Event()

    def client(plain: socket.socket) -> int:
        with client_context(ca.cert_file).wrap_socket(
            plain, server_hostname="localhost", suppress_ragged_eofs=False
        ) as secure:
            assert go_on.wait(PATIENCE)
            return len(read_all(secure))

    answer = served.run_client(client)
    await until(lambda: bool(served.sides) and bool(served.sides[0].details.version))
    (side,) = served.sides
    side.transport.registerProducer(side, True)
    for _ in range(20):
        side.transport.write(bytes(1_000_000))
    await until(lambda: side.paused)
    go_on.set()
    await until(lambda: not side.paused)
    side.transport.unregisterProducer()
    side.transport.loseConnection()
    assert await answer == 20_000_009


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("handshake", [True, False])
async def test_server_closes_without_waiting_for_the_client(
    served: Served, ca: Authority, handshake: bool
) -> None:
    """Nor does it wait for a producer, or reset the connection."""
    closed = threading.Event()

    def client(plain: socket.socket) -> bytes:
        if not handshake:
            assert closed.wait(PATIENCE)
            return plain.recv(100)
        with client_context(ca.cert_file).wrap_socket(
            plain, server_hostname="localhost", suppress_ragged_eofs=False
        ) as secure:
            assert closed.wait(PATIENCE)
            return read_all(secure)

    answer = served.run_client(client)
    await until(lambda: any(side.details.version or not handshake for side in served.sides))
    (side,) = served.sides
    side.transport.registerProducer(side, True)
    side.transport.loseConnection()
    assert await side.lost == "EOF"
    closed.set()
    assert await answer == (b"oh, hello" if handshake else b"")


@pytest_twisted.ensureDeferred
@pytest.mark.parametrize("version", ["1.2", "1.3"])
async def test_client_resumes_its_session(served: Served, ca: Authority, version: str) -> None:
    context = client_context(ca.cert_file, version=version)
    sessions: list[ssl.SSLSession | None] = [None]

    def client(plain: socket.socket) -> bool | None:
        with context.wrap_socket(plain, server_hostname="localhost", session=sessions[-1]) as tls:
            assert read_exactly(tls, 9) == b"oh, hello"
            sessions.append(tls.session)
            return tls.session_reused

    assert [await served.run_client(client) for _ in range(2)] == [False, True]


def conversation(ca: Authority, options: TlsOptions | None = None) -> Conversation:
    """Return a client and a server without sockets, before their handshake."""
    clock = Clock()
    tls = ServerTls(options or ca.issue("server").options(), clock)
    return Conversation(tls, clock, client_context(ca.cert_file))


def test_single_entry_of_certs_is_used(ca: Authority) -> None:
    issued = ca.issue("server")
    options = TlsOptions(certs=(CertificatePair(issued.cert_file, issued.key_file),))
    assert conversation(ca, options).handshake().client.getpeercert(True) == issued.der


def test_long_certificate_is_sent_whole(ca: Authority) -> None:
    names = ["localhost", *(f"{'n' * 50}.{number}.example" for number in range(1400))]
    issued = ca.issue("long", names=names)
    assert len(issued.der) > 90_000
    assert conversation(ca, issued.options()).handshake().server.handshakes == 1


def test_records_of_one_read_are_received_together(ca: Authority) -> None:
    both = conversation(ca).handshake()
    received: list[bytes] = []
    both.server.dataReceived = received.append  # type: ignore[method-assign,assignment]
    both.client.write(b"one, ")
    both.send(b"two")
    assert received == [b"one, two"]


def test_output_is_sent_without_waiting_for_a_turn(ca: Authority) -> None:
    both = conversation(ca).handshake()
    both.server.transport.write_now(b"secret")
    assert both.transport.value()
    assert b"secret" not in both.transport.value()
    assert both.receive() == b"secret"


def test_input_before_close_notify_is_received(ca: Authority) -> None:
    both = conversation(ca).handshake()
    both.client.write(b"last words")
    with pytest.raises(ssl.SSLWantReadError):
        both.client.unwrap()
    both.exchange()
    assert (both.server.received, both.server.lost) == (b"last words", "EOF")


def test_changed_record_ends_the_connection_after_the_earlier_ones(ca: Authority) -> None:
    both = conversation(ca).handshake()
    both.client.write(b"good")
    both.client.write(b"changed")
    data = both._out.read()
    both.transport.protocol.dataReceived(data[:-1] + bytes([data[-1] ^ 1]))
    assert both.server.received == b"good"
    assert "bad record mac" in (both.server.lost or "").lower()
    assert both.receive() == b""
    assert isinstance(both.error, ssl.SSLError)


@pytest.mark.parametrize("first_byte", [True, False], ids=["wrap", "start_tls"])
def test_handshakes_are_paced(ca: Authority, first_byte: bool) -> None:
    """Each takes longer than the server spends on handshakes in one turn."""

    class SlowClock(Clock):
        def seconds(self) -> float:
            self.rightNow += 0.01 if busy else 0
            return self.rightNow

    def begin() -> Conversation:
        both = Conversation(tls, clock, client_context(ca.cert_file))
        if first_byte:
            factory = tls.wrap(Factory.forProtocol(lambda: both.server))
            both.transport.protocol = factory.buildProtocol(None)
            both.transport.protocol.makeConnection(both.transport)
        else:
            tls.start_tls(both.transport, both.server)
        with pytest.raises(ssl.SSLWantReadError):
            both.client.do_handshake()
        both.transport.protocol.dataReceived(both._out.read())
        return both

    busy, clock = True, SlowClock()
    tls = ServerTls(ca.issue("server").options(), clock)
    first, second = begin(), begin()
    assert first.transport.value()
    assert (second.transport.value(), second.transport.producerState) == (b"", "paused")
    busy = False
    clock.advance(0)
    assert second.transport.value()
    assert second.transport.protocol.is_paced
    assert not conversation(ca).handshake().transport.protocol.is_paced
