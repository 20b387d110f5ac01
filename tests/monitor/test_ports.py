"""The monitoring ports, over real sockets."""

from __future__ import annotations

import json
import socket
import ssl
from collections.abc import AsyncIterator
from http.client import IncompleteRead
from pathlib import Path
from threading import Event
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.address import IPv4Address
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport, StringTransportWithDisconnection
from twisted.internet.threads import deferToThread
from twisted.logger import capturedLogs

from pubsub.config.options import HttpUser, Options, TlsOptions
from pubsub.errors import InvalidOption, ListenError
from pubsub.monitor.ports import MAX_CONNECTIONS, REQUEST_SECONDS, MonitoringPorts
from pubsub.transport.tls import ServerTls
from tests.monitor.fakes import FakeServer
from tests.support.certs import Authority, Issued
from tests.support.patience import PATIENCE


class Opener:
    """Opens the ports of a server on paper."""

    def __init__(self, server: FakeServer) -> None:
        self.server = server
        self.opened: list[MonitoringPorts] = []

    def __call__(self, encryption: ServerTls | None = None, **options: object) -> MonitoringPorts:
        self.server.options = Options(host="127.0.0.1", **options)  # type: ignore[arg-type]
        ports = MonitoringPorts(self.server, reactor, encryption)
        self.opened.append(ports)
        ports.open()
        return ports


@pytest_twisted.async_yield_fixture
async def ports(server: FakeServer) -> AsyncIterator[Opener]:
    opener = Opener(server)
    yield opener
    for opened in opener.opened:
        await opened.close()


def health(url: str, context: ssl.SSLContext | None = None) -> object:
    with urlopen(f"{url}/healthz", timeout=PATIENCE, context=context) as answer:
        return json.load(answer)


@pytest_twisted.ensureDeferred
async def test_http_port_serves_pages(ports: Opener) -> None:
    opened = ports(http_port=-1)
    [(scheme, host, port)] = opened.addresses()
    assert (scheme, host, port) == ("http", "127.0.0.1", opened.http_port)
    assert await deferToThread(health, f"http://127.0.0.1:{port}") == {"status": "ok"}


@pytest_twisted.ensureDeferred
async def test_port_that_systemd_has_opened_serves_pages(ports: Opener) -> None:
    opened_before = socket.create_server(("127.0.0.1", 0))
    port = opened_before.getsockname()[1]
    opened = ports(http_port=port, inherited={"http_port": opened_before.detach()})
    assert opened.addresses() == [("http", "127.0.0.1", port)]
    assert await deferToThread(health, f"http://127.0.0.1:{port}") == {"status": "ok"}


@pytest_twisted.ensureDeferred
async def test_without_configured_ports_none_is_opened(ports: Opener) -> None:
    opened = ports()
    assert (opened.addresses(), opened.http_port) == ([], 0)
    await opened.close()


@pytest_twisted.ensureDeferred
async def test_profiles_have_a_port_of_their_own_on_the_client_host(ports: Opener) -> None:
    opened = ports(prof_port=-1, http_port=-1, http_host="0.0.0.0")
    [(scheme, host, port)] = opened.profile_addresses()
    assert (scheme, host) == ("http", "127.0.0.1")
    assert [each[2] for each in opened.addresses()] == [opened.http_port] != [port]

    def get_threads() -> bytes:
        url = f"http://127.0.0.1:{port}/debug/pprof/goroutine?debug=2"
        with urlopen(url, timeout=PATIENCE) as answer:
            return bytes(answer.read())

    assert b"thread MainThread:" in await deferToThread(get_threads)
    await opened.close()
    assert opened.profile_addresses() == []
    assert ports(prof_port=-1).http_port == 0


@pytest_twisted.ensureDeferred
async def test_http_host_may_differ_from_the_client_host(ports: Opener) -> None:
    opened = ports(http_port=-1, http_host="0.0.0.0")
    assert opened.addresses() == [("http", "0.0.0.0", opened.http_port)]
    assert await deferToThread(health, f"http://127.0.0.1:{opened.http_port}")


