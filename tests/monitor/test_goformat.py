"""Times, durations and JSON as Go writes them."""

from __future__ import annotations

import pytest

from pubsub.config.durations import format_nanoseconds
from pubsub.monitor import goformat
from pubsub.wire.gotime import nanoseconds, rfc3339


@pytest.mark.parametrize(
    ("nanos", "text"),
    [
        (0, "0s"),
        (1, "1ns"),
        (1100, "1.1µs"),
        (387_000, "387µs"),
        (1_339_580, "1.33958ms"),
        (2_200_000, "2.2ms"),
        (1_000_000_000, "1s"),
        (3_300_000_000, "3.3s"),
        (245_000_000_000, "4m5s"),
        (245_001_000_000, "4m5.001s"),
        (18_367_001_000_000, "5h6m7.001s"),
        (480_000_000_001, "8m0.000000001s"),
        (3_600_000_000_000, "1h0m0s"),
        (-1_100, "-1.1µs"),
    ],
)
def test_durations_are_formatted_as_in_go(nanos: int, text: str) -> None:
    assert format_nanoseconds(nanos) == text


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0.0, "0s"),
        (0.0003871, "387µs"),
        (0.000001, "1µs"),
        (0.0000005, "500ns"),
        (0.00133958, "1.33958ms"),
    ],
)
def test_round_trips_are_truncated_to_microseconds(seconds: float, text: str) -> None:
    assert goformat.rtt(seconds) == text


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0, "0s"),
        (-3, "0s"),
        (59, "59s"),
        (60, "1m0s"),
        (3725, "1h2m5s"),
        (93784, "1d2h3m4s"),
        (31536000 + 93784, "1y1d2h3m4s"),
    ],
)
def test_uptime_is_formatted_as_in_nats_server(seconds: float, text: str) -> None:
    assert goformat.uptime(seconds) == text


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (1787323811, "2026-08-21T14:50:11Z"),
        (1787323811.5, "2026-08-21T14:50:11.5Z"),
        (1787323811.000001, "2026-08-21T14:50:11.000001Z"),
        (1787323811.9999999, "2026-08-21T14:50:12Z"),
    ],
)
def test_times_are_rfc_3339_without_trailing_zeros(seconds: float, text: str) -> None:
    assert rfc3339(seconds) == text


def test_durations_in_json_are_nanoseconds() -> None:
    assert nanoseconds(120.0) == 120_000_000_000
    assert nanoseconds(0.05) == 50_000_000


def test_whole_floats_have_no_fraction() -> None:
    assert repr(goformat.number(2.0)) == "2"
    assert repr(goformat.number(2.5)) == "2.5"
    assert repr(goformat.number(float("inf"))) == "inf"
