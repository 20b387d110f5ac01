"""One server or three, with their stores; and their memory, disk space and CPU time."""

from __future__ import annotations

import contextlib
import itertools
import os
import tempfile
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from bench.clients import wait_for
from bench.databases import Database
from bench.generator import Failure
from bench.procfs import cpu_time, is_waiting, sample
from bench.replicas.cluster import running_cluster
from bench.requester import Requester
from bench.servers import RunningServer, Server, free_ports

__all__ = ["MIB", "PATIENCE", "STREAM", "Site", "open_site"]

#: The name of a row's stream.
STREAM = "S"
#: Maximum seconds for anything that a server does in the background.
PATIENCE = 600.0
MIB = 2**20
#: The directories of the Raft logs of pubsub and nats-server, which have bounds of their own.
_RAFT = ("raft", "_js_")
#: A server is at rest while it uses less than this share of a core.
_REST_SHARE = 0.05
#: Messages between two acknowledgements. Two such windows are in flight.
_WINDOW = 2048
#: The clients answer no PING while the other site is filled.
_OPTIONS = 'ping_interval: "24h"'


def _size(directory: Path) -> int:
    size = 0
    for parent, folders, files in os.walk(directory):
        folders[:] = [name for name in folders if name not in _RAFT]
        for name in files:
            with contextlib.suppress(FileNotFoundError):
                size += 512 * os.stat(os.path.join(parent, name)).st_blocks
    return size


class Site:
    """A single server with a client. Memory and disk space are in MiB, and CPU time in seconds."""

    replicas = 1
    members: list[RunningServer]

    def __init__(self, server: Server, storage: str, stack: contextlib.ExitStack) -> None:
        self.server, self.storage = server, storage
        #: ends with the site
        self.stack = stack
        self._directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="pubsub-")))
        #: the port for MQTT clients; 0 unless :func:`open_site` was asked for one
        self.mqtt_port = 0
        self._empty = 0.0

    def open(self) -> None:
        """Start the servers, and note their memory."""
        self._start()
        self._connect(self.members[0])
        self.stack.callback(lambda: self.api.close())
        self.rest(1)
        self._empty = self.memory()

    def _connect(self, member: RunningServer) -> None:
        #: the server to which clients connect
        self.entry = member
        self.api = Requester(member)

    def _backend(self) -> str:
        return "backend: sqlite" if self.storage == "sqlite" else ""

    def _start(self) -> None:
        config = f"""
            {_OPTIONS}
            server_name: n0
            jetstream {{ store_dir: "{self._directory}/n0", {self._backend()} }}
        """
        if self.mqtt_port:
            config += f'mqtt {{ listen: "127.0.0.1:{self.mqtt_port}" }}'
        self.members = [RunningServer(self.server, self._directory, more=config)]
        self.stack.callback(self.members[0].kill)
        self.members[0].wait_ready()

    # figures

    def memory(self, *, peak: bool = False) -> float:
        """Return the resident memory of the largest server, above that of an empty one."""
        return max(self.memory_of(member, peak=peak) for member in self.members)

    def memory_of(self, member: RunningServer, *, peak: bool = False) -> float:
        """Return the same for one server."""
        found = sample(member.pid)
        return (found.hwm if peak else found.rss) / MIB - self._empty

    def disk(self) -> float:
        """Return the size of the largest store."""
        return max(_size(self._directory / f"n{at}") for at in range(len(self.members))) / MIB

    def cpu(self) -> float:
        """Return the CPU time of all servers."""
        return sum(cpu_time(member.pid) for member in self.members)

    def rest(self, seconds: float) -> None:
        """Wait until the servers have been idle for so long."""
        deadline = time.monotonic() + PATIENCE
        while time.monotonic() < deadline:
            before = self.cpu()
            time.sleep(seconds)
            # on a busy machine, a server with work to do may have had no turn
            if self.cpu() - before < _REST_SHARE * seconds * len(self.members) and all(
                is_waiting(member.pid) for member in self.members
            ):
                return
        raise Failure(f"no rest for {PATIENCE:.0f} s")

    def maintain(self) -> None:
        """Do the periodic work for which the history passes too fast."""

    def restart(self) -> RunningServer:
        """Stop a server in order, and return the new one."""
        self.api.close()
        self.members[0].terminate()
        wait_for([], self.members[0].ended, PATIENCE, "no end of the server", lambda: None, 0.01)
        self._start()
        self._connect(self.members[0])
        return self.entry

    # streams

    def config(self, **fields: object) -> dict[str, object]:
        """Return the configuration of the stream."""
        storage = "memory" if self.storage == "memory" else "file"
        usual = {"name": STREAM, "subjects": [f"{STREAM}.>"], "num_replicas": self.replicas}
        return {**usual, "storage": storage, **fields}

    def add_stream(self, **fields: object) -> None:
        """Create the stream."""
        self.api.request(f"STREAM.CREATE.{STREAM}", **self.config(**fields))

    def wait_until_stored(self, count: int, stream: str = STREAM) -> Any:
        """Wait until a stream has exactly so many messages, and return its state."""
        deadline, pause = time.monotonic() + PATIENCE, 0.05
        while (state := self.api.request(f"STREAM.INFO.{stream}")["state"])["messages"] != count:
            if time.monotonic() > deadline:
                raise Failure(f"{stream} has {state['messages']} messages instead of {count}")
            # each request adds to the CPU time
            time.sleep(pause := min(2 * pause, 1))
        return state

    def store(self, frames: Iterable[bytes]) -> int:
        """Send ``PUB`` or ``HPUB`` frames without reply subjects; return the last sequence."""
        left, inbox, waiting = iter(frames), self.api.inbox.encode(), False
        while window := list(itertools.islice(left, _WINDOW)):
            verb, subject, rest = window[-1].split(b" ", 2)
            window[-1] = b" ".join((verb, subject, inbox, rest))
            self.api.client.send(b"".join(window))
            if waiting:
                self.api.answer()
            waiting = True
        return int(self.api.answer()["seq"])


