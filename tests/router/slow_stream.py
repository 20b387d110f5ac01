"""An internal subscriber that cannot keep up."""

from __future__ import annotations

from twisted.internet.task import Clock

from pubsub.router.internal import MessageSink
from pubsub.router_interfaces import Batch
from pubsub.steps import Slices, Steps
from tests.router.recording import World


class Slow:
    """A stream that stores one message at a time."""

    def __init__(self, world: World) -> None:
        self.clock = Clock()
        self.stored: list[bytes] = []
        self.world = world
        self.sink = MessageSink(
            world.router, "$G", self.clock, Slices(self.clock), self._store_first
        )
        for _ in self.sink.listen([b"s"]):
            pass
        #: what the next message has to wait for
        self.work: Steps[None] | None = None

    def _store_first(self, batch: Batch, end: float) -> Steps[None] | None:
        if self.work is not None:
            work, self.work = self.work, None
            return work
        payload = batch.popleft()[4]
        if payload == b"bad":
            raise ValueError("on purpose")
        self.stored.append(payload)
        return None

    def publish(self, *payloads: bytes) -> None:
        for payload in payloads:
            self.world.router.publish("$G", b"s", b"", b"", payload)
        self.world.router.flush()
