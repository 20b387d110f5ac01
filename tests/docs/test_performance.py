"""The published tables show the saved runs, which are of one version and one machine."""

from __future__ import annotations

import dataclasses
import json
import re
import shutil
from pathlib import Path

import pytest

from bench import pages, publishing
from bench.alternatives.__main__ import BENCHMARK as ALTERNATIVES
from bench.alternatives.measure import METRICS
from bench.alternatives.report import ROW
from bench.alternatives.systems import all_systems
from bench.hub.__main__ import BENCHMARK as HUB
from bench.rounds import Rounds
from tests.docs.commands import commands, lines

PAGES = ("README.md", pages.PERFORMANCE, pages.RESULTS)
COMPARISON = "python -m bench.alternatives --kafka bench/build/kafka --rounds 3 --publish"


def _texts() -> dict[str, str]:
    return {page: publishing.path(page).read_text(encoding="utf-8") for page in PAGES}


@pytest.fixture
def copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    shutil.copytree(publishing.path("bench/results"), tmp_path / "bench/results")
    (tmp_path / "docs/topics").mkdir(parents=True)
    for page in PAGES:
        shutil.copy(publishing.path(page), tmp_path / page)
    monkeypatch.setattr(publishing, "ROOT", tmp_path)
    return tmp_path


def test_tables_are_current() -> None:
    assert _texts() == pages.rendered(), "run python -m bench.pages"


def test_documented_commands_are_those_that_made_the_tables() -> None:
    used = re.findall(r"Command: ``(.*)``", _texts()[pages.RESULTS])
    assert {*lines(commands("bench/README.rst")[-1])} == {
        *used,
        COMPARISON,
        "python -m bench.pages",
    }


def test_every_page_shows_the_quotient_of_the_medians(copy: Path) -> None:
    """The median of the rounds' own ratios would be 500."""
    file = copy / "bench/results/latest.json"
    saved = json.loads(file.read_text())
    for key, runs in saved["runs"]["flow-1-1-128"].items():
        *pair, last = (1000, 2000, 1554) if key == "native" else (2, 1, 4)
        rates = pair * (len(runs) // 2) + [last]
        for run, rate in zip(runs, rates, strict=True):
            run["rate"] = rate
    file.write_text(json.dumps(saved))
    assert pages.main([]) == 0
    for text in _texts().values():
        assert re.search(r"1\.55 k/s\W+2\.00/s\W+777×", text)


@pytest.mark.parametrize(
    ("name", "old", "new", "complaint"),
    [
        ("bench/results/hub.json", '"pubsub ', '"pubsub 1', "different versions"),
        ("bench/results/hub.json", '"nats-server ', '"nats-server 1', "different versions"),
        ("bench/results/hub.json", " cores", "0 cores", "or machines"),
        ("bench/results/hub.json", '"rounds": ', '"rounds": 1', "lacks rounds"),
        ("bench/results/hub.json", "100 isolated", "9 isolated", "lacks 3 rounds"),
        ("bench/results/latest.json", "tls-1-1", "wildcard", "missing: tls-1-1"),
        (pages.RESULTS, "tables, end", "", "lacks the lines"),
    ],
)
def test_unfit_input_changes_no_page(
    name: str, old: str, new: str, complaint: str, copy: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (copy / name).write_bytes((copy / name).read_bytes().replace(old.encode(), new.encode()))
    (copy / "README.md").write_text("<!-- benchmarks: begin -->stale<!-- benchmarks: end -->")
    before = _texts()
    assert pages.main([]) == 2
    assert complaint in capsys.readouterr().err
    assert _texts() == before


def _save_comparison(without: str = "") -> None:
    """Save made-up runs of the other systems, with the conditions of the published ones."""
    labels = {each.key: each.label for each in all_systems("", "") if each.key != without}
    runs = {
        key: [
            dict.fromkeys(METRICS, 1)
            | {"alone": place * rate, "together": place * rate * 10, "read": 5e6, "memory": 70}
            for rate in (900, 1000, 5000)
        ]
        for place, key in enumerate(labels, 1)
    }
    for run in runs["stream"]:
        del run["read"]
    conditions = dataclasses.replace(HUB.load().conditions, command=COMPARISON, rounds=3)
    found = Rounds(conditions, labels, {ROW: {key: [*own] for key, own in runs.items()}})
    ALTERNATIVES.file.write_text(json.dumps(dataclasses.asdict(found)))


def test_comparison_with_other_systems_is_shown_only_if_it_was_saved(copy: Path) -> None:
    _save_comparison()
    assert pages.main([]) == 0
    section = _texts()[pages.PERFORMANCE].partition("measured alternatives, begin")[2]
    assert (
        '"Redis, appendfsync always", "yes", "3.00 k/s", "30.0 k/s", "5.00 M/s", "70 MB"' in section
    )
    assert '"RabbitMQ, stream", "no", "10.0 k/s", "100 k/s", "–", "70 MB"' in section
    assert COMPARISON in section
    assert COMPARISON in _texts()[pages.RESULTS]
    ALTERNATIVES.file.unlink()
    assert pages.main([]) == 0
    assert 'appendfsync always"' not in "".join(_texts().values())


def test_comparison_without_one_system_changes_no_page(
    copy: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    _save_comparison(without="kafka")
    before = _texts()
    assert pages.main([]) == 2
    assert "lacks 3 rounds of Kafka, flush each batch" in capsys.readouterr().err
    assert _texts() == before
