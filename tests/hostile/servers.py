"""The servers for hostile clients, and their state as visible from outside."""

from __future__ import annotations

import os
import re
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cached_property
from typing import Any, TypeVar

import pytest

from tests.hostile.peers import Peer
from tests.support import servers
from tests.support.client import dial
from tests.support.patience import PATIENCE

Found = TypeVar("Found")


def eventually(find: Callable[[], Found | None], what: str = "") -> Found:
    """Wait until the result of ``look`` is true, and return it."""
    deadline = time.monotonic() + PATIENCE
    while not (found := find()):
        if time.monotonic() > deadline:
            raise AssertionError(f"never happened: {what or find}")
        time.sleep(0.005)
    return found


@dataclass(frozen=True)
class Flavour:
    """The program, and the router for this package's own server."""

    name: str
    command: tuple[str, ...]
    router: str = ""

    @property
    def ours(self) -> bool:
        return bool(self.router)


class Server(servers.Server):
    """A server, and what it shows of its clients."""

    flavour: Flavour

    @cached_property
    def version(self) -> tuple[int, ...]:
        with self.peer() as peer:
            return tuple(map(int, re.findall(r"\d+", peer.info["version"])[:2]))

    def peer(self, source: str = "") -> Peer:
        """Open a connection, and read INFO."""
        return Peer(dial(self.port, source=source))

    def client(self, **options: Any) -> Peer:
        """Open a connection, and complete CONNECT and PING."""
        peer = self.peer()
        peer.hello(**options)
        return peer

    def varz(self, name: str) -> Any:
        """Return one number of /varz."""
        return self.page("varz").get(name, 0)

    def subscriptions(self) -> int:
        """Return the number of the clients' subscriptions, without those of the server itself and
        of imports."""
        count: int = self.page("subsz?acc=$G&subs=1&limit=1")["total"]
        return count

    def reason(self, cid: int) -> str:
        """Wait until a connection is closed, and return the reason from /connz."""

        def find() -> str:
            closed = self.page(f"connz?state=closed&cid={cid}")["connections"] or []
            return next((str(c["reason"]) for c in closed if c["cid"] == cid), "")

        return eventually(find, f"connection {cid} in the closed ones of /connz")

    def lines(self, cid: int) -> list[str]:
        """Return the log lines about a connection, except those about its start and end."""
        ours = re.compile(rf"cid:{cid} - ")
        found = [line for line in self.log.splitlines() if ours.search(line)]
        return [
            line
            for line in found
            if "Client connection created" not in line and "Client connection closed" not in line
        ]

    def descriptors(self) -> int:
        """Return the number of open descriptors."""
        return len(os.listdir(f"/proc/{self.pid}/fd"))


class Starter:
    """Starts servers of one flavour."""

    def __init__(
        self, flavour: Flavour, tmp_path_factory: pytest.TempPathFactory, stack: ExitStack
    ) -> None:
        self._flavour = flavour
        self._factory = tmp_path_factory
        self._stack = stack

    def __call__(self, config: str = "", prelude: str = "") -> Server:
        """:param prelude: Python code that this package's server runs before it starts."""
        command = self._flavour.command
        if prelude and self._flavour.ours:
            command = (*command[:-1], f"{prelude}\n{command[-1]}")
        text = f"http: -1\n{config}\n"
        if self._flavour.ours:
            text += f"router: {self._flavour.router}\n"
        server = Server(self._factory.mktemp("hostile", numbered=True), text, (), command)
        server.flavour = self._flavour
        return self._stack.enter_context(server)
