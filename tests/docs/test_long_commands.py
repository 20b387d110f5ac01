"""Documented commands that install from PyPI: ``tox run -e commands``.

Each runs as written, in a copy of the tracked files. tests/docs/commands.py:OWN_TEST assigns the
commands to the tests.

``PUBSUB_LONG_COMMANDS_DIR`` names a directory for the logs and the installations. Later runs use
these installations again, unless a tracked file has changed.
"""

from __future__ import annotations

import os
import re
import shutil
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.docs.checkout import SWITCH, Checkout, fingerprint
from tests.docs.commands import commands, documented, for_test
from tests.docs.pages import BLOCKS
from tests.support.paths import ROOT
from tests.support.terminal import Terminal, need

pytestmark = [
    pytest.mark.skipif(
        not os.environ.get(SWITCH), reason=f"takes long: tox run -e commands, or set {SWITCH}=1"
    ),
    pytest.mark.time_limit(3600),
]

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
        copy.environment.setdefault("CFLAGS", "-O0")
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


@pytest.fixture(scope="session")
def repository(place: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A repository in which the uncommitted changes are committed."""
    copy = Checkout(tmp_path_factory.mktemp("repository") / "pubsub", place / "repository.log")
    copy.copy(ROOT)
    copy.run("git -c user.name=a -c user.email=a@b commit -qam all --allow-empty --no-gpg-sign")
    return copy.directory


@pytest.fixture
def project(tmp_path: Path, log: Path) -> Checkout:
    """An empty directory with an active virtual environment, and uv."""
    empty = Checkout(tmp_path / "shop", log)
    empty.directory.mkdir()
    empty.run(f"{sys.executable} -m venv .venv; .venv/bin/pip install -q --target ../tools uv")
    for programs in (tmp_path / "tools/bin", empty.directory / ".venv/bin"):
        empty.prefer(programs)
    empty.environment["UV_PYTHON_DOWNLOADS"] = "never"
    return empty


def _filled(command: str, repository: Path) -> str:
    """Put this repository and this Python in the place of the reader's."""
    return (
        command.replace("URL", f"file://localhost{repository}")
        .replace("/path/to/pubsub", str(repository))
        .replace("3.15", "{}.{}".format(*sys.version_info))
    )


def _greets(project: Checkout) -> None:
    """Run the first program of the page on installing."""
    page = ROOT / "docs/howto/install.rst"
    (program,) = [each.text for each in BLOCKS if each.page == page and each.language == "python"]
    (project.directory / "first.py").write_text(program)
    assert "hello" in project.run("python first.py").splitlines()


@documented
def test_reader_installs_into_an_empty_project(
    command: str, project: Checkout, repository: Path
) -> None:
    """tests/test_debian.py does the same with a compiler."""
    project.environment["PUBSUB_EXTENSIONS"] = "no"
    if command.startswith("uv "):
        project.run("uv init --bare")
    project.run(_filled(command, repository))
    _greets(project)


@pytest.fixture(scope="session")
def wheels(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("wheels")


@documented
def test_reader_installs_a_compiled_wheel(
    command: str, project: Checkout, repository: Path, wheels: Path, tmp_path: Path
) -> None:
    project.environment.setdefault("CFLAGS", "-O0")
    (project.directory / "wheels").symlink_to(wheels)
    if command.startswith("uv ") and not any(wheels.iterdir()):
        build = for_test("test_reader_installs_a_compiled_wheel")[0].splitlines()[0]
        project.run(_filled(build, repository))
    project.run(_filled(command, repository))
    _greets(project)
    _serves(tmp_path, project.directory / ".venv/bin/pubsub-server")


@pytest.fixture(scope="session")
def clone_directory(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("readme") / "checkout"


@pytest.fixture
def clone(clone_directory: Path, log: Path) -> Checkout:
    """The copy that the README's commands share. Only this one is built with optimization."""
    need("make", "apt-get install make")
    copy = Checkout(clone_directory, log)
    if not clone_directory.exists():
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
    need("python3.14", "install it, or name it in PYENV_VERSION")
    output = request.getfixturevalue("contributor").run(command)
    assert _succeeded(output) == {"py314-native"}
    assert _passed(output)


@documented
def test_onefile_is_built_and_starts(command: str, tmp_path: Path, log: Path) -> None:
    copy = Checkout(tmp_path / "checkout", log)
    copy.copy(ROOT)
    copy.environment.setdefault("CFLAGS", "-O0")
    tox = shutil.which("tox", path=Path(sys.executable).parent) or shutil.which("tox")
    if tox is None:
        pytest.skip("tox was not found: pip install tox")
    copy.prefer(Path(tox).parent)
    assert _succeeded(copy.run(command)) == {"onefile"}
    # alone, as on another machine
    shutil.move(copy.directory / "dist/pubsub-server", tmp_path)
    shutil.rmtree(copy.directory)
    _serves(tmp_path, "./pubsub-server")
