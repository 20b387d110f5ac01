"""WebSocket as the transport of another protocol: exact bytes, limits, pauses and ends."""

from __future__ import annotations

import zlib
from dataclasses import replace
from typing import Any

import pytest
from twisted.internet.address import IPv4Address
from twisted.internet.error import ConnectionDone
from twisted.internet.interfaces import (
    IConsumer,
    IHandshakeListener,
    IPushProducer,
    ITransport,
)
from twisted.internet.protocol import Protocol, connectionDone
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport
from twisted.python.failure import Failure
from zope.interface.verify import verifyObject

from pubsub.errors import ClosedState
from pubsub.transport import websocket
from pubsub.transport.websocket import UpgradeFactory, UpgradeProtocol, WebSocketSettings
from pubsub.wire.upgrade import Upgrade, UpgradeRules
from tests.support.peer_frames import ACCEPTED, CLOSE, COMPRESSED, PING, REQUEST, frames, masked

BAD_REQUEST = b"HTTP/1.1 400 Bad Request\r\n"


class Client(Protocol):
    """The protocol above the frames: records its input."""

    transport: Any

    def __init__(self) -> None:
        self.received: list[bytes] = []
        self.closed_state: ClosedState | None = None
        self.errors: list[str] = []
        self.reason: Any = None
        self.output: list[str] = []

    def connectionMade(self) -> None:
        self.transport.registerProducer(self, True)
        self.transport.write(b"INFO {}\r\n")

    def dataReceived(self, data: bytes) -> None:
        self.received.append(data)

    def log(self, level: Any, text: str) -> None:
        self.errors.append(text)

    def close(self, state: ClosedState) -> None:
        self.closed_state = state
        if state is ClosedState.CLIENT_CLOSED:
            self.transport.loseConnection()
        else:
            self.transport.abortConnection()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self.reason = reason.value

    def pauseProducing(self) -> None:
        self.output.append("paused")

    def resumeProducing(self) -> None:
        self.output.append("resumed")


class Listener:
    """A factory, and one connection to it."""

    def __init__(self, **rules: Any) -> None:
        self.clock = Clock()
        self.client = Client()
        self.refusals: list[str] = []
        self.upgrades: list[Upgrade] = []
        self.max_frame = 1 << 20
        self.encrypted: list[Any] = []
        self.factory = UpgradeFactory(
            WebSocketSettings(
                UpgradeRules(**rules),
                self.clock,
                2.0,
                accept=self._accept,
                refused=self.refusals.append,
                max_frame=lambda client: self.max_frame,
                max_decompressed=lambda: 4 << 20,
                wall=lambda: 0.0,
            )
        )
        self.protocol, self.transport = self.connect()

    def _accept(self, upgrade: Upgrade, address: Any, connection: Any) -> Client:
        self.upgrades.append(upgrade)
        return self.client

    def connect(self) -> tuple[UpgradeProtocol, StringTransport]:
        transport = StringTransport(peerAddress=IPv4Address("TCP", "1.2.3.4", 5678))
        protocol = self.factory.buildProtocol(transport.getPeer())
        protocol.makeConnection(transport)
        return protocol, transport

    def send(self, data: bytes, size: int = 0) -> bytes:
        """Send bytes, in pieces of ``size``, and return the answer."""
        for start in range(0, len(data), size or len(data)):
            self.protocol.dataReceived(data[start : start + (size or len(data))])
        return self.answer()

    def answer(self) -> bytes:
        answer: bytes = self.transport.value()
        self.transport.clear()
        return answer


@pytest.fixture
def open_() -> Listener:
    """A connection after the handshake and INFO."""
    listener = Listener()
    listener.send(REQUEST)
    return listener


@pytest.mark.parametrize("size", [0, 1])
def test_request_is_followed_by_frames_in_both_directions(size: int) -> None:
    listener = Listener()
    assert listener.send(REQUEST, size) == ACCEPTED + b"\x82\x09INFO {}\r\n"
    assert listener.send(masked(b"PING\r\n") + masked(b"PONG\r\n"), size) == b""
    assert b"".join(listener.client.received) == b"PING\r\nPONG\r\n"
    assert len(listener.client.received) == (12 if size else 1), "each piece is passed on at once"


def test_objects_provide_their_interfaces(open_: Listener) -> None:
    verifyObject(IHandshakeListener, open_.protocol)
    for interface in (ITransport, IConsumer, IPushProducer):
        verifyObject(interface, open_.client.transport)
    assert open_.client.transport.getPeer().host == "1.2.3.4"
    assert open_.client.transport.getHost() == open_.transport.getHost()


def test_several_writes_can_be_one_frame(open_: Listener) -> None:
    open_.client.transport.writeSequence([b"a", b"b"])
    assert open_.answer() == b"\x82\x02ab"


