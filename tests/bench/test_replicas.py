"""``python -m bench.replicas``: its table, and a small run."""

from __future__ import annotations

import shlex

import pytest

from bench.replicas import __main__ as command
from bench.replicas.rows import ROWS
from pubsub.testing.child import OWN_COMMAND
from tests.bench.made_up import cells, rounds_of
from tests.support.needs.engine import needs_engine
from tests.support.needs.router import native_backend


def test_each_peer_with_a_figure_has_a_ratio() -> None:
    labels = {"native": "pubsub", "peer": "nats", "always": "nats, synced"}
    runs = {"native": [{"rate": 3000.0, "cpu": 2.0}], "peer": [{"rate": 1000.0}], "always": [{}]}
    (table,) = command.BENCHMARK.tables(rounds_of("stored", 1, labels, **runs)).values()
    _, _, rate, cpu = map(cells, table.splitlines())
    assert rate[:3] == ["stored: messages per second", "3,000", "1,000"]
    assert rate[3].startswith("**3.00×**")
    assert rate[4:] == ["–", "–"]
    assert cpu[1:] == ["2.0", "–", "–", "–", "–"]


@needs_engine
@pytest.mark.parametrize(
    "row",
    [pytest.param(row.name, marks=() if row.name == "queue" else pytest.mark.slow) for row in ROWS],
)
@pytest.mark.slow
def test_a_row_is_measured(row: str, capsys: pytest.CaptureFixture[str]) -> None:
    native_backend()
    options = ["--server", shlex.join(OWN_COMMAND), "--peer", "", "--rounds", "1", "--rows", row]
    assert command.main([*options, "--scale", "1000", "--seconds", "0.2"]) == 0
    lines = [cells(line) for line in capsys.readouterr().out.splitlines() if line.startswith("| ")]
    assert float(lines[-1][1].replace(",", "")) > 0
