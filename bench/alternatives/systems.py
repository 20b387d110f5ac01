"""Starts the compared systems, each as one node with its data in an empty directory."""

from __future__ import annotations

import contextlib
import os
import shlex
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from bench.servers import (
    START_TIMEOUT,
    STOP_TIMEOUT,
    SYNC_INTERVAL_SINCE,
    ServerFailed,
    free_ports,
    older_than,
    parse_version,
    peer_server,
)

__all__ = ["Program", "System", "all_systems", "running"]

#: A valid id of a Kafka cluster.
_CLUSTER = "MkU3OEVBNTcwNTJENDM2Qg"


@dataclass(frozen=True)
class Program:
    """How to start a system in a directory."""

    argv: tuple[str, ...]
    #: the port for clients
    port: int
    env: Mapping[str, str] = field(default_factory=dict)
    #: a command that has to run before
    prepare: tuple[str, ...] = ()


@dataclass(frozen=True)
class System:
    """A system in one configuration.

    :ivar client: the name of its client in ``load``.
    :ivar durable: whether a confirmed message is on disk. Otherwise, only the operating system has
        it, and a power failure loses the messages of up to some seconds or minutes.
    :ivar missing: why it cannot be started here, ``""`` if it can.
    :ivar version: returns the name of the program with its version.
    """

    key: str
    label: str
    client: str
    durable: bool
    start: Callable[[Path], Program]
    missing: str = ""
    version: Callable[[], str] = lambda: "?"


def _nats(argv: tuple[str, ...], sync: str) -> Callable[[Path], Program]:
    def start(directory: Path) -> Program:
        (port,) = free_ports(1)
        config = directory / "server.conf"
        config.write_text(
            f'listen: "127.0.0.1:{port}"\n'
            f'jetstream {{ store_dir: "{directory}/data", sync_interval: "{sync}" }}\n'
        )
        return Program((*argv, "-c", str(config)), port)

    return start


def _redis(sync: str) -> Callable[[Path], Program]:
    def start(directory: Path) -> Program:
        (port,) = free_ports(1)
        given = {
            "bind": "127.0.0.1",
            "port": str(port),
            "dir": f"{directory}/data",
            "save": "",
            "appendonly": "yes",
            "appendfsync": sync,
        }
        options = [part for name, value in given.items() for part in (f"--{name}", value)]
        return Program(("redis-server", *options), port)

    return start


def _kafka(libraries: str, more: str) -> Callable[[Path], Program]:
    def start(directory: Path) -> Program:
        port, controller = free_ports(2)
        config = directory / "server.properties"
        config.write_text(
            "process.roles=broker,controller\nnode.id=1\n"
            f"controller.quorum.voters=1@127.0.0.1:{controller}\n"
            f"listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}\n"
            "controller.listener.names=CONTROLLER\n"
            "offsets.topic.replication.factor=1\n"
            f"log.dirs={directory}/data\n{more}"
        )
        # the memory of Kafka's own start script
        java = ("java", "-Xms1g", "-Xmx1g", "-XX:+UseG1GC", "-cp", f"{libraries}/*")
        tool = (*java, "kafka.tools.StorageTool", "format", "-t", _CLUSTER, "-c", str(config))
        return Program((*java, "kafka.Kafka", str(config)), port, prepare=tool)

    return start


def _rabbitmq_script() -> Path:
    """Return RabbitMQ's own start script.

    Debian links the name to a wrapper beside it, which changes to the user of the system's service.
    That user could not read the configuration of a run.
    """
    return Path(shutil.which("rabbitmq-server") or "").resolve().with_name("rabbitmq-server")


def _rabbitmq(client: str) -> Callable[[Path], Program]:
    def start(directory: Path) -> Program:
        port, stream, names, distribution = free_ports(4)
        (directory / "rabbitmq.conf").write_text(
            f"listeners.tcp.local = 127.0.0.1:{port}\n"
            f"stream.listeners.tcp.local = 127.0.0.1:{stream}\n"
            "distribution.listener.interface = 127.0.0.1\n"
            "log.file.level = warning\n"
            "stream.tcp_listen_options.nodelay = true\n"
        )
        (directory / "plugins").write_text("[rabbitmq_stream].\n")
        env = {
            "HOME": str(directory),
            "ERL_EPMD_ADDRESS": "127.0.0.1",
            "ERL_EPMD_PORT": str(names),
            # Erlang listens before RabbitMQ has read its configuration
            "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-kernel inet_dist_use_interface {127,0,0,1}",
            "RABBITMQ_NODENAME": "load@localhost",
            "RABBITMQ_DIST_PORT": str(distribution),
            "RABBITMQ_MNESIA_BASE": f"{directory}/data",
            "RABBITMQ_LOG_BASE": f"{directory}/log",
            "RABBITMQ_CONFIG_FILE": f"{directory}/rabbitmq.conf",
            "RABBITMQ_ENABLED_PLUGINS_FILE": f"{directory}/plugins",
        }
        # Erlang's name server would go on after the end
        argv = ("sh", "-c", f"epmd & exec {shlex.quote(str(_rabbitmq_script()))}")
        return Program(argv, stream if client == "stream" else port, env)

    return start


