"""CPU and memory of this process."""

from __future__ import annotations

import errno
import sys

import pytest
from twisted.logger import capturedLogs, formatEvent

from pubsub.monitor.usage import CpuMeter, UsageMeter


class Moving:
    """A figure that is moved by hand."""

    def __init__(self) -> None:
        self.value = 100.0

    def __call__(self) -> float:
        return self.value


def test_cpu_is_the_share_of_one_core_since_the_last_reading() -> None:
    clock, cpu = Moving(), Moving()
    meter = CpuMeter(clock, cpu)
    assert meter.percent() == 0.0
    clock.value += 10
    cpu.value += 2.5
    assert meter.percent() == 25.0
    clock.value += 0.5
    cpu.value += 0.5
    assert meter.percent() == 25.0
    clock.value += 0.5
    assert meter.percent() == 50.0
    clock.value += 3
    cpu.value += 1
    assert meter.percent() == 33.3


def test_the_meter_reads_this_process() -> None:
    usage = UsageMeter()()
    assert usage.rss > 1_000_000
    assert usage.cores >= 1
    assert usage.cpu >= 0.0


@pytest.mark.skipif(sys.platform != "linux", reason="PID namespaces")
def test_the_id_in_a_pid_namespace_does_not_select_another_process(monkeypatch):
    monkeypatch.setattr("os.getpid", lambda: 2**22 + 1)
    assert UsageMeter()().rss > 1_000_000


def test_without_a_free_descriptor_the_last_figure_stays(monkeypatch):
    def fail(pid):
        raise OSError(errno.EMFILE, "Too many open files")

    meter = UsageMeter()
    before = meter().rss
    monkeypatch.setattr("psutil.Process", fail)
    with capturedLogs() as events:
        assert meter().rss == before > 0
    assert events == []


def test_a_failure_of_psutil_is_logged_once(monkeypatch):
    monkeypatch.setitem(sys.modules, "psutil", None)
    meter = UsageMeter()
    with capturedLogs() as events:
        assert (meter().rss, meter().rss) == (0, 0)
    assert ["import of psutil halted" in formatEvent(each) for each in events] == [True]
