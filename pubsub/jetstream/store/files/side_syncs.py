"""The syncs of segments that run beside those of commits: for a journal's end, or an erasure.

The system may report a failed write only once, to any of the syncs that overlap. So a sync that
succeeds proves nothing until the side syncs of its file that had begun by then have ended.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from math import inf
from typing import TYPE_CHECKING

from pubsub.jetstream.store.files.disk import SyncFailed
from pubsub.steps import wait_until

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IReactorTime

__all__ = ["SideSyncs"]


class SideSyncs:
    """The side syncs of one store. Threads change both attributes, so copy them to iterate.

    :ivar running: the path of each one.
    :ivar distrusted: the directories of the logs whose next commit has to fail.
    """

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self.running: dict[object, str] = {}
        self.distrusted: set[str] = set()

    @contextmanager
    def of(self, path: str) -> Iterator[None]:
        """Enclose the side sync of a segment, in its thread."""
        self.running[key := object()] = path
        try:
            yield
        except SyncFailed:
            # The reactor learns of the exception only later.
            self.distrusted.add(path.rpartition("/")[0])
            raise
        finally:
            del self.running[key]

    def ended(self, paths: Collection[str]) -> Deferred[bool]:
        """Fires when those of these files that run now have ended; at once if there is none."""
        keys = {key for key, path in self.running.copy().items() if path in paths}
        return wait_until(self._clock, lambda: keys.isdisjoint(self.running.copy()), inf)
