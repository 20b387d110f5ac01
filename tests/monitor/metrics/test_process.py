"""The metrics of the process."""

from __future__ import annotations

import gc
import os
import resource
from pathlib import Path

import pytest

from pubsub.monitor.metrics.process import count_descriptors
from tests.monitor.fakes import FakeServer
from tests.monitor.metrics.everything import page_of, samples
from tests.support.finished import finished


def test_memory_cpu_and_descriptors_have_the_usual_names(server: FakeServer) -> None:
    found = samples(page_of(server))
    assert found["process_resident_memory_bytes"] == {(): 40960}
    assert 0 < found["process_cpu_seconds_total"][()] <= sum(os.times()[:2]) + 1
    assert found["process_open_fds"][()] >= 3
    assert found["process_max_fds"] == {(): resource.getrlimit(resource.RLIMIT_NOFILE)[0]}


def test_garbage_collections_are_counted_by_generation(server: FakeServer) -> None:
    before = gc.get_stats()[2]["collections"]
    gc.collect()
    found = samples(page_of(server))
    assert found["python_gc_collections_total"]["2",] > before
    assert len(found["python_gc_objects_collected_total"]) == 3


def test_pauses_are_histograms(server: FakeServer) -> None:
    found = samples(page_of(server))
    for name in ("event_loop_lag", "event_loop_turn", "gc_pause"):
        assert found[f"pubsub_{name}_seconds_bucket"]["+Inf",] >= 0


def test_descriptors_are_counted_by_the_system_or_one_by_one(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Linux before 6.2 shows the size 0."""
    assert finished(count_descriptors(str(tmp_path))) == tmp_path.stat().st_size
    for name in range(600):
        (tmp_path / str(name)).touch()
    real = os.stat

    class NoSize:
        st_size = 0

    monkeypatch.setattr(os, "stat", lambda path: NoSize() if path == str(tmp_path) else real(path))
    work = count_descriptors(str(tmp_path))
    next(work)
    next(work)
    assert finished(work) == 599


def test_systems_without_such_a_directory_have_no_number() -> None:
    assert finished(count_descriptors("/no/such/directory")) is None
