"""A stream whose commit does not end."""

from __future__ import annotations

from pubsub.jetstream.store.files.store import FileStore
from tests.jetstream.store.stores import Threads
from tests.jetstream.world import SlowClock, World
from tests.support.disk import TestDisk


class Hanging(World):
    """A stream with a delivered message, whose next commit does not end."""

    def __init__(self, router=None):
        clock = SlowClock()
        self.threads = Threads(clock)
        store = FileStore("/store", clock, self.threads, 0.0, TestDisk())
        super().__init__(files=lambda _: store, clock=clock, router=router)
        self.stream("S", "a", "b", storage="file", allow_direct=True)
        self.publish("a", b"value")
        self.consumer(ack_policy="explicit")
        (self.delivery,) = self.pull()
        self.threads.hold()
        self.send("b")

    def recover(self):
        self.threads.release()
        self.advance()
