"""Slow operations are events of the log."""

from __future__ import annotations

from typing import Any

from twisted.logger import LogLevel, formatEvent, globalLogPublisher

from pubsub.steps import NOTICEABLE, report_operation


def test_only_slow_operations_are_reported() -> None:
    events: list[dict[str, Any]] = []
    observe: Any = events.append
    globalLogPublisher.addObserver(observe)
    report_operation("sync", NOTICEABLE / 2)
    report_operation("sync", 1.5, streams=3)
    report_operation("reload", NOTICEABLE)
    globalLogPublisher.removeObserver(observe)
    assert [formatEvent(event) for event in events] == [
        "Slow operation: sync took 1.500 s {'streams': 3}",
        "Slow operation: reload took 0.020 s ",
    ]
    assert {event["log_level"] for event in events} == {LogLevel.debug}
