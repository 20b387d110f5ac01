"""Servers whose disk is full, or whose database is slow."""

from __future__ import annotations

import json
import sqlite3
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import Any

from twisted.internet.defer import Deferred, succeed

from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.sqlite.store import SqliteStore
from tests.jetstream.world import World
from tests.support.disk import TestDisk


def _in_thread(function: Callable[..., object], *arguments: object) -> Deferred[object]:
    return succeed(function(*arguments))


class Full:
    """A server whose disk is full from :meth:`fill` to :meth:`clear`."""

    def __init__(self) -> None:
        self.disk = TestDisk()
        self.world = self.start()

    def start(self) -> World:
        return World(files=lambda clock: FileStore("/store", clock, _in_thread, disk=self.disk))

    def fill(self) -> None:
        self.disk.free = 0

    def clear(self) -> None:
        self.disk.free = 2**40


class Slow:
    """A server with a database. While ``is_slow``, the test ends each transaction."""

    def __init__(self, directory: Path) -> None:
        self._directory = str(directory)
        self.is_slow = False
        self.waiting: deque[tuple[Deferred[object], Callable[[], object]]] = deque()
        self.world = self.start()

    def start(self) -> World:
        return World(files=lambda clock: SqliteStore(self._directory, clock, self._in_thread))

    def _in_thread(self, function: Callable[..., object], *arguments: object) -> Deferred[object]:
        if not self.is_slow:
            return succeed(function(*arguments))
        self.waiting.append((Deferred(), lambda: function(*arguments)))
        return self.waiting[-1][0]

    def end(self, *, fails: bool) -> None:
        """End the current transaction."""
        done, write = self.waiting.popleft()
        if fails:
            done.errback(sqlite3.OperationalError("database or disk is full"))
        else:
            done.callback(write())
        self.world.advance()

    def recover(self, *, fails: bool) -> None:
        """End the current transaction, and let all later ones succeed at once."""
        self.is_slow = False
        while self.waiting:
            self.end(fails=fails)


def begin(world: World, api: str, **body: object) -> None:
    """Send a request whose answer may have to wait."""
    world.send(f"$JS.API.{api}", json.dumps(body).encode())


def numbers(messages: list[Any]) -> list[int]:
    return [int(message.reply.split(".")[5]) for message in messages if message.reply]
