"""What the ports with TLS do for clients that begin or end without it."""

from __future__ import annotations

import socket
import ssl
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from pubsub.testing.child import ChildServer
from tests.support.certs import Authority
from tests.support.patience import PATIENCE
from tests.support.ports import free_port
from tests.support.servers import command_of
from tests.support.tls_peer import client_context

_NEEDS_TLS = b"Client sent an HTTP request to an HTTPS server.\n"


@pytest.mark.parametrize("is_ours", [True, pytest.param(False, marks=pytest.mark.interop)])
def test_plain_http_gets_400_and_a_bare_fin_loses_no_output(tmp_path: Path, is_ours: bool) -> None:
    own = (ca := Authority(tmp_path)).issue("own")
    tls = f'tls {{ cert_file: "{own.cert_file}", key_file: "{own.key_file}", timeout: 60 }}'
    ports = [free_port() for _ in range(2 + is_ours)]
    config = f"{tls}\nhttps: 127.0.0.1:{ports[0]}\n"
    for name, port in zip(("websocket", "http_gateway"), ports[1:], strict=False):
        config += f"{name} {{ listen: 127.0.0.1:{port}, {tls} }}\n"
    command, flags = command_of("python" if is_ours else "newer")
    with ChildServer(tmp_path, config, flags, command) as server:
        for port in ports:
            for method in ("GET", "POST", "OPTIONS"):
                with closing(HTTPConnection("127.0.0.1", port, timeout=PATIENCE)) as client:
                    client.request(method, "/")
                    with client.getresponse() as response:
                        assert (response.status, response.readline()) == (400, _NEEDS_TLS)
        with socket.create_connection(("127.0.0.1", server.port), PATIENCE) as plain:
            assert plain.recv(65536).endswith(b"\r\n")
            context = client_context(ca.cert_file)
            # or OpenSSL sends an alert at the end of input, which fails after the shutdown
            context.options |= getattr(ssl, "OP_IGNORE_UNEXPECTED_EOF", 0)
            with context.wrap_socket(plain, server_hostname="localhost") as secure:
                secure.sendall(b'CONNECT {"verbose":false}\r\nSUB a 1\r\nPUB a 2\r\nhi\r\nPING\r\n')
                socket.socket.shutdown(secure, socket.SHUT_WR)
                received = b"".join(iter(lambda: secure.recv(65536), b""))
        assert b"MSG a 1 2\r\nhi\r\nPONG\r\n" in received


def test_a_unix_socket_sends_its_pending_output_too(socket_dir: Path) -> None:
    own, payload = (ca := Authority(socket_dir)).issue("own"), bytes(900_000)
    tls = f'cert_file: "{own.cert_file}", key_file: "{own.key_file}", handshake_first: true'
    # the path of a socket has to be short
    with TemporaryDirectory() as folder:
        config = f'tls {{ {tls}, timeout: 60 }}, listen: ["127.0.0.1:-1", "unix:{folder}/s"]'
        context, plain = client_context(ca.cert_file), socket.socket(socket.AF_UNIX)
        with (
            ChildServer(socket_dir, config),
            context.wrap_socket(plain, server_hostname="localhost") as secure,
        ):
            secure.settimeout(PATIENCE)
            secure.connect(f"{folder}/s")
            secure.sendall(b"CONNECT {}\r\nSUB a 1\r\n" + b"PUB a 900000\r\n%b\r\n" % payload * 3)
            socket.socket.shutdown(secure, socket.SHUT_WR)
            assert b"".join(iter(lambda: secure.recv(65536), b"")).count(payload) == 3
