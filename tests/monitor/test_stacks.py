"""The stacks of threads, without the values of variables."""

from __future__ import annotations

import inspect
import sys
import threading
from collections.abc import Iterator
from types import FrameType

import pytest

from pubsub.monitor.stacks import Call, frames_of, stack_of, thread_stacks


class Waiter:
    """A thread that waits."""

    def __init__(self) -> None:
        self.end = threading.Event()
        self.started = threading.Event()
        self.thread = threading.Thread(target=self.wait, name="waiter", args=("a secret",))
        self.thread.start()
        self.started.wait()

    def wait(self, secret: str) -> None:
        self.started.set()
        self.end.wait()


@pytest.fixture
def waiter() -> Iterator[Waiter]:
    waiter = Waiter()
    yield waiter
    waiter.end.set()
    waiter.thread.join()


def test_innermost_call_is_first() -> None:
    frame = inspect.currentframe()
    assert frame is not None
    line = frame.f_lineno + 1
    calls = stack_of(inspect.currentframe())
    assert calls[0] == Call(f"{__name__}.test_innermost_call_is_first", __file__, line)
    assert len(calls) == len(frames_of(frame)) > 1


def test_every_thread_is_listed_the_current_one_first(waiter: Waiter) -> None:
    stacks = thread_stacks()
    assert stacks[0].name == threading.current_thread().name
    assert stacks[0].calls[0].function == "pubsub.monitor.stacks.thread_stacks"
    (stack,) = (each for each in stacks if each.name == "waiter")
    assert f"{__name__}.Waiter.wait" in [call.function for call in stack.calls]
    assert "a secret" not in repr(stacks)


def test_thread_without_a_name_has_its_number(monkeypatch: pytest.MonkeyPatch) -> None:
    """C code can start threads that the module threading does not know."""

    def frames() -> dict[int, FrameType | None]:
        return {5: inspect.currentframe()}

    monkeypatch.setattr(sys, "_current_frames", frames)
    assert [stack.name for stack in thread_stacks()] == ["5"]
