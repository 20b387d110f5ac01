"""``--publish`` writes only complete and long enough measurements into the real pages' marks."""

from __future__ import annotations

import argparse
import shutil
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from bench import __main__ as command
from bench import generator, published, publishing, runner
from bench.alternatives import __main__ as alternatives
from bench.bystanders import __main__ as bystanders
from bench.cloud import __main__ as cloud
from bench.everyday import __main__ as everyday
from bench.fleet import __main__ as fleet
from bench.generator import Failure
from bench.growth import __main__ as growth
from bench.hub import __main__ as hub
from bench.links import __main__ as links
from bench.mqtt import __main__ as mqtt
from bench.publishing import RESULTS_PAGE, Conditions
from bench.replicas import __main__ as replicas
from bench.report import table
from bench.results import load
from bench.rounds import Benchmark, Plan, add_round_options
from bench.rows import Row
from bench.servers import Server
from bench.streams import __main__ as streams
from tests.bench.made_up import cells

CONDITIONS = Conditions("python -m bench", "Z80", ["pubsub 1", "nats-server 2"], 5, 2.0)
TABLE = table(["", "rate"], [['a "row"', "1,000"]])
PAGES = ("README.md", RESULTS_PAGE, "docs/topics/alternatives.rst", "docs/topics/growth.rst")
Read = Callable[[str], str]


@pytest.fixture
def read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Read:
    """Lets the programs write to copies of the pages, and reads one."""
    for name in ("docs/topics", "bench/results"):
        (tmp_path / name).mkdir(parents=True)
    for page in PAGES:
        shutil.copy(publishing.path(page), tmp_path / page)
    monkeypatch.setattr(publishing, "ROOT", tmp_path)
    monkeypatch.setattr(command, "HERE", tmp_path / "bench")
    return lambda page: (tmp_path / page).read_text(encoding="utf-8")


def test_table_and_conditions_replace_the_text_between_the_marks(read: Read) -> None:
    publishing.path("a.rst").write_text("A\n.. measured x, begin\nold\n.. measured x, end\nB\n")
    for _ in range(2):
        publishing.write("a.rst", {"x": TABLE}, CONDITIONS)
        assert read("a.rst") == (
            'A\n.. measured x, begin\n\n.. csv-table::\n   :header: "", "rate"\n\n'
            '   "a ""row""", "1,000"\n\n'
            "Medians of 5 interleaved rounds of 2 s: pubsub 1, nats-server 2. Machine: Z80.\n"
            "Command: ``python -m bench``\n\n.. measured x, end\nB\n"
        )


def test_page_that_lacks_a_mark_is_not_changed(read: Read) -> None:
    before = read(RESULTS_PAGE)
    with pytest.raises(ValueError, match="measured nowhere, begin"):
        publishing.write(RESULTS_PAGE, {"messages": TABLE, "nowhere": TABLE}, CONDITIONS)
    assert read(RESULTS_PAGE) == before


PROGRAMS = alternatives, bystanders, everyday, fleet, growth, hub, links, mqtt, replicas, streams


@pytest.mark.parametrize(
    "benchmark", [cloud.COLD, cloud.WRITES, *(each.BENCHMARK for each in PROGRAMS)]
)
def test_page_has_the_marks_of_a_program(benchmark: Benchmark, read: Read) -> None:
    publishing.write(benchmark.page, dict.fromkeys(benchmark.published, TABLE), CONDITIONS)
    assert read(benchmark.page).count('"a ""row"""') == len(benchmark.published)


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
        value = {"native": 600.0, "python": 30.0}.get(key, 200.0)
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
def bench(fake: str, read: Read, runs: Runs) -> Callable[..., int]:
    """``python -m bench --publish`` with further arguments."""
    program = Path(fake.split()[-1])
    program.write_text(program.read_text().replace("v1.2.3", "v2.15.0"))
    given = ["--publish", "--no-plots", "--server", fake, "--peer", fake]
    return lambda *more: command.main([*given, *more])


def readme_lines(read: Read) -> dict[str, list[str]]:
    text = read("README.md").partition("benchmarks: begin")[2].partition("benchmarks: end")[0]
    lines = [cells(line) for line in text.splitlines() if line.startswith("| ")]
    return {title: rest for title, *rest in lines[1:]}


def test_all_tables_are_written_with_the_bad_rows_and_without_a_date(
    bench: Callable[..., int], read: Read, runs: Runs
) -> None:
    assert bench() == command.MISSED
    lines = readme_lines(read)
    assert list(lines) == [title for *_, title in published.README_LINES]
    assert lines["without a compiler: stored, 4,096 in flight"] == ["30.0/s", "200/s", "0.15×"]
    assert lines["stored, one at a time; only pubsub waits for the disk"][-1] == "3.00×"
    page = read(RESULTS_PAGE)
    assert page.count("Command: ``python -m bench --publish``") == len(published.SECTIONS) + 1
    assert all(f'"{row.title}: ' in page for row in published.published_rows())
    assert {row for row, key in runs.made if key == "python"} == set(published.WITHOUT_COMPILER)
    assert load(publishing.path("bench/results/latest.json")).machine["date"][:10] not in page


