"""Measures in which functions this process uses CPU time.

The kernel sends a signal for every 10 ms of CPU time, and the main thread then notes its stack. Go
and other languages do the same. This takes less than 1 % of the time, and nothing when the process
is idle.

Python handles signals between two instructions, so the time of a compiled function counts for the
Python function that has called it.
"""

from __future__ import annotations

import signal
import time
from types import FrameType

from pubsub.errors import PubSubError
from pubsub.monitor.stacks import Call, stack_of
from pubsub.runtime.windows import IS_WINDOWS, missing_on_windows

__all__ = ["OTHER_THREADS", "PERIOD", "CpuSamples"]

#: Nanoseconds of CPU time between two samples; the same as in Go.
PERIOD = 10_000_000
#: The place of all CPU time of other threads: the signal does not say which thread has used it.
OTHER_THREADS = (Call("other threads", "", 0),)


class CpuSamples:
    """The samples of one measurement.

    :ivar samples: number of samples and nanoseconds, by stack.
    """

    def __init__(self) -> None:
        self.samples: dict[tuple[Call, ...], list[int]] = {}
        self._own = self._all = 0

    def start(self) -> None:
        """Start to measure.

        :raises PubSubError: the process is being measured already, or this is not the main thread.
        """
        if IS_WINDOWS:
            raise PubSubError(missing_on_windows("cpu profiling"))
        if signal.getsignal(signal.SIGPROF) not in (signal.SIG_DFL, signal.SIG_IGN):
            raise PubSubError("cpu profiling already in use")
        self._own, self._all = time.thread_time_ns(), time.process_time_ns()
        try:
            signal.signal(signal.SIGPROF, self._take)
        except ValueError:
            raise PubSubError("the server does not run in the main thread") from None
        # system calls of all threads continue after a signal
        signal.siginterrupt(signal.SIGPROF, False)
        signal.setitimer(signal.ITIMER_PROF, PERIOD / 1e9, PERIOD / 1e9)

    def stop(self) -> None:
        """Stop to measure."""
        signal.setitimer(signal.ITIMER_PROF, 0)
        # The default would be to end the process, and a last signal may be on its way.
        signal.signal(signal.SIGPROF, signal.SIG_IGN)

    def _take(self, number: int, frame: FrameType | None) -> None:
        own, total = time.thread_time_ns(), time.process_time_ns()
        used = own - self._own
        others = total - self._all - used
        self._own, self._all = own, total
        for stack, spent in ((stack_of(frame), used), (OTHER_THREADS, others)):
            # the rest is rounding
            if spent > PERIOD // 10:
                sample = self.samples.setdefault(stack, [0, 0])
                sample[0] += 1
                sample[1] += spent
