"""Reports that a limit has rejected a client: in the log, in a metric, and in ``/healthz``."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import TYPE_CHECKING, Literal, TypeAlias, get_args

from twisted.logger import Logger

from pubsub.connection.rate_limited_log import RateLimitedLog
from pubsub.health.recent_events import RecentEvents

if TYPE_CHECKING:
    from pubsub.health.conditions import HealthProblem

__all__ = ["LIMIT_NAMES", "LimitName", "LimitRejections"]

#: The values of the metric's label. Each series exists from the start, so that Prometheus sees the
#: first rejection as an increase.
LimitName: TypeAlias = Literal[
    "account_storage",
    "max_bytes",
    "max_connections_per_user",
    "max_consumers",
    "max_consumers_per_user",
    "max_inflight_per_user",
    "max_keys_per_prefix",
    "max_msg_size",
    "max_msgs",
    "max_msgs_per_prefix",
    "max_msgs_per_subject",
    "max_sessions",
    "max_sessions_per_user",
    "max_waiting_per_user",
    "memory_limit",
    "server_storage",
]
LIMIT_NAMES: tuple[LimitName, ...] = get_args(LimitName)

#: limit, account and stream
_Place: TypeAlias = tuple[str, str, str]


class LimitRejections:
    """The rejections in one process.

    :param seconds: returns the time in seconds.
    :ivar counts: rejections since the start, by limit.
    """

    _log = Logger()

    def __init__(self, seconds: Callable[[], float]) -> None:
        self.counts: Counter[str] = Counter()
        self._lines = RateLimitedLog(seconds, "limits")
        self._logged: RecentEvents[_Place, bool] = RecentEvents(seconds)
        self._warnings: RecentEvents[_Place, str] = RecentEvents(seconds)

    def report(
        self,
        limit: LimitName,
        text: str,
        account: str = "",
        stream: str = "",
        *,
        warns: bool = False,
    ) -> None:
        """Count a rejection, and log it unless that was done recently for this limit and place.

        :param text: says what was rejected; account and stream are added if there is a stream.
        :param warns: the limit is one of JetStream that users share, so ``/healthz`` shows it.
        """
        self.counts[limit] += 1
        place = limit, account, stream
        if warns:
            self._warnings.put(place, text)
        if self._logged.get(place):
            # A warning is logged once, however long it lasts.
            if warns:
                self._logged.put(place, True)
        elif self._lines.admits(account):
            self._logged.put(place, True)
            line = "Stream {account} > {stream}: {text}" if stream else "{text}"
            self._log.warn(line, text=text, limit=limit, account=account, stream=stream)

    def problems(self) -> list[HealthProblem]:
        """The warnings of ``/healthz``."""
        # imported here, because most servers start without the table
        from pubsub.health.conditions import LIMIT_REACHED

        return [
            LIMIT_REACHED.problem(text, account, stream)
            for (_, account, stream), text in self._warnings.items()
        ]
