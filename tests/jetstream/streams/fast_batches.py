"""A publisher of fast batches."""

from __future__ import annotations

from typing import Any

from tests.jetstream.world import Received, World


class Client:
    """Publishes the messages of a batch.

    :ivar got: the answers.
    """

    def __init__(self, world: World, gap: str = "fail", flow: int = 4, name: str = "b") -> None:
        self._world = world
        self._end = f"{name}.{flow}.{gap}"
        self.got: list[Received] = world.listen(f"reply.{name}.>")
        self._number = 0

    def send(self, *numbers: int, end: int = 0, headers: str = "", payload: bytes = b"x") -> None:
        """Publish messages in one turn.

        :param end: the operation of the last message: 2 to commit, 3 to end, 4 to ping.
        """
        block = f"NATS/1.0\r\n{headers}\r\n\r\n".encode() if headers else b""
        for number in numbers:
            operation = end if end and number == numbers[-1] else int(number > 1)
            reply = f"reply.{self._end}.{number}.{operation}.$FI".encode()
            self._world.client().publish(b"S.a", payload, reply, block)
        self._world.advance()

    def answers(self) -> list[Any]:
        """The answers since the last call: the numbers in those about the batch, others whole."""
        found = []
        for each in self.got:
            kind, fields = each.json.get("type"), {**each.json}
            fields.pop("type", None)
            found.append((kind, *fields.values()) if kind else fields)
        self.got.clear()
        return found


def messages(world: World) -> int:
    return int(world.request("STREAM.INFO.S")["state"]["messages"])
