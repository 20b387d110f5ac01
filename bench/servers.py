"""The compared servers: their commands, and running instances."""

from __future__ import annotations

import argparse
import contextlib
import os
import random
import re
import resource
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from bench.results import ServerInfo

__all__ = [
    "SYNC_INTERVAL_SINCE",
    "RunningServer",
    "Server",
    "ServerFailed",
    "add_server_options",
    "chosen_servers",
    "configuration",
    "environment",
    "free_ports",
    "mixed_servers",
    "named_version",
    "older_than",
    "our_servers",
    "parse_version",
    "peer_server",
    "raise_file_limit",
    "running",
]

#: Maximum seconds of a start, even on slow machines with cold caches.
START_TIMEOUT = 120.0
#: Seconds until a server that does not stop is killed.
STOP_TIMEOUT = 5.0
#: The first nats-server with the option ``sync_interval``. Debian 12 has an older one.
SYNC_INTERVAL_SINCE = (2, 10)
#: ``--router python`` alone would leave other compiled modules in use.
_WITHOUT_COMPILER = (("PUBSUB_NO_EXTENSIONS", "1"),)
_POLL = 0.001
#: The range for free ports: below those of outgoing connections, see ip(7).
_LOWEST_PORT, _ATTEMPTS = 10_240, 1000
_PORT_RANGE = Path("/proc/sys/net/ipv4/ip_local_port_range")


class ServerFailed(Exception):
    """A server did not start, or ended unexpectedly. The text contains the end of its log."""


@dataclass(frozen=True)
class Server:
    """A command that starts a NATS server and accepts ``-c FILE``."""

    key: str
    label: str
    argv: tuple[str, ...]
    version: str
    #: the router backend of this server, ``""`` for a peer
    backend: str = ""
    ours: bool = False
    #: the members of a mixed system, in alternating order
    members: tuple[Server, ...] = ()
    #: further environment variables, as names and values
    env: tuple[tuple[str, str], ...] = ()

    def member(self, number: int) -> Server:
        """Return the member with this number (from 0) in a system of several servers."""
        return self.members[number % len(self.members)] if self.members else self

    def with_workers(self, number: int) -> Server:
        """Return this server with that many processes; a peer is returned unchanged."""
        if not self.ours or number == 1:
            return self
        return replace(self, argv=(*self.argv, "--workers", str(number)))

    @property
    def shown(self) -> str:
        """The command for reports, without the directory of the program."""
        if self.members:
            return " and ".join(member.shown for member in self.members)
        variables = [f"{name}={value}" for name, value in self.env]
        return shlex.join([*variables, Path(self.argv[0]).name, *self.argv[1:]])


def named_version(server: Server | ServerInfo) -> str:
    """Return the name of a server's program with its version."""
    return f"pubsub {server.version}" if server.ours else server.label


def parse_version(output: str) -> str:
    """Return the version in the output of ``--version``: ``nats-server: v2.9.10`` is ``2.9.10``.

    This server also prints the version of nats-server that it follows; the result is its own
    version.
    """
    lines = sorted(output.splitlines(), key=lambda line: not line.startswith("pubsub"))
    found = re.search(r"\bv?(\d+(?:\.\d+)+[^\s,;]*)", "\n".join(lines))
    return found.group(1) if found else "?"


def older_than(version: str, needed: tuple[int, ...]) -> bool:
    """Whether a result of :func:`parse_version` is a known version before ``needed``."""
    numbers = tuple(int(number) for number in re.findall(r"\d+", version))
    return bool(numbers) and numbers < needed


def _ask_version(argv: Sequence[str]) -> str:
    try:
        done = subprocess.run(
            [*argv, "--version"], capture_output=True, text=True, timeout=START_TIMEOUT, check=False
        )
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ServerFailed(f"{shlex.join(argv)} --version: {error}") from error
    return parse_version(done.stdout + done.stderr)


def our_servers(command: str, backends: Sequence[str]) -> list[Server]:
    """Return this server with each router backend; without backends, the unchanged command."""
    argv = tuple(shlex.split(command))
    version = _ask_version(argv)
    if not backends:
        return [Server("ours", f"ours {version}", argv, version, "native", ours=True)]
    return [
        Server(
            *(name, f"pubsub {name}", (*argv, "--router", name), version, name),
            ours=True,
            env=_WITHOUT_COMPILER if name == "python" else (),
        )
        for name in backends
    ]


def peer_server(command: str) -> Server:
    """Return another server, whose name consists of its program and version."""
    argv = tuple(shlex.split(command))
    version = _ask_version(argv)
    label = f"{Path(argv[0]).name} {version}"
    return Server(label.replace(" ", "-"), label, argv, version)


def add_server_options(parser: argparse.ArgumentParser) -> None:
    """Add the options that choose the compared servers, for :func:`chosen_servers`."""
    parser.add_argument(
        "--server",
        metavar="CMD",
        default=f"{sys.executable} -m pubsub",
        help="the command that starts this server (default: %(default)s)",
    )
    parser.add_argument(
        "--peer",
        metavar="CMD",
        action="append",
        help="a server to compare with; can be repeated (default: nats-server, if found)",
    )


def chosen_servers(
    options: argparse.Namespace, backends: Sequence[str] = ("native",)
) -> list[Server]:
    """Return the servers of :func:`add_server_options`: this one with each router backend, and its
    peers.

    :raises ServerFailed: the command of a server does not work.
    """
    peers = options.peer
    if peers is None:
        peers = ["nats-server"] if shutil.which("nats-server") else []
    return our_servers(options.server, backends) + [peer_server(each) for each in peers if each]


