"""Processes of this server and of nats-server, alone and as members of a cluster."""

from __future__ import annotations

import asyncio
import json
import re
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.support.needs.programs import newer_server, program
from tests.support.needs.router import native_backend
from tests.support.patience import PATIENCE
from tests.support.ports import free_port

__all__ = [
    "ALL_PAIRS",
    "PATIENCE",
    "Cluster",
    "Processes",
    "command_of",
    "free_port",
    "resident",
    "until",
]

#: pairs of servers: each router with itself, and each with each nats-server, in both orders
ALL_PAIRS = [
    ("native", "native"),
    ("python", "python"),
    *((ours, other) for ours in ("native", "python") for other in ("debian", "newer")),
    *((other, ours) for ours in ("native", "python") for other in ("debian", "newer")),
]
#: seconds between two checks, each of which requests a monitoring page
_PAUSE = 0.03


def command_of(kind: str) -> tuple[list[str], list[str]]:
    """Return the command and its specific flags; skip the test if the program is missing."""
    if kind == "debian":
        return [program("", "nats-server")], []
    if kind == "newer":
        return [newer_server()], []
    if kind == "native":
        native_backend()
    return list(OWN_COMMAND), ["--router", kind]


class Processes:
    """Servers by name."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory = directory
        self._stack = stack
        self.servers: dict[str, ChildServer] = {}

    def start(self, name: str, kind: str, config: str) -> ChildServer:
        """Start another server: ``"native"`` or ``"python"``, ``"debian"`` or ``"newer"``."""
        command, flags = command_of(kind)
        directory = self._directory / name
        directory.mkdir(exist_ok=True)
        text = f"server_name: {name}\nhttp: '127.0.0.1:-1'\n{config}\n"
        server = self._stack.enter_context(ChildServer(directory, text, flags, command))
        self.servers[name] = server
        return server

    def reload(self, name: str, before: str, after: str) -> None:
        """Change the configuration of a server."""
        server = self.servers[name]
        text = (server.directory / "server.conf").read_text(encoding="utf-8")
        assert before in text
        server.reload(text.replace(before, after))

    def page(self, name: str, page: str) -> dict[str, Any]:
        """Return a monitoring page."""
        with urlopen(f"{self.servers[name].http_url}/{page}", timeout=PATIENCE) as answer:
            found: dict[str, Any] = json.load(answer)
        return found


class Cluster(Processes):
    """Servers of one cluster.

    :ivar ports: the ports for routes, by name.
    """

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        super().__init__(directory, stack)
        self.ports: dict[str, int] = {}

    def join(
        self, name: str, kind: str, *routes: str | int, extra: str = "", top: str = ""
    ) -> ChildServer:
        """Start another server that connects to these members or ports of 127.0.0.1.

        :param extra: further options of its ``cluster`` block; ``top``: of its configuration.
        """
        self.ports.setdefault(name, free_port())
        ports = [self.ports[route] if isinstance(route, str) else route for route in routes]
        urls = ", ".join(f'"nats-route://u:p@localhost:{port}"' for port in ports)
        text = (
            f"{top}\ncluster {{\n name: C\n"
            f' listen: "127.0.0.1:{self.ports[name]}"\n routes: [{urls}]\n {extra}\n}}\n'
        )
        return self.start(name, kind, text)

    def peers(self, name: str) -> set[str]:
        """Return the servers with routes to this one; old versions show only their ids."""
        found = set()
        for route in self.page(name, "routez")["routes"]:
            names = [
                other
                for other, server in self.servers.items()
                if "remote_name" not in route
                and server.running
                and self.page(other, "varz")["server_id"] == route["remote_id"]
            ]
            found.add(route.get("remote_name") or "".join(names))
        return found

    def meshed(self, *names: str) -> bool:
        """Whether each of these servers, or of all, has routes to exactly the others."""
        expected = set(names or self.servers)
        return all(self.peers(name) == expected - {name} for name in expected)

    def remote_interest(self, name: str) -> dict[str, Counter[tuple[str, str]]]:
        """Return the interest of other servers that ``name`` knows: subjects and queue groups by
        server.

        Each subject must occur once, regardless of the number of subscribers; twice would be a
        leak. Subjects of the system account are omitted.
        """
        found: dict[str, Counter[tuple[str, str]]] = {}
        for route in self.page(name, "routez?subs=detail")["routes"]:
            counts = found.setdefault(route["remote_name"], Counter())
            for row in route.get("subscriptions_list_detail", []):
                if not row["subject"].startswith("$"):
                    counts[row["subject"], row.get("qgroup", "")] += 1
        return found


def resident(server: ChildServer) -> int:
    """Return the resident memory of a server in bytes."""
    status = Path(f"/proc/{server.pid}/status").read_text()
    match = re.search(r"VmRSS:\s+(\d+) kB", status)
    assert match is not None
    return int(match[1]) * 1024


async def until(condition: Callable[[], Any], description: str = "") -> None:
    """Wait until a condition is true; the condition may be a coroutine function."""
    deadline = time.monotonic() + PATIENCE
    while True:
        result = condition()
        if isinstance(result, Awaitable):
            result = await result
        if result:
            return
        assert time.monotonic() < deadline, f"it did not happen: {description}"
        await asyncio.sleep(_PAUSE)
