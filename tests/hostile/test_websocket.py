"""Hostile clients over WebSocket: endless and compressed input, and readers that stop reading."""

from __future__ import annotations

import os
import socket
import zlib
from collections.abc import Callable
from functools import partial

import pytest

from bench.bystanders.action import Action
from tests.hostile.bystanders import check_delay
from tests.hostile.peers import Witness, hello
from tests.hostile.servers import Server, Starter
from tests.support.patience import PATIENCE
from tests.support.peer_frames import CLOSE, COMPRESSED, PING, REQUEST, masked
from tests.support.servers import needs_proc

CONFIG = 'websocket { listen: "127.0.0.1:-1", no_tls: true, compression: true }\n'
MEBIBYTE = 1 << 20
#: the read buffer, the allocator, and the library
MARGIN = 24 * MEBIBYTE


def connect(server: Server, connect: bytes = hello()) -> socket.socket:
    """Connect a client with compression."""
    port = int(server._listener("websocket").rpartition(":")[2])
    sock = socket.create_connection(("127.0.0.1", port), PATIENCE)
    sock.sendall(REQUEST[:-2] + b"Sec-WebSocket-Extensions: permessage-deflate\r\n\r\n")
    received = b""
    while b"\r\n\r\n" not in received:
        received += sock.recv(4096)
    sock.sendall(masked(connect))
    return sock


def deflated(data: bytes) -> bytes:
    """Return a compressed frame."""
    packer = zlib.compressobj(9, wbits=-15)
    packed = packer.compress(data) + packer.flush(zlib.Z_SYNC_FLUSH)
    return masked(packed[:-4], COMPRESSED)


PAYLOAD = b"PUB a 1000000\r\n" + bytes(1_000_000) + b"\r\n"

FLOODS = {
    "small frames": masked(b"PING\r\n") * 5000,
    "empty frames": masked(b"") * 10_000,
    "PINGs of WebSocket": masked(b"", PING) * 10_000,
    "compressed zeros": deflated(PAYLOAD) * 60,
}


@needs_proc
@pytest.mark.parametrize("name", FLOODS)
def test_flood_uses_little_memory(start: Starter, name: str) -> None:
    """The client does not read the answers either."""
    server = start(CONFIG + "max_pending: 8MB\n")
    witness = Witness(server.client(), server.client())
    before = server.resident()
    with connect(server) as client:
        client.settimeout(2)
        try:
            for _ in range(20):
                client.sendall(FLOODS[name])
        except TimeoutError, ConnectionError:
            pass  # the server reads no more until its answers are read
        witness.check()
        assert server.resident() - before < 8 * MEBIBYTE + MARGIN
    witness.check()


@needs_proc
def test_unfinished_frames_before_connect_use_bounded_memory(start: Starter) -> None:
    """Compressed frames are stored until they are complete."""
    server = start(CONFIG + "max_payload: 64KB\nauthorization { token: t, timeout: 60 }\n")
    before = server.resident()
    begin = b"\xc2\xff" + (128 * 1024).to_bytes(8, "big") + bytes(100_000)
    clients = [connect(server, b"") for _ in range(100)]
    for client in clients:
        client.sendall(begin)
    assert server.resident() - before < 100 * 130_000 + MARGIN
    clients[0].sendall(b"\x82\xff" + bytes(200_000))
    for client in clients:
        client.close()


def test_reader_that_stops_is_a_slow_consumer(start: Starter) -> None:
    server = start(CONFIG + 'write_deadline: "200ms"\nno_fast_producer_stall: true\n')
    witness = Witness(server.client(), server.client())
    with connect(server, hello() + b"SUB load 1\r\nPING\r\n") as reader:
        reader.recv(4096)
        (cid,) = (
            each["cid"] for each in server.page("connz")["connections"] if each["type"] != "nats"
        )
        publisher = server.client()
        for _ in range(200):
            publisher.send(b"PUB load 100000\r\n" + os.urandom(100_000) + b"\r\n")
        assert server.reason(cid) == "Slow Consumer (Write Deadline)"
    witness.check()


@pytest.mark.slow
def test_bomb_is_refused(start: Starter) -> None:
    """It would have a gigabyte after decompression."""
    server = start(CONFIG)
    with connect(server) as client:
        client.sendall(deflated(bytes(1 << 30)))
        received = b""
        while more := client.recv(65536):
            received += more
    assert bytes([CLOSE]) in received
    assert (1009).to_bytes(2, "big") in received


def _flooding(data: bytes, times: int) -> Callable[[Server, int], Callable[[], None]]:
    def prepare(server: Server, scale: int) -> Callable[[], None]:
        client = connect(server)

        def flood() -> None:
            for _ in range(times):
                client.sendall(data)
            client.shutdown(socket.SHUT_WR)
            while client.recv(1 << 16):
                pass

        return flood

    return prepare


@pytest.mark.slow
@pytest.mark.usefixtures("measured")
@pytest.mark.parametrize("name", FLOODS)
def test_flood_does_not_delay_a_bystander(start: Starter, name: str) -> None:
    """As in test_bystanders.py."""
    action = Action(name, _flooding(FLOODS[name], 5), CONFIG)  # type: ignore[arg-type]
    check_delay(start, action)


@pytest.mark.slow
@pytest.mark.usefixtures("measured")
def test_request_with_many_headers_does_not_delay_a_bystander(start: Starter) -> None:
    """A stranger can send one: it precedes the authentication."""
    request = REQUEST[:-2] + b"a:\r\n" * 7900 + b"\r\n"

    def act(server: Server) -> None:
        for _ in range(10):
            port = int(server._listener("websocket").rpartition(":")[2])
            with socket.create_connection(("127.0.0.1", port), PATIENCE) as client:
                client.sendall(request)
                assert client.recv(4096).startswith(b"HTTP/1.1 101 ")

    check_delay(start, Action("many headers", lambda server, scale: partial(act, server), CONFIG))
