"""A server on the reactor of the tests."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Generator
from pathlib import Path
from typing import Any

import nats
import pytest
import pytest_twisted
from twisted.internet import reactor
from twisted.internet.threads import deferToThread

from pubsub.config.options import JetStreamOptions, Options
from pubsub.testing.inprocess import InProcessServer


async def _converse(url: str) -> bytes:
    client = await nats.connect(url)
    subscription = await client.subscribe("greet.*")
    await client.publish("greet.joe", b"hello")
    message = await subscription.next_msg()
    await client.close()
    return message.data


@pytest_twisted.inlineCallbacks
def test_client_in_another_thread_can_connect(
    pubsub_inprocess: InProcessServer,
) -> Generator[Any, Any]:
    data = yield deferToThread(asyncio.run, _converse(pubsub_inprocess.url))
    assert data == b"hello"


@pytest_twisted.inlineCallbacks
def test_after_stop_connections_are_refused() -> Generator[Any, Any]:
    server = InProcessServer(reactor=reactor)
    yield server.start()
    assert server.url == f"nats://127.0.0.1:{server.port}"
    address = (server.host, server.port)
    yield server.stop()
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(address)


@pytest_twisted.inlineCallbacks
def test_options_are_applied_except_host_and_port() -> Generator[Any, Any]:
    server = InProcessServer(Options(host="0.0.0.0", port=4222, server_name="nina"))
    yield server.start()
    try:
        assert server.port not in (0, 4222)
        assert server.server.name == "nina"
        assert server.server.options.host == "127.0.0.1"
    finally:
        yield server.stop()


@pytest_twisted.inlineCallbacks
def test_streams_without_a_directory_end_with_the_server() -> Generator[Any, Any]:
    server = InProcessServer(Options(jetstream=JetStreamOptions(enabled=True)))
    yield server.start()
    store = Path(server.server.options.jetstream.store_dir, "pubsub")
    was_there = (store / "pubsub-store").exists()
    yield server.stop()
    assert (was_there, store.exists()) == (True, False)
