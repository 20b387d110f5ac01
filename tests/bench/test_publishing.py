"""``--publish`` saves only long enough measurements, and can resume them."""

from __future__ import annotations

import argparse
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from bench import __main__ as command
from bench import generator, published, publishing, runner
from bench.generator import Failure
from bench.report import table
from bench.results import Results, load
from bench.rounds import Benchmark, Plan, add_round_options
from bench.rows import Row
from bench.servers import Server
from tests.bench.made_up import cells


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Takes the place of ``bench/results``."""
    monkeypatch.setattr(publishing, "ROOT", tmp_path)
    monkeypatch.setattr(command, "HERE", tmp_path / "bench")
    (tmp_path / "bench/results").mkdir(parents=True)
    return tmp_path / "bench/results"


class Runs:
    """Stands in for all measurements: notes them, and fails or interrupts some."""

    def __init__(self) -> None:
        self.made: list[tuple[str, str]] = []
        #: by row, server and round (from 1)
        self.errors: dict[tuple[str, str, int], BaseException] = {}

    def measure(self, row: str, key: str) -> dict[str, float]:
        self.made.append((row, key))
        if error := self.errors.pop((row, key, self.made.count((row, key))), None):
            raise error
        value = {"native": 600.0, "python": 30.0}.get(key, 10.0 if "always" in row else 200.0)
        return dict.fromkeys(("rate", "cpu", "p50", "bytes_each", "ready", "rss", "took"), value)


@pytest.fixture
def runs(monkeypatch: pytest.MonkeyPatch) -> Runs:
    made = Runs()

    def measure(_: object, row: Row, server: Server) -> dict[str, float]:
        return made.measure(row.name, server.key)

    monkeypatch.setattr(generator, "build", lambda: Path("load"))
    monkeypatch.setattr(runner.Runner, "_prepare", lambda self, row: True)
    monkeypatch.setattr(runner.Runner, "_measure", measure)
    return made


@pytest.fixture
def bench(fake: str, runs: Runs) -> Callable[..., int]:
    """``python -m bench --publish`` with further arguments."""
    program = Path(fake.split()[-1])
    program.write_text(program.read_text().replace("v1.2.3", "v2.15.0"))
    given = ["--publish", "--server", fake, "--peer", fake]
    return lambda *more: command.main([*given, *more])


def saved() -> Results:
    return load(publishing.path("bench/results/latest.json"))


def test_one_figure_of_ours_is_compared_with_both_settings_of_the_peer(
    bench: Callable[..., int], runs: Runs, directory: Path
) -> None:
    assert bench("--rounds", "3") == command.MISSED
    found = published.as_rounds(saved())
    (text,) = published.tables(found).values()
    lines = {title: rest for title, *rest in map(cells, text.splitlines())}
    stored = "stored and acknowledged, 4,096 in flight{}: messages per second"
    assert lines[stored.format("")] == ["600/s", "200/s", "**3.00×**", "10.0/s", "**60.0×**"]
    assert lines[stored.format(", without a compiler")][:3] == ["30.0/s", "200/s", "**0.15×**"]
    assert found.conditions.command == "python -m bench --rounds 3 --publish"
    assert {row for row, key in runs.made if key == "python"} == set(published.WITHOUT_COMPILER)
    order = [row for row, _ in runs.made if row.startswith("store-1")]
    assert order[:4] == ["store-1", "store-1", "store-1-always", "store-1"]
    assert [file.name for file in directory.iterdir()] == ["latest.json"]


@pytest.mark.parametrize("short", [["--rounds", "2"], ["--seconds", "1.9"], ["--quick"]])
def test_short_measurement_is_refused_before_it_begins(
    short: list[str], bench: Callable[..., int], runs: Runs, capsys: pytest.CaptureFixture[str]
) -> None:
    assert bench(*short) == command.USAGE
    assert "at least 3 rounds of 2 s" in capsys.readouterr().err
    assert runs.made == []


@pytest.mark.parametrize("error", [Failure("lost"), KeyboardInterrupt()])
@pytest.mark.slow
def test_incomplete_row_is_reported_until_it_is_resumed(
    error: BaseException, bench: Callable[..., int], runs: Runs
) -> None:
    runs.errors["tls-1-1", "native", 5] = error
    assert bench() == command.FAILED
    assert published.incomplete(saved())[0] == "tls-1-1"
    runs.made.clear()
    assert bench("--resume") == command.MISSED
    assert published.incomplete(saved()) == []
    assert runs.made.count(("tls-1-1", "native")) == 5
    assert ("flow-1-1-4096", "native") not in runs.made


def test_rows_are_saved_before_a_later_one_crashes_the_program(
    bench: Callable[..., int], runs: Runs
) -> None:
    runs.errors["tls-1-1", "native", 1] = ZeroDivisionError()
    with pytest.raises(ZeroDivisionError):
        bench()
    runs.made.clear()
    assert bench("--replay", str(publishing.path("bench/results/latest.json"))) == command.FAILED
    assert published.incomplete(saved())[0] == "tls-1-1"
    assert runs.made == []


def test_named_row_is_measured_again_but_not_with_other_settings(
    bench: Callable[..., int], runs: Runs
) -> None:
    bench()
    runs.made.clear()
    assert bench("--resume", "--rounds", "6") == command.USAGE
    assert bench("--resume", "--rows", "startup") == command.MISSED
    assert {row for row, _ in runs.made} == {"startup"}
    assert published.incomplete(saved()) == []


def smaller(runs: Runs, argv: Sequence[str], **most_rounds: int) -> int:
    """Run a smaller benchmark with two rows."""
    parser = argparse.ArgumentParser()
    add_round_options(parser)
    labels = {"native": "ours", "peer": "theirs"}
    plan = Plan(["a", "b"], labels, ["pubsub 1"], runs.measure, most_rounds=most_rounds)
    return Benchmark(
        "small",
        lambda options: plan,
        lambda found: {"Rates": table(["", "", ""], found.medians({"rate": "{:.0f}"}))},
    ).run(parser.parse_args(argv), argv)


def test_smaller_benchmark_adds_only_the_missing_rounds(
    runs: Runs, capsys: pytest.CaptureFixture[str]
) -> None:
    runs.errors["b", "peer", 4] = Failure("lost")
    assert smaller(runs, ["--publish"]) == 1
    assert [key for _, key in runs.made[:4]] == ["native", "peer", "peer", "native"]
    assert "| b |   ours | 600 |\n| b | theirs |   – |" in capsys.readouterr().out
    runs.made.clear()
    assert smaller(runs, ["--publish", "--resume", "--rounds", "6"]) == 2
    assert smaller(runs, ["--publish", "--resume"]) == 0
    assert runs.made == [("b", "peer")] * 2
    output = capsys.readouterr().out
    assert "| b | theirs | 200 |" in output
    assert "Command: `python -m bench.small --publish`" in output
    assert smaller(runs, ["--replay"]) == 0
    assert (capsys.readouterr().out, len(runs.made)) == (output, 2)


def test_smaller_benchmark_replaces_a_named_row(runs: Runs, directory: Path) -> None:
    assert smaller(runs, ["--publish"]) == 0
    before = (directory / "small.json").read_text()
    runs.made.clear()
    assert smaller(runs, ["--publish", "--again", "c"]) == 2
    assert smaller(runs, ["--again", "b", "--publish"]) == 0
    assert [row for row, _ in runs.made] == ["b"] * 10
    assert (directory / "small.json").read_text() == before


@pytest.mark.parametrize(("first", "named"), [(5, "as a row names, or else 5"), (3, "of 3 inter")])
def test_long_row_of_a_smaller_benchmark_is_complete_with_fewer_rounds(
    first: int, named: str, runs: Runs, capsys: pytest.CaptureFixture[str]
) -> None:
    assert smaller(runs, ["--publish"], a=first, b=3) == 0
    assert [row for row, _ in runs.made] == ["a"] * 2 * first + ["b"] * 6
    assert smaller(runs, ["--replay"]) == 0
    assert capsys.readouterr().out.count(named) == 2


def test_smaller_benchmark_saves_only_what_can_be_published(runs: Runs, directory: Path) -> None:
    assert smaller(runs, ["--publish", "--rounds", "2"]) == 2
    assert runs.made == []
    assert smaller(runs, []) == 0
    assert not list(directory.iterdir())
    runs.errors["a", "peer", 6] = KeyboardInterrupt()
    assert smaller(runs, ["--publish"]) == 1
