"""``python -m bench.hub``: a small run, in which all messages have to arrive."""

from __future__ import annotations

import shlex

import pytest

from bench.hub import __main__ as command
from pubsub.testing.child import OWN_COMMAND
from tests.bench.made_up import cells


@pytest.mark.slow
def test_a_restart_is_measured(capsys):
    options = ["--server", shlex.join(OWN_COMMAND), "--peer", "", "--rounds", "1"]
    assert command.main([*options, "--sites", "3", "--isolated"]) == 0
    lines = [cells(line) for line in capsys.readouterr().out.splitlines() if line.startswith("| ")]
    assert float(lines[1][1]) > 0
