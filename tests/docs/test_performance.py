"""The published tables show the saved runs, which are of one version and one machine."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

import pytest

from bench import pages, publishing
from tests.docs.commands import commands, lines

PAGES = ("README.md", pages.PERFORMANCE, pages.RESULTS)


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
    assert {*lines(commands("bench/README.rst")[-1])} == {*used, "python -m bench.pages"}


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
