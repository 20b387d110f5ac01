"""Reads the figures of the whole server once a second, while someone looks at them."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.monitor.api_load import admission_figures
from pubsub.monitor.combined import combined
from pubsub.monitor.varz import varz
from pubsub.state.traffic import slow_consumers

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Slices

__all__ = ["KEPT", "SAMPLE_SECONDS", "Sampler", "figures", "figures_of"]

#: Seconds between two samples.
SAMPLE_SECONDS = 1.0
#: The number of samples that a new viewer gets: five minutes.
KEPT = 300
#: How often the delay of the reactor is measured between two samples.
_CHECKS = 5


class Sampler:
    """Takes samples, and keeps the latest.

    :param slices: runs the work if there are several workers.
    :param added: called with each new sample.
    """

    _log = Logger()

    def __init__(
        self,
        state: IServerState,
        clock: IReactorTime,
        slices: Slices,
        added: Callable[[dict[str, Any]], object],
    ) -> None:
        self._state = state
        self._clock = clock
        self._slices = slices
        self._added = added
        self._next: IDelayedCall | None = None
        self._due = self._lag = 0.0
        self._checks = 0
        self.samples: deque[dict[str, Any]] = deque(maxlen=KEPT)

    def start(self) -> None:
        """Take samples from now on."""
        if self._next is None:
            self._lag, self._checks = 0.0, 0
            self._plan()
            self._take(0.0)

    def stop(self) -> None:
        """Take no more samples, and forget the old ones."""
        if self._next is not None:
            self._next.cancel()
            self._next = None
            self.samples.clear()

    def since(self, time: int) -> list[dict[str, Any]]:
        """Return the samples after a time in milliseconds since 1970."""
        return [sample for sample in self.samples if sample["time"] > time]

    def _plan(self) -> None:
        interval = SAMPLE_SECONDS / _CHECKS
        self._due = self._clock.seconds() + interval
        self._next = self._clock.callLater(interval, self._check)

    def _check(self) -> None:
        self._lag = max(self._lag, self._clock.seconds() - self._due)
        self._checks += 1
        self._plan()
        if self._checks == _CHECKS:
            lag, self._lag, self._checks = self._lag, 0.0, 0
            self._take(lag)

    def _take(self, lag: float) -> None:
        """Take a sample; that of several workers needs some time."""
        if self._state.workers is None:
            self._add(lag, figures(self._state))
            return
        pages = self._slices.run(combined(self._state, varz))
        pages.addCallback(lambda page: self._add(lag, figures_of(page)))
        pages.addErrback(lambda reason: self._log.failure("Error in the dashboard", reason))

    def _add(self, lag: float, sums: dict[str, Any]) -> None:
        if self._next is None:
            return
        state = self._state
        sample = {
            "time": round(state.now() * 1000),
            "uptime": round(state.now() - state.start),
            # in milliseconds: the longest delay of a timer since the previous sample
            "lag": round(lag * 1000, 2),
            **sums,
            **admission_figures(state),
        }
        self.samples.append(sample)
        self._added(sample)


#: The figures of a sample, with their names in ``/varz``. Counters begin with the server; the page
#: computes the rates. Traffic is that of clients: replication would multiply it.
_FIGURES = {
    **{f"{way}_{of}": f"{way}_client_{of}" for way in ("in", "out") for of in ("msgs", "bytes")},
    **{name: name for name in ("connections", "subscriptions", "slow_consumers", "cpu", "mem")},
}
#: ``/varz`` omits these while they are 0.
_PAUSES = ("publisher_pauses", "publisher_pause_seconds")


def figures_of(page: dict[str, Any]) -> dict[str, Any]:
    """The figures in ``/varz``."""
    pauses = {name: page.get(name, 0) for name in _PAUSES}
    refusals = {"queue_refusals": sum(page.get("queue_refusals", {}).values())}
    return {name: page[field] for name, field in _FIGURES.items()} | pauses | refusals


def figures(state: IServerState) -> dict[str, Any]:
    """The same as in ``/varz``, which has much more."""
    usage, traffic = state.usage(), state.router.counters()
    return {
        "in_msgs": traffic.in_msgs,
        "out_msgs": traffic.out_msgs,
        "in_bytes": traffic.in_bytes,
        "out_bytes": traffic.out_bytes,
        "connections": len(state.registry.open),
        "subscriptions": int(state.router.stats()["num_subscriptions"]),
        "slow_consumers": sum(slow_consumers(state).values()),
        "publisher_pauses": state.registry.totals.publisher_pauses,
        "publisher_pause_seconds": state.registry.totals.publisher_pause_seconds,
        "queue_refusals": state.registry.overloads.counts.total(),
        "cpu": usage.cpu,
        "mem": usage.rss,
    }
