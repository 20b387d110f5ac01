"""Lines that servers of several clusters exchange, recorded as text.

``tests/testdata/gateways/*.txt`` contain commands and, below each, the resulting lines on gateways
(and those on routes that concern gateways). ``a→x`` is sent by ``a`` on the connection that it
opened to ``x``, ``a←x`` by ``x`` on the same one. To update the files after an intended change, run
this and review the difference::

    PUBSUB_REWRITE=1 pytest tests/cluster/gateways/test_transcripts.py
"""

from __future__ import annotations

import base64
import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pubsub.interfaces import IRouterBackend
from tests.cluster.gateways.world import World
from tests.cluster.network import Cable, Client
from tests.support.needs.router import native_backend

DIRECTORY = Path(__file__).parents[2] / "testdata" / "gateways"
PATHS = sorted(DIRECTORY.glob("*.txt"))


class Transcript:
    """Commands, and the lines that they cause."""

    def __init__(self, backend: IRouterBackend | None = None) -> None:
        self.world = World(backend)
        self.world.watcher = self._record
        self.clients: dict[str, Client] = {}
        self.events: list[str] = []

    def play(self, text: str) -> str:
        """Return the same commands with the lines that they cause now."""
        out = []
        for line in text.splitlines():
            if line.startswith("> "):
                out += [line, *self._run(line[2:])]
            elif not line.startswith("  "):
                out.append(line)
        return "\n".join(out).rstrip("\n") + "\n"

    def _run(self, command: str) -> list[str]:
        verb, *words = command.split()
        commands: dict[str, Callable[..., Any]] = {
            "server": self._server,
            "client": self._client,
            "kill": self.world.kill,
            "cut": self._cut,
            "wait": lambda seconds: self.world.settle(float(seconds)),
            "ways": self._ways,
        }
        shown = commands[verb](*words) or []
        if verb not in ("wait", "ways"):
            self.world.settle(0.2)
        events, self.events = self.events, []
        for name, client in self.clients.items():
            events += [f"{name} receives {line}" for line in client.received()]
        return [f"  {line}" for line in (*shown, *events)]

    def _server(self, name: str, cluster: str, *words: str) -> None:
        """Process ``server a A b to:B=x,y optimistic``: name, cluster, routes, gateways, old
        protocol."""
        routes = [word for word in words if word in self.world.nodes]
        to = dict(word[3:].split("=") for word in words if word.startswith("to:"))
        self.world.server(
            name,
            cluster,
            *routes,
            to={other: hosts.split(",") for other, hosts in to.items()},
            interest_only="optimistic" not in words,
            reject_unknown_cluster="reject" in words,
        ).start()

    def _client(self, name: str, server: str, *words: str) -> None:
        if name not in self.clients:
            self.clients[name] = self.world.nodes[server].client()
        self.clients[name].send(*" ".join(words).split("|"))

    def _cut(self, opener: str, acceptor: str) -> None:
        """Break the connections that ``opener`` has opened to ``acceptor``."""
        for cable in self.world.cables:
            if cable.nodes == (opener, acceptor) and cable.connected:
                cable.abortConnection()

    def _ways(self) -> list[str]:
        return [
            f"{name}: {' '.join(f'{cluster}={there}' for cluster, there in ways.items())}".rstrip()
            for name, ways in ((name, node.outbound()) for name, node in self.world.nodes.items())
        ]

    def _record(self, cable: Cable, data: bytes) -> None:
        opener, acceptor = cable.nodes
        arrow = "→" if cable.direction == cable.nodes else "←"
        for line in data.decode().split("\r\n"):
            text = _short(line)
            if text:
                self.events.append(f"{opener}{arrow}{acceptor} {text}")


def _short(line: str) -> str:
    """Shorten a line: keep only the fields of INFO and CONNECT about gateways, and omit PING."""
    verb, _, rest = line.partition(" ")
    if verb in ("PING", "PONG"):
        return ""
    if verb not in ("INFO", "CONNECT"):
        return line
    members = json.loads(rest)
    if "gateway" not in members:
        url = members.get("gateway_url")
        return f"{verb} of a route, gateway_url={url}" if url else ""
    number = members.get("gateway_cmd", 0)
    if number > 1:
        account = base64.b64decode(members["gateway_cmd_payload"]).decode()
        event = "begins to send" if number == 2 else "has sent"
        return f"INFO {event} all interest of {account}"
    urls = ",".join(members.get("gateway_urls", ()))
    old = "" if members.get("gateway_iom") or verb == "CONNECT" or number else " optimistic"
    if number:
        return f"INFO of cluster {members['gateway']} at {urls}"
    name = members.get("server_name") or members["name"]
    return f"{verb} {name} of {members['gateway']}{old}{f' at {urls}' if urls else ''}"


@pytest.mark.parametrize("path", PATHS, ids=lambda path: path.stem)
def test_transcript_is_unchanged(path: Path) -> None:
    before = path.read_text(encoding="utf-8")
    now = Transcript().play(before)
    if os.environ.get("PUBSUB_REWRITE"):
        path.write_text(now, encoding="utf-8")
        return
    assert now == before, f"PUBSUB_REWRITE=1 rewrites {path.name}; look at the difference"


@pytest.mark.parametrize("path", PATHS, ids=lambda path: path.stem)
def test_transcript_is_the_same_with_the_native_router(path: Path) -> None:
    before = path.read_text(encoding="utf-8")
    assert Transcript(native_backend()).play(before) == before


def test_transcripts_exist() -> None:
    assert len(PATHS) >= 6
