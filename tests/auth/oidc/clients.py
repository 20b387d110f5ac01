"""Clients of a server that checks their tokens with a real provider, as in the shop example."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from pubsub.testing.child import ChildServer
from tests.support.paths import ROOT
from tests.support.patience import PATIENCE

EXAMPLE = ROOT / "examples" / "shop"


class Client:
    def __init__(self, stream: Any, fields: dict[str, str]) -> None:
        self.stream = stream
        stream.readline()
        self.refusal = self.send(f"CONNECT {json.dumps({'verbose': False, **fields})}")

    def send(self, line: str = "PONG") -> str:
        """Return what arrives before the next PONG."""
        self.stream.write(f"{line}\r\nPING\r\n".encode())
        self.stream.flush()
        return self.read_until("PONG\r\n").removesuffix("PONG\r\n")

    def read_until(self, text: str) -> str:
        received = ""
        while text not in received and (line := self.stream.readline().decode()):
            received += "" if line.startswith(("PING", "INFO")) else line
        return received or "closed"


@contextmanager
def client(server: ChildServer, token: str = "", user: str = "") -> Iterator[Client]:
    with (
        socket.create_connection(("127.0.0.1", server.port), PATIENCE) as connection,
        connection.makefile("rwb") as stream,
    ):
        yield Client(stream, {"user": user, "pass": "p"} if user else {"auth_token": token})


def refusal(server: ChildServer, token: str) -> str:
    with client(server, token) as tried:
        return tried.refusal
