"""The operations, the setups in which they run, and one measurement."""

from __future__ import annotations

import contextlib
import json
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from bench import certificates, go_programs, publishing
from bench.replicas.cluster import running_cluster
from bench.servers import RunningServer, Server, ServerFailed

__all__ = [
    "OPERATIONS",
    "RECIPES",
    "SETUPS",
    "Setup",
    "build_load",
    "clients_of",
    "measure",
    "running",
]

#: The rows of ``load/rows.go``.
OPERATIONS = (
    *("request", "publish", "publish-streams", "events", "jobs", "jobs-retried", "kv-get"),
    *("kv-update", "kv-watched", "kv-history", "consumer-info", "objects"),
)
#: The rows of ``load/recipes.go``.
RECIPES = (
    *("sessions", "ring", "compressed", "memory", "rollup", "schedule", "interest", "sourced"),
    *("purge", "delete", "counter", "lock", "atomic", "api-get", "stream-info", "stream-lookup"),
    "empty-poll",
)


@dataclass(frozen=True)
class Setup:
    """The servers, and how the clients use them."""

    title: str
    #: the published operations
    usual: tuple[str, ...]
    #: also the number of replicas
    servers: int = 1
    tls: bool = False
    operator: bool = False
    #: operations per second; 0 for as many as possible
    rate: int = 0
    #: the operations for which the first peer is also measured with ``sync_interval: always``
    synced: tuple[str, ...] = ()
    #: the number of connections, unless the operation has its own
    clients: int = 32


_WRITING = ("publish", "publish-streams", "events", "jobs", "kv-update")
#: Operations with the same connections in any setup. A stream admits only 50 open atomic batches.
_FIXED_CLIENTS = {"objects": 4, "atomic": 32}
_CROWDED = tuple(each for each in OPERATIONS if each not in _FIXED_CLIENTS)
SETUPS = {
    "three-tls": Setup("three replicas, TLS", OPERATIONS, 3, tls=True, synced=_WRITING),
    "one": Setup("one server", OPERATIONS),
    "three-256": Setup("three replicas, TLS, 256 clients", _CROWDED, 3, tls=True, clients=256),
    "one-256": Setup("one server, 256 clients", _CROWDED, clients=256),
    "three-recipes": Setup("three replicas, TLS, recipes", RECIPES, 3, tls=True),
    "one-recipes": Setup("one server, recipes", RECIPES),
    "one-tls": Setup("one server, TLS", ("request",), tls=True),
    "three": Setup("three replicas", ("publish",), 3),
    "operator": Setup("three replicas, TLS, operator", ("jobs",), 3, tls=True, operator=True),
    "one-paced": Setup("one server, 300 a second", ("jobs",), rate=300),
    "three-paced": Setup(
        "three replicas, TLS, 300 a second", ("publish", "jobs"), 3, tls=True, rate=300
    ),
}


def clients_of(setup: Setup, operation: str) -> int:
    """Return the number of connections."""
    return _FIXED_CLIENTS.get(operation, setup.clients)


def build_load() -> Path:
    """Build the clients, and return the path of their program."""
    source = Path(__file__).with_name("load")
    return go_programs.build(source, publishing.path("bench/build/everyday"))


@contextlib.contextmanager
def running(
    program: Path,
    setup: Setup,
    server: Server,
    jetstream: str = "",
    parent: Path | None = None,
    users: str = "",
) -> Iterator[tuple[list[RunningServer], list[str]]]:
    """Start servers with empty stores; yield them, and the flags with which the load finds them.

    :param users: the configuration of accounts, unless the setup has an operator.
    """
    flags, tls = [f"-r={setup.servers}"], ""
    with contextlib.ExitStack() as stack:
        temporary = tempfile.TemporaryDirectory(prefix="pubsub-bench-", dir=parent)
        directory = Path(stack.enter_context(temporary))
        if setup.tls:
            files = certificates.make(directory)
            cert, key = files.pairs["ecdsa"]
            tls = f'tls {{ cert_file: "{cert}", key_file: "{key}", ca_file: "{files.authority}" }}'
            flags.append(f"-ca={files.authority}")
        if setup.operator:
            flags.append(f"-creds={directory / 'user.creds'}")
            users = go_programs.output(program, "-operator", *flags)
        if setup.servers > 1:
            cluster = running_cluster(server, directory, jetstream, tls, users)
            members = stack.enter_context(cluster).members
        else:
            config = f'jetstream {{ store_dir: "{directory}", {jetstream} }}\n{tls}\n{users}'
            members = [RunningServer(server, directory, more=config)]
            stack.callback(members[0].kill)
            members[0].wait_ready()
        flags.append("-s=" + ",".join(f"127.0.0.1:{each.port}" for each in members))
        flags.append("-pids=" + ",".join(str(each.pid) for each in members))
        yield members, flags


def measure(
    program: Path,
    setup: Setup,
    operation: str,
    server: Server,
    seconds: float,
    jetstream: str,
    parent: Path | None = None,
) -> dict[str, float]:
    """Run the load on new servers with empty stores.

    :param jetstream: further members of the block ``jetstream``.
    :param parent: the directory for the stores, instead of the usual temporary one.
    :raises ServerFailed: a server or the load has failed, or a single call on this server.
    """
    flags = [f"-t={seconds}", f"-rate={setup.rate}"]
    flags.append(f"-c={clients_of(setup, operation)}")
    with running(program, setup, server, jetstream, parent) as (_, access):
        found = json.loads(go_programs.output(program, *access, *flags, operation))
    if errors := found.pop("error"):
        complaint = f"{found['failed']} calls failed: {errors[0]}"
        if server.ours:
            raise ServerFailed(complaint)
        print(f"{server.label}: {complaint}", file=sys.stderr)
    return dict(found)
