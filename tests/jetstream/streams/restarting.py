"""A server that starts again with its stored data."""

from __future__ import annotations

from pathlib import Path
from random import Random

from twisted.internet.task import Clock

from pubsub.jetstream.store.sqlite.store import SqliteStore
from pubsub.store_interfaces import IStore
from tests.jetstream.store.stores import Threads
from tests.jetstream.world import SlowClock, World, file_store
from tests.support.disk import TestDisk


class Server:
    """A world that can start again with its stored data, at the same time."""

    def __init__(self, directory: Path | None = None, *, crashes: bool = False) -> None:
        self.disk = TestDisk()
        self._directory, self._crashes = directory, crashes
        self.world = World(files=self._open)

    def _open(self, clock: Clock) -> IStore:
        if self._directory is None:
            return file_store(clock, self.disk)
        return SqliteStore(str(self._directory), clock, Threads(clock), 0.0)

    def restart(self) -> World:
        if self._crashes:
            self.disk.crash(Random(1))
        else:
            self.world.close()
        clock = SlowClock()
        clock.advance(self.world.clock.seconds())
        self.world = World(files=self._open, clock=clock)
        self.world.advance()
        return self.world

    def records(self) -> dict[str, bytes]:
        store = self.world.jetstream.accounts["A"].streams["S"].stream.store
        return {name: data for name, (data, _) in store.consumers().items() if "server." in name}


def is_known(world: World, number: object) -> bool:
    return bool(world.publish("S.x", b"", f"Nats-Msg-Id: {number}").get("duplicate"))
