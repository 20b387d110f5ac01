"""The WebSocket listener as a server part, with real sockets and TLS."""

from __future__ import annotations

import json
import socket
import ssl
import subprocess
import sys
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import Any

import pytest
import pytest_twisted
from cryptography import x509
from twisted.internet import reactor as installed
from twisted.internet.error import ConnectionRefusedError as Refused
from twisted.internet.threads import deferToThread
from twisted.logger import Logger, formatEvent

from pubsub.config.build import configure
from pubsub.errors import ListenError
from pubsub.monitor.connz import ConnzOptions, connz
from pubsub.monitor.query import Query
from pubsub.parts.websocket import WebSockets
from pubsub.server import PubSubServer
from tests.support.certs import Authority
from tests.support.credentials.minted import ACCOUNT, jwt
from tests.support.finished import finished
from tests.support.patience import PATIENCE
from tests.support.peer_frames import CLOSE, REQUEST, masked
from tests.support.reactor_peer import connect
from tests.support.websocket_peer import browser

reactor: Any = installed


def server(text: str, more: str = "") -> PubSubServer:
    """Create a server with a WebSocket listener on free ports."""
    text = f'listen: "127.0.0.1:-1"\nwebsocket {{ listen: "127.0.0.1:-1", {text} }}\n{more}'
    return PubSubServer(configure(text=text, path="f").options, reactor)


USERS = "authorization { users [ {user: web, password: w}, {user: u, password: old} ] }"


Open = Callable[..., Awaitable[PubSubServer]]


@pytest.fixture
def opened() -> Any:
    servers: list[PubSubServer] = []

    async def start(text: str, more: str = "") -> PubSubServer:
        servers.append(server(text, more))
        await servers[-1].open()
        return servers[-1]

    yield start
    for one in servers:
        pytest_twisted.blockon(one.close())


@pytest_twisted.ensureDeferred
async def test_message_from_a_browser_reaches_another_client(opened: Open) -> None:
    one = await opened("no_tls: true")
    page = await browser(one)
    info = await page.upgrade()
    assert (info["host"], info["port"]) == ("127.0.0.1", one.part("websocket").port)
    await page.connect()
    reader = await connect("127.0.0.1", one.port)
    await reader.round_trip(b'CONNECT {"verbose":false}\r\nSUB a 1\r\n')
    page.send(b"PUB a 5\r\nhello\r\n")
    assert await reader.until(b"hello\r\n") == b"MSG a 1 5\r\nhello\r\n"
    page.send(b"SUB b 2\r\nPING\r\n")
    await page.peer.until(b"PONG\r\n")
    reader.send(b"PUB b 2\r\nhi\r\nPUB b 2\r\nho\r\n")
    # both messages are in one frame
    assert await page.peer.until(b"ho\r\n") == b"\x82\x1eMSG b 2 2\r\nhi\r\nMSG b 2 2\r\nho\r\n"


@pytest_twisted.ensureDeferred
async def test_page_of_connections_shows_the_client(opened: Open) -> None:
    one = await opened("no_tls: true")
    page = await browser(one)
    await page.upgrade()
    await page.connect()
    (shown,) = finished(connz(one, ConnzOptions.from_query(Query())))["connections"]
    assert (shown["kind"], shown["type"]) == ("Client", "websocket")


@pytest_twisted.ensureDeferred
async def test_credentials_of_the_block_are_only_for_these_clients(opened: Open) -> None:
    one = await opened("no_tls: true, authorization { user: u, password: p }")
    page = await browser(one)
    assert (await page.upgrade())["auth_required"]
    page.send(b'CONNECT {"user":"u","pass":"x"}\r\n')
    assert b"-ERR 'Authorization Violation'\r\n" in await page.peer.closed()
    page = await browser(one)
    await page.upgrade()
    await page.connect(b'{"verbose":false,"user":"u","pass":"p"}')
    other = await connect("127.0.0.1", one.port)
    assert "auth_required" not in await other.info()
    assert await other.round_trip(b'CONNECT {"verbose":false}\r\n') == b""


