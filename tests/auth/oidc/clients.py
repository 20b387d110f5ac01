"""Clients of a server that checks their tokens with a real provider, as in the shop example."""

from __future__ import annotations

from pubsub.testing.child import ChildServer
from tests.support.client import Wire, connect_line
from tests.support.paths import ROOT

EXAMPLE = ROOT / "examples" / "shop"


class Visitor(Wire):
    def __init__(self, server: ChildServer, token: str = "", user: str = "") -> None:
        super().__init__(server.port)
        self.readline()
        fields = {"user": user, "pass": "p"} if user else {"auth_token": token}
        self.refusal = self.say(connect_line(**fields))

    def say(self, line: str | bytes = "PONG") -> str:
        """Return what arrives before the next PONG."""
        self.send(line, "PING")
        return self.read_until("PONG\r\n").removesuffix("PONG\r\n")

    def read_until(self, text: str) -> str:
        received = ""
        while text not in received and (line := self.readline().decode()):
            received += "" if line.startswith(("PING", "INFO")) else line
        return received or "closed"


def refusal(server: ChildServer, token: str) -> str:
    with Visitor(server, token) as tried:
        return tried.refusal
