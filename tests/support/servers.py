"""Starts servers as processes: this one, an earlier release, or nats-server.

``ChildServer`` of :mod:`pubsub.testing` runs each process, and its ``stop`` fails if the server has
died or logged an exception. :class:`Processes` has several, with the ports and blocks that link
them::

    with Processes(tmp_path) as site:
        for name in "abc":
            site.start(name, "native", site.cluster(name, "abc"), jetstream=True)
        site.await_jetstream()

For three equal servers with partitions, ``ChildCluster`` is enough.
"""

from __future__ import annotations

import json
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest

from pubsub.testing.child import OWN_COMMAND, ChildServer
from tests.support import pages
from tests.support.needs.programs import newer_server, program
from tests.support.needs.router import native_backend
from tests.support.patience import wait_for
from tests.support.ports import free_port

#: A part of a configuration: its text, or its options by name.
Config = str | Mapping[str, Any]

#: pairs of servers: each router with itself, and each with each nats-server, in both orders
ALL_PAIRS = [
    ("native", "native"),
    ("python", "python"),
    *((ours, other) for ours in ("native", "python") for other in ("debian", "newer")),
    *((other, ours) for ours in ("native", "python") for other in ("debian", "newer")),
]
#: the variables of a server without compiled modules
UNCOMPILED = {"PUBSUB_NO_EXTENSIONS": "1"}

needs_proc = pytest.mark.skipif(
    not Path("/proc/self/status").exists(), reason="memory is read from Linux's /proc"
)


def command_of(kind: str) -> tuple[list[str], list[str]]:
    """Return the command and its specific flags; skip the test if the program is missing.

    :param kind: a router, ``"native"`` or ``"python"``; or a nats-server, ``"debian"`` or
        ``"newer"``.
    """
    if kind == "debian":
        return [program("", "nats-server")], []
    if kind == "newer":
        return [newer_server()], []
    if kind == "native":
        native_backend()
    return list(OWN_COMMAND), ["--router", kind]


def as_text(*parts: Config) -> str:
    """Join the parts of a configuration."""
    lines = []
    for part in parts:
        if isinstance(part, str):
            lines.append(part)
        else:
            lines += [f"{key}: {json.dumps(value, indent=1)}" for key, value in part.items()]
    return "\n".join(lines) + "\n"


def start_as(server: ChildServer, command: Sequence[str]) -> None:
    """Start a stopped server with another program, on the same ports and files."""
    server._command, server._foreign = command, tuple(command) != OWN_COMMAND
    server.start()


class Server(ChildServer):
    """One server. It creates its directory.

    :param host: its address, if it is on another machine; ``args`` must let it listen there.
    :param variables: for its environment.
    """

    def __init__(
        self,
        directory: Path,
        config: str | None = None,
        args: Sequence[str] = (),
        command: Sequence[str] = OWN_COMMAND,
        *,
        host: str = "",
        variables: Mapping[str, str] | None = None,
        **features: bool,
    ) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        super().__init__(directory, config, args, command, **features)
        self._host, self._variables = host, dict(variables or {})

    @property
    def host(self) -> str:
        return self._host or super().host

    @property
    def http_url(self) -> str:
        url = super().http_url
        return f"http://{self._host}:{urlsplit(url).port}" if self._host else url

    def _environment(self) -> dict[str, str]:
        return super()._environment() | self._variables

    page = pages.page
    health = pages.health

    def resident(self) -> int:
        """Return the resident memory in bytes."""
        status = Path(f"/proc/{self.pid}/status").read_text()
        return int(re.findall(r"VmRSS:\s+(\d+) kB", status)[0]) * 1024


