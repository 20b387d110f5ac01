"""``python -m bench.fleet``: many connected devices, of which some reconnect all the time, while a
monitoring program asks for pages.

The result shows whether memory grows, how long a client waits for PONG, how fast the pages come,
and the processor time of the server, of which the client that sends PING causes a part.
"""

from __future__ import annotations

import argparse
import random
import selectors
import socket
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import astuple, dataclass, fields
from pathlib import Path
from threading import Event, Thread
from urllib.request import urlopen

from bench.bystanders.bystander import Bystander
from bench.generator import Failure
from bench.machine import describe, one_line
from bench.procfs import sample
from bench.report import table
from bench.servers import (
    RunningServer,
    Server,
    ServerFailed,
    add_server_options,
    chosen_servers,
    free_ports,
    running,
)
from bench.stats import quantile

__all__ = ["Fleet", "Result", "main", "measure"]

_PATIENCE = 60.0
_MEBIBYTE = 1 << 20
#: pages that all servers have; one per second, in turn
PAGES = ("varz", "connz?limit=1024", "connz?limit=10000", "subsz")
#: the share of the time after which memory counts as that of a running server
_SETTLED = 0.25


@dataclass(frozen=True)
class Result:
    """The figures of one server."""

    #: resident memory in MiB, after a quarter of the time and at the end
    memory: float
    memory_at_end: float
    #: milliseconds until PONG
    p99: float
    longest: float
    #: milliseconds for the slowest page
    page: float
    #: percent of a core
    cpu: float


class Fleet:
    """Clients that answer PING.

    :param size: the number of connections.
    """

    def __init__(self, port: int, size: int) -> None:
        self._port = port
        self._selector = selectors.DefaultSelector()
        self._devices = [self._connect() for _ in range(size)]

    def _connect(self) -> socket.socket:
        device = socket.create_connection(("127.0.0.1", self._port), _PATIENCE)
        device.sendall(b'CONNECT {"verbose":false,"name":"device"}\r\nSUB cmd.all 1\r\nPING\r\n')
        received = b""
        while b"PONG\r\n" not in received:
            data = device.recv(4096)
            if not data:
                raise Failure("the server has refused a device")
            received += data
        self._selector.register(device, selectors.EVENT_READ)
        return device

    def serve(self, seconds: float, reconnects: float) -> None:
        """Answer PINGs for a while, and let random devices reconnect.

        :param reconnects: the number of them per second.
        """
        start = time.monotonic()
        done = 0
        while (passed := time.monotonic() - start) < seconds:
            for key, _ in self._selector.select(0.005):
                self._answer(key.fileobj)  # type: ignore[arg-type]
            while done < passed * reconnects:
                done += 1
                index = random.randrange(len(self._devices))
                self._selector.unregister(self._devices[index])
                self._devices[index].close()
                self._devices[index] = self._connect()

    def _answer(self, device: socket.socket) -> None:
        data = device.recv(4096)
        if not data:
            raise Failure("the server has closed the connection of a device")
        if b"PING\r\n" in data:
            device.sendall(b"PONG\r\n")

    def close(self) -> None:
        """Disconnect all."""
        for device in self._devices:
            device.close()
        self._selector.close()


class _Monitor(Thread):
    """Asks for a page each second."""

    def __init__(self, port: int) -> None:
        super().__init__(daemon=True)
        self._port = port
        self._over = Event()
        self.times: list[float] = []

    def run(self) -> None:
        while not self._over.wait(1.0):
            page = PAGES[len(self.times) % len(PAGES)]
            start = time.monotonic()
            with urlopen(f"http://127.0.0.1:{self._port}/{page}", timeout=_PATIENCE) as answer:
                answer.read()
            self.times.append(1000 * (time.monotonic() - start))

    def stop(self) -> float:
        """End, and return the milliseconds for the slowest page."""
        self._over.set()
        self.join()
        return max(self.times, default=0.0)


def _start(stack: ExitStack, server: Server, directory: Path, more: str) -> RunningServer:
    """Start a server that remembers few closed connections, if it has an option for that."""
    # The default is 10,000 closed connections, whose memory would grow during the whole run.
    limited = f"{more}\nmax_closed_clients: 1000"
    try:
        return stack.enter_context(running(server, directory, more=limited))
    except ServerFailed as error:
        # such as nats-server 2.9, which Debian 12 has
        if 'unknown field "max_closed_clients"' not in str(error):
            raise
    sys.stderr.write(f"{server.label} has no max_closed_clients, so its memory grows for longer\n")
    return stack.enter_context(running(server, directory, more=more))


def measure(
    server: Server, directory: Path, size: int, seconds: float, reconnects: float
) -> Result:
    """Run one server.

    :raises Failure: it loses a connection.
    :raises ServerFailed: it does not start.
    """
    (http_port,) = free_ports(1)
    with ExitStack() as stack:
        instance = _start(stack, server, directory, f'http: "127.0.0.1:{http_port}"')
        fleet = Fleet(instance.port, size)
        stack.callback(fleet.close)
        bystander = Bystander(instance.port, {})
        stack.callback(bystander.kill)
        monitor = _Monitor(http_port)
        before = sample(instance.pid)
        monitor.start()
        fleet.serve(_SETTLED * seconds, reconnects)
        settled = sample(instance.pid)
        fleet.serve((1 - _SETTLED) * seconds, reconnects)
        after = sample(instance.pid)
        page, waits = monitor.stop(), bystander.waits()
    return Result(
        settled.rss / _MEBIBYTE,
        after.rss / _MEBIBYTE,
        quantile(waits, 0.99),
        waits[-1],
        page,
        100 * (after.cpu_seconds - before.cpu_seconds) / seconds,
    )


_TITLES = ("memory", "at the end", "p99 of PONG", "longest", "slowest page", "CPU")
_FORMATS = ("{:.0f} MiB", "{:.0f} MiB", "{:.1f} ms", "{:.1f} ms", "{:.0f} ms", "{:.1f} %")


def render(results: dict[str, Result]) -> str:
    """Return a table with a line for each server."""
    assert len(_TITLES) == len(fields(Result))
    lines = [
        [label, *(form.format(value) for form, value in zip(_FORMATS, astuple(one), strict=True))]
        for label, one in results.items()
    ]
    return table(["server", *_TITLES], lines)


def _arguments(argv: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.fleet", description=__doc__)
    add_server_options(parser)
    add = parser.add_argument
    add("--devices", type=int, metavar="N", default=10_000, help="(default: %(default)s)")
    add("--seconds", type=float, metavar="S", default=120.0, help="(default: %(default)s)")
    add("--percent", type=float, metavar="P", default=1.0,
        help="how many devices reconnect per second (default: %(default)s)")  # fmt: skip
    return parser.parse_args(argv)


def _results(options: argparse.Namespace) -> Iterator[tuple[str, Result]]:
    reconnects = options.devices * options.percent / 100
    for server in chosen_servers(options):
        with tempfile.TemporaryDirectory(prefix="pubsub-fleet-") as directory:
            yield (
                server.label,
                measure(server, Path(directory), options.devices, options.seconds, reconnects),
            )


def main(argv: Sequence[str] | None = None) -> int:
    """Run the command, and return its exit code."""
    options = _arguments(argv)
    try:
        results = dict(_results(options))
    except (Failure, ServerFailed, OSError) as error:
        sys.stderr.write(f"{error}\n")
        return 1
    sys.stdout.write(f"{one_line(describe())}\n\n{render(results)}\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
