"""The headers of schedules, and the times that they describe."""

from __future__ import annotations

import time
from datetime import datetime

import pytest

from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams.schedules import make_message, next_firing
from tests.jetstream.world import START, World

_SECOND = 1_000_000_000
_TARGET = "Nats-Schedule-Target: S.t"


def firing(pattern: str, zone: str = "", *, after: int = START, now: int = START) -> str:
    """The next time of a pattern; ``!`` at the end if it is the last one."""
    given = {b"Nats-Schedule": pattern.encode()}
    if zone:
        given[b"Nats-Schedule-Time-Zone"] = zone.encode()
    found = next_firing(given, after, now)
    assert found is not None
    return found.render().decode() + ("" if found.repeats else "!")


# the worlds begin at 2026-01-02T03:04:05Z


def test_times_of_patterns() -> None:
    assert firing("@at 2026-01-02T04:00:00+01:00") == "2026-01-02T03:00:00Z!"
    assert firing("@every 90s") == "2026-01-02T03:05:35Z"
    assert firing("@every 1.5s") == "2026-01-02T03:04:06.5Z"
    assert firing("@hourly") == "2026-01-02T04:00:00Z"
    assert firing("@weekly") == "2026-01-04T00:00:00Z"
    assert firing("@daily", "Asia/Tokyo") == "2026-01-03T00:00:00+09:00"
    assert firing("0 0 12 * * *", "Europe/Berlin") == "2026-01-02T12:00:00+01:00"


@pytest.mark.parametrize(
    ("zone", "pattern", "start", "expected"),
    [
        ("UTC", "@daily", "01-02T03:00", "01-03T00:00:00Z"),
        ("Europe/Berlin", "0 0 12 1 7 *", "01-02T03:00", "07-01T12:00:00+02:00"),
        ("Europe/Berlin", "0 0 12 1 12 *", "07-02T03:00", "12-01T12:00:00+01:00"),
        # a skipped hour, a repeated hour, and a skipped midnight
        ("Europe/Berlin", "0 30 2 * * *", "03-28T12:00", "03-30T02:30:00+02:00"),
        ("Europe/Berlin", "0 30 2 * * *", "10-24T12:00", "10-25T02:30:00+02:00"),
        ("Europe/Berlin", "0 30 2 * * *", "10-25T00:30", "10-25T02:30:00+01:00"),
        ("America/Havana", "0 0 1 8 3 *", "01-02T03:00", "03-08T01:00:00-04:00"),
    ],
)
def test_local_is_the_time_zone_of_the_server(
    zone: str, pattern: str, start: str, expected: str
) -> None:
    now = int(datetime.fromisoformat(f"2026-{start}+00:00").timestamp()) * _SECOND
    try:
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("TZ", zone)
            time.tzset()
            for name in (zone, "Local"):
                assert firing(pattern, name, after=now, now=now) == f"2026-{expected}"
    finally:
        time.tzset()


def test_missed_times_are_skipped() -> None:
    later = START + 3600 * _SECOND
    assert firing("@every 90s", now=later) == "2026-01-02T04:05:35Z"
    assert firing("0 * * * * *", now=later) == "2026-01-02T04:05:00Z"


def test_far_times_are_within_the_limits_of_the_store() -> None:
    found = next_firing({b"Nats-Schedule": b"@at 9999-01-01T00:00:00Z"}, START, START)
    assert found is not None
    assert found.time == 2**63 - 1
    found = next_firing({b"Nats-Schedule": b"@at 1900-01-01T00:00:00Z"}, START, START)
    assert found is not None
    assert found.time == 0


@pytest.mark.parametrize(
    ("pattern", "zone", "code"),
    [
        ("x", "", 10189),
        ("@at x", "", 10189),
        ("@every 1ms", "", 10189),
        ("@every 5s", "UTC", 10189),
        ("@every 5s", "Local", 10189),
        ("@daily", "Nowhere", 10223),
        ("@daily", "../UTC", 10223),
    ],
)
def test_invalid_patterns(pattern: str, zone: str, code: int) -> None:
    with pytest.raises(ApiError) as caught:
        firing(pattern, zone)
    assert caught.value.problem.number == code


@pytest.mark.parametrize(
    ("headers", "code"),
    [
        (["Nats-Schedule: @daily"], 10190),
        (["Nats-Schedule: @daily", "Nats-Schedule-Target: S.a"], 10190),
        (["Nats-Schedule: @daily", "Nats-Schedule-Target: S.*"], 10190),
        (["Nats-Schedule: @daily", "Nats-Schedule-Target: T.a"], 10190),
        (["Nats-Schedule: @daily", _TARGET, "Nats-Schedule-Source: S.t"], 10203),
        (["Nats-Schedule: @daily", _TARGET, "Nats-Schedule-Source: T.a"], 10203),
        (["Nats-Schedule: @daily", _TARGET, "Nats-Schedule-TTL: x"], 10191),
        (["Nats-Schedule: @daily", _TARGET, "Nats-Schedule-TTL: 5s"], 10166),
        (["Nats-Schedule: @daily", _TARGET, "Nats-Schedule-Rollup: all"], 10192),
        (["Nats-Schedule: @daily", _TARGET, "Nats-Rollup: all"], 10192),
        (["Nats-Scheduler: S.b"], 10212),
        (["Nats-Scheduler: S.b", "Nats-Schedule-Next: 5"], 10212),
        (["Nats-Scheduler: S.a", "Nats-Schedule-Next: purge"], 10212),
        (["Nats-Scheduler: S.ordinary", "Nats-Schedule-Next: purge"], 10212),
    ],
)
def test_invalid_headers_are_refused(world: World, headers: list[str], code: int) -> None:
    world.stream(allow_msg_schedules=True)
    world.publish("S.ordinary")
    assert world.publish("S.a", b"", *headers)["error"]["err_code"] == code


def test_other_streams_refuse_schedules(world: World) -> None:
    world.stream()
    for headers in (
        ["Nats-Schedule: @daily", _TARGET],
        ["Nats-Schedule: x"],
        ["Nats-Scheduler: S.b", "Nats-Schedule-Next: purge"],
    ):
        assert world.publish("S.a", b"", *headers)["error"]["err_code"] == 10188


def test_headers_of_a_message() -> None:
    given = {
        b"Nats-Schedule": b"@every 5s",
        b"Nats-Schedule-TTL": b"1h",
        b"Nats-Schedule-Rollup": b"sub",
    }
    then = next_firing(given, START, START)
    assert then is not None
    copied = (
        b"NATS/1.0\r\nNats-Schedule: x\r\nNats-Scheduler: x\r\nNats-Expected-Stream: S\r\nA: b\r\n"
        b"Nats-Msg-Id: 1\r\nNats-TTL: 5s\r\nNats-Rollup: all\r\n\r\n"
    )
    assert make_message(given, b"S.a", copied, then).split(b"\r\n") == [
        b"NATS/1.0",
        b"A: b",
        b"Nats-Scheduler: S.a",
        b"Nats-Schedule-Next: 2026-01-02T03:04:10Z",
        b"Nats-TTL: 1h",
        b"Nats-Rollup: sub",
        b"",
        b"",
    ]
