"""The bench of Prometheus and the dashboard."""

from __future__ import annotations

import re
import shlex

import pytest

from bench.monitoring import main
from pubsub.testing.child import OWN_COMMAND


@pytest.mark.slow
def test_a_server_is_measured_in_each_case(capsys: pytest.CaptureFixture[str]) -> None:
    pytest.importorskip("prometheus_client", reason="pip install prometheus-client")
    small = ["--connections", "3", "--streams", "2", "--seconds", "0.5"]
    assert main(["--server", shlex.join(OWN_COMMAND), *small]) == 0
    _, _, _, *rows = capsys.readouterr().out.splitlines()
    found = [re.fullmatch(r"(\S.*\S) +([\d.]+)  \((\d+) bytes\)", row) for row in rows]
    assert [row and (row[1], int(row[3]) > 500) for row in found] == [
        ("no reader", False),
        ("Prometheus, each second", True),
        ("dashboard with connections", True),
        ("dashboard with streams", True),
    ]


def test_server_that_does_not_start_is_an_error(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--server", "false"]) == 1
    assert capsys.readouterr().err
