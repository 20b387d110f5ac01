"""A server that can be restarted, killed and restored while time goes on."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterable
from pathlib import Path
from random import Random
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.internet.task import Clock

from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.sqlite.store import SqliteStore
from pubsub.router.internal import InternalMessage, MessageSink
from pubsub.router_interfaces import Batch
from pubsub.steps import Slices, complete
from pubsub.store_interfaces import IStore
from tests.jetstream.backups.copies import back_up, restore
from tests.jetstream.world import Received, SlowClock, World
from tests.support.disk import TestDisk

SECOND = 10**9
HOUR = 3600 * SECOND
#: the stores, and the ways in which their server ends
BREAKS = ["file-restart", "file-crash", "file-restore", "sqlite-restart", "sqlite-crash"]


def _in_thread(function: Callable[..., object], *arguments: object) -> Deferred[object]:
    return succeed(function(*arguments))


class Restartable:
    """A server with the stream ``S``.

    :param kind: one of :data:`BREAKS`.
    """

    def __init__(self, kind: str, directory: Path, **config: Any) -> None:
        self._store, self._way = kind.split("-")
        self._directory, self.disk = directory / "0", TestDisk()
        self._directory.mkdir(parents=True)
        self.world = World(files=self._open)
        self.world.stream(**config)

    def _open(self, clock: Clock) -> IStore:
        if self._store == "sqlite":
            return SqliteStore(str(self._directory), clock, _in_thread)
        return FileStore("/store", clock, _in_thread, disk=self.disk)

    def interrupt(self, seconds: float = 0.0) -> World:
        """End the server, and start the next one after some time."""
        old, clock = self.world, SlowClock()
        saved = old.request("STREAM.INFO.S")["config"], b""
        if self._way == "restore":
            saved, self.disk = (saved[0], back_up(old)[0]), TestDisk()
        elif self._way == "restart":
            old.close()
        elif self._store == "file":
            self.disk.crash(Random(1))
        else:
            left = self._directory.with_name(str(int(self._directory.name) + 1))
            self._directory = shutil.copytree(
                self._directory, left, ignore=shutil.ignore_patterns("*-shm")
            )
            old.close()
        clock.advance(old.clock.seconds() + seconds)
        self.world = World(files=self._open, clock=clock)
        if self._way == "restore":
            answer = restore(self.world, saved[1], saved[0], 100_000)[-1]
            assert "state" in (answer or {}), answer
        self.world.advance()
        return self.world


def sequences(messages: Iterable[Received]) -> list[int]:
    """The stream sequences of the delivered messages among these."""
    return [int(each.reply.split(".")[5]) for each in messages if each.reply.startswith("$JS.ACK.")]


def fetch(world: World, batch: int = 100, name: str = "c") -> list[Received]:
    """The messages that a consumer can deliver now."""
    return [each for each in world.pull({"batch": batch, "no_wait": True}, name) if each.reply]


def fetch_together(world: World, batch: int = 100) -> list[Received]:
    """The same for a worker to which compiled code sends batches, as it does over a socket."""

    def received(messages: Batch, end: float) -> None:
        while messages:
            got.append(Received.of(InternalMessage(*messages.popleft()[1:])))

    got: list[Received] = []
    worker = MessageSink(world.router, "A", world.clock, Slices(world.clock), received)
    complete(worker.listen([b"together"]))
    body = b'{"batch":%d,"no_wait":true}' % batch
    world.client().publish(b"$JS.API.CONSUMER.MSG.NEXT.S.c", body, b"together")
    world.advance()
    worker.close()
    return [each for each in got if each.reply]


def exists(world: World, name: str = "c") -> bool:
    return "error" not in world.request(f"CONSUMER.INFO.S.{name}")


def standing(world: World, name: str = "c") -> dict[str, Any]:
    """Where a consumer stands."""
    info = world.request(f"CONSUMER.INFO.S.{name}")
    pairs = {
        each: (info[each]["consumer_seq"], info[each]["stream_seq"])
        for each in ("delivered", "ack_floor")
    }
    counts = ("num_pending", "num_ack_pending", "num_redelivered")
    return {**pairs, **{each: info[each] for each in counts}}
