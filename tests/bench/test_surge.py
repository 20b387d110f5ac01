"""``python -m bench.surge``: its table, and small runs."""

from __future__ import annotations

import shlex

import pytest

from bench import surge
from bench.publishing import Conditions
from bench.rounds import Rounds
from pubsub.testing.child import OWN_COMMAND
from tests.bench.made_up import lines_of
from tests.support.needs.engine import needs_engine
from tests.support.needs.router import native_backend


def test_table_has_both_servers_in_each_cell():
    ours = {"capacity": 2000, "offered": 6000, "served": 1400, "goodput": 0.7, "recovery": 0}
    theirs = ours | {"served": 0, "goodput": 0, "recovery": 21}
    runs = {"one info": {"native": [ours], "peer": [theirs]}}
    found = Rounds(Conditions("", "", [], 1, 15.0), {"native": "pubsub", "peer": "nats"}, runs)
    cells = lines_of(surge.BENCHMARK.tables(found)["Surge"])["one server: info"]
    assert cells[:5] == ["2,000 / 2,000", "6,000 / 6,000", "1,400 / 0", "0.70 / 0.00", "0 / 21"]


@needs_engine
@pytest.mark.slow
@pytest.mark.parametrize(("setup", "rows"), [("one", surge.ROWS), ("three", ("declare",))])
def test_each_row_has_all_figures(setup, rows, capsys):
    native_backend()
    options = ["--server", shlex.join(OWN_COMMAND), "--peer", "", "--rounds", "1", "--clients", "3"]
    assert surge.main([*options, "--seconds", "0.3", "--setups", setup, "--rows", *rows]) == 0
    lines = lines_of(capsys.readouterr().out.split("\n\n")[1])
    assert tuple(title.split()[-1] for title in lines) == rows
    assert not any("–" in cells for cells in lines.values())
