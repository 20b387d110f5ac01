"""Counts the late messages that fences drop, for a metric and for ``/healthz``."""

from __future__ import annotations

from collections.abc import Callable

from pubsub.health.conditions import LATE_MESSAGES_DROPPED, HealthProblem
from pubsub.health.recent_events import RecentEvents

__all__ = ["LateDrops"]


class LateDrops:
    """The drops of one account. A warning outlasts the leadership in which they happened.

    :param seconds: returns the time in seconds.
    :ivar total: the dropped messages since the start.
    """

    def __init__(self, seconds: Callable[[], float]) -> None:
        self.total = 0
        self._counts: RecentEvents[str, int] = RecentEvents(seconds)

    def add(self, stream: str) -> None:
        """Count a dropped message."""
        self.total += 1
        self._counts.put(stream, (self._counts.get(stream) or 0) + 1)

    def problems(self, account: str) -> list[HealthProblem]:
        """The warnings of ``/healthz``."""
        return [
            LATE_MESSAGES_DROPPED.problem(
                f"dropped {count} late message{'s' * (count > 1)} from other servers",
                account,
                stream,
            )
            for stream, count in self._counts.items()
        ]