# the request


def test_client_may_send_another_request_after_a_refused_one() -> None:
    listener = Listener()
    refused = REQUEST.replace(b"GET", b"PUT")
    assert listener.send(refused).startswith(b"HTTP/1.1 405 ")
    assert listener.refusals == [
        "1.2.3.4:5678 - websocket handshake error: request method must be GET"
    ]
    assert not listener.transport.disconnecting
    assert listener.send(REQUEST).startswith(ACCEPTED)


def test_requests_without_waiting_for_answers_are_not_read() -> None:
    """Thousands of them in one read would delay other clients."""
    listener = Listener()
    answer = listener.send(REQUEST.replace(b"GET", b"PUT") * 1000)
    assert answer.count(b"HTTP/1.1 405 ") == 1
    assert listener.transport.disconnecting


def test_other_protocols_are_answered_and_closed() -> None:
    listener = Listener()
    assert listener.send(b"CONNECT {}\r\n\r\n").startswith(BAD_REQUEST)
    assert listener.transport.disconnecting


def test_data_behind_the_request_is_refused() -> None:
    """The client does not know yet whether the server accepts it."""
    listener = Listener()
    assert listener.send(REQUEST + masked(b"PING\r\n")) == b""
    assert listener.transport.disconnecting
    assert not listener.upgrades


def test_silent_connection_is_dropped() -> None:
    listener = Listener()
    listener.clock.advance(1.9)
    assert not listener.transport.disconnecting
    listener.clock.advance(0.1)
    assert listener.transport.disconnected
    assert listener.answer() == b""


def test_tls_has_a_time_limit_of_its_own() -> None:
    listener = Listener()
    listener.factory.settings = replace(
        listener.factory.settings,
        start_tls=lambda *arguments: listener.encrypted.append(arguments),
        tls_timeout=10.0,
    )
    protocol, transport = listener.connect()
    _, silent = listener.connect()
    assert listener.encrypted[0] == (transport, protocol)
    listener.clock.advance(9)
    protocol.handshakeCompleted()
    listener.clock.advance(1.9)
    assert silent.disconnected
    assert not transport.disconnecting
    listener.clock.advance(0.1)
    assert transport.disconnected


def test_too_many_tls_handshakes_are_refused() -> None:
    listener = Listener()
    listener.factory.settings = replace(
        listener.factory.settings,
        start_tls=lambda *arguments: listener.encrypted.append(arguments),
        allow_handshake=lambda: False,
    )
    _, transport = listener.connect()
    assert transport.disconnected
    assert not listener.encrypted


def test_slow_request_is_answered_and_closed() -> None:
    listener = Listener()
    listener.send(REQUEST[:-1])
    listener.clock.advance(2)
    assert listener.answer().startswith(BAD_REQUEST)
    assert listener.transport.disconnecting


def test_time_limit_ends_with_the_request(open_: Listener) -> None:
    open_.clock.advance(3600)
    assert not open_.transport.disconnecting
    assert not open_.clock.getDelayedCalls()


