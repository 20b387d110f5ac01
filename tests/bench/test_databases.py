"""A private PostgreSQL server leaves nothing behind, even if its user is killed."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.databases import missing
from tests.support.patience import wait_for

ROOT = Path(__file__).parents[2]
CODE = f"""
import sys, time
sys.path.append({str(ROOT)!r})
from bench.databases import Database
database = Database(fsync="off")
print(database._directory, flush=True)
time.sleep(3600)
"""


@pytest.mark.skipif(bool(missing()), reason=missing())
def test_database_of_a_killed_process_ends_and_its_files_are_removed() -> None:
    with subprocess.Popen([sys.executable, "-c", CODE], stdout=subprocess.PIPE, text=True) as user:
        assert user.stdout is not None
        directory = Path(user.stdout.readline().strip())
        assert (directory / "files" / "postmaster.pid").exists()
        user.send_signal(signal.SIGKILL)
    wait_for(lambda: not directory.exists(), "the end of the database")
