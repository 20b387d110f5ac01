"""Many clients that begin TLS at the same time."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Callable
from pathlib import Path

import pytest

from bench.bystanders.action import Action
from tests.hostile.bystanders import check_delay
from tests.hostile.servers import Server, Starter
from tests.support.certs import Authority
from tests.support.patience import PATIENCE

#: clients that begin at the same time
MANY = 200


def client_hello() -> bytes:
    """The first message of a TLS handshake."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    outgoing = ssl.MemoryBIO()
    connection = context.wrap_bio(ssl.MemoryBIO(), outgoing)
    with pytest.raises(ssl.SSLWantReadError):
        connection.do_handshake()
    return outgoing.read()


def _beginning(server: Server, scale: int) -> Callable[[], None]:
    clients = []
    for _ in range(MANY):
        client = socket.create_connection(("127.0.0.1", server.port), PATIENCE)
        assert client.recv(4096).startswith(b"INFO ")
        clients.append(client)
    hello = client_hello()

    def begin() -> None:
        for client in clients:
            client.sendall(hello)
        for client in clients:
            assert client.recv(1)
            client.close()

    return begin


@pytest.mark.slow
@pytest.mark.usefixtures("measured")
@pytest.mark.parametrize("more", ["", "verify: optional"], ids=["usual", "with certificates"])
def test_many_handshakes_do_not_delay_a_bystander(
    start: Starter, tmp_path: Path, more: str
) -> None:
    authority = Authority(tmp_path)
    issued = authority.issue("server", names=["localhost"], addresses=["127.0.0.1"])
    files = f'cert_file: "{issued.cert_file}", key_file: "{issued.key_file}"'
    if more:
        files += f', ca_file: "{authority.cert_file}", {more}'
    action = Action(
        "many handshakes", _beginning, f"allow_non_tls: true\ntls {{ {files}, timeout: 60 }}"
    )
    check_delay(start, action)
