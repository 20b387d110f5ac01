"""Counters become rates."""

from __future__ import annotations

from twisted.internet.task import Clock

from pubsub.monitor.dashboard.rates import RateMeter
from tests.support.finished import finished


def test_rates_are_those_between_two_readings() -> None:
    clock, counts = Clock(), {"a": (10, 7), "b": (0, 7)}
    clock.advance(1)
    meter = RateMeter(clock, counts.items, columns=1)
    finished(meter.update())
    assert (meter.counts, meter.per_second) == (counts, {})
    clock.advance(2)
    counts |= {"a": (16, 9), "c": (5, 5)}
    finished(meter.update())
    assert meter.per_second == {"a": [3.0]}
    meter.clear()
    assert (meter.counts, meter.per_second) == ({}, {})


def test_two_viewers_share_a_reading() -> None:
    clock, read = Clock(), []
    clock.advance(1)

    def items() -> list[tuple[int, tuple[int]]]:
        read.append(clock.seconds())
        return [(number, (0,)) for number in range(100)]

    meter = RateMeter(clock, items, columns=1)
    first = meter.update()
    next(first)
    finished(meter.update())
    finished(first)
    clock.advance(0.5)
    finished(meter.update())
    assert (read, len(meter.counts)) == ([1], 100)


def test_interrupted_reading_can_be_repeated() -> None:
    clock = Clock()
    clock.advance(1)
    meter = RateMeter(clock, lambda: [(number, (0,)) for number in range(100)], columns=1)
    work = meter.update()
    next(work)
    work.close()
    finished(meter.update())
    assert len(meter.counts) == 100