@pytest_twisted.ensureDeferred
async def test_cookies_are_credentials(opened: Open) -> None:
    one = await opened(
        "no_tls: true, user_cookie: name, pass_cookie: secret",
        "authorization { user: u, password: p }",
    )
    page = await browser(one)
    await page.upgrade(b"Cookie: name=u; secret=p\r\n")
    await page.connect()


@pytest_twisted.ensureDeferred
async def test_jwt_in_a_cookie_needs_no_signature(opened: Open) -> None:
    """A bearer token, which the web server sets after the login."""
    unlimited = dict.fromkeys(("conn", "subs", "payload", "data", "imports", "exports"), -1)
    bearer = jwt("user", bearer_token=True, subs=-1, payload=-1, data=-1)
    one = await opened(
        "no_tls: true, jwt_cookie: session",
        f"operator: {jwt('operator')}\nresolver: MEMORY\n"
        f"resolver_preload {{ {ACCOUNT}: {jwt('account', limits=unlimited)} }}",
    )
    page = await browser(one)
    await page.upgrade(f"Cookie: session={bearer}\r\n".encode())
    await page.connect()
    assert one.accounts.connections(ACCOUNT) == 1
    other = await browser(one)
    await other.upgrade()
    other.send(b"CONNECT {}\r\n")
    assert b"Authorization Violation" in await other.peer.closed()


@pytest_twisted.ensureDeferred
async def test_users_can_be_limited_to_this_type_of_connection(opened: Open) -> None:
    one = await opened(
        "no_tls: true, no_auth_user: u",
        "authorization { users [ {user: u, password: p, connection_types: [ WEBSOCKET ]} ] }",
    )
    page = await browser(one)
    await page.upgrade()
    await page.connect()
    other = await connect("127.0.0.1", one.port)
    await other.info()
    other.send(b'CONNECT {"user":"u","pass":"p"}\r\n')
    assert b"Authorization Violation" in await other.closed()


@pytest_twisted.ensureDeferred
async def test_frame_before_connect_has_at_most_one_message(opened: Open) -> None:
    """A stranger cannot fill the memory with unfinished frames."""
    one = await opened("no_tls: true", "authorization { token: t }")
    page = await browser(one)
    await page.upgrade()
    page.peer.send(b"\x82\xff" + (1114113).to_bytes(8, "big"))
    assert b"\x03\xf1" in await page.peer.closed()
    page = await browser(one)
    await page.upgrade()
    await page.connect(b'{"verbose":false,"auth_token":"t"}')
    page.send((b"PUB a 100000\r\n" + bytes(100000) + b"\r\n") * 20 + b"PING\r\n")
    await page.peer.until(b"PONG\r\n")


@pytest_twisted.ensureDeferred
async def test_clients_learn_the_addresses_of_other_members(opened: Open) -> None:
    one = await opened("no_tls: true", 'cluster { name: C, listen: "127.0.0.1:-1" }')
    page = await browser(one)
    assert "connect_urls" not in await page.upgrade()
    await page.connect(b'{"verbose":false,"protocol":1}')
    await page.peer.until(b"} \r\n")
    route = f'cluster {{ name: C, listen: "127.0.0.1:-1", routes: ["nats://{one.cluster.port}"] }}'
    await opened('no_tls: true, advertise: "example.com:443"', route.replace("//", "//127.0.0.1:"))
    line = await page.peer.until(b"} \r\n")
    info = json.loads(line[line.index(b"{") :])
    port = one.part("websocket").port
    assert info["connect_urls"] == [f"127.0.0.1:{port}", "example.com:443"]
    assert one.info.ws_connect_urls == tuple(info["connect_urls"])


@pytest_twisted.ensureDeferred
async def test_certificates_change_with_a_reload(opened: Open, tmp_path: Path) -> None:
    authority = Authority(tmp_path)

    def tls(name: str) -> str:
        issued = authority.issue(name, names=["localhost"], addresses=["127.0.0.1"])
        return f'tls {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}" }}'

    one = await opened(tls("first"))
    port = one.part("websocket").port

    async def subject() -> str:
        shown: bytes = await deferToThread(
            ssl.get_server_certificate, ("127.0.0.1", port), timeout=PATIENCE
        )
        return x509.load_pem_x509_certificate(shown.encode()).subject.rfc4514_string()

    assert await subject() == "CN=first"
    text = f'listen: "127.0.0.1:-1"\nwebsocket {{ listen: "127.0.0.1:-1", {tls("second")} }}'
    one._read_options = lambda: configure(text=text, path="f").options
    one.reload()
    assert await subject() == "CN=second"


