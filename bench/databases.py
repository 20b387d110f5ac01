"""A private PostgreSQL server, for rows with streams in a database, and for the tests.

It runs on a free port of 127.0.0.1, with its files in a directory of its own, and ends with this
process.
"""

from __future__ import annotations

import itertools
import os
import pwd
import shutil
import signal
import subprocess
import tempfile
import time
from functools import cache
from glob import glob
from pathlib import Path
from typing import Any

from bench.servers import START_TIMEOUT, free_ports

__all__ = ["Database", "missing"]

#: PostgreSQL refuses to run as root; these users exist on most systems
_USERS = ("postgres", "nobody")
#: Ends the server $1 when this process has ended for any reason, and removes its directory $2.
_GUARD = """
read -r _
kill -QUIT "$1"
while kill -0 "$1" 2>/dev/null; do sleep 0.1; done
rm -rf "$2"
"""


@cache
def _programs() -> str:
    """The directory of PostgreSQL's programs; ``""`` if it is not installed."""
    found = shutil.which("initdb")
    if found:
        return os.path.dirname(os.path.realpath(found))
    # Debian does not put them on PATH
    return max(glob("/usr/lib/postgresql/*/bin"), default="")


def missing() -> str:
    """Why there can be no database here; ``""`` if there can be one."""
    try:
        import psycopg  # noqa: F401
    except ImportError as error:
        return f"psycopg is not usable: {error}"
    return "" if _programs() else "PostgreSQL is not installed"


def _user() -> dict[str, Any]:
    """The arguments with which ``subprocess`` starts a program of PostgreSQL."""
    # PostgreSQL takes minutes to start with the library of the sanitizers
    environment = {name: value for name, value in os.environ.items() if name != "LD_PRELOAD"}
    if os.getuid():
        return {"env": environment}
    known = {entry.pw_name: entry for entry in pwd.getpwall()}
    entry = next(known[name] for name in _USERS if name in known)
    return {
        "env": environment, "user": entry.pw_uid, "group": entry.pw_gid, "extra_groups": []
    }  # fmt: skip


class Database:
    """A running server.

    :param settings: those of PostgreSQL, if they differ from the defaults.
    """

    def __init__(self, **settings: str) -> None:
        self._settings = settings
        self._names = itertools.count(1)
        # not in the directory of pytest, which only the user of the tests may enter
        self._directory = Path(tempfile.mkdtemp(prefix="pubsub-postgresql-"))
        self._as_user = _user()
        if "user" in self._as_user:
            os.chown(self._directory, self._as_user["user"], self._as_user["group"])
        self._files = self._directory / "files"
        self._create()
        self.port = free_ports(1)[0]
        self._guard: subprocess.Popen[bytes] | None = None
        self.start()

    def _create(self) -> None:
        self._run("initdb", "-D", self._files, "-U", "postgres", "-A", "trust", "--no-sync",
                  "--no-locale", "-E", "UTF8")  # fmt: skip

    def _run(self, program: str, *arguments: object) -> None:
        command = [f"{_programs()}/{program}", *map(str, arguments)]
        done = subprocess.run(
            command, cwd=self._directory, capture_output=True, check=False, **self._as_user
        )
        assert not done.returncode, done.stderr.decode()

    def start(self) -> None:
        """Start the server, and wait until it accepts connections."""
        settings = {
            "listen_addresses": "127.0.0.1",
            "port": self.port,
            "unix_socket_directories": self._directory,
            **self._settings,
        }
        command = [f"{_programs()}/postgres", "-D", str(self._files)]
        for name, value in settings.items():
            command += ["-c", f"{name}={value}"]
        log = (self._directory / "log").open("ab")
        with log:
            self._process = subprocess.Popen(
                command, cwd=self._directory, stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                start_new_session=True, **self._as_user,
            )  # fmt: skip
        self._guard = subprocess.Popen(
            ["/bin/sh", "-c", _GUARD, "sh", str(self._process.pid), str(self._directory)],
            stdin=subprocess.PIPE,
            start_new_session=True,
        )
        self._wait()

    def _wait(self) -> None:
        import psycopg

        deadline = time.monotonic() + START_TIMEOUT
        while True:
            assert self._process.poll() is None, (self._directory / "log").read_text()
            try:
                psycopg.connect(self.url()).close()
            except psycopg.OperationalError:
                assert time.monotonic() < deadline, (self._directory / "log").read_text()
                time.sleep(0.02)
            else:
                return

    def stop(self, how: int = signal.SIGINT) -> None:
        """End the server, and disconnect its clients.

        :param how: ``SIGQUIT`` ends it like a crash.
        """
        self._process.send_signal(how)
        self._process.wait(START_TIMEOUT)
        if self._guard is not None:
            self._guard.kill()
            self._guard.communicate()

    def remove(self) -> None:
        """End the server, and remove its files."""
        self.stop()
        shutil.rmtree(self._directory, ignore_errors=True)

    def url(self, schema: str = "public") -> str:
        """The connection string for a schema."""
        place = f"postgresql://postgres@127.0.0.1:{self.port}/postgres"
        return f"{place}?options=-csearch_path%3D{schema}"

    def new_schema(self) -> str:
        """Create an empty schema; return its connection string."""
        import psycopg

        schema = f"test{next(self._names)}"
        with psycopg.connect(self.url()) as connection:
            connection.execute(f"CREATE SCHEMA {schema}")
        return self.url(schema)
