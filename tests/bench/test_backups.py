"""``python -m bench.backups``: a small run."""

from __future__ import annotations

import shlex

import pytest

from bench.backups import main
from pubsub.testing.child import OWN_COMMAND
from tests.bench.made_up import cells


@pytest.mark.slow
def test_all_figures_are_measured(capsys):
    options = ["--server", shlex.join(OWN_COMMAND), "--rounds", "1", "--alone"]
    assert main([*options, "--bucket", "2000x1000"]) == 0
    lines = [cells(line) for line in capsys.readouterr().out.splitlines() if "1,000 B: " in line]
    *_, increment, memory = (float(figure) for _, figure in lines)
    assert (len(lines), 1 < increment < 2, memory > 0) == (5, True, True)
