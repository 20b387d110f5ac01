"""Cron patterns: their grammar, and the times that they select."""

from __future__ import annotations

from datetime import UTC, datetime
from zoneinfo import ZoneInfo

import pytest

from pubsub.jetstream.streams.cron import next_time


def after(pattern: str, moment: str, zone: str = "UTC") -> str:
    """The next time after another one, both as local times of the zone."""
    place = ZoneInfo(zone)
    start = datetime.fromisoformat(moment).replace(tzinfo=place).timestamp()
    found = datetime.fromtimestamp(next_time(pattern, place, int(start)), place)
    return found.isoformat()[:19]


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("* * * * * *", "2026-01-02T03:04:06"),
        ("5 * * * * *", "2026-01-02T03:05:05"),
        ("*/10 * * * * *", "2026-01-02T03:04:10"),
        ("7/20 * * * * *", "2026-01-02T03:04:07"),
        ("0 30 8-10 * * *", "2026-01-02T08:30:00"),
        ("0 0 3 * * *", "2026-01-03T03:00:00"),
        ("0 0 0 1 * ?", "2026-02-01T00:00:00"),
        ("0 0 0 31 * *", "2026-01-31T00:00:00"),
        ("0 0 0 * feb,Mar *", "2026-02-01T00:00:00"),
        ("0 0 0 * * MON-wed", "2026-01-05T00:00:00"),
        ("0 0 0 29 2 *", "2028-02-29T00:00:00"),
        # one of two restrictions is enough, but a star is none
        ("0 0 0 13 * fri", "2026-01-09T00:00:00"),
        ("0 0 0 13 * *", "2026-01-13T00:00:00"),
        ("0 0 0 */5 * fri", "2026-01-06T00:00:00"),
        ("59 59 23 31 12 *", "2026-12-31T23:59:59"),
    ],
)
def test_next_time(pattern: str, expected: str) -> None:
    assert after(pattern, "2026-01-02T03:04:05") == expected


@pytest.mark.parametrize(
    "pattern",
    [
        "* * * * *",
        "* * * * * * *",
        "60 * * * * *",
        "* * 24 * * *",
        "* * * 0 * *",
        "* * * * 13 *",
        "* * * * * 7",
        "* * * * foo *",
        "5-1 * * * * *",
        "1-2-3 * * * * *",
        "*/0 * * * * *",
        "*/1/1 * * * * *",
        "-1 * * * * *",
        "1.5 * * * * *",
        "0 0 0 30 2 *",
        ", * * * * *",
    ],
)
def test_invalid_patterns_are_refused(pattern: str) -> None:
    with pytest.raises(ValueError, match=r"."):
        next_time(pattern, UTC, 0)


def test_local_times() -> None:
    assert after("0 30 2 * * *", "2026-03-28T12:00:00", "Europe/Berlin") == "2026-03-30T02:30:00"
    assert after("0 0 0 * * *", "2026-03-28T12:00:00", "Europe/Berlin") == "2026-03-29T00:00:00"


def test_a_skipped_midnight_delays_nothing() -> None:
    """nats-server never finds the next time in this case."""
    # the clocks in Havana go from 0:00 to 1:00 on March 8
    assert after("0 0 5 * * *", "2026-03-07T12:00:00", "America/Havana") == "2026-03-08T05:00:00"
    assert after("0 0 0 * * *", "2026-03-07T12:00:00", "America/Havana") == "2026-03-09T00:00:00"
    assert after("0 0 1 8 3 *", "2026-01-01T00:00:00", "America/Havana") == "2026-03-08T01:00:00"
