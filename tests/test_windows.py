"""On Windows, each way to start a server names WSL. The system is imitated."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from tests.patience import PATIENCE

#: Libraries are imported first, since they would load modules that only Windows has.
WINDOWS = """
import asyncio, ctypes, os, select, signal, socket, sys, sysconfig, uuid, pytest
import twisted.internet.posixbase, twisted.internet.endpoints, twisted.scripts.twistd
sysconfig.get_config_vars()
os.environ["PUBSUB_NO_EXTENSIONS"] = "1"
sys.platform = "win32"
sys.modules.update(dict.fromkeys(["fcntl", "resource", "pwd", "grp", "termios", "syslog"]))
for module, names in {
    os: "fork register_at_fork geteuid pread pwrite fdatasync sysconf O_CLOEXEC O_DIRECTORY",
    select: "epoll poll",
    signal: "SIGHUP SIGUSR1 SIGUSR2 SIGKILL pthread_sigmask",
    socket: "AF_UNIX MSG_DONTWAIT SO_REUSEPORT",
}.items():
    for name in names.split():
        vars(module).pop(name, None)
"""
FLAGS = "'-a', '127.0.0.1', '-p', '-1'"


def run(code: str, directory: Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", WINDOWS + code]
    return subprocess.run(
        command, cwd=directory, capture_output=True, text=True, timeout=PATIENCE, check=False
    )


@pytest.mark.parametrize(
    "code",
    [
        f"sys.argv += [{FLAGS}]; from pubsub.__main__ import main; main()",
        f"sys.argv += ['-n', 'pubsub', {FLAGS}]; twisted.scripts.twistd.run()",
        (
            "import pubsub.service; from pubsub.embed import serve\n"
            "try: serve().start()\nexcept Exception as error: sys.exit(str(error))"
        ),
    ],
    ids=["pubsub-server", "twistd", "embedded"],
)
def test_start_ends_with_one_line(code: str, tmp_path: Path) -> None:
    result = run(code, tmp_path)
    assert (result.returncode, result.stdout, result.stderr.count("\n")) == (1, "", 1), (
        result.stderr
    )
    assert "WSL" in result.stderr


def test_only_tests_with_a_fixture_fail(tmp_path: Path) -> None:
    fixtures = ["", "pubsub_server", "pubsub_cluster", "pubsub_inprocess"]
    (tmp_path / "test_it.py").write_text("".join(f"def test_{f}({f}): pass\n" for f in fixtures))
    code = "os.environ['PYTEST_DISABLE_PLUGIN_AUTOLOAD'] = '1'\n"
    result = run(code + "pytest.main('-p pytest_txpubsub -p no:capture -rN'.split())", tmp_path)
    assert "1 passed, 3 errors" in result.stdout, result.stderr
    assert result.stdout.count("WSL") == 3
