"""``python -m bench.fleet``: a small run of each row, in which all clients have to get in."""

from __future__ import annotations

import shlex
from contextlib import nullcontext

import pytest

from bench.fleet import __main__ as command
from pubsub.testing.child import OWN_COMMAND
from tests.bench.made_up import cells
from tests.consensus.kit import needs_engine


@needs_engine
@pytest.mark.slow
@pytest.mark.parametrize("row", command.ROWS)
def test_a_row_is_measured(row, capsys):
    options = ["--server", shlex.join(OWN_COMMAND), "--peer", "", "--rows", row]
    assert command.main([*options, "--rounds", "1", "--scale", "50"]) == 0
    lines = [cells(line) for line in capsys.readouterr().out.splitlines() if line.startswith("| ")]
    assert float(lines[1][1].replace(",", "")) > 0


def test_a_row_fails_if_no_client_connects(monkeypatch, capsys):
    monkeypatch.setattr(command, "_running", lambda *_: nullcontext(([], [])))
    monkeypatch.setattr(command.go_programs, "build", lambda *_: None)
    monkeypatch.setattr(command.go_programs, "output", lambda *_: '{"in": 0, "seconds": 100}')
    options = ["--server", shlex.join(OWN_COMMAND), "--peer", "", "--rows", "one"]
    assert command.main([*options, "--rounds", "1"]) == 1
    assert "no client has connected within 100 s" in capsys.readouterr().err
