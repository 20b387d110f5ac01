"""A segment is closed when it is full, unless its checkpoint is incomplete."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.jetstream.store.files.rollover import (
    HUGE_SEGMENT,
    LARGEST_SEGMENT,
    MOST_SEQUENCES,
    SMALLEST_SEGMENT,
    is_rollover_due,
)
from tests.jetstream.store.stores import Files


def log_with(size: int, state: int = 0) -> Any:
    stream: Any = Files().create()
    stream.log.active.size, stream.log.active.state = size, state
    return stream.log


@pytest.mark.parametrize(
    ("stream", "state", "full"),
    [
        (0, 0, SMALLEST_SEGMENT),
        (5_000_000, 0, 5_000_000),
        (10**12, 0, LARGEST_SEGMENT),
        (0, 30_000_000, 120_000_000),
    ],
)
def test_size_depends_on_the_stream_and_the_checkpoint(stream: int, state: int, full: int) -> None:
    assert not is_rollover_due(log_with(full, state), stream, 1)
    assert is_rollover_due(log_with(full + 1, state), stream, 1)


@pytest.mark.parametrize(("state", "more"), [(0, 0), (32_000, 1000)])
def test_number_of_sequences_depends_on_the_checkpoint(state: int, more: int) -> None:
    assert not is_rollover_due(log_with(0, state), 0, MOST_SEQUENCES + more)
    assert is_rollover_due(log_with(0, state), 0, MOST_SEQUENCES + more + 1)


@pytest.mark.parametrize(("size", "expected"), [(HUGE_SEGMENT, False), (HUGE_SEGMENT + 1, True)])
def test_only_a_huge_segment_is_closed_during_its_checkpoint(size: int, expected: bool) -> None:
    log = log_with(size)
    log.checkpoint = 0
    assert is_rollover_due(log, 0, 1) is expected


@pytest.mark.parametrize(
    ("age", "free", "memory", "full"),
    [
        (0.9, 1 << 40, LARGEST_SEGMENT, 32 << 20),
        (1.0, 1 << 40, LARGEST_SEGMENT, SMALLEST_SEGMENT),
        (-1.0, 1 << 40, LARGEST_SEGMENT, SMALLEST_SEGMENT),
        (0.0, 512 << 20, LARGEST_SEGMENT, 16 << 20),
        (0.0, 511 << 20, LARGEST_SEGMENT, SMALLEST_SEGMENT),
        (0.0, 0, LARGEST_SEGMENT, SMALLEST_SEGMENT),
        (0.0, 1 << 40, 2 << 20, 2 << 20),
    ],
)
def test_a_young_segment_grows_as_far_as_disk_and_memory_allow(
    age: float, free: int, memory: int, full: int
) -> None:
    assert not is_rollover_due(log_with(full), 0, 1, free, memory, lambda: age)
    assert is_rollover_due(log_with(full + 1), 0, 1, free, memory, lambda: age)
    assert is_rollover_due(log_with(0), 0, MOST_SEQUENCES + 1, free, memory, lambda: age)


def test_a_queue_has_larger_segments() -> None:
    for factor, expected in [(32, False), (33, True)]:
        log = log_with(factor * SMALLEST_SEGMENT)
        log.is_queue = True
        assert is_rollover_due(log, 0, 1) is expected
