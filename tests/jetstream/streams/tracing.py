"""A publisher of traced messages."""

from __future__ import annotations

import json
from typing import Any, cast

from pubsub.interfaces import PeerKind
from pubsub.system.bus import SystemBus
from pubsub.system.message_traces import MessageTracer
from tests.jetstream.world import World
from tests.router.recording import QUIET, Recorder


class Bus:
    """Keeps the reports."""

    def __init__(self) -> None:
        self.reports: list[dict[str, Any]] = []

    def now(self) -> float:
        return 0.0

    def stamp(self) -> dict[str, str]:
        return {}

    def publish_text(self, subject: bytes, text: bytes, account: str, headers: bytes) -> None:
        self.reports.append(json.loads(text))


class Publisher:
    """A client that publishes traced messages."""

    def __init__(self, world: World) -> None:
        self.bus = Bus()
        world.router.set_message_tracer(MessageTracer(cast(SystemBus, self.bus)))
        self.world = world
        self.peer = Recorder("pub", [])
        self.peer.link = world.router.attach(self.peer, PeerKind.CLIENT, 1, "A")
        self.peer.link.options = QUIET
        self.peer.link.feed(b"SUB answers 1\r\nSUB answers.> 1\r\n")

    def publish(
        self, subject: str, *lines: str, dest: str = "t", reply: str = "answers"
    ) -> dict[str, Any] | None:
        """Publish a message; return the stream's event in the report."""
        headers = "\r\n".join(["NATS/1.0", f"Nats-Trace-Dest: {dest}", *lines, "", ""])
        size = len(headers)
        self.peer.link.feed(f"HPUB {subject} {reply} {size} {size}\r\n{headers}\r\n".encode())
        self.world.advance()
        events = [report["events"][1:] for report in self.bus.reports]
        self.bus.reports.clear()
        return {k: v for k, v in events[0][0].items() if k != "ts"} if events[:1] > [[]] else None

    def answer(self) -> bytes:
        """The answers since the last call."""
        self.world.router.flush()
        output, self.peer.output = self.peer.output, b""
        return output
