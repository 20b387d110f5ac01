"""``python -m bench.old``: its limits, its saved rows, and small runs."""

from __future__ import annotations

import shlex
from pathlib import Path

import pytest

from bench import databases
from bench.generator import Failure
from bench.old import __main__ as command
from bench.old.limited import Outcome, judge
from bench.old.report import OURS, PEER, Results, checks, tables
from bench.old.rows import ROWS
from bench.servers import Server
from pubsub.testing.child import OWN_COMMAND
from tests.support.needs.router import native_backend

NAMES = [row.name for row in ROWS]
FINE = {"young": {"memory": 2.0}, "old": {"memory": 2.0}}


def missed(row: str, figure: str, young: float, old: float, peer: float, scale: int = 1):
    ours = {"young": {figure: young}, "old": {figure: old}}
    theirs = {"young": {figure: peer}, "old": {figure: peer}}
    results = Results("", scale, {OURS: "we", PEER: "they"}, {row: {OURS: ours, PEER: theirs}})
    found = [each.against for each in checks(results, NAMES) if each.is_missed]
    assert ("**" in "".join(tables(results, NAMES).values())) == bool(found)
    return found


@pytest.mark.parametrize(
    ("row", "figure", "young", "peer", "limit", "against"),
    [
        ("ring", "memory", 10, 1, 31, "young"),
        ("ring", "memory", -1, 1, 16, "young"),
        ("ring", "restarted", 10, 1, 31, "young"),
        ("ring", "disk", 10, 1, 79, "young"),
        ("ring", "start", 2, 1, 3, "young"),
        ("ring", "write", 2, 1, 3, "young"),
        ("ring", "read", 2, 1, 3, "young"),
        ("mirror", "peak", 10, 1, 31, "young"),
        ("hot-cold", "memory", 100, 10, 15, "peer"),
        ("hot-cold", "restarted", 100, 10, 15, "peer"),
        ("restore", "peak", 100, 10, 10, "peer"),
        ("log", "message", 0, 1, 5.4, "0.6.0"),
    ],
)
def test_each_must_has_its_limit(row, figure, young, peer, limit, against) -> None:
    assert missed(row, figure, young, limit, peer) == []
    assert missed(row, figure, young, limit + 0.01, peer) == [against]
    scaled = missed(row, figure, young, limit + 0.01, peer, scale=10)
    assert scaled == ([against] if against == "young" else [])


@pytest.mark.parametrize("scale", [1, 7, 10**9])
def test_an_old_server_has_a_hundred_times_the_history(scale: int) -> None:
    for sizes in (row.sizes(scale) for row in ROWS if row.name != "log"):
        assert sizes["old"].live == sizes["young"].live == sizes["young"].written
        assert sizes["old"].written >= 100 * sizes["young"].written


@pytest.fixture
def run(tmp_path: Path, fake: str, monkeypatch: pytest.MonkeyPatch):
    """Runs the program with an outcome for each row; returns its status and the measured rows."""
    monkeypatch.setattr(command.compileall, "compile_dir", lambda *_, **__: None)

    def run(*arguments: str, **outcomes: object) -> tuple[int, list[str]]:
        measured = []

        def measure(row, *_):
            measured.append(row.name)
            if isinstance(outcome := outcomes.get(row.name, FINE), BaseException):
                raise outcome
            return outcome

        monkeypatch.setattr(command, "measure", measure)
        usual = ["--server", fake, "--peer", "", "--results", str(tmp_path / "old.json")]
        return command.main([*usual, "--rows", "even", "queue", "ring", *arguments]), measured

    return run


def test_rows_survive_a_failure_and_an_interruption(run) -> None:
    assert run(queue=Failure("lost"), ring=KeyboardInterrupt()) == (1, ["even", "queue", "ring"])
    assert run("--resume") == (0, ["queue", "ring"])
    assert run("--resume", "--scale", "2") == (2, [])


def test_a_missed_must_fails_until_its_row_is_replaced(run) -> None:
    assert run(ring={**FINE, "old": {"memory": 20.0}})[0] == 3
    assert run("--replay") == (3, [])
    assert run("--again", "--rows", "ring") == (0, ["ring"])
    assert run("--resume") == (0, [])


@pytest.mark.parametrize(("row", "factor"), [("restore", 9), ("mirror", 12.5), ("catch-up", 7)])
def test_a_known_miss_is_shown_and_fails_when_it_worsens(run, capsys, row, factor) -> None:
    def status(row: str, figure: str, old: float) -> int:
        return run("--rows", row, **{row: {"young": {figure: 1.0}, "old": {figure: old}}})[0]

    assert status(row, "write", factor) == 0
    shown = capsys.readouterr().out
    assert all(each in shown for each in ("**1.0 / ", "must (known)", "0 meet their must"))
    assert status(row, "write", factor + 0.01) == 3
    assert status(row, "start", 1.6) == status("ring", "write", 1.6) == 3


@pytest.mark.slow
@pytest.mark.parametrize("row", ROWS, ids=NAMES)
def test_row_is_measured(row, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    native_backend()
    if row.storage == "postgresql" and (reason := databases.missing()):
        pytest.skip(reason)
    for name, value in {"_LONG_REST": 0.1, "_ROUNDS": 1, "_STARTS": 1}.items():
        monkeypatch.setattr(f"bench.old.rows.{name}", value)
    file = tmp_path / "old.json"
    arguments = ["--server", shlex.join(OWN_COMMAND), "--peer", "", "--scale", "1000"]
    # a single round may miss a must
    assert command.main([*arguments, "--rows", row.name, "--results", str(file)]) in (0, 3)
    old = Results.load(file).runs[row.name][OURS]["old"]
    assert "message" in old or old["write"] > 0


@pytest.mark.parametrize(
    ("name", "ours", "theirs", "passes"),
    [
        ("queue", "", None, True),
        ("queue", "killed", "", False),
        ("queue", "refused", "killed", True),
        ("queue", "killed", "JetStream: insufficient resources", True),
        ("queue", "killed", "no answer", False),
        ("subjects-sqlite", "killed", None, False),
    ],
)
def test_a_limit_excuses_only_what_the_peer_cannot_do_in_two_thirds(name, ours, theirs, passes):
    own, peer = Server("we", "we", (), "1", ours=True), Server("they", "they", (), "2")
    outcomes = {(own, 300): ours} | ({} if theirs is None else {(peer, 200): theirs})
    row = ROWS[NAMES.index(name)]
    assert judge(row, own, peer, 300, lambda *run: Outcome(outcomes.pop(run)))[0] == passes
    assert not outcomes


@pytest.mark.slow
@pytest.mark.parametrize(
    ("row", "scale", "mib", "result"),
    [
        ("queue", 1000, 256, "passed: complete"),
        ("log", 1000, 256, "passed: complete"),
        ("queue", 1000, 16, "FAILED: killed"),
        ("even-memory", 1, 256, "insufficient resources"),
    ],
)
def test_real_limits_show_kills_and_refusals(row, scale, mib, result, capsys, monkeypatch):
    native_backend()
    if result == "insufficient resources":
        monkeypatch.setattr("bench.old.site._OPTIONS", "memory_limit: 64MB")
    arguments = ["--server", shlex.join(OWN_COMMAND), "--peer", "", "--scale", str(scale)]
    status = command.main([*arguments, "--rows", row, "--limits", str(mib)])
    shown = capsys.readouterr()
    if status == 77:
        pytest.skip(shown.err)
    assert result in shown.out
    assert status == (0 if result.startswith("passed") else 3)
