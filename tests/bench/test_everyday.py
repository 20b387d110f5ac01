"""``python -m bench.everyday``: its tables, and small runs."""

from __future__ import annotations

import shlex

import pytest

from bench.everyday import __main__ as command
from bench.everyday.report import comparison
from bench.everyday.rows import OPERATIONS, SETUPS
from bench.publishing import Conditions
from bench.rounds import Rounds
from pubsub.testing.child import OWN_COMMAND
from tests.bench.made_up import lines_of
from tests.support.needs.engine import needs_engine
from tests.support.needs.router import native_backend


def test_table_shows_the_mean_and_the_errors_of_the_peer():
    usual = {"rate": 4096.0, "cpu": 20.0, "p50": 1.0, "p99": 2.0, "failed": 0}
    runs = {f"one {name}": {"native": [usual], "peer": [usual]} for name in OPERATIONS}
    runs["one objects"]["native"] = [usual | {"rate": 1.0}]
    runs["one events"]["peer"] = [usual | {"failed": 7}]
    found = Rounds(Conditions("", "", [], 1, 2.0), {"native": "pubsub", "peer": "nats"}, runs)
    long = lines_of(comparison(found, "peer"))
    assert long["geometric mean"][1] == "0.50×"
    assert long["events (rounds with errors of the peer: 1)"][:2] == ["4,096 / 4,096", "1.00×"]


@needs_engine
@pytest.mark.slow
@pytest.mark.time_limit(900)
@pytest.mark.parametrize("setup", SETUPS)
def test_no_call_fails(setup, capsys):
    native_backend()
    options = ["--server", shlex.join(OWN_COMMAND), "--peer", "", "--rounds", "1"]
    assert command.main([*options, "--setups", setup, "--seconds", "0.2"]) == 0
    lines = lines_of(capsys.readouterr().out.split("\n\n")[1])
    assert list(lines)[1:] == list(SETUPS[setup].usual)
