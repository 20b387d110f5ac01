"""The CPU and memory usage of this process."""

from __future__ import annotations

import errno
import os
import sys
import time
from collections.abc import Callable
from contextlib import suppress

from twisted.logger import Logger

from pubsub.runtime.container import allowed_cores, memory_limit, parse_gomemlimit
from pubsub.state.interfaces import ProcessUsage

__all__ = ["CpuMeter", "UsageMeter"]

#: Minimum time between measurements, in seconds: the result for a shorter time would mainly show
#: the CPU time of the request itself.
_SHORTEST_SPAN = 1.0


class CpuMeter:
    """CPU time in percent of one core since the previous call.

    nats-server takes a sample every second. This server measures only at a request, so that it
    needs no CPU time when idle; the result is the average since the previous request.

    :param monotonic: seconds.
    :param cpu_seconds: CPU time of this process.
    """

    def __init__(
        self,
        monotonic: Callable[[], float] = time.monotonic,
        cpu_seconds: Callable[[], float] = time.process_time,
    ) -> None:
        self._monotonic = monotonic
        self._cpu_seconds = cpu_seconds
        self._then = monotonic()
        self._used = cpu_seconds()
        self._percent = 0.0

    def percent(self) -> float:
        """With one decimal. A call within a second returns the previous result."""
        now = self._monotonic()
        span = now - self._then
        if span >= _SHORTEST_SPAN:
            used = self._cpu_seconds()
            self._percent = round((used - self._used) / span * 100, 1)
            self._then, self._used = now, used
        return self._percent


class UsageMeter:
    """Measures CPU and memory: each call returns a :class:`ProcessUsage`.

    :ivar memory_limit: the lowest limit of the process, as of the last call.
    """

    _log = Logger()

    def __init__(
        self, cpu: CpuMeter | None = None, monotonic: Callable[[], float] = time.monotonic
    ) -> None:
        self._cpu, self._monotonic = cpu or CpuMeter(), monotonic
        self._rss, self._has_warned = 0, False
        self._read_limit()

    def _read_limit(self) -> None:
        self.memory_limit, self._read_at = memory_limit(), self._monotonic()
        # JetStream warns about an invalid value.
        with suppress(ValueError):
            if declared := parse_gomemlimit(os.environ.get("GOMEMLIMIT", "")):
                self.memory_limit = min(self.memory_limit, declared)

    def __call__(self) -> ProcessUsage:
        """The current usage. A container's limit can change while it runs."""
        if self._monotonic() - self._read_at >= _SHORTEST_SPAN:
            self._read_limit()
        self._read_rss()
        return ProcessUsage(self._cpu.percent(), self._rss, allowed_cores(), self.memory_limit)

    def _read_rss(self) -> None:
        """The last figure stays after a failure."""
        try:
            import psutil

            # A sandbox may have the /proc of its parent, in which this process has another id.
            pid = int(os.readlink("/proc/self")) if sys.platform == "linux" else None
            self._rss = psutil.Process(pid).memory_info().rss
        except Exception as error:  # noqa: BLE001  the other figures are still of use
            # A lack of descriptors passes, and has its own warning.
            is_passing = isinstance(error, OSError) and error.errno in (errno.EMFILE, errno.ENFILE)
            if not (is_passing or self._has_warned):
                self._has_warned = True
                self._log.warn(
                    "Cannot measure the memory of this process, so its figure is wrong and cannot"
                    " cause a warning: {error!r}. Check that psutil works, and can read /proc",
                    error=error,
                )
