"""A server that shares streams with others through a database."""

from __future__ import annotations

import tempfile
from typing import Any

import psycopg
from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater
from twisted.internet.testing import MemoryReactorClock

from pubsub.jetstream.store.postgresql.sessions import Sessions, connection_options
from pubsub.jetstream.store.postgresql.shared import PostgresqlStreams
from tests.jetstream.store.model import messages_of
from tests.jetstream.store.stores import CREATED, close_files
from tests.support.patience import wait_for

PATIENCE = 10.0
#: Seconds that each function in a thread takes. Without them, a waiting server would look at the
#: database again and again without any time passing.
DELAY = 0.1


class Server:
    """A server that shares streams. It lives only while the test calls :meth:`live`."""

    def __init__(self, name: str, url: str) -> None:
        self.name = name
        self.url = url
        self.clock: Any = MemoryReactorClock()
        self.directory = tempfile.TemporaryDirectory(prefix="pubsub-test-")
        self.options = connection_options(url, PATIENCE)
        self.streams = self.make()
        self.stores: list[Any] = []
        self.losses: list[str] = []

    def make(self) -> PostgresqlStreams:
        streams = PostgresqlStreams(
            self.directory.name,
            self.clock,
            self.name,
            lambda most: Sessions(self.clock, self.options, most, self.in_thread),
            PATIENCE,
            seconds=self.clock.seconds,
        )
        streams.pause = 0.0
        return streams

    def in_thread(self, function: Any, *arguments: Any) -> Deferred[Any]:
        return deferLater(self.clock, DELAY, function, *arguments)

    def acquire(self) -> None:
        self.streams.acquire().addBoth(self.stores.append)
        self.live()

    def live(self, seconds: float = 1.0) -> None:
        """Let time pass for this server only."""
        self.clock.pump([DELAY] * round(seconds / DELAY))

    @property
    def active(self) -> bool:
        return bool(self.stores) and not self.losses

    def watch(self) -> None:
        self.streams.lost().addCallback(self.losses.append)

    def publish(self, payload: bytes) -> Any:
        """Store a message in the stream S; return the result of its commit."""
        (stream,) = self.recovered or [self.stores[-1].create("A", "S", b"{}", CREATED, 1)]
        self.recovered = [stream]
        stream.append(1, b"s", b"", payload)
        results: list[Any] = []
        stream.commit().addBoth(results.append)
        self.live()
        return results[0] if results else "waits"

    def recover(self) -> list[bytes]:
        """The messages of the stream after a takeover."""
        self.recovered = [stream for _, stream in self.stores[-1].recover()]
        return [each.payload for each in messages_of(self.recovered[0]).values()]

    recovered: list[Any] = []

    def kill(self) -> None:
        """End the server, and its sessions as the system does."""
        self.end_connections()
        ended, self.streams._sessions = self.streams._sessions, []
        for sessions in ended:
            sessions.close()
        close_files(self.streams)

    def end_connections(self) -> None:
        """Close its connections, and wait until the database has noticed that."""
        pids = []
        for sessions in self.streams._sessions:
            if sessions._connection is not None:
                pids.append(sessions._connection.info.backend_pid)
                sessions.interrupt()
        sql = "SELECT 1 FROM pg_stat_activity WHERE pid = ANY(%s)"
        with psycopg.connect(self.url) as connection:
            wait_for(lambda: not _rows(connection, sql, pids), "the end of the sessions")


def _rows(connection: psycopg.Connection[Any], sql: str, *values: Any) -> list[Any]:
    """The rows at this time: in a longer transaction, PostgreSQL would repeat the first ones."""
    rows = connection.execute(sql, values).fetchall()
    connection.rollback()
    return rows
