"""The stacks of all threads, as functions with their places in the source."""

from __future__ import annotations

import gc
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from types import CodeType, FrameType
from typing import NamedTuple

__all__ = [
    "Call",
    "ThreadStack",
    "code_name",
    "frames_of",
    "no_collection",
    "stack_of",
    "thread_stacks",
]


class Call(NamedTuple):
    """A function that was called and has not returned yet."""

    function: str
    file: str
    line: int


class ThreadStack(NamedTuple):
    """A thread with its calls, the innermost first."""

    name: str
    calls: tuple[Call, ...]


def frames_of(frame: FrameType | None) -> list[FrameType]:
    """Return the frames of a stack, beginning with the innermost one."""
    frames = []
    while frame is not None:
        frames.append(frame)
        frame = frame.f_back
    return frames


def code_name(code: CodeType, module: str) -> str:
    """Return the name of a function with its module and class. Python 3.10 does not know the
    class."""
    return f"{module}.{getattr(code, 'co_qualname', code.co_name)}"


def stack_of(frame: FrameType | None) -> tuple[Call, ...]:
    """Return the calls of a stack, beginning with the innermost one. Values of variables can be
    secret, so they are not included."""
    return tuple(
        Call(
            code_name(each.f_code, each.f_globals.get("__name__", "?")),
            each.f_code.co_filename,
            # between two lines, there is no line number
            each.f_lineno or each.f_code.co_firstlineno,
        )
        for each in frames_of(frame)
    )


@contextmanager
def no_collection() -> Iterator[None]:
    """Switch the garbage collector off, which is required for reading another thread's frames.

    In Python 3.11 it can run while ``f_back`` creates an object for a frame. If a finalizer then
    lets the frame's thread continue, ``f_back`` reads freed memory, and the process can crash.
    """
    collects = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if collects:
            gc.enable()


def thread_stacks() -> list[ThreadStack]:
    """Return the stacks of all threads, the current one first."""
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    current = threading.get_ident()
    with no_collection():
        frames = sys._current_frames()
        idents = sorted(frames, key=lambda ident: ident != current)
        return [ThreadStack(names.get(each, str(each)), stack_of(frames[each])) for each in idents]