@pytest.mark.parametrize("short", [["--rounds", "4"], ["--seconds", "1.9"], ["--quick"]])
def test_short_measurement_is_refused_before_it_begins(
    short: list[str], bench: Callable[..., int], runs: Runs, capsys: pytest.CaptureFixture[str]
) -> None:
    assert bench(*short) == command.USAGE
    assert "at least 5 rounds of 2 s" in capsys.readouterr().err
    assert runs.made == []


@pytest.mark.parametrize("error", [Failure("lost"), KeyboardInterrupt()])
@pytest.mark.slow
def test_incomplete_row_is_left_out_until_it_is_resumed(
    error: BaseException, bench: Callable[..., int], read: Read, runs: Runs
) -> None:
    runs.errors["tls-1-1", "native", 5] = error
    assert bench() == command.FAILED
    assert "the same with 4 KiB" in readme_lines(read)
    assert "128 B with TLS" not in readme_lines(read)
    runs.made.clear()
    assert bench("--resume") == command.MISSED
    assert len(readme_lines(read)) == len(published.README_LINES)
    assert runs.made.count(("tls-1-1", "native")) == 5
    assert ("flow-1-1-4096", "native") not in runs.made


def test_rows_are_saved_before_a_later_one_crashes_the_program(
    bench: Callable[..., int], read: Read, runs: Runs
) -> None:
    runs.errors["tls-1-1", "native", 1] = ZeroDivisionError()
    with pytest.raises(ZeroDivisionError):
        bench()
    runs.made.clear()
    assert bench("--replay", str(publishing.path("bench/results/latest.json"))) == command.FAILED
    assert list(readme_lines(read))[1:2] == ["the same with 4 KiB"]
    assert runs.made == []


def test_named_row_is_measured_again_but_not_with_other_settings(
    bench: Callable[..., int], read: Read, runs: Runs
) -> None:
    bench()
    runs.made.clear()
    assert bench("--resume", "--rounds", "6") == command.USAGE
    assert bench("--resume", "--rows", "startup") == command.MISSED
    assert {row for row, _ in runs.made} == {"startup"}
    assert len(readme_lines(read)) == len(published.README_LINES)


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
        {"links": "Rates"},
    ).run(parser.parse_args(argv), argv)


def test_smaller_benchmark_adds_only_the_missing_rounds(read: Read, runs: Runs) -> None:
    runs.errors["b", "peer", 4] = Failure("lost")
    assert smaller(runs, ["--publish"]) == 1
    assert [key for _, key in runs.made[:4]] == ["native", "peer", "peer", "native"]
    assert '"b", "ours", "600"\n   "b", "theirs", "–"' in read(RESULTS_PAGE)
    runs.made.clear()
    assert smaller(runs, ["--publish", "--resume", "--rounds", "6"]) == 2
    assert smaller(runs, ["--publish", "--resume"]) == 0
    assert runs.made == [("b", "peer")] * 2
    page = read(RESULTS_PAGE)
    assert '"b", "theirs", "200"' in page
    assert "Command: ``python -m bench.small --publish``" in page
    publishing.write(RESULTS_PAGE, {"links": TABLE}, CONDITIONS)
    assert smaller(runs, ["--publish", "--replay"]) == 0
    assert (read(RESULTS_PAGE), len(runs.made)) == (page, 2)


def test_smaller_benchmark_replaces_a_named_row(read: Read, runs: Runs) -> None:
    assert smaller(runs, ["--publish"]) == 0
    page = read(RESULTS_PAGE)
    runs.made.clear()
    assert smaller(runs, ["--publish", "--again", "c"]) == 2
    assert smaller(runs, ["--again", "b", "--publish"]) == 0
    assert [row for row, _ in runs.made] == ["b"] * 10
    assert read(RESULTS_PAGE) == page


def test_long_row_of_a_smaller_benchmark_is_complete_with_fewer_rounds(
    read: Read, runs: Runs
) -> None:
    assert smaller(runs, ["--publish"], b=1) == 0
    assert [row for row, _ in runs.made] == ["a"] * 10 + ["b"] * 2
    assert smaller(runs, ["--publish", "--replay"]) == 0
    assert '"b", "theirs", "200"' in read(RESULTS_PAGE)


def test_smaller_benchmark_writes_nothing_without_five_rounds(read: Read, runs: Runs) -> None:
    before = read(RESULTS_PAGE)
    assert smaller(runs, ["--publish", "--rounds", "4"]) == 2
    assert runs.made == []
    assert smaller(runs, []) == 0
    runs.errors["a", "peer", 6] = KeyboardInterrupt()
    assert smaller(runs, ["--publish"]) == 1
    assert read(RESULTS_PAGE) == before
