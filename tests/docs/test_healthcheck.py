"""The image's health check fails for a faulty server, but not for an unusual configuration."""

from __future__ import annotations

import runpy
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import pytest

from tests.support.certs import Authority
from tests.support.patience import PATIENCE

SCRIPT = Path(__file__).parents[2] / "examples/deploy/healthcheck.py"


@pytest.mark.parametrize("is_configured", [False, True])
@pytest.mark.parametrize(
    ("answer", "by_default", "with_url"),
    [
        ("HTTP/1.0 200 OK", True, True),
        ("HTTP/1.0 503 Unavailable", False, False),
        ("silent", False, False),
        ("HTTP/1.0 401 Unauthorized", True, False),
        ("HTTP/1.0 404 Not Found", True, False),
        ("INFO {}", True, False),
        ("closed", True, False),
    ],
)
def test_result(answer: str, by_default: bool, with_url: bool, is_configured: bool) -> None:
    check = runpy.run_path(str(SCRIPT))["check"]
    with socket.socket() as server, ThreadPoolExecutor() as pool:
        server.bind(("127.0.0.1", 0))
        server.settimeout(PATIENCE)
        url = f"http://127.0.0.1:{server.getsockname()[1]}/"
        check.__globals__.update(DEFAULT_URL=url, TIMEOUT=0.05 if answer == "silent" else PATIENCE)
        if answer != "closed":
            server.listen()
        variables = {"PUBSUB_HEALTH_URL": url * is_configured, "PUBSUB_HEALTH_TOKEN": "t"}
        result = pool.submit(check, variables)
        if answer not in ("closed", "silent"):
            with server.accept()[0] as peer:
                assert b"Authorization: Bearer t\r\n" in peer.recv(4096)
                peer.sendall(f"{answer}\r\n\r\n".encode())
        assert result.result()[0] == (with_url if is_configured else by_default)


@pytest.mark.parametrize("is_trusted", [False, True])
def test_https_needs_the_private_ca(tmp_path, is_trusted):
    check, authority = runpy.run_path(str(SCRIPT))["check"], Authority(tmp_path)
    check.__globals__.update(TIMEOUT=PATIENCE)
    own, context = authority.issue("server"), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(own.cert_file, own.key_file)
    with socket.create_server(("127.0.0.1", 0)) as server, ThreadPoolExecutor() as pool:
        server.settimeout(PATIENCE)
        variables = {
            "PUBSUB_HEALTH_URL": f"https://127.0.0.1:{server.getsockname()[1]}/",
            "PUBSUB_HEALTH_CA_FILE": authority.cert_file * is_trusted,
        }
        result = pool.submit(check, variables)
        with suppress(OSError), context.wrap_socket(server.accept()[0], server_side=True) as peer:
            peer.recv(4096)
            peer.sendall(b"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n")
        passed, text = result.result()
    assert passed == is_trusted
    assert is_trusted or "certificate verify failed" in text


def test_an_unreadable_ca_file_is_named(tmp_path):
    check = runpy.run_path(str(SCRIPT))["check"]
    passed, text = check({"PUBSUB_HEALTH_CA_FILE": str(tmp_path / "absent.pem")})
    assert not passed
    assert "absent.pem" in text
