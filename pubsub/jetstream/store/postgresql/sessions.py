"""A connection to the database that several threads share, and that the reactor can interrupt.

No time limit of PostgreSQL or of TCP ends a commit that waits for a standby, or a request to a
frozen host. So the reactor watches how long a request takes, and shuts its socket down.

PostgreSQL may keep the session of a lost connection, with its locks, for hours. So each session
holds an advisory lock as a *mark*: by it, the next connection finds and ends the former one, and
any server recognizes a session of pubsub that has stopped in the middle of a transaction.
"""

from __future__ import annotations

import logging
import os
import secrets
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from threading import Condition, Lock
from typing import TYPE_CHECKING, Any

import psycopg
from psycopg.errors import InsufficientPrivilege, LockNotAvailable
from psycopg.pq import TransactionStatus

from pubsub.jetstream.store.postgresql.hosts import (
    DatabaseHosts,
    connection_options,
    network_seconds,
)
from pubsub.jetstream.store.postgresql.schemas import Schema
from pubsub.jetstream.store.threads import PatientThreads
from pubsub.runtime.threads import OwnedThread
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

__all__ = ["NO_ANSWER", "DatabaseAccess", "Sessions", "connection_options"]

NO_ANSWER = "the database does not answer"

# Without a handler, Python prints psycopg's warnings about lost connections amid our log.
logging.getLogger("psycopg").addHandler(logging.NullHandler())

#: The first 16 of the 64 bits of each mark.
_TAG = 0x7073
# pg_locks has the locks of all databases, whose tables may have the same numbers.
_LOCKS = """
SELECT * FROM pg_locks
WHERE granted AND database = (SELECT oid FROM pg_database WHERE datname = current_database())
"""
_MARKS = f"""
SELECT pid, (classid::bigint << 32) | objid::bigint AS mark FROM ({_LOCKS}) locks
WHERE locktype = 'advisory' AND objsubid = 1
"""
_END_FORMER = f"SELECT pg_terminate_backend(pid) FROM ({_MARKS}) marks WHERE mark = %s"
# Sessions of pubsub that wait for their server while they hold a lock on these tables, or that of
# lock_definitions. Those of format 1 have no mark.
_END_STALLED = f"""
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE wait_event_type = 'Client' AND pg_has_role(usesysid, 'USAGE')
    AND coalesce(state_change < clock_timestamp() - interval '0.3 s', true)
    AND (
        application_name = nullif(current_setting('application_name'), '')
        OR pid IN (SELECT pid FROM ({_MARKS}) marks WHERE mark >> 48 = {_TAG})
    )
    AND pid IN (
        SELECT pid FROM ({_LOCKS}) locks WHERE mode <> 'AccessShareLock' AND relation IN (
            to_regclass('pubsub_writer'), to_regclass('pubsub_blocks'), to_regclass('pubsub_files'),
            to_regclass('pubsub_catalog'), to_regclass('pubsub_streams')
        )
        UNION SELECT pid FROM ({_MARKS}) marks WHERE mark = hashtext('pubsub_writer')
    )
"""
# Older versions of PostgreSQL lack some of the settings.
_SET = """
SELECT set_config(name, value, false) FROM unnest(%s::text[], %s::text[]) AS given (name, value)
WHERE current_setting(name, true) IS NOT NULL
UNION ALL SELECT set_config('synchronous_commit', CASE current_setting('synchronous_commit')
    WHEN 'remote_apply' THEN 'remote_apply' ELSE 'on' END, false)
"""


