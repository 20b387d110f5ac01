"""Builds and runs the clients that are written in Go."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

from bench.servers import ServerFailed

__all__ = ["build", "output"]

#: Seconds until a client that does not end counts as failed.
_PATIENCE = 120


def build(source: Path, folder: Path) -> Path:
    """Build the module in ``source``; return the path of its program in ``folder``.

    :raises ServerFailed: that is not possible.
    """
    if not shutil.which("go"):
        raise ServerFailed("the clients need Go")
    folder.mkdir(parents=True, exist_ok=True)
    program = folder / "load"
    command = ["go", "build", "-buildvcs=false", "-o", str(program), "."]
    built = subprocess.run(command, cwd=source, capture_output=True, text=True, check=False)
    if built.returncode:
        raise ServerFailed(f"cannot build the clients:\n{built.stderr}")
    return program


def output(program: Path, *arguments: str, seconds: float = 0) -> str:
    """Run a client, and return what it prints.

    :param seconds: the time that it is expected to take, if that is long.
    :raises ServerFailed: it has failed.
    """
    try:
        done = subprocess.run(
            [program, *arguments],
            capture_output=True,
            text=True,
            timeout=seconds + _PATIENCE,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise ServerFailed(f"the client did not end: {error}") from None
    if done.returncode:
        raise ServerFailed(done.stderr.strip())
    return done.stdout
