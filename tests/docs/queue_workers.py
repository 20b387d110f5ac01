"""Runs the workers of the example of a job queue."""

from __future__ import annotations

import os
import shlex
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path

from tests.docs.pages import EXAMPLES

EXAMPLE = EXAMPLES / "work_queue"
JOB = """
import logging, os, time

# taskiq leaves the logging of its worker processes unconfigured.
logging.basicConfig(level=logging.INFO)

def resize(picture):
    with open("begun", "a") as notes:
        print(picture, file=notes)
    if picture == "bad":
        raise ValueError("unknown\\r\\nformat: é")
    while not os.path.exists("finish"):
        time.sleep(0.02)
"""


@contextmanager
def running(command, directory, url, job=JOB):
    """Run a worker's command with the source of a job; its output goes to the file ``log``."""
    shutil.copytree(EXAMPLE, directory, dirs_exist_ok=True)
    (directory / "resize_job.py").write_text(job, encoding="utf-8")
    (directory / "begun").touch()
    path = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    with (directory / "log").open("w") as log:
        process = subprocess.Popen(
            shlex.split(command),
            cwd=directory,
            env={**os.environ, "PATH": path, "NATS_URL": url, "PYTHONUNBUFFERED": "1"},
            stdout=log,
            stderr=log,
            start_new_session=True,
        )
    try:
        yield process
    finally:
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        sys.stdout.write((directory / "log").read_text())