def _settings(patience: float) -> dict[str, object]:
    """The settings that a session needs. A reload of PostgreSQL does not change them, even if they
    are its defaults."""
    seconds = network_seconds(patience)
    return {
        "array_nulls": "on",
        # a commit that has not waited for the standbys says so in a warning only
        "client_min_messages": "warning",
        "default_transaction_isolation": "read committed",
        # the planner takes pubsub_writer for one row, but it may have a million dead versions
        "enable_seqscan": "off",
        # a scan that is needed all the same would seem expensive enough to be compiled
        "jit": "off",
        # a frozen server must not keep VACUUM from working
        "idle_in_transaction_session_timeout": f"{max(seconds, 60)}s",
        "idle_session_timeout": 0,
        # then stalled sessions are ended, in time for another attempt
        "lock_timeout": f"{min(seconds * 250, 1000)}ms",
        # the database notices a lost network, but not before this server has given up
        "tcp_keepalives_count": 4,
        "tcp_keepalives_idle": seconds,
        "tcp_keepalives_interval": max(seconds // 4, 1),
        "tcp_user_timeout": f"{2 * seconds}s",
        "transaction_timeout": 0,
    }


class DatabaseAccess:
    """What all connections of a server have in common.

    :param options: those of the connections.
    :param patience: the seconds after which a silent database is unreachable.
    """

    def __init__(self, options: dict[str, Any], patience: float = 10.0) -> None:
        self.hosts = DatabaseHosts(options)
        self.schema = Schema()
        self.settings = _settings(patience)


class Sessions:
    """Threads that take turns with one connection, which is opened when it is needed.

    :param clock: the reactor.
    :param options: those of the connection.
    :param most: the maximum number of threads.
    :param in_thread: runs a function in such a thread; for tests.
    :param shard: the number of the shard whose tables they use; -1 if there is only one.
    :param access: replaces ``options`` if the server has other connections.
    """

    def __init__(
        self,
        clock: Any,
        options: dict[str, Any],
        most: int,
        in_thread: Callable[..., Deferred[Any]] | None = None,
        shard: int = -1,
        access: DatabaseAccess | None = None,
    ) -> None:
        self.access = access or DatabaseAccess(options)
        self._shard = shard
        self._threads = PatientThreads(clock, most, "pubsub database")
        self.in_thread = in_thread or self._threads.run
        self._mark = _TAG << 48 | secrets.randbits(48)
        self._was_marked = False
        #: held during a request; only its holder uses or replaces the connection
        self._turn = Lock()
        self._connection: psycopg.Connection[Any] | None = None
        #: whether a commit of this request has not waited for the synchronous standbys
        self._unconfirmed = False
        #: guards the following fields, and is never held while the network is used
        self._state = Condition()
        #: that of the connection, with a descriptor of its own: libpq may close its one any time
        self._socket: socket.socket | None = None
        self._address: object = None
        #: since when the current request waits; ``None`` without a request
        self._since: float | None = None
        #: why the current request has to end
        self._interruption = ""
        #: whether a thread connects, and its result until a request takes it
        self._connecting = False
        self._connected: tuple[psycopg.Connection[Any], object] | Exception | None = None
        self._closed = False

    # requests

    def run(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        """Call a function with the connection in a thread; return a Deferred with its result.

        It fails with :class:`StoreFailed` if the database does not do what it should.
        """
        return self.in_thread(self.use, function, *arguments)

    def use(self, function: Callable[..., Any], *arguments: Any) -> Any:
        """Call a function with the connection, and a second time if it has waited for a lock in
        vain. What it has committed is as durable as the database can make it.

        :raises StoreFailed: an error of the database. The function may have committed all the same.
        """
        with self._turn:
            with self._state:
                self._since, self._interruption = time.monotonic(), ""
            try:
                return self._request(function, arguments)
            except psycopg.Error as error:
                # waiting servers would take the end of the session for that of this server
                if not isinstance(error, LockNotAvailable):
                    self._drop()
                text = " ".join(str(error).split())
                raise StoreFailed(self._interruption or f"the database: {text}") from error
            finally:
                with self._state:
                    self._since = None
                if self._interruption or not self._is_idle():
                    self._drop()

    def _request(self, function: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
        connection = self._connection or self._open()
        self._unconfirmed = False
        try:
            result = function(connection, *arguments)
        except LockNotAvailable:
            connection.rollback()
            with suppress(InsufficientPrivilege):
                connection.execute(_END_STALLED)
            result = function(connection, *arguments)
        if self._unconfirmed:
            raise StoreFailed("the database has committed without its synchronous standby")
        return result

    def _is_idle(self) -> bool:
        connection = self._connection
        return connection is None or connection.info.transaction_status == TransactionStatus.IDLE

    def _notice(self, notice: psycopg.errors.Diagnostic) -> None:
        # If this wait is cancelled, the commit succeeds. The text depends on the language.
        if notice.source_function == "SyncRepWaitForLSN":
            self._unconfirmed = True

    def progress(self, seconds: float = 0.0) -> None:
        """The current request is not stuck. Called by its function.

        :param seconds: the time that its next step needs even with a healthy database.
        """
        self._since = time.monotonic() + seconds

    @property
    def waiting(self) -> float:
        """The seconds for which the current request has made no progress."""
        since = self._since
        return 0.0 if since is None else time.monotonic() - since

    def interrupt(self, reason: str = NO_ANSWER) -> None:
        """Let the current request fail at once, if there is one, and end the connection."""
        with self._state:
            self._interruption = reason
            self._state.notify_all()
            if self._turn.acquire(blocking=False):
                self._drop()
                self._turn.release()
            elif self._socket is not None:
                if reason == NO_ANSWER:
                    self.access.hosts.avoid(self._address)
                with suppress(OSError):
                    self._socket.shutdown(socket.SHUT_RDWR)

    def close(self) -> None:
        """Close the connection, and let the threads end. Further requests fail."""
        with self._state:
            self._closed = True
            unused, self._connected = self._connected, None
        if isinstance(unused, tuple):
            unused[0].close()
        self.interrupt("the server stops")
        self._threads.close()

    # the connection

    def _open(self) -> psycopg.Connection[Any]:
        """Connect in another thread, since nothing interrupts the resolver of names."""
        with self._state:
            if not (self._connecting or self._connected or self._closed):
                self._connecting = True
                OwnedThread(target=self._connect, name="pubsub database").start()
            self._state.wait_for(lambda: self._connected or self._interruption or self._closed)
            if self._interruption or self._connected is None:
                raise StoreFailed(self._interruption or "the server stops")
            connected, self._connected = self._connected, None
            if isinstance(connected, Exception):
                raise connected
            connection, self._address = connected
            self._connection = connection
        try:
            self._set_up(connection)
        except BaseException:
            self._drop()
            raise
        return connection

    def _connect(self) -> None:
        connected: tuple[psycopg.Connection[Any], object] | Exception
        try:
            connected = self.access.hosts.connect()
        except Exception as error:  # noqa: BLE001  it is passed on
            connected = error
        with self._state:
            self._connecting = False
            if not self._closed:
                self._connected = connected
            elif isinstance(connected, tuple):
                connected[0].close()
            self._state.notify_all()

    def _set_up(self, connection: psycopg.Connection[Any]) -> None:
        with self._state:
            if self._interruption:
                raise StoreFailed(self._interruption)
            try:
                self._socket = socket.socket(fileno=os.dup(connection.fileno()))
            except OSError as error:
                raise StoreFailed(f"cannot connect to the database: {error.strerror}") from error
        self.progress()
        connection.add_notice_handler(self._notice)
        # alone and first: the limit applies to the whole of the statement that removes it
        connection.execute("SET statement_timeout = 0")
        settings = self.access.settings
        connection.execute(_SET, ([*settings], [str(value) for value in settings.values()]))
        if self._was_marked:
            with suppress(InsufficientPrivilege):
                connection.execute(_END_FORMER, (self._mark,))
        self._was_marked = True
        ((_, is_standby),) = connection.execute(
            "SELECT pg_advisory_lock_shared(%s), pg_is_in_recovery()", (self._mark,)
        ).fetchall()
        if is_standby:
            self.access.hosts.avoid(self._address)
            raise StoreFailed("the database is a standby, which cannot be written to")
        self.access.schema.use(connection, self._shard)

    def _drop(self) -> None:
        """Close the connection; the next request opens another one."""
        with self._state:
            connection, self._connection = self._connection, None
            if self._socket is not None:
                self._socket.close()
                self._socket = None
        if connection is not None:
            connection.close()
