"""Runs the server's commands, and reads their logs."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from pubsub.testing.child import OWN_COMMAND
from pubsub.testing.logged import logged_exception
from tests.support.patience import PATIENCE

#: runs ``twistd`` regardless of the location of its script
TWISTD = "import sys; sys.argv[0] = 'twistd'; from twisted.scripts.twistd import run; run()"


class Process:
    """A program whose log is read line by line."""

    def __init__(self, command: Sequence[str], cwd: Path, **environment: str) -> None:
        path = os.pathsep.join(entry or os.getcwd() for entry in sys.path)
        self.process = subprocess.Popen(
            command, cwd=cwd, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
            env={**os.environ, "PYTHONPATH": path, **environment},
        )  # fmt: skip
        self.log = ""
        self.port = 0

    def until(self, text: str) -> str:
        """Wait for a line that contains ``text``, and return it."""
        assert self.process.stdout is not None
        for line in self.process.stdout:
            self.log += line
            found = re.search(r"client connections on .*:(\d+)$", line)
            if found:
                self.port = int(found[1])
            if text in line:
                return line
        pytest.fail(f"{text!r} was never logged:\n{self.log}")

    def signal(self, number: int) -> None:
        self.process.send_signal(number)

    def ended(self) -> int:
        """Return the exit code, after checking the log for errors."""
        assert self.process.stdout is not None
        self.log += self.process.stdout.read()
        code = self.process.wait(PATIENCE)
        assert not logged_exception(self.log), self.log
        return code


@contextmanager
def running(command: Sequence[str], cwd: Path, **environment: str) -> Iterator[Process]:
    """A context manager with a program that is ready for clients; it is ended afterwards."""
    process = Process(command, cwd, **environment)
    try:
        process.until("Server is ready")
        yield process
    finally:
        process.process.kill()
        process.process.communicate()


def own(*arguments: str) -> list[str]:
    return [*OWN_COMMAND, "-a", "127.0.0.1", "-p", "-1", *arguments]
