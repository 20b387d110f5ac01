"""Blocking clients, for threads and for servers in other processes."""

from __future__ import annotations

import socket
import ssl
from typing import Any

from tests.support.certs import Authority
from tests.support.client import Wire, pub
from tests.support.patience import PATIENCE

CONNECT = b'CONNECT {"verbose":false,"echo":true}\r\nPING\r\n'
#: headers of the PROXY protocol for a connection from 192.0.2.7:5000 to 198.51.100.1:4222
PROXY_1 = b"PROXY TCP4 192.0.2.7 198.51.100.1 5000 4222\r\n"
PROXY_2 = (
    b"\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x0c"
    + socket.inet_aton("192.0.2.7")
    + socket.inet_aton("198.51.100.1")
    + (5000).to_bytes(2, "big")
    + (4222).to_bytes(2, "big")
)


def blocking(address: Any, client: ssl.SSLContext | None = None, hello: bytes = b"") -> bytes:
    """Run a whole conversation, for a thread: send 100 messages of 20 kB each, and return the
    received ones."""
    family = socket.AF_UNIX if isinstance(address, str) else socket.AF_INET
    connection = socket.socket(family, socket.SOCK_STREAM)
    connection.settimeout(PATIENCE)
    connection.connect(address)
    return converse(connection, client, hello)


def converse(connection: Any, client: ssl.SSLContext | None, hello: bytes) -> bytes:
    with Wire(connection) as wire:
        if hello:
            wire.send(hello)
        info = wire.readline()
        assert info.endswith(b"\n"), f"closed after {info!r}"
        if client is not None:
            wire.secure(client)
        wire.send(CONNECT, "SUB a 1")
        assert wire.readline() == b"PONG\r\n"
        for number in range(100):
            wire.send(pub("a", b"%03d" % number + bytes(20_000)))
        for number in range(100):
            assert wire.readline() == b"MSG a 1 20003\r\n"
            assert int(wire.read(20_005)[:3]) == number
        if client is not None:
            # sends close_notify, and waits for the answer
            wire.socket.unwrap().close()
    return info


def trusting(ca: Authority) -> ssl.SSLContext:
    return ssl.create_default_context(cafile=ca.cert_file)
