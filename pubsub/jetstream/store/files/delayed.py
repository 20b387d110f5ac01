"""The writes that only a journal has made durable, and that their segments get later.

A round of many streams writes only the journal. Its writes stay ``pending``, where reads find them
and the backlog counts them, and one flight takes many of them to their segment: at the latest after
two seconds, and before anything that needs the file.

Their commits have succeeded, so they are never reverted. The reserve promises their space, as it
does for replicas. If their flight fails all the same, it is repeated, and their journals stay.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from twisted.internet.defer import DeferredList

from pubsub.health import WRITE_FAILED
from pubsub.jetstream.store.files.disk import store_failed

if TYPE_CHECKING:
    from collections.abc import Generator

    from pubsub.jetstream.store.files.commit import GroupCommit
    from pubsub.jetstream.store.files.interfaces import Committed

__all__ = ["DelayedWrites"]

#: The part of the backlog up to which writes are delayed: they must not make publishers wait.
_SHARE = 4


class DelayedWrites:
    """The streams of one store that have delayed writes."""

    def __init__(self, group: GroupCommit) -> None:
        self._group = group
        self.streams: dict[Committed, None] = {}

    def room(self) -> int:
        """The bytes that may be delayed in addition."""
        backlog = self._group.backlog
        return min(self._group.reserve.unpromised, backlog.limit // _SHARE - backlog.size)

    def written(self, stream: Committed) -> None:
        """End the promise for a stream, before the end of the flight with its delayed writes."""
        group, held = self._group, stream.log.held
        del self.streams[stream]
        group.reserve.promised -= held.journaled - held.end
        if group.troubles.pop(held, None):
            group.free_journal()

    def failed(self, stream: Committed, error: OSError) -> None:
        """Report that this flight has failed."""
        failure = store_failed(f"write {stream.log.directory}", error)
        text = f"{failure}; the journal keeps its last changes until that succeeds"
        self._group.report(stream.log.held, WRITE_FAILED.problem(text))

    def forget(self, stream: Committed) -> None:
        """Leave the delayed writes of a closed stream to the next start."""
        group, log = self._group, stream.log
        group.reserve.remove_replica(stream)
        if stream in self.streams:
            group.troubles.pop(log.held, None)
            self.written(stream)
            group.failed.add(log.directory)

    def flush(self) -> Generator[Any, Any, set[str]]:
        """Write all of them; return the directories of the logs for which that has failed."""
        ends = {stream.log: stream.log.held.journaled for stream in self.streams}
        yield DeferredList([*map(self._group.written, self.streams)])
        return {log.directory for log, end in ends.items() if log.held.end < end}
