"""A NATS client that requests the OCSP response for the server's certificate."""

from __future__ import annotations

import select
import socket
from collections.abc import Callable
from typing import NamedTuple, TypeVar

from OpenSSL import SSL

from tests.support.certs import Authority, Issued
from tests.support.patience import PATIENCE

_T = TypeVar("_T")


class Visit(NamedTuple):
    """What a client has received."""

    #: the OCSP response of the server, ``b""`` for none
    staple: bytes
    #: the answer to PING, ``b""`` if the server has closed the connection
    answer: bytes


def visit(
    port: int, ca: Authority, certificate: Issued | None = None, *, websocket: bool = False
) -> Visit:
    """Connect with TLS, send CONNECT and PING, and close after the answer. This blocks.

    :param websocket: the port is for WebSocket, where TLS comes first. Close after the handshake.
    """
    context = SSL.Context(SSL.TLS_CLIENT_METHOD)
    context.load_verify_locations(ca.cert_file)
    context.set_verify(SSL.VERIFY_PEER)
    staples = []

    def received(connection: SSL.Connection, staple: bytes, data: object) -> bool:
        staples.append(staple)
        return True

    context.set_ocsp_client_callback(received)
    if certificate is not None:
        context.use_certificate_file(certificate.cert_file)
        context.use_privatekey_file(certificate.key_file)
    with socket.create_connection(("127.0.0.1", port), PATIENCE) as sock:
        while not websocket and sock.recv(1) not in b"\n":
            pass
        tls = SSL.Connection(context, sock)
        tls.request_ocsp()
        tls.set_connect_state()
        try:
            _patiently(sock, tls.do_handshake)
            if websocket:
                return Visit(b"".join(staples), b"")
            tls.send(b'CONNECT {"verbose":false}\r\nPING\r\n')
            answer = _patiently(sock, lambda: tls.recv(4096))
        except SSL.Error, OSError:
            answer = b""
    return Visit(b"".join(staples), answer)


def _patiently(sock: socket.socket, step: Callable[[], _T]) -> _T:
    while True:
        try:
            return step()
        except SSL.WantReadError:
            assert select.select([sock], [], [], PATIENCE)[0], "the server does not answer"