def _absent(program: str) -> str:
    return "" if shutil.which(program) else f"{program} is not on PATH"


def _version(name: str, *argv: str) -> str:
    """Return the name with the version that a command prints."""
    done = subprocess.run(argv, capture_output=True, text=True, timeout=START_TIMEOUT, check=False)
    return f"{name} {parse_version(done.stdout + done.stderr)}"


def _kafka_version(libraries: str) -> str:
    # kafka_SCALA-VERSION.jar
    version = next(Path(libraries).glob("kafka_*.jar")).stem.split("-")[1]
    return f"Kafka {version} on {_version('Java', 'java', '--version')}"


def _rabbitmq_version() -> str:
    # rabbitmqctl would leave Erlang's name server behind, which listens on all interfaces
    home = _rabbitmq_script().parent.parent
    found = [*home.glob("plugins/rabbit-[0-9]*"), *home.glob("lib/*/plugins/rabbit-[0-9]*")]
    return f"RabbitMQ {parse_version(found[0].name if found else '')}"


def all_systems(ours: str, kafka: str) -> list[System]:
    """Return the systems, also those that are not installed.

    :param ours: the command that starts this server.
    :param kafka: the directory with Kafka's libraries (``*.jar``).
    """
    label, nats = "nats-server", _absent("nats-server")
    if not nats:
        peer = peer_server("nats-server")
        label = peer.label
        if older_than(peer.version, SYNC_INTERVAL_SINCE):
            nats = "the nats-server on PATH is too old: it has no sync_interval"
    argv = tuple(shlex.split(ours or f"{sys.executable} -m pubsub"))
    jars = "" if [*Path(kafka or "/none").glob("kafka_*.jar")] else "--kafka names no libraries"
    java, rabbitmq, redis = (
        _absent("java") or jars,
        _absent("rabbitmq-server"),
        _absent("redis-server"),
    )
    flush = "log.flush.interval.messages=1\n"
    systems = [
        System("pubsub", "pubsub", "nats", True, _nats(argv, "always")),
        System(
            "nats", f"{label}, sync always", "nats", True, _nats(("nats-server",), "always"), nats
        ),
        System("redis", "Redis, appendfsync always", "redis", True, _redis("always"), redis),
        System("kafka", "Kafka, flush each batch", "kafka", True, _kafka(kafka, flush), java),
        System("quorum", "RabbitMQ, quorum queue", "quorum", True, _rabbitmq("quorum"), rabbitmq),
        System("pubsub-later", "pubsub, sync_interval 2m", "nats", False, _nats(argv, "2m")),
        System("nats-later", label, "nats", False, _nats(("nats-server",), "2m"), nats),
        System("redis-later", "Redis, everysec", "redis", False, _redis("everysec"), redis),
        System("kafka-later", "Kafka", "kafka", False, _kafka(kafka, ""), java),
        System("stream", "RabbitMQ, stream", "stream", False, _rabbitmq("stream"), rabbitmq),
    ]
    versions: dict[str, Callable[[], str]] = {
        "pubsub": lambda: _version("pubsub", *argv, "--version"),
        "nats": lambda: label,
        "redis": lambda: _version("Redis", "redis-server", "--version"),
        "kafka": lambda: _kafka_version(kafka),
        "quorum": _rabbitmq_version,
        "stream": _rabbitmq_version,
    }
    return [replace(one, version=versions[one.key.removesuffix("-later")]) for one in systems]


def _wait(process: subprocess.Popen[bytes], port: int, log: Path) -> None:
    """Wait until the port is open."""
    end = time.monotonic() + START_TIMEOUT
    while time.monotonic() < end and process.poll() is None:
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 1):
            return
        time.sleep(0.05)
    tail = "\n".join(log.read_text(errors="replace").splitlines()[-8:])
    raise ServerFailed(f"{shlex.join(process.args)} did not start\n{tail}")  # type: ignore[arg-type]


@contextlib.contextmanager
def running(system: System, directory: Path) -> Iterator[tuple[int, str]]:
    """Run a system; return its process id, and the address for clients.

    :raises ServerFailed: it does not start.
    """
    (directory / "data").mkdir()
    program, log = system.start(directory), directory / "output"
    env = {**os.environ, **program.env}
    with log.open("wb") as output:
        if program.prepare:
            subprocess.run(program.prepare, stdout=output, stderr=output, env=env, check=False)
        process = subprocess.Popen(
            program.argv,
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=output,
            env=env,
            start_new_session=True,
        )
    try:
        _wait(process, program.port, log)
        yield process.pid, f"127.0.0.1:{program.port}"
    finally:
        # nothing in the directory is needed any more
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait(STOP_TIMEOUT)
