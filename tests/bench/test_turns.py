"""The benchmark of turns and priorities."""

from __future__ import annotations

import re

import pytest

from bench.turns import main


@pytest.mark.slow
def test_small_tenant_overtakes_the_flood(capsys):
    sizes = ["--rounds", "1", "--jobs", "500", "--seconds", "0.1"]
    assert main(["--peer", "", *sizes]) == 0
    assert re.findall(r"deliveries\W+(\d+)", capsys.readouterr().out) == ["20", "10"]
