from __future__ import annotations

from pathlib import Path

import pytest

from bench import plot_matplotlib
from bench.plots import axis_range, axis_ticks, draw, pictures
from bench.results import Results
from tests.bench.made_up import made_up


def test_picture_has_a_line_for_each_row_and_a_bar_for_each_comparison(results: Results) -> None:
    found = {picture.name: picture for picture in pictures(results)}
    assert set(found) == {"throughput", "cpu"}
    throughput = found["throughput"]
    assert throughput.series == (
        ("pubsub native / nats-server 2.9.10", True),
        ("pubsub python / nats-server 2.9.10", False),
    )
    (line,) = throughput.lines
    assert [(bar.series, round(bar.ratio.value, 2)) for bar in line.bars] == [(0, 3.0), (1, 0.1)]
    assert line.target is not None
    assert (line.target.bound, line.judged) == (2.5, 1)


def test_without_a_peer_there_are_no_pictures() -> None:
    alone = made_up(native=[1e6])
    alone.servers.pop()
    assert pictures(alone) == []


def test_axis_includes_all_values(results: Results) -> None:
    low, high = axis_range(pictures(results)[0])
    assert low < 0.0667 < 3.0 < high


def test_ticks_are_round_and_fewer_on_a_long_axis() -> None:
    assert axis_ticks(0.4, 6.0) == [0.5, 1.0, 2.0, 5.0]
    assert axis_ticks(0.01, 100.0) == [0.01, 0.1, 1.0, 10.0, 100.0]


def test_matplotlib_draws_each_picture(results: Results, tmp_path: Path) -> None:
    pytest.importorskip("matplotlib")
    files = draw(results, tmp_path, "latest")
    assert [file.name for file in files] == ["latest-throughput.png", "latest-cpu.png"]
    assert all(file.read_bytes().startswith(b"\x89PNG") for file in files)


def test_without_matplotlib_one_line_says_that_there_are_no_pictures(
    results: Results,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    capsys: pytest.CaptureFixture[str],
) -> None:
    monkeypatch.setattr(plot_matplotlib, "available", lambda: False)
    assert draw(results, tmp_path, "latest") == list(tmp_path.iterdir()) == []
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith("no pictures, since matplotlib is missing")
