"""Starts an MQTT broker, and runs the load generator ``mqtt_load.c`` against it."""

from __future__ import annotations

import contextlib
import getpass
import os
import shlex
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from bench.generator import Failure
from bench.servers import (
    START_TIMEOUT,
    Server,
    ServerFailed,
    free_ports,
    older_than,
    parse_version,
    raise_file_limit,
)

__all__ = ["Broker", "build_generator", "mosquitto_server", "running_broker"]

_NATS = """\
listen: "127.0.0.1:{other}"
server_name: bench
jetstream {{ store_dir: "{directory}", {limits} }}
mqtt {{ listen: "127.0.0.1:{port}" }}
"""
#: Otherwise, nats-server 2.15 refuses the 1,001st subscription with QoS 1.
_LIMITS = "limits { default_max_consumers: -1 }"
#: The window of the other two, and queues that drop nothing. It keeps all in memory, and saves it
#: when it stops.
_MOSQUITTO = """\
listener {port} 127.0.0.1
allow_anonymous true
connection_messages false
max_inflight_messages 1024
max_queued_messages 1000000
set_tcp_nodelay true
persistence true
persistence_location {directory}/
user {user}
"""


def build_generator(directory: Path) -> Path:
    """Compile the generator; return its path.

    :raises ValueError: that has failed.
    """
    source, program = Path(__file__).with_name("mqtt_load.c"), directory / "mqtt_load"
    command = [*shlex.split(os.environ.get("CC", "cc")), "-O2", "-pthread", "-o", str(program)]
    done = subprocess.run([*command, source], capture_output=True, text=True, check=False)
    if done.returncode:
        raise ValueError(f"{source.name} cannot be compiled: {done.stderr.strip()}")
    return program


def mosquitto_server(command: str) -> Server:
    """Return mosquitto, whose version is in its help."""
    argv = tuple(shlex.split(command))
    done = subprocess.run([*argv, "-h"], capture_output=True, text=True, check=False)
    version = parse_version(done.stdout)
    return Server("mosquitto", f"mosquitto {version}", argv, version)


class Broker:
    """The process of a broker, with its files in a directory.

    :param synced: let nats-server sync each message.
    """

    def __init__(self, server: Server, generator: Path, directory: Path, *, synced: bool) -> None:
        self._server, self._generator = server, generator
        self._config, self._log = directory / "broker.conf", directory / "log"
        self._process: subprocess.Popen[bytes] | None = None
        self._port, other = free_ports(2)
        form = _MOSQUITTO if server.key == "mosquitto" else _NATS
        limits = "" if server.ours or older_than(server.version, (2, 15)) else _LIMITS
        if synced and not server.ours:
            limits += "\nsync_interval: always"
        fields = {"port": self._port, "other": other, "limits": limits, "user": getpass.getuser()}
        self._config.write_text(form.format(directory=directory, **fields))

    def start(self) -> None:
        """Start it, and wait until it listens.

        :raises ServerFailed: it does not.
        """
        command = [*self._server.argv, "-c", str(self._config)]
        with self._log.open("wb") as output:
            self._process = subprocess.Popen(command, stdout=output, stderr=output)
        end = time.monotonic() + START_TIMEOUT
        while not _listens(self._port):
            if self._process.poll() is not None or time.monotonic() > end:
                log = self._log.read_text()[-1000:]
                raise ServerFailed(f"{self._server.label} does not start\n{log}")
            time.sleep(0.01)

    def stop(self, patience: float) -> None:
        """Send SIGTERM, and SIGKILL after some seconds."""
        if self._process is not None:
            self._process.terminate()
            with contextlib.suppress(subprocess.TimeoutExpired):
                self._process.wait(patience)
            self._process.kill()
            self._process.wait()

    def load(self, arguments: str) -> dict[str, float]:
        """Run the generator; return its figures, each as the name of its line and its own.

        :raises Failure: something was lost, refused or late.
        """
        mode, *options = arguments.split()
        assert self._process is not None
        command = [str(self._generator), mode, str(self._port), f"-p{self._process.pid}", *options]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Failure((done.stdout + done.stderr).strip())
        found: dict[str, float] = {}
        for line in done.stdout.splitlines():
            (_, name), *figures = (field.split("=") for field in line.split())
            found |= {f"{name} {key}": float(value) for key, value in figures}
        return found


@contextlib.contextmanager
def running_broker(server: Server, generator: Path, *, synced: bool = False) -> Iterator[Broker]:
    """A broker with an empty store, which is killed at the end.

    :raises ServerFailed: it does not start.
    """
    raise_file_limit()
    with tempfile.TemporaryDirectory(prefix="pubsub-mqtt-") as directory:
        broker = Broker(server, generator, Path(directory), synced=synced)
        try:
            broker.start()
            yield broker
        finally:
            broker.stop(0)


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
