"""Stores with one bug each, as the negative controls of the tests of stores."""

from __future__ import annotations

import time
from contextlib import suppress
from typing import Any

from json_lines import JsonLinesBackend, JsonLinesStream
from lmdb_store import LmdbBackend
from twisted.internet.defer import succeed


class Buffering(LmdbBackend):
    """Writes no commit until it is closed."""

    def connect(self, directory: str) -> None:
        super().connect(directory)
        self.unwritten: dict[bytes, bytes | None] = {}

    def get(self, key: bytes) -> bytes | None:
        return self.unwritten[key] if key in self.unwritten else super().get(key)

    def write(self, changes: Any) -> None:
        # The version is written at the start, and its loss would be noticed without a test.
        if self.get(b"version") is None:
            super().write(changes)
        else:
            self.unwritten.update(changes)

    def close(self) -> None:
        super().write(self.unwritten.items())
        super().close()


class Swallowing(LmdbBackend):
    """Hides the errors of writes."""

    def write(self, changes: Any) -> None:
        with suppress(Exception):
            super().write(changes)


class Piecemeal(LmdbBackend):
    """Writes each key in a transaction of its own."""

    def write(self, changes: Any) -> None:
        for change in changes:
            super().write([change])


class Hoarding(LmdbBackend):
    """Deletes nothing."""

    def write(self, changes: Any) -> None:
        super().write([change for change in changes if change[1] is not None])


class Hasty(JsonLinesBackend):
    """Reports a commit before it has written it."""

    def open(self, directory: str, clock: Any, in_thread: Any, sync_interval: float = 0.0) -> Any:
        def later(function: Any, *arguments: Any) -> Any:
            in_thread(time.sleep, 60).addCallback(lambda _: function(*arguments))
            return succeed(None)

        return super().open(directory, clock, later)


class NotReverting(JsonLinesBackend):
    """Reports a failed commit, but keeps its changes in memory."""

    def open(self, directory: str, clock: Any, in_thread: Any, sync_interval: float = 0.0) -> Any:
        read = JsonLinesStream.read
        JsonLinesStream.read = lambda stream: stream._stopped or read(stream)
        return super().open(directory, clock, in_thread)
