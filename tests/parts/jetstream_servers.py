"""Servers with JetStream in the reactor of the test."""

from __future__ import annotations

import json
from typing import Any

import pytest_twisted
from twisted.internet import reactor

from pubsub.config.build import configure
from pubsub.config.options import Options
from pubsub.parts.jetstream import Streams
from pubsub.server import PubSubServer


def server(text: str) -> PubSubServer:
    """Create a server on a free port."""
    text = f'listen: "127.0.0.1:-1"\n{text}'
    return PubSubServer(configure(text=text, path="f").options, reactor)


@pytest_twisted.inlineCallbacks
def api_request(one: PubSubServer, subject: str, request: Any) -> Any:
    """Send a request to the API in the global account, and return the answer."""
    client = one.security.access.internal_client("$G")
    answer = yield client.request(f"$JS.API.{subject}".encode(), json.dumps(request).encode(), 5)
    client.close()
    return json.loads(answer.payload)


class Reloaded:
    """A server whose configuration a test changes."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.server = PubSubServer(self._read(), reactor, read_options=self._read)

    def _read(self) -> Options:
        return configure(text=f'listen: "127.0.0.1:-1"\n{self.text}', path="f").options

    def reload(self, text: str) -> None:
        self.text = text
        self.server.reload()


async def closed(one: PubSubServer) -> None:
    """Wait until the streams that a reload has closed are on disk."""
    streams = one.part("jetstream")
    assert isinstance(streams, Streams)
    await streams.closed()
