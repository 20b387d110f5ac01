"""Rare heartbeats for idle origins behind metered links.

The copying stream has the setting in its metadata, and passes it on in that of its consumers.
``idle_heartbeat`` would not do: it cannot be updated, and ends at a minute for work queues.
"""

from __future__ import annotations

from collections.abc import Mapping

from pubsub.config.durations import parse_duration

__all__ = ["IDLE_HEARTBEAT", "PASSED_HEARTBEAT", "idle_heartbeat"]

#: the keys in the metadata of the stream, and of a consumer
IDLE_HEARTBEAT, PASSED_HEARTBEAT = "pubsub.idle_heartbeat", "_pubsub.idle_heartbeat"
#: Seconds. A consumer that is lost without a disconnection is noticed after two intervals.
_SHORTEST, _LONGEST = 1.0, 600.0


def idle_heartbeat(metadata: Mapping[str, str], key: str = IDLE_HEARTBEAT) -> float:
    """The interval in seconds; 0.0 if it is missing or invalid."""
    try:
        seconds = parse_duration(metadata[key])
    except KeyError, ValueError:
        return 0.0
    return seconds if _SHORTEST <= seconds <= _LONGEST else 0.0
