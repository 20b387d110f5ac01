"""The tests of nats.py for users, tokens, nkeys, JWTs and TLS, run with this server.

They start ``nats-server`` from PATH on fixed ports, and cannot run if one of these is in use.
"""

from __future__ import annotations

import os
import re
import shlex
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from pubsub.testing.child import OWN_COMMAND
from pubsub.testing.logged import logged_exception
from tests.router.recording import native_backend

pytestmark = pytest.mark.interop

#: the environment variable that names a checkout
VARIABLE = "PUBSUB_NATS_PY"
FILES = ("nats/tests/test_client_nkeys.py", "nats/tests/test_client.py")
#: Tests of clusters are excluded.
CHOSEN = "(Auth or TLS or Nkeys or JWT) and not ClusterDiscovery"
#: the minimum number of selected tests; fewer mean that their names have changed
LEAST = 20
PORTS = (4222, 4223, 4224, 4225, 8222, 8223, 8224, 8225)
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


def taken_ports() -> list[int]:
    taken = []
    for port in PORTS:
        with socket.socket() as probe:
            # the ports may have been closed just before, by the run with the other router
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                taken.append(port)
    return taken


def write_program(directory: Path, router: str, log: Path | None = None) -> None:
    """Create a program ``nats-server`` that starts this server.

    :param log: the file for its log, if the tests discard it.
    """
    path = os.pathsep.join(entry or os.getcwd() for entry in sys.path)
    redirection = f" 2>>{shlex.quote(str(log))}" if log is not None else ""
    program = directory / "nats-server"
    program.write_text(
        "#!/bin/sh\n"
        f"PYTHONPATH={shlex.quote(path)} exec {shlex.join(OWN_COMMAND)} "
        f'--router {router} "$@"{redirection}\n'
    )
    program.chmod(0o755)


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
