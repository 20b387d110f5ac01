"""An origin whose answers a test determines."""

from __future__ import annotations

import json
from typing import Any

from pubsub.interfaces import InternalMessage
from tests.jetstream.origins.worlds import add
from tests.jetstream.world import Received, World

_CREATE = "ext.CONSUMER.CREATE.O"


class _Origin:
    """An origin whose answers the tests determine."""

    def __init__(self, world: World, **source: Any) -> None:
        self.world = world
        self.requests = self._listen(_CREATE)
        self.resets = self._listen("ext.CONSUMER.RESET.O.c")
        self.answers = world.listen("$JS.FC.>")
        self.subject = ""
        self._consumers = 0
        external = {"api": "ext", "deliver": "to"}
        add(world, mirror={"name": "O", "external": external, **source})
        world.advance(1)

    def _listen(self, subject: str) -> list[Received]:
        """Collect requests, and refuse probes."""
        requests: list[Received] = []

        def receive(message: InternalMessage) -> None:
            if message.payload == b"probe":
                self.world.client().publish(message.reply, b"{}")
            else:
                requests.append(Received.of(message))

        self.world.client().subscribe(subject.encode(), receive)
        return requests

    def answer(
        self, request: Received, delivered: int = 0, *, used: int = 0, **config: Any
    ) -> None:
        """Answer a request for a consumer."""
        self._consumers += 1
        self.subject = request.json["config"]["deliver_subject"] if request.payload else "given"
        described = {"deliver_subject": self.subject, "ack_policy": "none", "sourcing": True}
        self._reply(
            request,
            name=f"c{self._consumers}",
            config={**described, **config},
            delivered={"stream_seq": delivered, "consumer_seq": used},
        )

    def refuse(self, request: Received, number: int) -> None:
        """Answer with an error."""
        self._reply(request, error={"err_code": number, "code": 400, "description": "no"})

    def _reply(self, request: Received, **fields: Any) -> None:
        agreed = b"NATS/1.0\r\nPubsub-Agreed-Sequence: 0\r\n\r\n"
        self.world.client().publish(
            request.reply.encode(), json.dumps(fields).encode(), headers=agreed
        )
        self.world.advance()

    def deliver(self, seq: int, consumer_seq: int, pending: int = 0, consumer: str = "") -> None:
        """Deliver a message whose payload is its sequence."""
        name = consumer or f"c{self._consumers}"
        reply = f"$JS.ACK.O.{name}.1.{seq}.{consumer_seq}.5.{pending}@o.a"
        self.world.client().publish(self.subject.encode(), b"%d" % seq, reply.encode())
        self.world.advance()

    def control(self, *lines: str, reply: str = "") -> None:
        """Send a heartbeat or a flow control request."""
        headers = "\r\n".join(["NATS/1.0 100 Idle Heartbeat", *lines, "", ""]).encode()
        self.world.client().publish(self.subject.encode(), b"", reply.encode(), headers)
        self.world.advance()
