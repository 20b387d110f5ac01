"""Runs a program with a reactor of its own."""

from __future__ import annotations

import os
import subprocess
import sys


def run(program: str, arguments: tuple[str, ...] = (), **environment: str) -> str:
    """Run a program, and return its output."""
    path = os.pathsep.join(entry or os.getcwd() for entry in sys.path)
    done = subprocess.run(
        [sys.executable, "-c", program, *arguments],
        capture_output=True, text=True, timeout=60,
        env={**os.environ, "PYTHONPATH": path, **environment},
        # -c prefers the current directory, e.g. a checkout to the installed package under test
        cwd=os.sep,
    )  # fmt: skip
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()