def mixed_servers(servers: Sequence[Server]) -> list[Server]:
    """Return systems of the native backend and each peer, in both orders."""
    ours = next((server for server in servers if server.backend == "native"), None)
    peers = [server for server in servers if not server.ours]
    pairs = [pair for peer in peers for pair in ((ours, peer), (peer, ours))] if ours else []
    return [
        Server(
            "+".join(member.key for member in pair),
            " → ".join(member.backend or member.label for member in pair),
            (),
            "",
            members=pair,
        )
        for pair in pairs
    ]


def configuration(port: int, tls: tuple[Path, Path] | None, more: str = "") -> str:
    """Return a configuration that all servers accept; all other options have their defaults."""
    lines = ['host: "127.0.0.1"', f"port: {port}"]
    if tls:
        certificate, key = tls
        lines += ["tls {", f'  cert_file: "{certificate}"', f'  key_file: "{key}"', "}"]
    return "\n".join([*lines, more])


def _candidates(count: int) -> list[int]:
    try:
        highest = int(_PORT_RANGE.read_text().split()[0])
    except OSError, ValueError:
        highest = 32_768
    return random.sample(range(_LOWEST_PORT, max(highest, _LOWEST_PORT + 9999)), count)


def free_ports(count: int) -> list[int]:
    """Return different free ports that the system does not assign to outgoing connections.

    :raises ServerFailed: there are too few.
    """
    ports: list[int] = []
    for port in _candidates(_ATTEMPTS):
        with socket.socket() as probe, contextlib.suppress(OSError):
            probe.bind(("127.0.0.1", port))
            ports.append(port)
        if len(ports) == count:
            return ports
    raise ServerFailed(f"there are no {count} free ports")


def environment() -> dict[str, str]:
    """Return the environment of a program whose start is measured.

    An installed program has bytecode. Without it, each start would also compile the libraries.
    """
    return {**os.environ, "PYTHONDONTWRITEBYTECODE": ""}


def raise_file_limit() -> None:
    """Raise the limit of open files, so that servers can have as many connections as possible."""
    hard = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))


class RunningServer:
    """One server process, in a session of its own, so that it can be ended together with its
    children."""

    def __init__(
        self,
        server: Server,
        directory: Path,
        tls: tuple[Path, Path] | None = None,
        more: str = "",
        port: int = 0,
    ) -> None:
        self.server = server
        self.port = port or free_ports(1)[0]
        #: seconds from the start of the process to its first INFO
        self.ready_after = 0.0
        self._log = directory / f"{server.key}.log"
        self._config = directory / f"{server.key}.conf"
        self._config.write_text(configuration(self.port, tls, more))
        with self._log.open("wb") as log:
            #: start time, by the monotonic clock
            self.started = time.monotonic()
            try:
                self._process = subprocess.Popen(
                    [*server.argv, "-c", str(self._config)],
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=subprocess.STDOUT,
                    env={**environment(), **dict(server.env)},
                    start_new_session=True,
                )
            except OSError as error:
                raise ServerFailed(f"{server.label}: {error}") from error

    @property
    def pid(self) -> int:
        """The process id."""
        return self._process.pid

    def wait_ready(self) -> None:
        """Wait for the first INFO, and set :attr:`ready_after`.

        :raises ServerFailed: the server ends, or does not send INFO in time.
        """
        while (waited := time.monotonic() - self.started) < START_TIMEOUT:
            if self._process.poll() is not None:
                raise ServerFailed(f"{self.server.label} ended\n{self.log_tail()}")
            try:
                with socket.create_connection(("127.0.0.1", self.port), START_TIMEOUT) as peer:
                    if peer.recv(4) == b"INFO":
                        self.ready_after = time.monotonic() - self.started
                        return
            except OSError:
                time.sleep(_POLL)
        raise ServerFailed(f"{self.server.label}: no INFO in {waited:.0f} s\n{self.log_tail()}")

    def log_text(self) -> str:
        """Return its log."""
        return self._log.read_text(errors="replace")

    def log_tail(self) -> str:
        """Return the last lines of its log, indented."""
        lines = self.log_text().splitlines()[-8:]
        return "\n".join(f"    {line}" for line in lines)

    def reload(self, old: str, new: str) -> None:
        """Replace a part of the configuration, and start a reload, without waiting for its end."""
        self._config.write_text(self._config.read_text().replace(old, new))
        os.kill(self.pid, signal.SIGHUP)

    def terminate(self) -> None:
        """Send SIGTERM to the process, without waiting for its end."""
        self._process.terminate()

    def ended(self) -> bool:
        """Whether the process has ended."""
        return self._process.poll() is not None

    def kill(self) -> None:
        """Kill the process and its children. Idempotent."""
        with contextlib.suppress(ProcessLookupError):
            os.killpg(self.pid, signal.SIGKILL)
        self._process.wait(STOP_TIMEOUT)

    def stop(self) -> None:
        """End the process and its children with SIGTERM, then with SIGKILL if necessary.
        Idempotent."""
        if self.ended():
            return
        for number in (signal.SIGTERM, signal.SIGKILL):
            # the process group has the id of the process, and exists until all its members have
            # ended
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.pid, number)
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(STOP_TIMEOUT)
                return


@contextlib.contextmanager
def running(
    server: Server, directory: Path, tls: tuple[Path, Path] | None = None, more: str = ""
) -> Iterator[RunningServer]:
    """A context manager with a ready server, which is stopped at the end.

    :raises ServerFailed: the server does not start.
    """
    raise_file_limit()
    instance = RunningServer(server, directory, tls, more)
    try:
        instance.wait_ready()
        yield instance
    finally:
        instance.stop()
