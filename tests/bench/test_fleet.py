"""The bench with many devices."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from bench.fleet import main
from pubsub.testing.child import OWN_COMMAND
from tests.router.recording import native_backend


def test_devices_reconnect_while_pages_are_read(capsys: pytest.CaptureFixture[str]) -> None:
    native_backend()
    command = ["--server", shlex.join(OWN_COMMAND), "--peer", ""]
    assert main([*command, "--devices", "50", "--seconds", "2.5", "--percent", "40"]) == 0
    *_, header, _, line = capsys.readouterr().out.rstrip().splitlines()
    assert header.count("|") == line.count("|") == 8
    assert "pubsub native" in line


def test_peer_without_a_limit_for_closed_connections_is_measured(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    native_backend()
    old = tmp_path / "old"
    old.write_text(
        """if [ "$1" = -c ] && grep -q max_closed_clients "$2"; then
            echo 'unknown field "max_closed_clients"'; exit 1
        fi
        """
        f'exec {shlex.join(OWN_COMMAND)} "$@"'
    )
    command = ["--server", shlex.join(OWN_COMMAND), "--peer", f"sh {old}"]
    assert main([*command, "--devices", "5", "--seconds", "0.5"]) == 0
    output = capsys.readouterr()
    assert output.out.splitlines()[-1].startswith("| sh ")
    assert "has no max_closed_clients" in output.err


def test_server_that_does_not_start_is_an_error(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--server", "false", "--peer", ""]) == 1
    assert capsys.readouterr().err
