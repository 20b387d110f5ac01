"""The PostgreSQL server of the tests. Each test gets a schema of its own."""

from __future__ import annotations

import atexit
import signal
from functools import cache
from typing import Any

from bench import databases
from tests.support.patience import wait_for

__all__ = ["Database", "database", "missing"]


class Database(databases.Database):
    """A server that a test can configure, replicate and end.

    :param primary: the server of which this one is a standby.
    """

    def __init__(self, primary: Database | None = None, **settings: str) -> None:
        self._primary = primary
        super().__init__(**settings)

    def _create(self) -> None:
        if self._primary is None:
            super()._create()
        else:
            self._run("pg_basebackup", "-d", self._primary.url(), "-D", self._files,
                      "--write-recovery-conf", "--no-sync", "--checkpoint=fast")  # fmt: skip

    def sql(self, text: str, url: str = "") -> list[Any]:
        """Run a statement in a session of its own, and return its rows."""
        import psycopg

        with psycopg.connect(url or self.url(), autocommit=True, client_encoding="utf8") as session:
            cursor = session.execute(text)
            return cursor.fetchall() if cursor.description else []

    def configure(self, name: str, value: str) -> None:
        """Change a setting with a reload."""
        self.sql(f"ALTER SYSTEM SET {name} = '{value}'")
        self.sql("SELECT pg_reload_conf()")
        wait_for(lambda: self.sql(f"SHOW {name}") == [(value,)], "the reload")

    def new_database(self, options: str = "TEMPLATE template0") -> str:
        """Create a database that belongs to an ordinary role of the same name; return the name."""
        name = f"test{next(self._names)}"
        self.sql(f"CREATE ROLE {name} LOGIN")
        self.sql(f"CREATE DATABASE {name} OWNER {name} {options}")
        return name

    def url_of(self, name: str) -> str:
        """The connection string for such a database and its role."""
        return f"postgresql://{name}@127.0.0.1:{self.port}/{name}"

    def crash(self) -> None:
        """End the server without a word to its clients and standbys."""
        self.stop(signal.SIGQUIT)


def missing() -> str:
    """Why there can be no database here, and what to install; ``""`` if there can be one."""
    reason = databases.missing()
    return reason and f"{reason}: apt-get install postgresql, and pip install -e '.[test]'"


@cache
def database() -> Database:
    """The server of this process, which ends with it.

    The tests end our servers and not this one, so it does not need to sync its files.
    """
    started = Database(fsync="off", shared_buffers="16MB", max_connections="200", autovacuum="off")
    atexit.register(started.remove)
    return started
