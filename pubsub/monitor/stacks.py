"""The stacks of all threads, as functions with their places in the source."""

from __future__ import annotations

import sys
import threading
from types import FrameType
from typing import NamedTuple

__all__ = [
    "Call",
    "ThreadStack",
    "frames_of",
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


def stack_of(frame: FrameType | None) -> tuple[Call, ...]:
    """Return the calls of a stack, beginning with the innermost one. Values of variables can be
    secret, so they are not included."""
    return tuple(
        Call(
            f"{each.f_globals.get('__name__', '?')}.{each.f_code.co_qualname}",
            each.f_code.co_filename,
            # between two lines, there is no line number
            each.f_lineno or each.f_code.co_firstlineno,
        )
        for each in frames_of(frame)
    )


def thread_stacks() -> list[ThreadStack]:
    """Return the stacks of all threads, the current one first."""
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    current = threading.get_ident()
    frames = sys._current_frames()
    idents = sorted(frames, key=lambda ident: ident != current)
    return [ThreadStack(names.get(each, str(each)), stack_of(frames[each])) for each in idents]
