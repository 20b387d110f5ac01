"""Runs rows on servers, interleaved."""

from __future__ import annotations

import resource
import tempfile
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol, TypeVar

from bench import certificates, generator, procfs
from bench.databases import Database, missing
from bench.measure import metrics_of
from bench.results import Results, ServerInfo
from bench.rows import DATABASE, STORE, WEBSOCKET_PORT, Row
from bench.servers import RunningServer, Server, ServerFailed, free_ports, older_than, running
from bench.systems import SYSTEMS, together
from bench.targets import TARGETS
from bench.timed import TIMED

__all__ = ["Listener", "Runner", "Settings", "compared", "participants", "rotated", "server_info"]

AnyServer = TypeVar("AnyServer", Server, ServerInfo)

#: Seconds that a server may take to process pending input after the end of a run; more for rows
#: with a number of items.
DRAIN_SECONDS = 60.0
#: Seconds before memory is measured, since garbage collectors release memory gradually.
SETTLE_SECONDS = 1.0
#: Descriptors that a server or generator needs besides its connections, with some reserve.
SPARE_FILES = 256


@dataclass(frozen=True)
class Settings:
    """Duration (in seconds) and number of runs."""

    rounds: int = 5
    seconds: float = 2.0
    warmup: float = 0.5
    #: fraction of a row's connections and subscriptions that are created
    scale: float = 1.0


class Listener(Protocol):
    """Is notified of the progress of runs."""

    def run_started(self, row: Row, number: int, server: str) -> None:
        """Round ``number`` (from 0) of ``row`` starts on the server with this key."""

    def run_ended(self, row: Row, number: int, server: str, error: str) -> None:
        """The run ended; ``error`` is empty if it is valid."""


def participants(row: Row, servers: Sequence[AnyServer]) -> list[AnyServer]:
    """Return the servers, single and mixed, on which the row is measured."""
    return [
        server
        for server in servers
        if (row.mixed or not server.members)
        and (not row.beside if server.ours else not row.only_ours)
        and (
            server.ours
            # an earlier release of this server does not have the versions of nats-server
            or server.label.startswith("pubsub")
            or not older_than(server.version, row.peers_since)
        )
        and (not server.ours or not row.backends or server.backend in row.backends)
    ]


def participating(server: Server, rows: Sequence[Row]) -> list[Row]:
    """Return the rows that are measured on the server."""
    return [row for row in rows if participants(row, [server])]


def compared(rows: Sequence[Row]) -> list[list[Row]]:
    """Group each row with those that are compared with it."""
    versus = {target.row: target.versus for target in TARGETS if target.versus}
    versus |= {row.name: row.beside for row in rows if row.beside}
    groups = {row.name: [row] for row in rows if versus.get(row.name) is None}
    for row in rows:
        if row.name not in groups:
            groups.setdefault(versus[row.name], []).append(row)
    return list(groups.values())


def rotated(servers: Sequence[Server], number: int) -> list[Server]:
    """Return the order of servers in round ``number``: the first one is the last one in the next
    round."""
    shift = number % len(servers) if servers else 0
    return [*servers[shift:], *servers[:shift]]


def server_info(server: Server) -> ServerInfo:
    """Return the description of a server for the results."""
    return ServerInfo(
        server.key,
        server.label,
        server.version,
        server.shown,
        server.ours,
        server.backend,
        tuple(member.key for member in server.members),
    )


