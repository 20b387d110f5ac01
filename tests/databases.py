"""The PostgreSQL server of the tests. Each test gets a schema of its own."""

from __future__ import annotations

import atexit
from functools import cache

from bench import databases
from bench.databases import Database

__all__ = ["Database", "database", "missing"]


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
