"""A port that gets more connections than the server can finish."""

from __future__ import annotations

import select
import socket
import sys
from collections.abc import Iterator
from typing import Any

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.protocol import Factory, Protocol, connectionDone
from twisted.logger import Logger, formatEvent

from pubsub.client.authentication import authenticate
from pubsub.interfaces import ANONYMOUS
from pubsub.transport.admission import (
    ANSWERS,
    AT_ONCE,
    DEAD,
    HANDSHAKES,
    IN_CROWD,
    LONGEST_WAIT,
    SESSION_PLACES,
    STANDING,
    free_place,
    is_overtaken,
    take_place,
    time_lost,
)
from pubsub.transport.handshake_pace import HandshakePace
from pubsub.transport.tcp import listen_tcp
from tests.support.patience import PATIENCE
from tests.transport.accepting import Reactor

TICK = 0.01


class Site(Factory):
    """A real port on a clock, and the peers that have connected to it."""

    noisy = False

    def __init__(self) -> None:
        self.clock = Reactor()
        self.port: Any = listen_tcp(self.clock, 0, self, "127.0.0.1")
        self.totals = self.port.admission.totals
        self.lines: list[str] = []
        self.port.admission._log = Logger(observer=lambda e: self.lines.append(formatEvent(e)))
        self.peers: list[socket.socket] = []
        self.begun: list[Any] = []
        self.on_begin = lambda transport: None

    def buildProtocol(self, addr: Any) -> Protocol:
        made = Protocol()
        made.connectionMade = lambda: (self.begun.append(made), self.on_begin(made.transport))
        return made

    def connect(self, count: int = 1) -> list[socket.socket]:
        address = "127.0.0.1", self.port.getHost().port
        self.peers += [socket.create_connection(address, PATIENCE) for _ in range(count)]
        while self.port.sessionno < len(self.peers):
            self.port.doRead()
        return self.peers[-count:]

    def order(self) -> list[int]:
        return [each.transport.sessionno for each in self.begun]

    def fill(self) -> list[Any]:
        """Take all places for handshakes."""
        self.connect(HANDSHAKES)
        transports = [each.transport for each in self.begun]
        for transport in transports:
            take_place(transport, is_handshake=True)
        return transports


@pytest.fixture
def site(many_descriptors: None) -> Iterator[Site]:
    site = Site()
    yield site
    site.port.connectionLost(connectionDone)
    assert (site.totals.waiting, site.clock.getDelayedCalls()) == (0, [])
    for each in site.begun:
        each.transport.connectionLost(connectionDone)
    for peer in site.peers:
        peer.close()


def test_silent_peers_take_no_places_and_begin_in_their_order(site: Site) -> None:
    site.connect(3 * AT_ONCE)
    assert len(site.begun) < 3 * AT_ONCE
    site.clock.advance(0)
    assert (site.order(), site.lines) == ([*range(3 * AT_ONCE)], [])


@pytest.mark.parametrize(("waited", "order"), [(TICK, [0, 1, 2]), (2 * STANDING, [2, 1, 0])])
def test_the_newest_go_first_only_if_the_queue_stands(site: Site, waited: float, order) -> None:
    places = site.fill()
    site.connect(3)
    site.clock.advance(waited)
    assert (len(site.begun), site.totals.waiting) == (HANDSHAKES, 3)
    free_place(places[0])
    site.clock.advance(TICK)
    assert [number - HANDSHAKES for number in site.order()[HANDSHAKES:]] == order
    assert len(site.lines) == (waited > STANDING)
    first, *_, last = (each.transport for each in site.begun[HANDSHAKES:])
    assert is_overtaken(last, by=first) == (waited > STANDING)
    assert not is_overtaken(first, by=last)


@pytest.mark.parametrize(
    ("needless", "needed"),
    [
        (b"", b"PUB a 0\r\n\r\n"),
        (b"\x16\3\1", b"P"),
        (b"\x10\2ab", b"\x10\2ab\x30\0"),
        (b"\x10\x80\1" + bytes(128), b"\x10\x80\1" + bytes(129)),
    ],
)
def test_peers_that_have_gone_cost_nothing_unless_they_have_sent_work(
    site: Site, needless: bytes, needed: bytes
) -> None:
    if needless and not hasattr(select, "POLLRDHUP"):
        pytest.skip("needs Linux")
    places = site.fill()
    gone, brief, _patient = site.connect(3)
    gone.sendall(needless)
    brief.sendall(needed)
    for peer in (gone, brief):
        peer.close()
    for waiting in [*site.port.admission._waiting][:2]:
        poller = select.poll()
        poller.register(waiting.handle, getattr(select, "POLLRDHUP", select.POLLIN))
        assert poller.poll(1000 * PATIENCE)
    site.clock.advance(2 * STANDING)
    free_place(places[0])
    site.clock.advance(TICK)
    assert (site.order()[HANDSHAKES:], site.totals.shed) == ([HANDSHAKES + 2, HANDSHAKES + 1], 1)


