"""Syncs that end when a test says so."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock, deferLater

from pubsub.jetstream.store.files import io
from pubsub.jetstream.store.files.disk import Disk, SyncFailed


class Syncs:
    """Stands for the threads of the disk; a job ends when the test says so."""

    def __init__(self) -> None:
        self.clock = Clock()
        self.jobs: list[tuple[list[io.Step], io.Ended]] = []

    def in_thread(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        return deferLater(self.clock, 0, function, *arguments)

    def run(self, steps: list[io.Step], ended: io.Ended) -> None:
        self.jobs.append((steps, ended))

    def end(self, error: int = 0) -> None:
        steps, ended = self.jobs.pop(0)
        unsynced = [each for each in steps if each[0] not in (io.SYNC, io.SYNC_DIRECTORY)]
        assert io.perform(Disk(), unsynced)[1] is None
        ended(len(steps) - bool(error), SyncFailed(error, "lost") if error else None)

    def end_all(self) -> None:
        self.clock.advance(0)
        while self.jobs:
            self.end()
            self.clock.advance(0)

    def stop(self) -> None:
        assert not self.jobs