@pytest_twisted.ensureDeferred
async def test_certificate_determines_the_user(opened: Open, tmp_path: Path) -> None:
    authority = Authority(tmp_path)
    issued = authority.issue("server", names=["localhost"], addresses=["127.0.0.1"])
    visitor = authority.issue("visitor", client=True)
    files = f'cert_file: "{issued.cert_file}", key_file: "{issued.key_file}"'
    one = await opened(
        f'tls {{ {files}, ca_file: "{authority.cert_file}", verify_and_map: true,'
        " connection_rate_limit: 1 }",
        'authorization { users [ {user: "CN=visitor"}, {user: x, password: x} ] }',
    )
    port = one.part("websocket").port
    context = ssl.create_default_context(cafile=authority.cert_file)
    context.load_cert_chain(visitor.cert_file, visitor.key_file)

    def visit() -> bytes:
        with (
            socket.create_connection(("127.0.0.1", port), timeout=PATIENCE) as plain,
            context.wrap_socket(plain, server_hostname="localhost") as stream,
        ):
            stream.sendall(REQUEST)
            received = b""
            while b"} \r\n" not in received:
                received += stream.recv(65536)
            assert b'"tls_required":true' in received
            stream.sendall(masked(b'CONNECT {"verbose":false}\r\nPING\r\n'))
            return stream.recv(65536)

    assert await deferToThread(visit) == b"\x82\x06PONG\r\n"
    (shown,) = finished(connz(one, ConnzOptions.from_query(Query(b"state=all&auth=1"))))[
        "connections"
    ]
    assert shown["authorized_user"] == "CN=visitor"
    assert shown["tls_version"] == "1.3"
    with pytest.raises((ConnectionError, ssl.SSLError)):
        await deferToThread(visit)


@pytest_twisted.ensureDeferred
async def test_reload_checks_clients_by_the_credentials_of_the_block(opened: Open) -> None:
    """Other clients need a password from now on, these need none."""
    one = await opened("no_tls: true, no_auth_user: web", USERS)
    page = await browser(one)
    await page.upgrade()
    await page.connect()
    block = 'websocket { listen: "127.0.0.1:-1", no_tls: true, no_auth_user: web }'
    text = f'listen: "127.0.0.1:-1"\n{block}\n{USERS.replace("old", "new")}'
    one._read_options = lambda: configure(text=text, path="f").options
    one.reload()
    page.send(b"PING\r\n")
    assert await page.peer.until(b"PONG\r\n") == b"\x82\x06PONG\r\n"


@pytest_twisted.ensureDeferred
async def test_lame_duck_mode_closes_the_port_and_notifies_clients(opened: Open) -> None:
    one = await opened("no_tls: true")
    page = await browser(one)
    await page.upgrade()
    await page.connect(b'{"verbose":false,"protocol":1}')
    await page.peer.until(b"} \r\n")
    port = one.part("websocket").port
    one.enter_lame_duck()
    assert b'"ldm":true' in await page.peer.until(b"} \r\n")
    with pytest.raises(Refused):
        await connect("127.0.0.1", port)


@pytest_twisted.ensureDeferred
async def test_clients_receive_the_reason_when_the_server_stops(opened: Open) -> None:
    one = await opened("no_tls: true")
    page = await browser(one)
    await page.upgrade()
    closing = page.peer.closed()
    await one.close()
    assert await closing == bytes([CLOSE]) + b"\x11\x03\xe9Server Shutdown"


@pytest_twisted.ensureDeferred
async def test_port_in_use_is_an_error_with_its_position(opened: Open) -> None:
    one = await opened("no_tls: true")
    port = one.part("websocket").port
    text = f'listen: "127.0.0.1:-1"\nwebsocket {{ no_tls: true, listen: "127.0.0.1:{port}" }}'
    two = PubSubServer(configure(text=text, path="f").options, reactor)
    with pytest.raises(ListenError, match=f"127.0.0.1:{port}, Address already in use"):
        await two.open()


