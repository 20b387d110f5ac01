"""The server closes a TLS connection at once, including TCP.

Twisted would wait until the peer has ended TLS as well, which the peers here never do. The
deadline that ends such a wait is an hour in these servers.
"""

from __future__ import annotations

import contextlib
import json
import socket
import ssl
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.server.processes import Process
from tests.support import ports
from tests.support.certs import Authority, Issued
from tests.support.patience import PATIENCE

#: The console script, with a time limit of an hour for the last output.
PATIENT_SERVER = """
import sys
sys.argv[0] = "pubsub-server"
from pubsub.connection import kinds
for kind in kinds.CLIENT, kinds.ROUTE, kinds.GATEWAY, kinds.LEAFNODE:
    object.__setattr__(kind, "linger", 3600.0)
from pubsub.__main__ import main
sys.exit(main())
"""


class Secured(NamedTuple):
    """A server with TLS on all its ports."""

    process: Process
    ports: dict[str, int]
    context: ssl.SSLContext

    def call(self, kind: str) -> ssl.SSLSocket:
        """Open a connection with TLS, which begins after INFO on some ports."""
        plain = socket.create_connection(("127.0.0.1", self.ports[kind]), timeout=PATIENCE)
        if kind in ("clients", "leafnodes"):
            with plain.makefile("rb", buffering=0) as lines:
                assert lines.readline().startswith(b"INFO ")
        return self.context.wrap_socket(plain, server_hostname="localhost")


@contextlib.contextmanager
def serving(folder: Path, more: str = "") -> Iterator[Secured]:
    """Start a server with these further options."""
    authority = Authority(folder)
    issued: Issued = authority.issue("server", both=True)
    kinds = ("clients", "https", "routes", "gateways", "leafnodes")
    numbers = {kind: ports.free_port() for kind in kinds}
    tls = (
        f'tls {{ cert_file: "{issued.cert_file}", key_file: "{issued.key_file}",'
        f' ca_file: "{authority.cert_file}", timeout: 60 }}'
    )
    (folder / "s.conf").write_text(
        f"""
        listen: "127.0.0.1:{numbers["clients"]}", https: "127.0.0.1:{numbers["https"]}"
        max_control_line: 1024, {tls}, {more}
        accounts {{ S {{}}, A {{ users: [ {{ user: a, password: b }} ] }} }}
        system_account: S, no_auth_user: a
        cluster {{ name: c, listen: "127.0.0.1:{numbers["routes"]}", {tls} }}
        gateway {{ name: c, listen: "127.0.0.1:{numbers["gateways"]}", {tls} }}
        leafnodes {{ listen: "127.0.0.1:{numbers["leafnodes"]}", {tls} }}
        """
    )
    context = ssl.create_default_context(cafile=authority.cert_file)
    context.load_cert_chain(issued.cert_file, issued.key_file)
    process = Process([sys.executable, "-c", PATIENT_SERVER, "-c", "s.conf"], folder)
    try:
        process.until("Server is ready")
        yield Secured(process, numbers, context)
    finally:
        process.process.kill()
        process.process.communicate()


@pytest.fixture(scope="module")
def secured(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Secured]:
    with serving(tmp_path_factory.mktemp("secured")) as server:
        yield server


def closed(secured: ssl.SSLSocket) -> bytes:
    """Read until the server closes TCP, without ending TLS on this side."""
    got = b""
    with contextlib.suppress(ConnectionResetError, ssl.SSLEOFError):
        while more := secured.recv(4096):
            got += more
    below = socket.socket(fileno=secured.detach())
    below.settimeout(PATIENCE)
    with below, contextlib.suppress(ConnectionResetError):
        while below.recv(4096):
            pass
    return got


HELLO: dict[str, object] = {"verbose": False}

ENDINGS: dict[str, tuple[str, Callable[[], bytes], bytes]] = {
    "a client's line that is too long": (
        "clients",
        lambda: b"PUB " + b"x" * 2048,
        b"-ERR 'maximum control line exceeded'",
    ),
    "a client's unknown verb": (
        "clients",
        lambda: b"NONSENSE\r\n",
        b"-ERR 'Unknown Protocol Operation'",
    ),
    "a client that is refused": (
        "clients",
        lambda: b'CONNECT {"user":"a","pass":"c"}\r\n',
        b"-ERR 'Authorization Violation'",
    ),
    "a client with a wrong payload": (
        "clients",
        lambda: b"CONNECT " + json.dumps(HELLO).encode() + b"\r\nPUB a 99999999\r\n",
        b"-ERR 'Maximum Payload Violation'",
    ),
    "a route's unknown verb": ("routes", lambda: b"NONSENSE\r\n", b""),
    "a gateway's unknown verb": ("gateways", lambda: b"NONSENSE\r\n", b""),
    "a leaf node's unknown verb": ("leafnodes", lambda: b"NONSENSE\r\n", b""),
    "a page and no more": (
        "https",
        lambda: b"GET /healthz HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n",
        b'"status"',
    ),
}


@pytest.mark.parametrize(("kind", "make_data", "answer"), ENDINGS.values(), ids=ENDINGS.keys())
def test_server_closes_without_waiting_for_the_client(
    secured: Secured, kind: str, make_data: Callable[[], bytes], answer: bytes
) -> None:
    connection = secured.call(kind)
    connection.sendall(make_data())
    assert answer in closed(connection)


def test_server_closes_a_silent_client_without_waiting_for_it(tmp_path: Path) -> None:
    with serving(tmp_path, 'ping_interval: "100ms", ping_max: 1') as server:
        connection = server.call("clients")
        # Before its login, a client gets no PING.
        connection.sendall(b"CONNECT {}\r\n")
        assert b"-ERR 'Stale Connection'\r\n" in closed(connection)
