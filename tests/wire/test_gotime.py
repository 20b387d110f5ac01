"""Times and durations in the format of Go."""

from __future__ import annotations

import pytest

from pubsub.wire.gotime import nanoseconds, rfc3339


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0.0, "1970-01-01T00:00:00Z"),
        (1787323811.0, "2026-08-21T14:50:11Z"),
        (1787323811.25, "2026-08-21T14:50:11.25Z"),
        (1787323811.000001, "2026-08-21T14:50:11.000001Z"),
        (1787323811.9999999, "2026-08-21T14:50:12Z"),
        (951782400, "2000-02-29T00:00:00Z"),
        (4107542399.5, "2100-02-28T23:59:59.5Z"),
        (4107542400.0, "2100-03-01T00:00:00Z"),
        (253402300799.0, "9999-12-31T23:59:59Z"),
        (253402300800.0, "10000-01-01T00:00:00Z"),
        (-0.5, "1969-12-31T23:59:59.5Z"),
    ],
)
def test_times_have_no_trailing_zeros(seconds: float, text: str) -> None:
    assert rfc3339(seconds) == text


def test_durations_in_json_are_nanoseconds() -> None:
    assert nanoseconds(0.000467) == 467_000
    assert nanoseconds(120.0) == 120_000_000_000
