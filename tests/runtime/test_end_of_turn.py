"""Calls after the events of a turn."""

from __future__ import annotations

import socket
import sys
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from twisted.internet.task import Clock

from pubsub.runtime.end_of_turn import EndOfTurnCall
from pubsub.transport.reactor import batching_reactor, python_reactor
from tests.support.needs.router import native_backend


class Event:
    """A descriptor that is readable once."""

    has_log_prefix = False

    def __init__(self, reactor: Any, act: Callable[[], object]) -> None:
        self._reactor, self._act = reactor, act
        self._socket, other = socket.socketpair()
        self.fileno = self._socket.fileno
        self._other = other
        other.send(b"x")
        reactor.addReader(self)

    def doRead(self) -> None:
        self._reactor.removeReader(self)
        self._socket.close()
        self._other.close()
        self._act()


@pytest.fixture(params=[python_reactor, batching_reactor])
def reactor(request: pytest.FixtureRequest) -> Iterator[Any]:
    if sys.platform != "linux":
        pytest.skip("only Linux has epoll")
    if request.param is batching_reactor:
        native_backend()
    made = request.param()()
    yield made
    made.waker.connectionLost(None)
    made._poller.close()


def test_all_events_of_a_turn_share_one_call_without_a_timer(reactor: Any) -> None:
    order: list[str] = []
    call = EndOfTurnCall(reactor, lambda: order.append("call"))

    def plan() -> None:
        order.append("event")
        call.plan()
        assert not reactor.getDelayedCalls()

    for _ in range(2):
        Event(reactor, plan)
        Event(reactor, plan)
        reactor.doPoll(0)
    assert order == ["event", "event", "call"] * 2


def test_call_that_plans_itself_lets_the_reactor_go_on(reactor: Any) -> None:
    calls: list[None] = []

    def again() -> None:
        calls.append(None)
        call.plan()

    call = EndOfTurnCall(reactor, again)
    Event(reactor, call.plan)
    reactor.doPoll(0)
    assert (len(calls), len(reactor.getDelayedCalls())) == (1, 1)


def test_call_that_another_one_plans_needs_no_timer(reactor: Any) -> None:
    order: list[str] = []
    second = EndOfTurnCall(reactor, lambda: order.append("second"))
    Event(reactor, EndOfTurnCall(reactor, second.plan).plan)
    reactor.doPoll(0)
    assert (order, reactor.getDelayedCalls()) == (["second"], [])


@pytest.mark.parametrize("cause", ["new timer", "earlier timer", "thread", "stop"])
def test_running_reactor_notices_what_an_event_has_asked_for(reactor: Any, cause: str) -> None:
    """The compiled one stays out of Twisted's main loop as long as it can."""
    late = reactor.callLater(3600, reactor.crash)
    causes = {
        "new timer": lambda: reactor.callLater(0, reactor.crash),
        "earlier timer": lambda: late.reset(0.001),
        "thread": lambda: reactor.callFromThread(reactor.crash),
        "stop": reactor.stop,
    }
    Event(reactor, lambda: Event(reactor, causes[cause]))
    reactor.run(installSignalHandlers=False)
    assert late.active() == (cause != "earlier timer")


def test_failed_call_does_not_prevent_the_others(reactor: Any, logged_failures: Any) -> None:
    order: list[str] = []
    failing = EndOfTurnCall(reactor, lambda: 1 / 0)
    cancelled = EndOfTurnCall(reactor, lambda: order.append("cancelled"))
    last = EndOfTurnCall(reactor, lambda: order.append("last"))
    Event(reactor, lambda: [act() for act in (failing.plan, cancelled.plan, last.plan)])
    Event(reactor, lambda: [act() for act in (cancelled.plan, cancelled.cancel)])
    reactor.doPoll(0)
    assert order == ["last"]
    assert logged_failures.flush(ZeroDivisionError)


def test_other_reactors_use_a_timer() -> None:
    clock = Clock()
    calls: list[None] = []
    call = EndOfTurnCall(clock, lambda: calls.append(None))
    call.plan()
    call.plan()
    assert not calls
    clock.advance(0)
    call.plan()
    call.cancel()
    assert (len(calls), clock.getDelayedCalls()) == (1, [])
