"""Fails a test in which the reactor's thread of a running server waits for a disk.

The call itself succeeds, and the test fails at its end, so that no ``except`` clause can hide it.
Most tests run "threads" in the only thread, so the stack tells them from the reactor.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from functools import cache
from pathlib import Path
from types import CodeType, FrameType
from typing import Any

__all__ = ["BLOCKING", "REPORT", "check", "guard_process", "take"]

#: the environment variable that names the file to which other processes append their calls
REPORT = "PUBSUB_BLOCKING_REPORT"
#: the methods of ``Disk`` that can wait for the device, or for a frozen file system
BLOCKING = frozenset(
    {"open", "read", "map", "write", "allocate", "truncate", "sync", "sync_directory", "sync_all"}
    | {"list", "is_directory", "make_directory", "rename", "remove", "remove_directory"}
    | {"free_bytes"}
)
#: the names of the functions that stand for a thread in tests
_THREADS = ("in_thread", "_in_thread", "defer_to_thread")
#: The manual lists these. The first ones run before the server has clients, or after that.
_EXEMPT = {
    "files/store.py:__init__",
    "files/store.py:recover",
    "files/store.py:_close",
    "jetstream/service.py:open",
    # on a file system that cannot tell a cache miss, this reads recent data directly
    "files/framed.py:read_cached",
    # a reload that turns JetStream on
    "parts/jetstream.py:prepare",
    "parts/jetstream.py:_turn_on",
    # pubsub-admin, on the store of a stopped server
    "files/store.py:acknowledge",
}
#: A test that calls these itself looks at the messages; the server does not wait for that.
_LOOKING = ("files/reading.py", "store/indexed.py")
_found: dict[str, None] = {}


@cache
def _place(filename: str, function: str, module: str) -> str | None:
    """Name a function of the server; ``""`` for others; ``None`` if all below it may block."""
    place = f"{'/'.join(filename.replace(os.sep, '/').split('/')[-2:])}:{function}"
    if module.startswith("pubsub."):
        return None if place in _EXEMPT else place
    is_thread = function in _THREADS or place == "store/stores.py:run" or module == "threading"
    return None if is_thread else ""


def check(operation: str) -> None:
    """Note a call of a disk, if the server makes it in the reactor's thread."""
    if operation not in BLOCKING:
        return
    places: list[str] = []
    frame: FrameType | None = sys._getframe(1)
    while frame is not None:
        code: CodeType = frame.f_code
        module = frame.f_globals.get("__name__", "")
        place = _place(code.co_filename, code.co_name, module)
        if place is None:
            return
        if places and places[-1].startswith(_LOOKING) and module.startswith(("tests.", "test_")):
            return
        if place and not place.startswith(("files/disk.py", "files/framed")):
            places.append(place)
        frame = None if code.co_name.startswith("test_") else frame.f_back
    if places:
        _found[f"{operation} in {' < '.join(places[:6])}"] = None


def guard_process() -> None:
    """Check the real disk of the server in this process once it is ready, if a test started it."""
    from pubsub.jetstream.store.files.disk import Disk
    from pubsub.server import PubSubServer

    def guarded(name: str, method: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **named: Any) -> Any:
            known = len(_found)
            check(name)
            if len(_found) > known:
                with open(os.environ[REPORT], "a") as report:
                    report.write(f"{[*_found][-1]}\n")
            return method(*arguments, **named)

        return call

    async def open_server(*arguments: Any, original: Any = PubSubServer._open) -> None:
        await original(*arguments)
        for name in BLOCKING:
            setattr(Disk, name, guarded(name, getattr(Disk, name)))

    if REPORT in os.environ:
        PubSubServer._open = open_server


def take() -> str:
    """Describe the calls that were noted, and forget them; ``""`` if there were none."""
    calls = "\n".join(_found)
    _found.clear()
    if os.path.exists(report := os.environ.get(REPORT, "")):
        calls += Path(report).read_text()
        os.remove(report)
    return calls and f"the reactor's thread has waited for the disk:\n{calls}"
