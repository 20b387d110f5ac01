"""The times that ``pubsub-admin replay`` accepts."""

from __future__ import annotations

from pubsub.admin import times


def test_an_age_may_have_days(monkeypatch):
    monkeypatch.setattr(times.time, "time_ns", lambda: 10**18)
    assert times.parse_time("--since", "7d") == 10**18 - 7 * 86_400 * 10**9
