"""The benchmark of the example store."""

from __future__ import annotations

import re

import pytest

from bench.stores import main


@pytest.mark.slow
def test_both_stores_have_a_rate_and_a_cost(capsys):
    assert main(["--rounds", "1", "--seconds", "0.3", "--rows", "store-1"]) == 0
    assert re.search(r"one in flight +(\| +[\d,.]+ ){4}\|", capsys.readouterr().out)
