"""Documented commands that install from PyPI, or take minutes or hours: ``tox run -e commands``.

Each runs as written, in a copy of the tracked files. tests/docs/commands.py:OWN_TEST assigns the
commands to the tests. The figures of benchmarks are not checked, since the machine may be busy.

``PUBSUB_LONG_COMMANDS_DIR`` names a directory for the logs and the installations. Later runs use
these installations again, unless a tracked file has changed.
"""

from __future__ import annotations

import os
import re
import shutil
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

import pytest

from bench.results import Results, load
from bench.rows import Row, select
from bench.servers import peer_server
from tests.bench.test_cloud import needs_disk
from tests.docs.checkout import SWITCH, Checkout, fingerprint
from tests.docs.commands import commands, documented, lines
from tests.docs.terminal import Terminal, need
from tests.docs.test_examples import ROOT
from tests.router.recording import native_backend

pytestmark = [
    pytest.mark.skipif(
        not os.environ.get(SWITCH), reason=f"takes long: tox run -e commands, or set {SWITCH}=1"
    ),
    # the longest, the published benchmarks, takes about an hour on two cores
    pytest.mark.time_limit(6 * 3600),
]

#: exit statuses of ``python -m bench`` on a busy machine: success, or a missed target
MEASURED = (0, 3)
NATIVE = "pubsub native"
Installed = Callable[..., Checkout]


