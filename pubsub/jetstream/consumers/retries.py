"""The metadata that delays the redelivery after a NAK, and how such a wait is stored.

The stored time of a pending message already says when it is due (see
:mod:`~pubsub.jetstream.consumers.progress`). If the message waits for a retry, that time is rounded
up to the last nanosecond of its millisecond. So all stores, replicas and backups carry the state,
and a server without this feature still reads the right deadline. One in a million other times ends
like that, too: after a restart, its message only does not count towards ``max_ack_pending``.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.config.durations import parse_duration
from pubsub.jetstream.consumers.config import ACK_EXPLICIT

if TYPE_CHECKING:
    from pubsub.jetstream.consumers.config import ConsumerConfig

__all__ = ["DELAYS", "MAX_UNCOUNTED", "delays_of", "is_retry_time", "read_delays", "retry_time"]

#: The key in the metadata of a consumer.
DELAYS = "pubsub.retry_delays"
#: The most waiting messages that do not count towards ``max_ack_pending``. They take a few
#: megabytes; and if all jobs fail, the consumer does not use up the attempts of its whole backlog.
MAX_UNCOUNTED = 10_000
#: The longest list, which bounds the time to parse it. Doubling needs 35 from 1 ms to a year.
_MAX_DELAYS = 64
#: Seconds. A job would spin with less, and more is probably a wrong unit.
_SHORTEST, _LONGEST = 0.001, 8760 * 3600.0
_MILLISECOND = 1_000_000


def read_delays(config: ConsumerConfig) -> tuple[float, ...]:
    """The seconds to wait after the first, second, … delivery; empty without the entry.

    :raises ValueError: the entry is invalid, or does not fit the configuration.
    """
    text = config.metadata.get(DELAYS)
    if text is None:
        return ()
    if config.ack_policy != ACK_EXPLICIT:
        raise ValueError(f"{DELAYS} requires the ack policy explicit")
    if text.count(",") >= _MAX_DELAYS:
        raise ValueError(f"{DELAYS} has more than {_MAX_DELAYS} delays")
    return tuple(_read_delay(part.strip(" ")) for part in text.split(","))


def _read_delay(text: str) -> float:
    try:
        delay = parse_duration(text)
    except ValueError as error:
        reason = str(error).removeprefix("time: ")
        raise ValueError(f"{DELAYS} must be a list such as 1s,30s,10m: {reason}") from None
    if not _SHORTEST <= delay <= _LONGEST:
        raise ValueError(f'{DELAYS} must have delays from 1ms to 8760h, not "{text}"')
    return delay


def delays_of(config: ConsumerConfig) -> tuple[float, ...]:
    """The same for a stored consumer, for which an earlier release has accepted any metadata."""
    try:
        return read_delays(config)
    except ValueError:
        return ()


def retry_time(time: int) -> int:
    """The time to store for a message that waits for a retry."""
    return time + (-1 - time) % _MILLISECOND


def is_retry_time(time: int) -> bool:
    """Whether a stored time is a result of :func:`retry_time`."""
    return time % _MILLISECOND == _MILLISECOND - 1
