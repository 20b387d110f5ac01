"""Starts an MQTT broker, and runs the load generator ``mqtt_load.c`` against it."""

from __future__ import annotations

import contextlib
import os
import shlex
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from dataclasses import dataclass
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
#: The window of the other two, and queues that drop nothing. It keeps all in memory.
_MOSQUITTO = """\
listener {port} 127.0.0.1
allow_anonymous true
connection_messages false
max_inflight_messages 1024
max_queued_messages 1000000
set_tcp_nodelay true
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


@dataclass(frozen=True)
class Broker:
    """A running broker."""

    port: int
    pid: int

    def load(self, generator: Path, arguments: str) -> dict[str, dict[str, float]]:
        """Run the generator; return the figures of each of its lines, by the name of the line.

        :raises Failure: something was lost, refused or late.
        """
        mode, *options = arguments.split()
        command = [str(generator), mode, str(self.port), "-p", str(self.pid), *options]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        if done.returncode:
            raise Failure((done.stdout + done.stderr).strip())
        found = {}
        for line in done.stdout.splitlines():
            (_, name), *figures = (field.split("=") for field in line.split())
            found[name] = {key: float(value) for key, value in figures}
        return found


@contextlib.contextmanager
def running_broker(server: Server) -> Iterator[Broker]:
    """A broker with an empty store, which is killed at the end.

    :raises ServerFailed: it does not start.
    """
    raise_file_limit()
    port, other = free_ports(2)
    form = _MOSQUITTO if server.key == "mosquitto" else _NATS
    limits = "" if server.ours or older_than(server.version, (2, 15)) else _LIMITS
    with tempfile.TemporaryDirectory(prefix="pubsub-mqtt-") as directory:
        config, log = Path(directory, "broker.conf"), Path(directory, "log")
        config.write_text(form.format(port=port, other=other, directory=directory, limits=limits))
        with log.open("wb") as output:
            process = subprocess.Popen([*server.argv, "-c", config], stdout=output, stderr=output)
        try:
            end = time.monotonic() + START_TIMEOUT
            while not _listens(port):
                if process.poll() is not None or time.monotonic() > end:
                    raise ServerFailed(f"{server.label} does not start\n{log.read_text()[-1000:]}")
                time.sleep(0.01)
            yield Broker(port, process.pid)
        finally:
            process.kill()
            process.wait()


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0