class ReplicatedSite(Site):
    """Three servers. The client is connected to the stream's leader."""

    replicas = 3

    def _start(self) -> None:
        self.cluster = self.stack.enter_context(
            running_cluster(self.server, self._directory, more=_OPTIONS)
        )
        self.members = self.cluster.members
        self.cluster.request("STREAM.NAMES")

    def add_stream(self, **fields: object) -> None:
        """Create the stream, and connect to its leader."""
        self.cluster.request(f"STREAM.CREATE.{STREAM}", **self.config(**fields))
        self.follow_leader(self.replicas)

    def follow_leader(self, replicas: int) -> None:
        """Wait until so many replicas are current, and connect to their leader."""
        self.api.close()
        self._connect(self.cluster.leader(STREAM, replicas))

    def restart(self) -> RunningServer:
        """Restart a follower, and return it when it is current."""
        number = next(at for at, each in enumerate(self.members) if each is not self.entry)
        try:
            self.cluster.restart(number)
        except Failure as error:
            raise Failure(f"{error}\n{self.members[number].log_tail()}") from error
        self.follow_leader(self.replicas)
        return self.members[number]


class PostgresqlSite(Site):
    """A server with a database of its own, whose CPU time counts, too."""

    def open(self) -> None:
        """Start the database, and then the server."""
        import psycopg

        self._database = Database()
        self.stack.callback(self._database.remove)
        self._sql = self.stack.enter_context(psycopg.connect(self._database.url(), autocommit=True))
        self._sessions: dict[int, float] = {}
        super().open()

    def _backend(self) -> str:
        return f'backend: postgresql, backend_options {{ url: "{self._database.url()}" }}'

    def maintain(self) -> None:
        """Vacuum. PostgreSQL does that once a minute, which is longer than the whole history."""
        self._sql.execute("VACUUM")

    def disk(self) -> float:
        """Return the size of the database, which does not include its write-ahead log."""
        ((size,),) = self._sql.execute("SELECT pg_database_size(current_database())")
        return super().disk() + size / MIB

    def cpu(self) -> float:
        """Return the CPU time of the server and of its sessions in the database."""
        for (pid,) in self._sql.execute(
            "SELECT pid FROM pg_stat_activity"
            " WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()"
        ):
            with contextlib.suppress(OSError):
                self._sessions[pid] = cpu_time(pid)
        return super().cpu() + sum(self._sessions.values())


def open_site(server: Server, storage: str, stack: contextlib.ExitStack, *, mqtt: bool) -> Site:
    """Return a running site, which ends with ``stack``.

    :param storage: ``file``, ``memory``, ``replicas``, ``sqlite`` or ``postgresql``.
    """
    kind = {"replicas": ReplicatedSite, "postgresql": PostgresqlSite}.get(storage, Site)
    site = kind(server, storage, stack)
    if mqtt:
        (site.mqtt_port,) = free_ports(1)
    site.open()
    return site
