"""The time for TLS handshakes in one turn of the reactor."""

from __future__ import annotations

from typing import Any

import pytest
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport

from pubsub.transport.handshake_pace import HandshakePace


class Transport(StringTransport):
    """Records what happens to it."""

    def __init__(self) -> None:
        super().__init__()
        self.connected = True
        self.aborted = False

    def abortConnection(self) -> None:
        self.aborted = True


class Handshakes:
    """Receives messages; each takes longer than the server spends on handshakes in one turn."""

    def __init__(self) -> None:
        self.clock = Clock()
        self.pace = HandshakePace(self.clock)
        self.received: list[bytes] = []

    def receive(self, data: bytes) -> None:
        self.received.append(data)
        self.clock.rightNow += 0.01

    def begin(self, data: bytes) -> Transport:
        transport = Transport()
        self.pace.receive(transport, self.receive, data)
        return transport

    def next_turn(self) -> None:
        self.clock.advance(0)


@pytest.fixture
def handshakes() -> Handshakes:
    return Handshakes()


def test_first_message_is_processed_at_once(handshakes: Handshakes) -> None:
    transport = handshakes.begin(b"a")
    assert handshakes.received == [b"a"]
    assert transport.producerState == "producing"


def test_further_messages_are_processed_in_later_turns(handshakes: Handshakes) -> None:
    transports = [handshakes.begin(data) for data in (b"a", b"b", b"c", b"d")]
    assert handshakes.received == [b"a"]
    assert [each.producerState for each in transports] == ["producing", *["paused"] * 3]
    seen = []
    while len(handshakes.received) < 4:
        handshakes.next_turn()
        seen.append(len(handshakes.received))
    # one in each turn
    assert seen == sorted(set(seen))
    assert handshakes.received == [b"a", b"b", b"c", b"d"]
    assert {each.producerState for each in transports} == {"producing"}


def test_message_of_a_lost_connection_is_ignored(handshakes: Handshakes) -> None:
    handshakes.begin(b"a")
    handshakes.begin(b"b").connected = False
    handshakes.begin(b"c")
    for _ in range(3):
        handshakes.next_turn()
    assert handshakes.received == [b"a", b"c"]


def test_error_closes_only_its_connection(handshakes: Handshakes, logged_failures: Any) -> None:
    def fail(data: bytes) -> None:
        raise RuntimeError("planted")

    handshakes.begin(b"a")
    failing = Transport()
    handshakes.pace.receive(failing, fail, b"b")
    last = handshakes.begin(b"c")
    handshakes.next_turn()
    assert failing.aborted
    assert len(logged_failures.flush(RuntimeError)) == 1
    assert not last.aborted
    assert handshakes.received == [b"a", b"c"]


class Turns(Clock):
    """Runs only the calls that were planned before a turn, as a reactor does."""

    def turn(self, other_work):
        self.rightNow += other_work
        calls, self.calls = self.calls, []
        for call in calls:
            call.func()


@pytest.mark.parametrize(
    ("ports", "other_work", "milliseconds"),
    [(1, 0, 2), (1, 0.0021, 9), (1, 0.1, 19), (3, 0, 6), (3, 0.1, 23)],
)
def test_time_grows_with_the_other_work_up_to_a_limit(ports, other_work, milliseconds):
    clock, received = Turns(), []

    def receive(data):
        received.append(data)
        clock.rightNow += 0.00099

    for _ in range(ports):
        pace = HandshakePace(clock)
        for _ in range(100):
            pace.receive(Transport(), receive, b"")
    for _ in range(3):
        received.clear()
        clock.turn(other_work)
    assert len(received) == milliseconds


def test_port_that_has_finished_does_not_lengthen_the_time_of_the_next():
    clock, received = Turns(), []

    def receive(data):
        received.append(data)
        clock.rightNow += 0.00099

    for count in (17, 100):
        pace = HandshakePace(clock)
        for _ in range(count):
            pace.receive(Transport(), receive, b"")
    received.clear()
    clock.turn(0.1)
    assert len(received) == 15 + 2
