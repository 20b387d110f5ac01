"""The tests of nats.py for users, tokens, nkeys, JWTs and TLS, run with this server.

They start ``nats-server`` from PATH on fixed ports, and cannot run if one of these is in use.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

from pubsub.testing.logged import logged_exception
from tests.interop.nats_py_suites import VARIABLE, taken_ports, write_program
from tests.support.needs.router import native_backend

pytestmark = pytest.mark.interop

FILES = ("nats/tests/test_client_nkeys.py", "nats/tests/test_client.py")
#: Tests of clusters are excluded.
CHOSEN = "(Auth or TLS or Nkeys or JWT) and not ClusterDiscovery"
#: the minimum number of selected tests; fewer mean that their names have changed
LEAST = 20
#: maximum seconds for all of them, which take half a minute on an idle machine
PATIENCE = 300.0


@pytest.fixture
def suite() -> Path:
    """The directory of nats.py's tests."""
    given = os.environ.get(VARIABLE)
    if not given:
        pytest.skip(
            f"{VARIABLE} names no checkout of nats.py; to have one: "
            "git clone https://github.com/nats-io/nats.py"
        )
    missing = [name for name in FILES if not (Path(given) / name).is_file()]
    assert not missing, f"{VARIABLE}={given} has no {', '.join(missing)}"
    return Path(given).absolute()


@pytest.mark.parametrize("router", ["native", "python"])
def test_suites_of_nats_py_pass(suite: Path, tmp_path: Path, router: str) -> None:
    if router == "native":
        native_backend()
    if taken_ports():
        pytest.skip(f"stop the programs on the ports that nats.py's tests need: {taken_ports()}")
    log = tmp_path / "server.log"
    write_program(tmp_path, router, log)
    environment = {
        **os.environ,
        "PATH": os.pathsep.join([str(tmp_path), os.environ["PATH"]]),
        "PYTHONPATH": os.pathsep.join([str(suite / "nats" / "src"), str(suite / "nats")]),
        # prevents the tests from using a server that is installed in the home directory
        "HOME": str(tmp_path),
        "PYTEST_ADDOPTS": "",
        # enables tests that are skipped for old servers
        "NATS_SERVER_VERSION": "main",
    }
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", "-p", "no:cacheprovider", "-k", CHOSEN, *FILES],
        cwd=suite, env=environment, stdin=subprocess.DEVNULL, timeout=PATIENCE,
        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout[-20_000:]
    passed = re.search(r"(\d+) passed", done.stdout)
    assert passed, done.stdout
    assert int(passed[1]) >= LEAST
    assert "skipped" not in done.stdout.splitlines()[-1], done.stdout
    assert not logged_exception(log.read_text())
    assert "Server is ready" in log.read_text()
