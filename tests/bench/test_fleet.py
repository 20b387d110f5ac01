"""``python -m bench.fleet``: a small run of each row, in which all clients have to get in."""

from __future__ import annotations

import shlex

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