@pytest_twisted.ensureDeferred
async def test_https_uses_the_certificate_of_the_server_and_asks_for_none(
    ports: Opener, tmp_path: Path
) -> None:
    authority = Authority(tmp_path)
    issued = authority.issue("server")
    options = TlsOptions(
        cert_file=issued.cert_file,
        key_file=issued.key_file,
        ca_file=authority.cert_file,
        verify=True,
    )
    opened = ports(ServerTls(options), tls=options, https_port=-1)
    [(scheme, _, port)] = opened.addresses()
    assert scheme == "https"
    context = ssl.create_default_context(cafile=authority.cert_file)
    context.check_hostname = False
    url = f"https://127.0.0.1:{port}"
    assert await deferToThread(health, url, context) == {"status": "ok"}


@pytest_twisted.ensureDeferred
async def test_certificate_authenticates_over_https(ports: Opener, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    issued = authority.issue("server")
    ops, other = (authority.issue(name, client=True) for name in ("ops", "other"))
    options = TlsOptions(
        cert_file=issued.cert_file,
        key_file=issued.key_file,
        ca_file=authority.cert_file,
        verify=True,
    )
    users = (HttpUser(certificate="CN=ops"),)
    opened = ports(ServerTls(options), tls=options, https_port=-1, http_users=users)
    url = f"https://127.0.0.1:{opened.http_port}"

    def context(certificate: Issued) -> ssl.SSLContext:
        made = ssl.create_default_context(cafile=authority.cert_file)
        made.check_hostname = False
        made.load_cert_chain(certificate.cert_file, certificate.key_file)
        return made

    assert await deferToThread(health, url, context(ops)) == {"status": "ok"}
    with pytest.raises(HTTPError, match="401"):
        await deferToThread(health, url, context(other))


@pytest_twisted.ensureDeferred
async def test_all_ports_have_the_users_and_a_reload_replaces_them(ports: Opener) -> None:
    users = (HttpUser("ops", "secret"),)
    opened = ports(http_port=-1, prof_port=-1, http_users=users)
    urls = [
        f"http://127.0.0.1:{port}{path}"
        for path, (_, _, port) in (
            ("/healthz", opened.addresses()[0]),
            ("/debug/vars", opened.profile_addresses()[0]),
        )
    ]

    def status(url: str) -> int:
        try:
            with urlopen(url, timeout=PATIENCE) as answer:
                return int(answer.status)
        except HTTPError as refused:
            return refused.code if refused.headers["WWW-Authenticate"] else 0

    assert [await deferToThread(status, url) for url in urls] == [401, 401]
    opened.use(None)
    assert [await deferToThread(status, url) for url in urls] == [200, 200]


@pytest_twisted.ensureDeferred
async def test_new_users_disconnect_open_dashboards(ports: Opener) -> None:
    opened = ports(http_port=-1)
    url = f"http://127.0.0.1:{opened.http_port}/dashboard/events"
    started = Event()

    def watch() -> None:
        with urlopen(url, timeout=PATIENCE) as answer:
            assert answer.readline() == b"event: samples\n"
            started.set()
            answer.read()

    watching = deferToThread(watch)
    await deferToThread(started.wait, PATIENCE)
    opened.use(None)
    with pytest.raises((ConnectionResetError, IncompleteRead)):
        await watching


@pytest.mark.parametrize("scheme", ["http", "https"])
@pytest_twisted.ensureDeferred
async def test_close_ends_the_measurements_for_metrics(
    ports: Opener, scheme: str, tmp_path: Path
) -> None:
    """Other programs may go on to use the reactor."""
    issued = Authority(tmp_path).issue("server")
    options = TlsOptions(cert_file=issued.cert_file, key_file=issued.key_file)
    port = {f"{scheme}_port": -1}
    opened = ports(ServerTls(options), tls=options, **port)
    context = ssl._create_unverified_context() if scheme == "https" else None

    def read_metrics() -> bytes:
        url = f"{scheme}://127.0.0.1:{opened.addresses()[0][2]}/metrics"
        with urlopen(url, timeout=PATIENCE, context=context) as answer:
            return bytes(answer.read())

    def timers() -> list[object]:
        calls = reactor.getDelayedCalls()  # type: ignore[attr-defined]
        return [call for call in calls if "PauseMeter" in str(call)]

    assert b"\npubsub_info{" in await deferToThread(read_metrics)
    assert len(timers()) == 1
    await opened.close()
    assert timers() == []


@pytest_twisted.ensureDeferred
async def test_close_closes_all_connections(ports: Opener) -> None:
    opened = ports(http_port=-1)
    port = opened.http_port

    def request_health(sock: socket.socket) -> bytes:
        sock.settimeout(PATIENCE)
        sock.sendall(b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n")
        return sock.recv(4096)

    def read(sock: socket.socket) -> bytes:
        try:
            return sock.recv(4096)
        except ConnectionResetError:
            return b""

    with socket.create_connection(("127.0.0.1", port)) as sock:
        assert (await deferToThread(request_health, sock)).endswith(b'{"status":"ok"}')
        await opened.close()
        await opened.close()
        assert await deferToThread(read, sock) == b""
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", port))
    assert opened.addresses() == []


@pytest_twisted.ensureDeferred
async def test_port_in_use_is_an_error_that_names_the_option(ports: Opener) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken, pytest.raises(ListenError) as caught:
        ports(http_port=taken.getsockname()[1])
    assert caught.value.option == "http_port"


@pytest_twisted.ensureDeferred
async def test_conflicting_options_are_refused(ports: Opener) -> None:
    with pytest.raises(InvalidOption, match=r"both HTTP \(8222\) and HTTPs \(8443\) ports"):
        ports(http_port=8222, https_port=8443)
    with pytest.raises(InvalidOption, match="TLS cert and key required for HTTPS"):
        ports(https_port=-1)


class Slow:
    """Monitoring ports on a clock of the test's, and connections to them in memory."""

    def __init__(self, server: FakeServer) -> None:
        self.clock = Clock()
        server.options = Options()
        self._factory = MonitoringPorts(server, self.clock, None)._site

    def connect(self) -> StringTransport:
        """A new connection."""
        protocol = self._factory.buildProtocol(IPv4Address("TCP", "127.0.0.1", 1))
        assert protocol is not None
        transport = StringTransportWithDisconnection()
        transport.protocol = protocol
        protocol.makeConnection(transport)

        def abort() -> None:
            # as real transports do
            self.clock.callLater(0, transport.loseConnection)

        transport.abortConnection = abort  # type: ignore[method-assign]
        return transport


REQUEST = b"GET /healthz HTTP/1.1\r\nHost: x\r\n\r\n"


def test_slow_request_headers_close_the_connection(server: FakeServer) -> None:
    slow = Slow(server)
    connection = slow.connect()
    for _ in range(int(REQUEST_SECONDS) - 1):
        slow.clock.advance(1)
        connection.protocol.dataReceived(b"G")
    assert connection.connected
    slow.clock.advance(1)
    slow.clock.advance(0)
    assert not connection.connected


def test_each_request_has_its_own_time_limit(server: FakeServer) -> None:
    slow = Slow(server)
    connection = slow.connect()
    for _ in range(3):
        connection.protocol.dataReceived(REQUEST[:9])
        slow.clock.advance(REQUEST_SECONDS - 1)
        connection.protocol.dataReceived(REQUEST[9:])
        slow.clock.advance(0)
        assert connection.value().endswith(b'{"status":"ok"}')
        connection.clear()
        # nothing is asked for meanwhile
        slow.clock.advance(REQUEST_SECONDS + 1)
    assert connection.connected
    connection.protocol.dataReceived(b"G")
    slow.clock.advance(REQUEST_SECONDS)
    slow.clock.advance(0)
    assert not connection.connected


def test_above_the_limit_the_oldest_connection_is_closed(server: FakeServer) -> None:
    slow = Slow(server)
    with capturedLogs() as events:
        connections = [slow.connect() for _ in range(MAX_CONNECTIONS + 2)]
    assert [each["text"] for each in events] == ["it closes its oldest connections"]
    slow.clock.advance(0)
    assert [each.connected for each in connections[:3]] == [False, False, True]
    assert all(each.connected for each in connections[2:])
    connections[-1].protocol.dataReceived(REQUEST)
    slow.clock.advance(0)
    assert b'{"status":"ok","warnings":' in connections[-1].value()
    assert b"it closes its oldest connections" in connections[-1].value()
