"""Measures the CPU time that a router backend needs for a scenario."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any

from twisted.plugin import getPlugins
from zope.interface import implementer

from bench.micro.scenarios import Scenario, cut
from pubsub.interfaces import (
    GLOBAL_ACCOUNT,
    ILinkHandler,
    IRouterBackend,
    LinkOptions,
    PeerKind,
    RouterSettings,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from pubsub.errors import ClientFault
    from pubsub.interfaces import ILink, IRouter

__all__ = ["Bench", "QuietHandler", "backend_named", "measure"]

#: Minimum seconds of a measurement; shorter ones depend on the clock and on other programs.
_SPAN = 0.1

_OPTIONS = LinkOptions(verbose=False, pedantic=False, headers=True, no_responders=True)


@implementer(ILinkHandler)
class QuietHandler:
    """A peer that counts received bytes, and raises an error for every fault, since the input is
    valid."""

    def __init__(self) -> None:
        self.received = 0

    def transmit(self, data: bytes) -> None:
        """Count output."""
        self.received += len(data)

    def fault(self, fault: ClientFault) -> None:
        """Raise an error, since all input is valid."""
        raise AssertionError(f"the router complains: {fault!r}")

    def request_info(self, detailed: bool) -> bytes:
        """Return nothing: there are no imports of services."""
        return b""

    def stall(self, seconds: float) -> None:
        """Raise an error, since there are no slow subscribers."""
        raise AssertionError("the router holds the publisher back")

    def throttle(self, on: bool) -> None:
        """Raise an error, since no work is left for later turns."""
        raise AssertionError("the router has no time for the publisher")

    def peer_name(self) -> str:
        """Return no name: no message is traced."""
        return ""

    def trace_message(self, trace: object, headers: bytes) -> bytes:
        """Keep the headers."""
        return headers

    def operation_before_connect(self) -> bool:
        """Accept operations without CONNECT."""
        return True

    def _ignore(self, *arguments: Any) -> None:
        """Do nothing."""

    connect_received = info_received = error_received = _ignore
    first_ping_received = pong_received = traced = _ignore
    message_received = batch_received = _ignore
    interest_received = interest_missing = _ignore


def backend_named(name: str) -> IRouterBackend:
    """Return the router backend plugin with this name.

    :raises ValueError: there is no such backend, or it cannot be used here.
    """
    found = {backend.name: backend for backend in getPlugins(IRouterBackend)}
    if name not in found:
        raise ValueError(f"no router backend {name!r}; there are {', '.join(sorted(found))}")
    backend: IRouterBackend = found[name]
    reason = backend.unavailable()
    if reason:
        raise ValueError(reason)
    return backend


class Bench:
    """A router with one publisher and the subscribers of a scenario."""

    def __init__(self, backend: IRouterBackend, scenario: Scenario) -> None:
        self.scenario = scenario
        self.router: IRouter = backend.create(RouterSettings(seed=1))
        self.handlers: list[QuietHandler] = []
        self._links: list[ILink] = []
        self._chunks = cut(scenario.stream)
        for lines in scenario.subscribers:
            self._attach().feed(lines)
        # without subscribers, there is only the publisher's link
        self._publisher = self._attach()
        self.router.flush()

    def _attach(self) -> ILink:
        handler = QuietHandler()
        self.handlers.append(handler)
        link = self.router.attach(handler, PeerKind.CLIENT, len(self.handlers), GLOBAL_ACCOUNT)
        link.options = _OPTIONS
        self._links.append(link)
        return link

    def feed_once(self) -> None:
        """Process the whole stream, with a flush after each piece, as after each read of a
        socket."""
        feed, flush = self._publisher.feed, self.router.flush
        for chunk in self._chunks:
            feed(chunk)
            flush()

    def check(self, times: int) -> None:
        """Check that each message was delivered exactly once, after the stream was processed
        ``times`` times.

        :raises AssertionError: if not.
        """
        delivered = sum(link.counters().out_msgs for link in self._links)
        wanted = times * self.scenario.deliveries
        if delivered != wanted:
            raise AssertionError(f"{self.scenario.name}: {delivered} deliveries, not {wanted}")


def measure(backend: IRouterBackend, scenario: Scenario, seconds: float) -> Sequence[float]:
    """Return CPU nanoseconds per operation, measured for each span of about a tenth of a second.

    :raises AssertionError: a message was lost, duplicated or refused.
    """
    bench = Bench(backend, scenario)
    bench.feed_once()
    spans: list[float] = []
    fed, end = 1, time.monotonic() + seconds
    while not spans or time.monotonic() < end:
        start, passes = time.process_time(), 0
        while (spent := time.process_time() - start) < _SPAN:
            bench.feed_once()
            passes += 1
        fed += passes
        spans.append(spent * 1e9 / (passes * scenario.operations))
    bench.check(fed)
    return spans