def test_server_without_the_block_does_not_import_the_library() -> None:
    code = """if True:
        import sys
        from twisted.internet import reactor
        from pubsub.config.options import Options
        from pubsub.server import PubSubServer
        PubSubServer(Options(), reactor)
        assert not {"websockets", "pubsub.client.websocket"} & set(sys.modules)
    """
    subprocess.run([sys.executable, "-c", code], check=True)


OTHER_SITE = "Origin: https://other.example\r\n"
#: options, headers, and whether the credentials that a browser adds count; Host is localhost:8080
PAGES = [
    ("", "", True),
    ("", "Origin: http://localhost:8080\r\n", True),
    ("", "Origin: https://LOCALHOST\r\n", True),
    ("", "Origin: ws://localhost:8080\r\n", True),
    ("", OTHER_SITE + "X-Forwarded-Host: other.example, inner\r\n", True),
    ('allowed_origins: "https://other.example"', OTHER_SITE, True),
    ("", OTHER_SITE, False),
    ("", "Origin: http://localhost.other.example:8080\r\n", False),
    ("", "Origin: null\r\n", False),
    ("", "Sec-WebSocket-" + OTHER_SITE, False),
]


@pytest.mark.parametrize(("options", "headers", "counts"), PAGES)
@pytest_twisted.ensureDeferred
async def test_cookies_count_only_for_own_and_listed_pages(
    opened: Open, monkeypatch: pytest.MonkeyPatch, options: str, headers: str, counts: bool
) -> None:
    lines: list[str] = []
    log = Logger("pubsub.test", observer=lambda event: lines.append(formatEvent(event)))
    monkeypatch.setattr(WebSockets, "_log", log)
    one = await opened(f"no_tls: true, token_cookie: t, {options}", "authorization { token: k }")
    page, other = await browser(one), await browser(one)
    for each in (page, other):
        await each.upgrade(f"Cookie: t=k\r\n{headers}".encode())
    # Credentials that a page knows count from anywhere.
    await other.connect(b'{"auth_token":"k"}')
    if counts:
        await page.connect()
    else:
        page.send(b"CONNECT {}\r\n")
        assert b"Authorization Violation" in await page.peer.closed()
    assert any("list it in allowed_origins" in line for line in lines) != counts


@pytest.mark.parametrize("verify", ["verify: true", "verify_and_map: true", "verify: false"])
@pytest_twisted.ensureDeferred
async def test_certificates_count_only_for_own_and_listed_pages(
    opened: Open, tmp_path: Path, verify: str
) -> None:
    authority = Authority(tmp_path)
    issued = authority.issue("server", names=["localhost"], addresses=["127.0.0.1"])
    visitor = authority.issue("visitor", client=True)
    files = f'cert_file: "{issued.cert_file}", key_file: "{issued.key_file}"'
    context = ssl.create_default_context(cafile=authority.cert_file)
    context.load_cert_chain(visitor.cert_file, visitor.key_file)
    others = (
        f'server_name: a, jetstream {{ store_dir: "{tmp_path}/%d" }}\n'
        'mqtt { listen: "127.0.0.1:-1" }, leafnodes { listen: "127.0.0.1:-1" }\n'
        'authorization { users [ { user: "CN=visitor" } ] }'
    )
    tls = f'tls {{ {files}, ca_file: "{authority.cert_file}", {verify} }}'
    servers = {
        options: await opened(f"{tls}, {options}", others % len(options))
        for options in {options for options, _, _ in PAGES}
    }

    def status(port: int, path: str, headers: str) -> bytes:
        with (
            socket.create_connection(("127.0.0.1", port), timeout=PATIENCE) as plain,
            context.wrap_socket(plain, server_hostname="localhost") as stream,
        ):
            request = REQUEST.replace(b"GET /", f"GET {path}".encode())
            stream.sendall(request[:-2] + f"{headers}\r\n".encode())
            return stream.recv(65536).split()[1]

    for options, headers, counts in PAGES:
        for path in ("/", "/mqtt", "/leafnode"):
            found = await deferToThread(status, servers[options].websockets.port, path, headers)
            assert found == (b"101" if counts or "false" in verify else b"403"), (path, headers)
