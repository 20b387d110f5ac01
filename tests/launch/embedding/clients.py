"""Clients for embedded servers."""

from __future__ import annotations

import asyncio
import json
import socket
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from typing import BinaryIO

import nats

from tests.support.patience import PATIENCE

#: the functions that run a coroutine, by the name of their event loop
LOOPS = {"asyncio": asyncio.run}
if sys.platform != "win32":
    import uvloop

    LOOPS["uvloop"] = uvloop.run

PONG = b"PONG\r\n"
REFUSED = b"-ERR 'Authorization Violation'\r\n"
TRY_AGAIN = b"-ERR 'Login Not Checked, Try Again'\r\n"


@contextmanager
def connected(server, **fields) -> Iterator[BinaryIO]:
    """A blocking client that has sent CONNECT and PING."""
    with (
        socket.create_connection((server.host, server.port), PATIENCE) as connection,
        connection.makefile("rwb", buffering=0) as stream,
    ):
        assert stream.readline().startswith(b"INFO ")
        stream.write(b"CONNECT %b\r\nPING\r\n" % json.dumps({"verbose": False, **fields}).encode())
        yield stream


def log_in(server, **fields) -> bytes:
    """Return the server's answer to CONNECT and PING."""
    with connected(server, **fields) as stream:
        return next(line for line in stream if line != b"PING\r\n")


async def store(server, **options) -> int:
    """Store a message in the stream ``S``, and return its sequence."""
    async with await nats.connect(server.url, **options) as client:
        js = client.jetstream(timeout=PATIENCE)
        await js.add_stream(name="S")
        return (await js.publish("S", b"x")).seq


def options_of(server):
    return server.submit(lambda inner: inner.options).result()
