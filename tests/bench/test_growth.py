"""``python -m bench.growth``: its table, its clock, and small runs."""

from __future__ import annotations

import os
import shlex
import time
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from bench.generator import Failure
from bench.growth import __main__ as command
from bench.growth import picture
from bench.growth.report import results
from bench.growth.rows import ROWS
from bench.growth.site import Site
from bench.procfs import cpu_time
from bench.rounds import Rounds
from pubsub.testing.child import OWN_COMMAND
from tests.bench.made_up import cells, rounds_of
from tests.router.recording import native_backend

LABELS = {"native": "pubsub", "peer": "nats"}
SMALL_RUN = ["--server", shlex.join(OWN_COMMAND), "--peer", "", "--scale", "1000"]


def measured(row: str, ours: tuple[float, ...], theirs: tuple[float, ...]) -> Rounds:
    """One round with these figures; the last of each is that of the large size."""

    def run(figures: tuple[float, ...]) -> dict[str, float]:
        sizes = dict(zip(("large", "small"), reversed(figures), strict=False))
        return {**sizes, "n small": 1000, "n large": 10_000}

    return rounds_of(row, 1, LABELS, native=[run(ours)] if ours else [], peer=[run(theirs)])


def test_table_has_both_sizes() -> None:
    (table,) = command.BENCHMARK.tables(measured("wake", (0.5, 1500), (1, 1))).values()
    _, _, heading, line = map(cells, table.splitlines())
    assert heading[0] == "**1,000 / 10,000 waiting consumers**"
    assert line[1:5] == ["0.5 / 1,500 ms", "1 / 1 ms", "0.50× / 1500×", "3000.0× (1×)"]


def test_picture_is_drawn_also_with_a_failed_row(tmp_path: Path) -> None:
    pytest.importorskip("matplotlib")
    rows = results(measured("wake", (), (1, 2))) + results(
        measured("age-memory", (9, 90), (10, 99))
    )
    picture.save(rows, list(LABELS.values()), tmp_path / "growth.png")
    assert (tmp_path / "growth.png").read_bytes().startswith(b"\x89PNG")


def test_cpu_time_of_a_process_is_what_the_process_itself_sees() -> None:
    assert time.process_time() <= cpu_time(os.getpid()) <= time.process_time()


@pytest.mark.parametrize("wrong", [["--scale", "10"], ["--rows", "wake"]])
def test_only_a_whole_run_is_published(
    wrong: list[str], capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(SystemExit):
        command.main(["--publish", *wrong])
    assert "--publish needs all rows" in capsys.readouterr().err


CONTENTS = {
    row.content.noun: [one.name for one in ROWS if one.content is row.content] for row in ROWS
}


@pytest.mark.parametrize(
    "rows",
    [
        pytest.param(["watch-key", "purge"], id="quick"),
        *(pytest.param(rows, id=noun, marks=pytest.mark.slow) for noun, rows in CONTENTS.items()),
    ],
)
@pytest.mark.slow
def test_rows_are_measured(rows: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    native_backend()
    assert command.main([*SMALL_RUN, "--rounds", "2", "--rows", *rows]) == 0
    lines = [cells(line) for line in capsys.readouterr().out.splitlines() if "(``" in line]
    assert len(lines) == len(rows)
    assert all(float(line[1].split()[0].replace(",", "")) > 0 for line in lines)


@pytest.mark.parametrize(("name", "fillings"), [("keys", 4), ("age-memory", 2)])
def test_each_round_of_a_filling_has_new_servers(
    name: str, fillings: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    site, fill, server = Mock(), Mock(), Mock()
    monkeypatch.setattr(command, "Site", site)
    (row,) = (each for each in ROWS if each.name == name)
    row = replace(row, content=replace(row.content, fill=fill))
    sites = command._Sites(1)
    sites.measure(row, server)
    sites.measure(row, server)
    sites.close()
    assert fill.call_count == site.return_value.close.call_count == fillings


@pytest.mark.parametrize(("ours", "attempts"), [(True, 1), (False, 8)])
def test_only_a_peer_gets_further_attempts(
    ours: bool, attempts: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    site = Mock(side_effect=Failure("wrong count"))
    monkeypatch.setattr(command, "Site", site)
    with pytest.raises(Failure):
        command._Sites(1).measure(ROWS[0], Mock(ours=ours))
    assert site.call_count == attempts


@pytest.mark.parametrize(
    ("ours", "seconds", "counts"), [(False, 12, False), (False, 2, True), (True, 12, True)]
)
def test_only_a_stalled_restart_of_a_peer_does_not_count(ours, seconds, counts, monkeypatch):
    monkeypatch.setattr("bench.growth.site.time", Mock(monotonic=iter([0, seconds]).__next__))
    site = Mock(_server=Mock(ours=ours), _cpu_at_rest=lambda: 500)
    if counts:
        assert Site.restart(site, Mock(), peer_seconds=9) == 500
    else:
        with pytest.raises(Failure, match="stalled"):
            Site.restart(site, Mock(), peer_seconds=9)


def test_row_fails_if_the_work_was_not_done(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    native_backend()
    monkeypatch.setattr(Site, "request_all", lambda site, requests: None)
    assert command.main([*SMALL_RUN, "--rows", "deletes"]) == 1
    assert "messages: 21 instead of 11" in capsys.readouterr().err
