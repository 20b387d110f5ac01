"""The connections: their options, their errors, and durable commits."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.databases import database, missing

if missing():
    pytest.skip(missing(), allow_module_level=True)

import psycopg
from twisted.internet.defer import execute
from twisted.internet.testing import MemoryReactorClock

from pubsub.errors import ConfigError
from pubsub.jetstream.store.postgresql.sessions import DatabaseAccess, Sessions, connection_options
from pubsub.store_interfaces import StoreFailed


def setting(connection: psycopg.Connection[Any], name: str) -> Any:
    return connection.execute(f"SHOW {name}").fetchall()[0][0]


@pytest.fixture
def sessions() -> Iterator[Sessions]:
    url = f"{database().new_schema()}%20-csynchronous_commit%3Doff"
    opened = Sessions(MemoryReactorClock(), connection_options(url, 5), 1, execute)
    yield opened
    opened.close()


def test_given_options_replace_the_defaults() -> None:
    url = "postgresql://user:secret@db.example/streams?connect_timeout=7"
    options = connection_options(url, 10)
    assert options["connect_timeout"] == "7"
    assert options["tcp_user_timeout"] == 10_000
    assert (options["host"], options["password"]) == ("db.example", "secret")


@pytest.mark.parametrize("patience", [2, 10, 3600, 10**7])
def test_defaults_are_accepted_by_the_system(patience: float) -> None:
    options = connection_options(database().url(), patience)
    access = DatabaseAccess(options, patience)
    sessions = Sessions(MemoryReactorClock(), options, 1, execute, access=access)
    assert sessions.use(lambda connection: connection.execute("SELECT 1").fetchall()) == [(1,)]
    sessions.close()


def test_commits_are_durable_whatever_the_default_of_the_database_is(sessions: Sessions) -> None:
    assert sessions.use(setting, "synchronous_commit") == "on"


@pytest.mark.parametrize(
    ("default", "used"),
    [("on", "on"), ("local", "on"), ("remote_write", "on"), ("remote_apply", "remote_apply")],
)
def test_commits_wait_for_standbys_also_after_a_reload(default: str, used: str) -> None:
    url = f"{database().url()}%20-csynchronous_commit%3D{default}"
    sessions = Sessions(MemoryReactorClock(), connection_options(url, 5), 1, execute)
    # a reload changes no setting of the session
    query = "SELECT setting, source FROM pg_settings WHERE name = 'synchronous_commit'"
    found = sessions.use(lambda connection: connection.execute(query).fetchall())
    assert found == [(used, "session")]
    sessions.close()


@pytest.mark.parametrize("password", ["sec@ret", "sec/ret", "secret%ff", "secret\0"])
def test_password_that_would_be_taken_for_something_else_is_refused(password: str) -> None:
    with pytest.raises(ConfigError, match="not a valid connection string") as caught:
        connection_options(f"postgresql://user:{password}@127.0.0.1/streams", 10)
    assert "sec" not in str(caught.value)


def test_broken_connection_is_replaced(sessions: Sessions) -> None:
    first = sessions.use(lambda connection: connection)
    with pytest.raises(StoreFailed, match="terminating connection"):
        sessions.use(
            lambda connection: connection.execute("SELECT pg_terminate_backend(pg_backend_pid())")
        )
    assert first.closed
    assert sessions.use(lambda connection: connection.execute("SELECT 1").fetchall()) == [(1,)]


def test_errors_do_not_contain_the_password() -> None:
    options = connection_options("postgresql://someone:secret@127.0.0.1:1/none", 5)
    sessions = Sessions(MemoryReactorClock(), options, 1, execute)
    with pytest.raises(StoreFailed, match="port 1 failed") as caught:
        sessions.use(lambda connection: None)
    assert "secret" not in str(caught.value)
    sessions.close()
