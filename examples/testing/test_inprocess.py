"""Tests of a Twisted application, with the server on the same reactor.

Run it with ``pytest``; pytest-twisted has to be installed.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import Any

import pytest_twisted
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.endpoints import TCP4ClientEndpoint, connectProtocol
from twisted.protocols.basic import LineReceiver

from pubsub.testing.inprocess import InProcessServer

#: seconds; without a limit, a test would wait for ever if a message does not arrive
TIMEOUT = 10


class Listener(LineReceiver):
    """The application under test: it waits for one message on a subject."""

    def __init__(self, subject: bytes) -> None:
        self.subject = subject
        self.received: Deferred[bytes] = Deferred()
        self.subscribed: Deferred[None] = Deferred()

    def connectionMade(self) -> None:
        self.sendLine(b'CONNECT {"verbose":false}')
        self.sendLine(b"SUB %b 1" % self.subject)
        self.sendLine(b"PING")

    def lineReceived(self, line: bytes) -> None:
        if line == b"PONG":
            self.subscribed.callback(None)
        elif line.startswith(b"MSG "):
            self.setRawMode()

    def rawDataReceived(self, data: bytes) -> None:
        self.received.callback(data.removesuffix(b"\r\n"))


@pytest_twisted.inlineCallbacks
def test_listener_receives_a_message(
    pubsub_inprocess: InProcessServer,
) -> Generator[Any, Any]:
    endpoint = TCP4ClientEndpoint(reactor, pubsub_inprocess.host, pubsub_inprocess.port)
    listener = yield connectProtocol(endpoint, Listener(b"greet.*")).addTimeout(TIMEOUT, reactor)
    yield listener.subscribed.addTimeout(TIMEOUT, reactor)

    # the server is an object in this process: publish without a connection
    router = pubsub_inprocess.server.router
    router.publish("$G", b"greet.joe", b"", b"", b"hello")
    router.flush()

    assert (yield listener.received.addTimeout(TIMEOUT, reactor)) == b"hello"