def test_oldest_of_too_many_waiting_connections_is_dropped(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(websocket, "MAX_REQUESTS", 2)
    listener = Listener()
    _, second = listener.connect()
    _, third = listener.connect()
    assert [each.disconnected for each in (listener.transport, second, third)] == [
        True, False, False,
    ]  # fmt: skip
    listener.factory.close()
    assert second.disconnected
    assert third.disconnected


# input


def test_input_waits_while_the_client_is_paused(open_: Listener) -> None:
    open_.client.transport.pauseProducing()
    assert open_.transport.producerState == "paused"
    open_.send(masked(b"a"))
    assert open_.client.received == []
    open_.client.transport.resumeProducing()
    open_.clock.advance(0)
    assert open_.client.received == [b"a"]
    assert open_.transport.producerState == "producing"


def test_client_that_is_paused_again_receives_nothing(open_: Listener) -> None:
    transport = open_.client.transport
    transport.pauseProducing()
    open_.send(masked(b"a"))
    transport.resumeProducing()
    transport.pauseProducing()
    open_.clock.advance(0)
    assert open_.client.received == []
    assert open_.transport.producerState == "paused"


class Ticking(Clock):
    """A clock on which each look takes half a millisecond."""

    def seconds(self) -> float:
        self.rightNow += 0.0005
        return float(self.rightNow)


def zeros(size: int) -> bytes:
    packer = zlib.compressobj(wbits=-15)
    packed = packer.compress(bytes(size)) + packer.flush(zlib.Z_SYNC_FLUSH)
    return masked(packed[:-4], COMPRESSED)


@pytest.mark.parametrize(
    "data", [zeros(1 << 20) * 60, masked(b"a") * 9000], ids=["zeros", "small frames"]
)
def test_other_clients_are_served_between_the_frames_of_a_read(data: bytes) -> None:
    """A megabyte of zeros is a kilobyte on the wire."""
    listener = Listener(compression=True)
    listener.clock = clock = Ticking()
    listener.factory.settings = replace(listener.factory.settings, clock=clock)
    offer = b"Sec-WebSocket-Extensions: permessage-deflate\r\n\r\n"
    listener.send(REQUEST[:-2] + offer)
    listener.send(data[: 64 * 1024])
    turns = 0
    while clock.getDelayedCalls():
        assert listener.transport.producerState == "paused"
        (call,) = clock.getDelayedCalls()
        clock.calls.remove(call)
        before = clock.rightNow
        call.func()
        assert clock.rightNow - before < 0.01
        turns += 1
    assert turns >= 5
    assert listener.transport.producerState == "producing"
    expected = 60 << 20 if data[0] == COMPRESSED else 9000
    assert sum(map(len, listener.client.received)) == expected
    assert max(map(len, listener.client.received)) <= 64 * 1024


def test_frame_limit_applies_to_the_next_frame(open_: Listener) -> None:
    open_.max_frame = 10
    (answer,) = frames(open_.send(masked(b"a" * 11)))
    assert (answer.first, answer.payload[:2]) == (CLOSE, (1009).to_bytes(2, "big"))
    assert open_.client.closed_state is ClosedState.READ_ERROR


# output


def test_pause_of_the_socket_reaches_the_client(open_: Listener) -> None:
    open_.transport.producer.pauseProducing()
    open_.transport.producer.resumeProducing()
    assert open_.client.output == ["paused", "resumed"]


def test_answers_to_pings_do_not_accumulate_while_the_peer_reads_nothing(open_: Listener) -> None:
    open_.transport.producer.pauseProducing()
    for number in range(100):
        assert open_.send(masked(b"%d" % number, PING)) == b""
    open_.transport.producer.resumeProducing()
    assert open_.answer() == b"\x8a\x0299"


def test_producer_of_a_full_socket_begins_paused(open_: Listener) -> None:
    open_.transport.producer.pauseProducing()
    open_.client.transport.unregisterProducer()
    open_.client.transport.registerProducer(open_.client, True)
    assert open_.client.output == ["paused", "paused"]


# ends


def test_close_frame_of_the_peer_is_answered_and_ends_the_client(open_: Listener) -> None:
    assert open_.send(masked(b"\x03\xe8", CLOSE)) == b"\x88\x02\x03\xe8"
    assert open_.client.closed_state is ClosedState.CLIENT_CLOSED
    assert open_.transport.disconnecting


def test_input_before_the_close_frame_reaches_a_paused_client(open_: Listener) -> None:
    open_.client.transport.pauseProducing()
    open_.send(masked(b"a") + masked(b"", CLOSE))
    assert open_.client.closed_state is None
    open_.client.transport.resumeProducing()
    open_.clock.advance(0)
    assert open_.client.received == [b"a"]
    assert open_.client.closed_state is ClosedState.CLIENT_CLOSED
    assert open_.send(masked(b"b")) == b"\x88\x00"
    assert open_.client.received == [b"a"]


def test_server_sends_the_reason_for_closing(open_: Listener) -> None:
    open_.client.closed_state = ClosedState.STALE_CONNECTION
    open_.client.transport.loseConnection()
    open_.client.transport.loseConnection()
    assert open_.answer() == b"\x88\x12\x03\xe9Stale Connection"
    assert open_.transport.disconnecting
    open_.client.transport.write(b"late")
    assert open_.answer() == b""


def test_peer_receives_the_reason_for_its_own_error(open_: Listener) -> None:
    (answer,) = frames(open_.send(b"\x82\x01a"))
    assert answer == (CLOSE, b"\x03\xeaincorrect masking")
    assert open_.client.errors == ["read error: incorrect masking"]
    assert open_.client.closed_state is ClosedState.READ_ERROR
    assert not open_.transport.disconnected
    open_.clock.advance(2)
    assert open_.transport.disconnected


def test_aborted_connection_sends_nothing(open_: Listener) -> None:
    open_.client.transport.abortConnection()
    assert open_.transport.disconnected
    assert open_.answer() == b""


def test_lost_connection_is_reported_and_leaves_no_timer(open_: Listener) -> None:
    open_.send(b"\x82\x01a")
    open_.protocol.connectionLost(Failure(ConnectionDone()))
    assert isinstance(open_.client.reason, ConnectionDone)
    assert not open_.clock.getDelayedCalls()


def test_connection_lost_before_the_request_leaves_no_timer() -> None:
    listener = Listener()
    listener.protocol.connectionLost(Failure(ConnectionDone()))
    assert not listener.clock.getDelayedCalls()
    assert listener.client.reason is None
