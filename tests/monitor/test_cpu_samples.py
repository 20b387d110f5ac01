"""The kernel's signals for CPU time, in this process."""

from __future__ import annotations

import hashlib
import os
import signal
import threading
from collections.abc import Iterator

import pytest

from pubsub.errors import PubSubError
from pubsub.monitor.cpu_samples import OTHER_THREADS, PERIOD, CpuSamples
from tests.support.patience import wait_for


@pytest.fixture
def cpu() -> Iterator[CpuSamples]:
    samples = CpuSamples()
    samples.start()
    yield samples
    samples.stop()


def busy(cpu: CpuSamples) -> bool:
    """Use CPU time until it is noticed; return whether this function is shown."""
    for number in range(10_000):
        number**3
    return any(stack[0].function == f"{__name__}.busy" for stack in cpu.samples)


def test_busy_function_is_found(cpu: CpuSamples) -> None:
    while not busy(cpu):
        pass
    stack, (count, spent) = next(
        (stack, sample)
        for stack, sample in cpu.samples.items()
        if stack[0].function.endswith("busy")
    )
    assert stack[1].function == f"{__name__}.test_busy_function_is_found"
    assert count >= 1
    assert spent > PERIOD // 10


def test_time_of_other_threads_is_counted(cpu: CpuSamples) -> None:
    end = threading.Event()

    def work() -> None:
        while not end.is_set():
            hashlib.pbkdf2_hmac("sha256", b"", b"", 5000)

    thread = threading.Thread(target=work)
    thread.start()
    wait_for(lambda: OTHER_THREADS in cpu.samples, "the time of the thread")
    end.set()
    thread.join()


def test_process_is_measured_once_at_a_time(cpu: CpuSamples) -> None:
    with pytest.raises(PubSubError, match="already in use"):
        CpuSamples().start()
    cpu.stop()
    # a late signal
    os.kill(os.getpid(), signal.SIGPROF)
    cpu.start()


def test_only_the_main_thread_can_measure() -> None:
    errors = []

    def start() -> None:
        try:
            CpuSamples().start()
        except PubSubError as error:
            errors.append(str(error))

    thread = threading.Thread(target=start)
    thread.start()
    thread.join()
    assert errors == ["the server does not run in the main thread"]
