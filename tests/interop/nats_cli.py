"""Runs the ``nats`` command."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from pubsub.testing.child import ChildServer
from tests.support.needs.programs import program
from tests.support.patience import PATIENCE


class Commands:
    """The nats command, with one server.

    :param user: a user with the password ``p``.
    """

    def __init__(self, server: ChildServer, home: Path, user: str = "") -> None:
        self.url = server.url.replace("://", f"://{user}:p@") if user else server.url
        self._command = [program("NATS_CLI", "nats"), "--server", self.url, "--timeout", "10s"]
        # separates its contexts and history from those of the user
        self._environment = {
            **{name: value for name, value in os.environ.items() if not name.startswith("NATS_")},
            "HOME": str(home),
            "XDG_CONFIG_HOME": str(home),
            "NO_COLOR": "1",
        }
        self._started: list[subprocess.Popen[str]] = []

    def run(self, *args: str) -> str:
        """Run the command, and return its output."""
        done = subprocess.run(
            [*self._command, *args],
            env=self._environment, stdin=subprocess.DEVNULL, capture_output=True, text=True,
            timeout=PATIENCE,
        )  # fmt: skip
        output = done.stdout + done.stderr
        assert done.returncode == 0, output
        return output

    def start(self, *args: str, until: str) -> subprocess.Popen[str]:
        """Start the command, and wait for a line of its output."""
        process = subprocess.Popen(
            [*self._command, *args],
            env=self._environment, stdin=subprocess.DEVNULL, text=True,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        )  # fmt: skip
        self._started.append(process)
        assert process.stdout is not None
        lines = []
        for line in process.stdout:
            lines.append(line)
            if until in line:
                return process
        raise AssertionError("".join(lines))

    def close(self) -> None:
        """End all started commands."""
        for process in self._started:
            process.kill()
            process.communicate()
