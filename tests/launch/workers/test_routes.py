"""The routes between workers."""

from __future__ import annotations

import os
from typing import Any

import pytest_twisted

from pubsub.connection.backpressure import FULL
from pubsub.errors import ClosedState
from tests.launch.workers.pair import Pair
from tests.support.patience import until


def routes_of(pair: Pair, index: int) -> Any:
    """Return the routes of a worker."""
    links: Any = pair.servers[index].part("links")
    return links.routes


@pytest_twisted.inlineCallbacks
def test_synchronized_worker_knows_all_interest() -> Any:
    pair = Pair()
    yield pair.open()
    one, other = pair.servers
    routes = routes_of(pair, 0)
    one.security.access.internal_client("$G").subscribe(b"news", lambda message: None)
    assert not other.router.matching("$G", b"news")
    yield routes.synchronize()
    assert other.router.matching("$G", b"news")
    yield pair.close()


@pytest_twisted.inlineCallbacks
def test_a_short_backlog_between_workers_counts_as_full() -> Any:
    """A slow client's signal comes so late that a long one would overflow its output."""
    pair = Pair("max_pending: 16MB")
    yield pair.open()
    (route,) = routes_of(pair, 0).members.routes()
    assert route.context.overloads is pair.servers[0].registry.overloads
    route.link.pause_output()
    for is_full in False, True:
        route.link.write(b"PONG\r\n" * 100_000)
        assert (route.output().fill() > FULL) == is_full
    route.close(ClosedState.SLOW_CONSUMER_PENDING_BYTES)
    yield pair.close()


@pytest_twisted.inlineCallbacks
def test_lost_route_removes_the_interest_of_the_other_worker() -> Any:
    """Nothing waits for a worker that has ended."""
    pair = Pair()
    yield pair.open()
    one, other = pair.servers
    one.security.access.internal_client("$G").subscribe(b"news", lambda message: None)
    yield routes_of(pair, 0).synchronize()
    waiting = routes_of(pair, 1).synchronize()
    yield one.close()
    yield waiting
    yield until(lambda: not other.router.matching("$G", b"news"))
    yield pair.close()


@pytest_twisted.inlineCallbacks
def test_supervisor_replaces_a_route_that_was_too_slow() -> Any:
    pair = Pair()
    yield pair.open()
    routes = routes_of(pair, 0)
    (route,) = routes.members.routes()
    route.close(ClosedState.SLOW_CONSUMER_PENDING_BYTES)
    yield until(lambda: not routes.members.alive)
    messages = []
    while {"do": "reconnect", "pid": os.getpid()} not in messages:
        messages.append(pair.channels[0].receive()[0])
    pair.connect()
    yield until(lambda: routes.members.remotes)
    yield pair.close()


@pytest_twisted.inlineCallbacks
def test_nothing_waits_for_a_worker_that_has_ended() -> Any:
    """Its messages were counted, but no worker is left that could confirm them."""
    pair = Pair()
    yield pair.open()
    one, other = pair.servers
    one.security.access.internal_client("$G").subscribe(b"news", lambda message: None)
    yield routes_of(pair, 0).synchronize()
    other.security.access.internal_client("$G").publish(b"news", b"")
    routes = routes_of(pair, 1)
    (route,) = routes.members.routes()
    route.close(ClosedState.CLIENT_CLOSED)
    called: list[str] = []
    assert other.context.synchronize(lambda: called.append("later"))
    assert called == []
    yield pair.close()
