"""``python -m bench.move``: a small run, with this server as the source, too."""

from __future__ import annotations

import shlex

import pytest

from bench.move import main
from pubsub.testing.child import OWN_COMMAND
from tests.bench.made_up import cells

OWN = shlex.join(OWN_COMMAND)


@pytest.mark.slow
def test_both_runs_are_measured(capsys):
    options = ["--server", OWN, "--peer", OWN, "--rounds", "1"]
    assert main([*options, "--messages", "500", "--size", "16"]) == 0
    lines = [cells(line) for line in capsys.readouterr().out.splitlines() if "run, seconds" in line]
    assert [float(seconds) > 0 for _, seconds in lines] == [True, True]


def test_a_source_is_needed(capsys):
    assert main(["--server", OWN, "--peer", ""]) == 2
    assert "needs one peer" in capsys.readouterr().err
