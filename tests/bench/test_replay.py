"""``python -m bench.replay``: a small run."""

from __future__ import annotations

import shlex
import sys

import pytest

from bench.replay import main
from pubsub.testing.child import OWN_COMMAND
from tests.bench.made_up import cells


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_the_memory_does_not_follow_the_number_of_letters(capsys):
    """The further letters have 34 MiB. Both runs are long enough for several full batches."""
    options = ["--server", shlex.join(OWN_COMMAND), "--peer", "", "--rounds", "1"]
    assert main([*options, "--letters", "3000", "7400", "--size", "8000"]) == 0
    lines = [cells(line) for line in capsys.readouterr().out.splitlines() if "peak memory" in line]
    few, many = (float(line[-1]) for line in lines)
    assert 0 < many < few + 10
