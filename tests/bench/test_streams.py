"""``python -m bench.streams``: its tables, and a small run."""

from __future__ import annotations

import shlex

import pytest

from bench.streams import __main__ as command
from bench.streams.costs import ROWS
from pubsub.testing.child import OWN_COMMAND
from tests.bench.made_up import cells, rounds_of
from tests.router.recording import native_backend


def test_each_server_has_a_line() -> None:
    costs = {"memory": 10.04, "restarted": 1234.5, "disk": 56, "ready": 0.5}
    found = rounds_of("streams", 1, {"native": "pubsub", "peer": "nats 2"}, native=[costs])
    (table,) = command.BENCHMARK.tables(found).values()
    _, _, ours, peer = table.splitlines()
    assert cells(ours) == ["streams", "pubsub", "56.0", "10.0", "1,234.5", "0.50 s"]
    assert cells(peer)[:3] == ["streams", "nats 2", "–"]


def test_rows_are_listed(capsys: pytest.CaptureFixture[str]) -> None:
    assert command.main(["--list"]) == 0
    names = [line.partition(" ")[2] for line in capsys.readouterr().out.splitlines()]
    assert names == [row.name for row in ROWS]


@pytest.mark.slow
def test_a_server_is_filled_and_started_again(capsys: pytest.CaptureFixture[str]) -> None:
    native_backend()
    options = ["--server", shlex.join(OWN_COMMAND), "--peer", shlex.join(OWN_COMMAND)]
    assert command.main([*options, "--scale", "5000", "--store", "sqlite", "--rounds", "1"]) == 0
    output = capsys.readouterr().out
    assert "–" not in output
    assert "| 2,000 messages of one subject " in output
    assert output.count("pubsub native") == len(ROWS)


def test_a_server_that_does_not_start_fails(fake: str, capsys: pytest.CaptureFixture[str]) -> None:
    native_backend()
    options = ["--server", shlex.join(OWN_COMMAND), "--peer", f"{fake} --broken"]
    assert command.main([*options, "--store", "nowhere", "--rows", "*one subject"]) == 1
    output = capsys.readouterr().err
    assert "there is no store 'nowhere'" in output
    assert output.count("FAILED: 10,000,000 messages of one subject on ") == 2
