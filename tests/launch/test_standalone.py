"""Errors at the start of the process ``pubsub-server``.

``tests/test_start.py`` tests its signals, ``tests/server/test_process.py`` a running process.
"""

from __future__ import annotations

import socket
import subprocess
from pathlib import Path

from pubsub.testing.child import OWN_COMMAND


def run(*arguments: str) -> tuple[int, list[str]]:
    """Run a server that ends by itself, and return its exit code and log."""
    command = [*OWN_COMMAND, "-a", "127.0.0.1", *arguments]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.stdout == ""
    return done.returncode, done.stderr.splitlines()


def test_port_in_use_ends_the_process_with_one_log_line() -> None:
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        taken.listen()
        port = taken.getsockname()[1]
        code, lines = run("-p", str(port))
    assert code == 1
    assert f"Error listening on port: 127.0.0.1:{port}, Address already in use" in lines[-1]
    assert not any("Listening" in line or "Traceback" in line for line in lines)


def test_unwritable_log_file_is_reported_on_standard_error(tmp_path: Path) -> None:
    path = tmp_path / "nowhere" / "log"
    assert run("-p", "-1", "-l", str(path)) == (
        1,
        [f"pubsub-server: error opening the log {path}: No such file or directory"],
    )


def test_invalid_address_of_syslog_is_reported_with_its_place(tmp_path: Path) -> None:
    path = tmp_path / "s.conf"
    path.write_text('remote_syslog: "udp://"')
    code, (line,) = run("-c", str(path))
    assert (code, line) == (1, f'pubsub-server: {path}:1:1: remote_syslog "udp://" names no host')


def test_invalid_accounts_are_reported_with_their_place(tmp_path: Path) -> None:
    path = tmp_path / "s.conf"
    path.write_text("accounts { A { imports: [ { stream: { account: B, subject: x } } ] }, B {} }")
    code, (line,) = run("-c", str(path))
    assert code == 1
    assert f"{path}:1:" in line