class Runner:
    """Measures the rows one by one, each on all servers in turn, round by round.

    Rows that are compared with each other also take turns, so that other load on the machine
    affects both.

    Every run starts a new server, so that memory is comparable and independent of earlier runs.
    Only one server, or one system of servers, runs at a time.
    """

    def __init__(
        self,
        servers: Sequence[Server],
        settings: Settings,
        program: Path,
        directory: Path,
        results: Results,
        listener: Listener,
    ) -> None:
        self._servers = servers
        self._settings = settings
        self._program = program
        self._directory = directory
        self._results = results
        self._listener = listener
        self._certificates: certificates.Certificates | None = None
        self._database: Database | None = None

    def run(self, rows: Sequence[Row], after_row: Callable[[], None] = lambda: None) -> None:
        """Measure all rows. Failures are stored in ``results.failures``, and do not end the
        benchmark."""
        try:
            self._run_all(rows, after_row)
        finally:
            if self._database is not None:
                self._database.remove()

    def _run_all(self, rows: Sequence[Row], after_row: Callable[[], None]) -> None:
        for group in compared([row for row in rows if self._prepare(row)]):
            servers = [server for server in self._servers if participating(server, group)]
            for number in range(self._settings.rounds):
                for server in rotated(servers, number):
                    for row in participating(server, group):
                        self._run(row, number, server)
            after_row()

    def _prepare(self, row: Row) -> bool:
        """Whether the row can be measured on this machine."""
        if row.tls and self._certificates is None:
            try:
                self._certificates = certificates.make(self._directory)
            except ImportError as error:
                self._results.skipped[row.name] = str(error)
                return False
        if DATABASE in row.config and self._database is None:
            if reason := missing():
                self._results.skipped[row.name] = reason
                return False
            self._database = Database()
        return True

    def _run(self, row: Row, number: int, server: Server) -> None:
        failures = self._results.failures.setdefault(row.name, {})
        if server.key in failures:
            return
        self._listener.run_started(row, number, server.key)
        error = ""
        try:
            figures = self._measure(row, server)
        except (generator.Failure, ServerFailed, OSError) as failure:
            error = f"round {number + 1}: {failure}"
            failures[server.key] = error
        else:
            runs = self._results.runs.setdefault(row.name, {})
            runs.setdefault(server.key, []).append(figures)
        self._listener.run_ended(row, number, server.key, error)

    def _command(self, row: Row, port: int) -> list[str]:
        command = [str(self._program), *row.arguments, "--port", str(port)]
        command += ["--seconds", str(self._settings.seconds)]
        command += ["--warmup", str(self._settings.warmup)]
        if row.count:
            command += ["--count", str(self._count(row))]
        if row.tls and self._certificates:
            command += ["--tls-ca", str(self._certificates.authority)]
        return command

    def _count(self, row: Row) -> int:
        count = max(100, round(row.count * self._settings.scale))
        # values per connection are also valid for the smaller number that this machine allows
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1] - SPARE_FILES
        return min(count, most) if row.kind == "idle" else count

    def _measure(self, row: Row, server: Server) -> dict[str, float]:
        if row.kind in TIMED:
            return TIMED[row.kind](server, self._directory)
        if row.system:
            with together(server, SYSTEMS[row.system], self._directory) as members:
                listening = members[1:]
                far = [text for one in listening for text in ("--far-port", str(one.port))]
                return self._converse(row, members, far)
        tls = self._certificates.pairs[row.tls] if row.tls and self._certificates else None
        with tempfile.TemporaryDirectory(dir=self._directory) as store:
            config = row.config.replace(STORE, store)
            other_port: tuple[str, ...] = ()
            if WEBSOCKET_PORT in config:
                (port,) = free_ports(1)
                config = config.replace(WEBSOCKET_PORT, str(port))
                # the last --port is valid
                other_port = ("--port", str(port))
            if self._database is not None and DATABASE in config:
                config = config.replace(DATABASE, self._database.new_schema())
            with running(server.with_workers(row.workers), self._directory, tls, config) as one:
                # As between servers, a message can be on its way to another worker.
                far = ("--far-port", str(one.port)) if row.workers > 1 else ()
                return self._converse(row, [one], (*far, *other_port))

    def _converse(
        self, row: Row, members: Sequence[RunningServer], more: Sequence[str] = ()
    ) -> dict[str, float]:
        limit = self._settings.warmup + 2 * self._settings.seconds + DRAIN_SECONDS
        settle = SETTLE_SECONDS if row.count and not row.system else 0.0
        command = [*self._command(row, members[0].port), *more]

        def sample() -> procfs.Sample:
            return procfs.total([procfs.sample(member.pid) for member in members])

        try:
            done, before, after = generator.converse(command, limit, sample, settle)
        except generator.Failure as failure:
            tails = [f"\n{member.log_tail()}" for member in members if member.ended()]
            raise generator.Failure(f"{failure}{''.join(tails)}") from failure
        return metrics_of(row.kind, done, before, after)
