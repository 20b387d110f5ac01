"""``python -m bench.mqtt``: a small run of each row, in which no message may be lost."""

from __future__ import annotations

import shlex
import sys

import pytest

from bench.mqtt import __main__ as command
from pubsub.testing.child import OWN_COMMAND
from tests.bench.made_up import cells
from tests.support.needs.router import native_backend


@pytest.mark.skipif(sys.platform != "linux", reason="the load generator needs epoll: use Linux")
@pytest.mark.parametrize(
    "row",
    [pytest.param(row, marks=() if row == "qos2" else pytest.mark.slow) for row in command.ROWS],
)
def test_a_row_is_measured(row: str, capsys: pytest.CaptureFixture[str]) -> None:
    native_backend()
    options = ["--server", shlex.join(OWN_COMMAND), "--peer", "", "--mosquitto", "", "--rows", row]
    assert command.main([*options, "--rounds", "1", "--scale", "50", "--seconds", "0.2"]) == 0
    lines = [cells(line) for line in capsys.readouterr().out.splitlines() if line.startswith("| ")]
    assert float(lines[1][1].replace(",", "")) > 0
