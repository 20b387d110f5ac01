"""Orders the threads that open, rename and remove files.

With one lock for all names, a change that hangs on a frozen file system would stop all readers.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from threading import Condition, get_ident

__all__ = ["NameLocks"]


class NameLocks:
    """A reentrant lock for each path, which includes the paths below it."""

    def __init__(self) -> None:
        self._changed = Condition()
        #: the threads, each with a path that ends in a slash
        self._held: list[tuple[int, str]] = []

    @contextmanager
    def __call__(self, *paths: str) -> Iterator[None]:
        """Hold the locks of some paths."""
        thread, wanted = get_ident(), [f"{path}/" for path in paths]
        with self._changed:
            while any(
                owner != thread and (path.startswith(held) or held.startswith(path))
                for owner, held in self._held
                for path in wanted
            ):
                self._changed.wait()
            self._held += [(thread, path) for path in wanted]
        try:
            yield
        finally:
            with self._changed:
                for path in wanted:
                    self._held.remove((thread, path))
                self._changed.notify_all()
