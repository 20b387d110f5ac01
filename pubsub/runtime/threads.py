"""Threads that know their server, for processes with several servers.

An embedded server waits for its threads at its end, and its log has only their events.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from threading import Thread, current_thread

__all__ = ["OwnedThread", "current_owner"]


def current_owner() -> object:
    """Return the embedded server for which this thread works; ``None`` for any other server."""
    thread = current_thread()
    return thread.owner if isinstance(thread, OwnedThread) else None


class OwnedThread(Thread):
    """A daemon thread that has the owner of the thread that creates it."""

    def __init__(
        self, *, target: Callable[..., object], name: str | None = None, args: Iterable[object] = ()
    ) -> None:
        super().__init__(target=target, name=name, args=args, daemon=True)
        self.owner = current_owner()