class Processes(ExitStack):
    """Servers by name, each in a directory of that name. They end with the context."""

    def __init__(self, directory: Path, server_class: type[Server] = Server) -> None:
        super().__init__()
        self.directory, self._server_class = directory, server_class
        self.servers: dict[str, Server] = {}
        #: by server and listener
        self._ports: dict[tuple[str, str], int] = defaultdict(free_port)

    # configurations

    def port(self, name: str, listener: str = "cluster") -> int:
        """Return a port of a server, which need not exist yet."""
        return self._ports[name, listener]

    def address(self, name: str, listener: str = "cluster") -> str:
        return f"127.0.0.1:{self.port(name, listener)}"

    def cluster(self, name: str, members: Iterable[str], cluster: str = "C") -> dict[str, Any]:
        """Return the block of a server that has routes to these members."""
        routes = [f"nats://{self.address(each)}" for each in members]
        return {"cluster": {"name": cluster, "listen": self.address(name), "routes": routes}}

    def gateway(self, name: str, cluster: str, entries: Mapping[str, str]) -> dict[str, Any]:
        """Return the block of a server that has gateways.

        :param entries: clusters, each with one of its servers.
        """
        gateways = [
            {"name": other, "url": f"nats://{self.address(server, 'gateway')}"}
            for other, server in entries.items()
        ]
        listen = self.address(name, "gateway")
        return {"gateway": {"name": cluster, "listen": listen, "gateways": gateways}}

    # processes

    def add(self, name: str, config: str, **options: Any) -> Server:
        """Prepare a server with exactly this configuration. At the end it is killed, so the caller
        checks its log, or enters it as a context.

        :param options: those of :class:`Server`.
        """
        server = self.servers[name] = self._server_class(self.directory / name, config, **options)
        self.callback(server.kill)
        return server

    def start(
        self, name: str, kind: str | Sequence[str], *config: Config, **options: Any
    ) -> Server:
        """Start a server with its name and a monitoring port. At the end it is stopped and checked.

        :param kind: one of :func:`command_of`, or a command.
        """
        command, flags = command_of(kind) if isinstance(kind, str) else (kind, [])
        args = [*flags, *options.pop("args", ())]
        text = as_text(f"server_name: {name}\nhttp: '127.0.0.1:-1'", *config)
        return self.enter_context(self.add(name, text, args=args, command=command, **options))

    def start_together(self) -> None:
        """Start all servers of :meth:`add` at once."""
        for server in self.servers.values():
            server._begin_start()
        for server in self.servers.values():
            server._await_start()

    def reload(self, name: str, before: str, after: str) -> None:
        """Replace a part of a server's configuration."""
        server = self.servers[name]
        text = (server.directory / "server.conf").read_text(encoding="utf-8")
        assert before in text
        server.reload(text.replace(before, after))

    # state

    def page(self, name: str, path: str) -> Any:
        return self.servers[name].page(path)

    def health(self, name: str) -> str:
        return self.servers[name].health()

    def await_health(self, *names: str) -> None:
        """Wait until these servers, or all, are healthy."""
        names = names or tuple(self.servers)
        wait_for(lambda: not any(map(self.health, names)), f"the health of {', '.join(names)}")

    def meta_leader(self, *names: str) -> str:
        """Return the leader of these servers, or of all, if each one knows of a leader, and the
        others are current voters; otherwise ``""``."""
        groups = {
            name: json.loads(pages.response(self.servers[name], "jsz")[1]).get("meta_cluster", {})
            for name in names or self.servers
        }
        if all(group.get("leader") for group in groups.values()):
            for name, group in groups.items():
                others = group.get("replicas") or ()
                voters = sum(each["current"] and not each.get("pending") for each in others)
                if group["leader"] == name and voters == len(groups) - 1:
                    return name
        return ""

    def await_jetstream(self, *names: str) -> None:
        """Wait until these servers, or all, are one JetStream, and healthy."""
        wait_for(lambda: self.meta_leader(*names), "the meta group")
        self.await_health(*names)


class Cluster(Processes):
    """Servers that join one cluster, and what they know of each other."""

    def join(
        self, name: str, kind: str, *routes: str | int, extra: str = "", top: str = ""
    ) -> Server:
        """Start another server that connects to these members or ports of 127.0.0.1.

        :param extra: further options of its ``cluster`` block; ``top``: of its configuration.
        """
        ports = [self.port(route) if isinstance(route, str) else route for route in routes]
        urls = ", ".join(f'"nats-route://u:p@localhost:{port}"' for port in ports)
        block = f'name: C\n listen: "{self.address(name)}"\n routes: [{urls}]\n {extra}'
        return self.start(name, kind, top, f"cluster {{\n {block}\n}}")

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
