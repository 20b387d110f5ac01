"""A stream whose messages are not in the page cache."""

from __future__ import annotations

import errno
import json
from typing import Any

from twisted.internet.task import Clock

from pubsub.interfaces import RouterSettings
from pubsub.jetstream.store.files.store import FileStore
from pubsub.store_interfaces import EncryptionKeys, StoreExtras
from tests.jetstream.store.stores import ArchiveInMemory, DistantArchiveInMemory, Threads
from tests.jetstream.world import Received, World
from tests.support.disk import TestDisk
from tests.support.needs.router import native_backend

GET, API_GET = "DIRECT.GET.S", "STREAM.MSG.GET.S"
ARCHIVES = {"archived": ArchiveInMemory, "distant": DistantArchiveInMemory}


class Cold(World):
    """Twelve messages on three subjects, a second apart, and threads that a test can stop."""

    def __init__(self, kind: str = "plain", *, size: int = 500, **config: Any) -> None:
        self.disk = TestDisk()
        keys = EncryptionKeys("a secret") if kind == "encrypted" else None
        extras = StoreExtras(keys, ARCHIVES[kind](self.disk) if kind in ARCHIVES else None)

        def store(clock: Clock) -> FileStore:
            self.store = FileStore("/store", clock, Threads(clock), disk=self.disk, extras=extras)
            return self.store

        router = native_backend().create(RouterSettings()) if kind == "compiled" else None
        super().__init__(files=store, router=router)
        self.readers = self.store._cold.in_thread = Threads(self.clock)
        self.stream(allow_direct=True, compression="s2" if kind == "s2" else "none", **config)
        self.messages: Any = self.jetstream.accounts["A"].streams["S"].stream.store
        for seq in range(1, 13) if size else ():
            self.publish(f"S.{seq % 3}", b"%d" % seq + b" " * size)
            self.advance(1)

    def chill(self) -> None:
        """Empty all caches, close the files, and stop the disk's reads."""
        self.disk.has_cache = False
        self.messages._times.clear()
        for path in [*self.store._files._open]:
            self.store._files.forget(path)
        self.readers.hold()

    def thaw(self) -> None:
        assert self.readers.held
        self.readers.release()
        self.advance()

    def ask(self, api: str, **body: Any) -> list[Received]:
        return self.send(f"$JS.API.{api}", json.dumps(body).encode())

    def fail_reads(self, number: int = errno.EIO) -> None:
        def fail(name: str, path: str) -> None:
            if name == "read":
                raise OSError(number, "no luck")

        self.disk.on_call = fail


def numbers(got: list[Received]) -> list[int]:
    return [
        each.json["message"]["seq"] if each.payload[:1] == b"{" else int(each.payload)
        for each in got
        if each.payload and b'"error"' not in each.payload
    ]


def consume(world: Cold, **config: Any) -> list[Received]:
    got = world.listen("out")
    world.ask("CONSUMER.CREATE.S", stream_name="S", config={"deliver_subject": "out", **config})
    return got
