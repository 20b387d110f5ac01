from __future__ import annotations

import json
from pathlib import Path

import pytest

from bench import __main__ as command
from bench.results import Results, save
from tests.bench.made_up import made_up


@pytest.fixture
def saved(results: Results, tmp_path: Path) -> Path:
    path = tmp_path / "saved.json"
    save(results, path, {})
    return path


def test_list_prints_the_rows(capsys: pytest.CaptureFixture[str]) -> None:
    assert command.main(["--list"]) == 0
    assert "publish-128" in capsys.readouterr().out


def test_replay_shows_saved_results_and_exits_with_3_for_a_missed_target(
    saved: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert command.main(["--replay", str(saved)]) == 3
    assert "**3.00×**" in capsys.readouterr().out


def test_json_option_prints_only_json(saved: Path, capsys: pytest.CaptureFixture[str]) -> None:
    command.main(["--replay", str(saved), "--json"])
    document = json.loads(capsys.readouterr().out)
    assert {"runs", "figures", "ratios", "verdicts"} <= set(document)


def test_replay_with_a_name_writes_new_files(saved: Path, tmp_path: Path) -> None:
    command.main(["--replay", str(saved), "--name", "again", "--output", str(tmp_path / "out")])
    written = {path.name for path in (tmp_path / "out").iterdir()}
    assert written == {"again.json", "again.md"}
    assert "## Targets" in (tmp_path / "out" / "again.md").read_text()


def test_regression_exits_with_4(saved: Path, tmp_path: Path) -> None:
    worse = tmp_path / "worse.json"
    save(made_up(native=[2.6e6], peer=[1e6]), worse, {})
    assert command.main(["--replay", str(worse), "--compare", str(saved)]) == 4


def test_failed_row_exits_with_1(results: Results) -> None:
    results.failures["wildcard"] = {"native": "lost"}
    assert command.exit_status(results, 1) == 1


def test_quick_run_ignores_targets(results: Results) -> None:
    assert command.exit_status(results, 0) == 3
    results.settings["quick"] = True
    assert command.exit_status(results, 0) == 0


@pytest.mark.parametrize(
    "argv",
    [
        ["--rows", "nonsense"],
        ["--replay", "/no/such/file.json"],
    ],
)
def test_invalid_arguments_exit_with_2(argv: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert command.main(argv) == 2
    assert capsys.readouterr().err.startswith("bench: ")


def test_zero_rounds_are_an_invalid_argument() -> None:
    with pytest.raises(SystemExit) as stop:
        command.arguments(["--rounds", "0"])
    assert stop.value.code == 2
