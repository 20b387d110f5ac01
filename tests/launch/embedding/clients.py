"""Clients for embedded servers."""

from __future__ import annotations

import asyncio
import sys

import nats

from tests.support.client import Client, connect_line, dial
from tests.support.patience import PATIENCE

#: the functions that run a coroutine, by the name of their event loop
LOOPS = {"asyncio": asyncio.run}
if sys.platform != "win32":
    import uvloop

    LOOPS["uvloop"] = uvloop.run

PONG = b"PONG\r\n"
REFUSED = b"-ERR 'Authorization Violation'\r\n"
TRY_AGAIN = b"-ERR 'Login Not Checked, Try Again'\r\n"


def connected(server, **fields) -> Client:
    """A client that has sent CONNECT and PING, and has not waited for the answer."""
    client = Client(dial(server.port, server.host))
    client.send(connect_line(**fields), "PING")
    return client


def log_in(server, **fields) -> bytes:
    """Return the server's answer to CONNECT and PING."""
    with connected(server, **fields) as client:
        return client.line()


async def store(server, **options) -> int:
    """Store a message in the stream ``S``, and return its sequence."""
    async with await nats.connect(server.url, **options) as client:
        js = client.jetstream(timeout=PATIENCE)
        await js.add_stream(name="S")
        return (await js.publish("S", b"x")).seq


def options_of(server):
    return server.submit(lambda inner: inner.options).result()
