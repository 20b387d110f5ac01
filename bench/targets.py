"""The performance targets of this server, in one table."""

from __future__ import annotations

from dataclasses import dataclass

__all__ = ["TARGETS", "Target", "target_for"]


@dataclass(frozen=True)
class Target:
    """A limit for the ratio of this server to a peer, for its own value if ``absolute``, or for the
    ratio of its own value to that of another row, ``versus``."""

    row: str
    metric: str
    bound: float
    at_least: bool
    absolute: bool = False
    backend: str = "native"
    versus: str = ""

    def met(self, value: float) -> bool:
        """Whether a median ``value`` meets the target."""
        return value >= self.bound if self.at_least else value <= self.bound


def _at_least(row: str, metric: str, bound: float) -> Target:
    return Target(row, metric, bound, at_least=True)


def _at_most(row: str, metric: str, bound: float) -> Target:
    return Target(row, metric, bound, at_least=False)


def _as_good_as(row: str, versus: str, bound: float) -> Target:
    return Target(row, "rate", bound, at_least=True, absolute=True, versus=versus)


TARGETS = (
    _at_least("publish-128", "rate", 2.0),
    _at_least("flow-1-1-128", "rate", 2.5),
    _at_least("flow-1-4-128", "rate", 2.5),
    _at_least("flow-4-4-128", "rate", 2.5),
    _at_least("flow-1-1-4096", "rate", 1.5),
    _at_most("flow-1-1-128", "cpu", 0.25),
    _at_most("flow-1-4-128", "cpu", 0.25),
    _at_most("flow-4-4-128", "cpu", 0.25),
    _at_least("requests-16", "rate", 1.3),
    _at_most("requests-1", "p50", 1.1),
    _at_most("idle", "bytes_each", 0.5),
    _at_least("reconnect-1", "rate", 1.2),
    _at_least("reconnect-64", "rate", 1.2),
    _at_least("reconnect-tls", "rate", 1.0),
    _at_least("reconnect-tls-rsa", "rate", 1.0),
    _at_least("subscriptions", "rate", 1.0),
    _at_most("subscriptions", "bytes_each", 0.5),
    _at_least("websocket-1-1", "rate", 1.0),
    _at_least("routed-1-1", "rate", 2.0),
    _at_most("routed-1-1", "cpu", 0.34),
    _at_most("routed-requests-1", "p50", 1.2),
    _as_good_as("permitted-128", "publish-128", 0.85),
    _as_good_as("imported-1-1", "flow-1-1-128", 0.5),
    _at_least("store-4096", "rate", 3.0),
    _at_most("store-4096", "cpu", 0.25),
    _at_least("store-1024", "rate", 2.0),
    _at_least("store-64-single", "rate", 0.9),
    _at_least("store-full", "rate", 3.0),
    _at_least("store-bucket", "rate", 2.0),
    _at_least("consume-in-order", "rate", 3.0),
    _at_least("consume-acked", "rate", 2.0),
    _at_most("consume-acked", "cpu", 0.5),
    _at_least("consume-queue", "rate", 2.0),
    Target("idle", "bytes_each", 10 * 1024, at_least=False, absolute=True),
    Target("idle-tls", "bytes_each", 32 * 1024, at_least=False, absolute=True),
    Target("mesh-9", "took", 5000, at_least=False, absolute=True),
    Target("startup", "ready", 0.38, at_least=False, absolute=True),
    Target("startup", "rss", 45 * 2**20, at_least=False, absolute=True),
    Target("shutdown", "took", 5, at_least=False, absolute=True),
    Target("flow-1-1-128", "rate", 100_000, at_least=True, absolute=True, backend="python"),
)


def target_for(row: str, metric: str, backend: str, *, absolute: bool) -> Target | None:
    """Return the target for this value, if there is one."""
    for target in TARGETS:
        if (target.row, target.metric, target.backend, target.absolute) == (
            *(row, metric, backend),
            absolute,
        ):
            return target
    return None