@pytest.fixture(scope="session")
def place(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The directory for logs and installations."""
    need("git", "apt-get install git")
    if not (ROOT / ".git").exists():
        pytest.skip("the tracked files are not known: run the tests in a clone")
    given = os.environ.get(f"{SWITCH}_DIR")
    found = Path(given).resolve() if given else tmp_path_factory.mktemp("commands")
    found.mkdir(parents=True, exist_ok=True)
    return found


@pytest.fixture
def log(place: Path, request: pytest.FixtureRequest) -> Path:
    return place / f"{request.node.originalname}.log"


@pytest.fixture
def installed(place: Path, log: Path) -> Installed:
    """``installed(command)``: a copy in which this command has run, for this or an earlier test."""

    def installed(command: str, *, again: bool = False) -> Checkout:
        copy = Checkout(place / fingerprint(ROOT, command), log)
        complete = copy.directory.with_suffix(".installed")
        if again or not complete.exists():
            complete.unlink(missing_ok=True)
            shutil.rmtree(copy.directory, ignore_errors=True)
            copy.copy(ROOT)
            copy.run(command)
            assert (copy.directory / ".venv/bin/pubsub-server").exists()
            complete.touch()
        return copy

    return installed


@pytest.fixture
def contributor(installed: Installed) -> Checkout:
    return installed(commands("CONTRIBUTING.md")[0])


@pytest.fixture
def built(tmp_path: Path, log: Path) -> Checkout:
    """A copy with the compiled modules of the tests."""
    native_backend()
    for program in ("make", "cc"):
        need(program, "apt-get install build-essential")
    copy = Checkout(tmp_path / "checkout", log)
    copy.copy(ROOT)
    copy.borrow_installation()
    return copy


@pytest.fixture
def peer() -> str:
    """The name in the tables of the nats-server on ``PATH``."""
    need("nats-server", "apt-get install nats-server")
    return peer_server("nats-server").label


@pytest.fixture
def current_peer(built: Checkout, tmp_path: Path) -> str:
    """As ``peer``, but the commands find the program of ``NATS_SERVER`` first on ``PATH``."""
    (tmp_path / "bin").mkdir()
    link = tmp_path / "bin" / "nats-server"
    link.symlink_to(_current_server())
    built.prefer(link.parent)
    return peer_server(str(link)).label


def _current_server() -> Path:
    found = shutil.which(os.environ.get("NATS_SERVER", ""))
    if found is None:
        pytest.skip("NATS_SERVER names no program: tox run -e commands builds a current one")
    return Path(found).absolute()


def _serves(directory: Path, program: str | Path) -> None:
    """Start a server, which fails if it does not have the compiled router."""
    with Terminal(directory, PYTHONPATH="", HOME=str(directory)) as terminal:
        terminal.type(f"{program} --router native &")
        terminal.see("Server is ready")


def _passed(output: str) -> list[int]:
    """The number of tests that passed, for each run of pytest."""
    return [int(count) for count in re.findall(r"(?m)^=+ (\d+) passed", output)]


def _succeeded(output: str) -> set[str]:
    """The environments that succeeded, according to the summary of tox."""
    return set(re.findall(r"(?m)^  ([\w-]+): OK ", output))


@documented
def test_reader_installs_a_server_with_the_compiled_router(
    command: str, installed: Installed, tmp_path: Path
) -> None:
    copy = installed(command, again=True)
    _serves(tmp_path, copy.directory / ".venv/bin/pubsub-server")


@pytest.fixture
def clone(tmp_path: Path, log: Path) -> Checkout:
    """A copy in which nothing is installed."""
    need("make", "apt-get install make")
    copy = Checkout(tmp_path / "checkout", log)
    copy.copy(ROOT)
    return copy


@documented
def test_reader_runs_a_server(command: str, clone: Checkout) -> None:
    """The installation needs the network of the machine, and so the server needs another port."""
    clone.environment["MAKEFLAGS"] = r"FLAGS=--addr=127.0.0.1\ --port=-1"
    wait = 'until grep -q "Server is ready" output; do kill -0 $!; sleep 1; done'
    output = clone.run(f": > output\n{command} > output 2>&1 &\n{wait}\ncat output")
    assert re.search(r"Router: +native", output)
    assert (clone.directory / "data" / "pubsub").is_dir()


@documented
def test_reader_runs_the_tests(command: str, clone: Checkout) -> None:
    output = clone.run(command)
    assert _passed(output)[-1] > 1000


@documented
def test_contributor_installs_the_tools(command: str, installed: Installed, tmp_path: Path) -> None:
    copy = installed(command, again=True)
    for tool in ("pytest", "tox", "ruff", "mypy", "sphinx-build", "towncrier", "pre-commit"):
        copy.run(f".venv/bin/{tool} --version")
    _serves(tmp_path, copy.directory / ".venv/bin/pubsub-server")


@documented
def test_contributor_runs_a_subset(command: str, request: pytest.FixtureRequest) -> None:
    need("python3.12", "install it, or name it in PYENV_VERSION")
    output = request.getfixturevalue("contributor").run(command)
    assert _succeeded(output) == {"py312-native"}
    assert _passed(output)


@documented
def test_onefile_is_built_and_starts(command: str, tmp_path: Path, log: Path) -> None:
    copy = Checkout(tmp_path / "checkout", log)
    copy.copy(ROOT)
    tox = shutil.which("tox", path=Path(sys.executable).parent) or shutil.which("tox")
    if tox is None:
        pytest.skip("tox was not found: pip install tox")
    copy.prefer(Path(tox).parent)
    assert _succeeded(copy.run(command)) == {"onefile"}
    # alone, as on another machine
    shutil.move(copy.directory / "dist/pubsub-server", tmp_path)
    shutil.rmtree(copy.directory)
    _serves(tmp_path, "./pubsub-server")


def _saved(output: str, rows: Sequence[Row], *peers: str) -> Results:
    """Return the results that ``python -m bench`` has saved, which must be complete."""
    (path,) = re.findall(r"saved as (.*\.json) and", output)
    results = load(Path(path))
    assert [server.label for server in results.servers] == [NATIVE, "pubsub python", *peers]
    assert not any(results.failures.values())
    assert {*results.runs, *results.skipped} == {row.name for row in rows}
    for row in results.runs.keys() - results.skipped.keys():
        assert len(results.runs[row]["native"]) == results.settings["rounds"], row
    assert "native" in Path(path).with_suffix(".md").read_text(encoding="utf-8")
    return results


@needs_disk
@documented
def test_bench_rewrites_the_published_results(
    command: str, built: Checkout, current_peer: str
) -> None:
    need("go", "see https://go.dev/dl/")
    for line in lines(command):
        built.run(line, MEASURED)
    for name in ("README.md", "docs/topics/performance.rst", "bench/RESULTS.rst"):
        text = (built.directory / name).read_text(encoding="utf-8")
        assert text != (ROOT / name).read_text(encoding="utf-8")
        assert current_peer.split()[-1] in text


@documented
def test_bench_measures_workers(command: str, built: Checkout, peer: str) -> None:
    rows = select(["workers", "flow-1-1-128", "reconnect-64"])
    assert not _saved(built.run(command, MEASURED), rows, peer).skipped