def test_nobody_waits_for_ever(site: Site) -> None:
    site.fill()
    [peer] = site.connect()
    site.clock.advance(LONGEST_WAIT + TICK)
    assert (peer.recv(1), site.totals.shed, site.totals.waiting) == (b"", 1, 0)
    [peer] = site.connect()
    site.port.admission.close()
    assert peer.recv(1) == b""


class Login:
    """A connection whose authenticator answers later."""

    AUTHENTICATING, closed_state = 1, None

    def __init__(self, transport: Any) -> None:
        self.transport, self.answer = transport, Deferred()
        authenticate(self, lambda identity, fault: None)

    def call_authenticator(self) -> Deferred:
        return self.answer

    def authenticator(self) -> None:
        pass

    def pause_input(self, reason: int) -> None:
        pass

    resume_input = pause_input


def test_a_slow_authenticator_sets_the_pace_but_a_dead_one_keeps_nobody_out(site: Site) -> None:
    logins: list[Login] = []
    site.on_begin = lambda transport: logins.append(Login(transport))
    site.connect(ANSWERS + 10)
    site.clock.advance(TICK)
    assert len(logins) == ANSWERS
    for number in range(3):
        site.clock.advance(DEAD / 2)
        logins[number].answer.callback(ANONYMOUS)
        site.clock.advance(TICK)
        assert len(logins) == ANSWERS + number + 1
    site.clock.advance(DEAD)
    assert len(logins) == ANSWERS + 10


@pytest.mark.parametrize("other", ["login", "session", "timeouts"])
def test_hung_logins_keep_nobody_out_whatever_happens_to_others(site: Site, other: str) -> None:
    site.connect(ANSWERS + 1)
    site.clock.advance(0)
    healthy, *hung = (each.transport for each in site.begun)
    for transport in hung:
        take_place(transport)
    site.connect()
    assert site.totals.waiting == 1
    for _ in range(3):
        site.clock.advance(DEAD + TICK)
        if other == "timeouts":
            for step in (free_place, take_place):
                for transport in hung:
                    step(transport)
        else:
            take_place(healthy, places=SESSION_PLACES if other == "session" else 1)
            free_place(healthy, is_let_in=True)
        site.connect()
        assert site.totals.waiting == 0


def test_a_session_store_that_has_stalled_gets_no_more_requests(site: Site) -> None:
    site.on_begin = lambda transport: take_place(transport, places=SESSION_PLACES)
    site.connect(ANSWERS)
    site.clock.pump([DEAD] * 3)
    assert len(site.begun) == ANSWERS // SESSION_PLACES


def test_an_authenticator_that_is_far_but_fast_gets_more_places(site: Site) -> None:
    site.connect(ANSWERS + 1)
    site.clock.advance(0)
    transports = [each.transport for each in site.begun]
    for _ in range(2):
        for transport in transports:
            take_place(transport)
            free_place(transport, is_let_in=True)
    for transport in transports:
        take_place(transport)
    site.connect()
    assert site.totals.waiting == 0


def test_few_begin_before_the_last_ones_have_shown_their_handshakes(site: Site) -> None:
    for transport in site.fill():
        free_place(transport)
    site.peers += [socket.create_connection(site.peers[0].getpeername()) for _ in range(AT_ONCE)]
    site.port.doRead()
    assert len(site.begun) == HANDSHAKES + IN_CROWD


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells that a waiting peer has gone")
def test_handshakes_that_have_begun_go_first_and_are_not_charged_for_waiting(site: Site) -> None:
    peers, pace, done = site.connect(4), HandshakePace(site.clock), []
    busy, gone, new, begun = (each.transport for each in site.begun)

    def receive(data: bytes) -> None:
        done.append(data)
        site.clock.rightNow += 1

    peers[1].close()
    assert select.select([gone], [], [], PATIENCE)[0]
    for transport, name in ((busy, b"busy"), (gone, b"gone"), (new, b"new"), (begun, b"begun")):
        pace.receive(transport, receive, name, transport is begun)
    site.clock.rightNow += 5
    assert (time_lost(busy), time_lost(new)) == (0, 5)
    site.clock.advance(0)
    assert done == [b"busy", b"begun", b"new"]
    assert (time_lost(new), time_lost(new), time_lost(begun)) == (1, 0, 5)
    assert not gone.connected
