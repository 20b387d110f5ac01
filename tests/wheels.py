"""Builds wheels with the compiled modules and the Raft library, for each supported CPython.

    python -m tests.wheels [--allow-missing | --current [--readme]] [folder]

builds one wheel for each Python of :data:`VERSIONS` on PATH, by default into dist/. Each wheel is
installed in a separate environment without a compiler, and the server is started from it. On Linux,
auditwheel adds the oldest supported C library to the name, as PyPI requires. ``tox -e wheels``
calls this.

If a Python is missing, it builds nothing and fails. With ``--allow-missing`` it builds the others.
``make dist`` passes ``--current``, for only the Python that runs this. ``make test-wheel`` adds
``--readme``, which also runs the examples of the README with the installed wheel.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).parents[1]
VERSIONS = ("3.14", "3.15")

_BUILD = {"PUBSUB_EXTENSIONS": "yes", "PUBSUB_RAFT": "yes"}
_NO_COMPILER = {"CC": "false", "PUBSUB_EXTENSIONS": "yes"}
#: run outside the checkout, to import the installed package
_CHECK = """
from pubsub.consensus.library import missing
from pubsub.router.native.backend import NativeBackend
reason = NativeBackend().unavailable() or missing()
raise SystemExit(reason or 0)
"""


def _run(*command: str | os.PathLike[str], cwd: Path = ROOT, **env: str) -> None:
    subprocess.run(command, cwd=cwd, env={**os.environ, **env}, check=True)


def interpreter(version: str) -> str | None:
    """Return the program for a version of Python, if it is installed and runs."""
    found = shutil.which(f"python{version}")
    # pyenv creates a program for each installed version, but runs only the selected ones
    if found and subprocess.run([found, "-c", ""], capture_output=True).returncode == 0:
        return found
    return None


def check_readme(python: Path, directory: Path) -> None:
    """Run the README's tests from tests/docs in a new directory that lacks the server's source."""
    for name in ("bench", "docs", "examples", "tests"):
        generated = shutil.ignore_patterns("__pycache__", "_build", "build")
        shutil.copytree(ROOT / name, directory / name, ignore=generated)
    for name in ("CONTRIBUTING.md", "RELEASING.md", "README.md", "pyproject.toml"):
        shutil.copy(ROOT / name, directory)
    files = "tests/docs/test_commands.py", "tests/docs/test_examples.py"
    options = "-v", "--slow", "-k", "[README.md", "--junitxml=report.xml"
    # `.ci/run install` puts the nats CLI there.
    path = os.pathsep.join([os.environ["PATH"], str(ROOT / ".venv/go")])
    _run(python, "-m", "pytest", *options, *files, cwd=directory, PATH=path, PYTHONPATH="")
    if b"<skipped" in (directory / "report.xml").read_bytes():
        raise SystemExit("an example of the README was skipped; the reason is above")


def build(python: str, target: Path, *, readme: bool = False) -> Path:
    """Build a wheel, test it, and return its path."""
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        _run(python, "-m", "venv", directory / "venv")
        own = directory / "venv" / "bin" / "python"
        built = directory / "built"
        _run(own, "-m", "pip", "wheel", "-q", "--no-deps", "-w", built, ROOT, **_BUILD)
        (wheel,) = built.iterdir()
        if sys.platform == "linux":
            repaired = directory / "repaired"
            _run(sys.executable, "-m", "auditwheel", "repair", "-w", repaired, wheel)
            (wheel,) = repaired.iterdir()
        _run(own, "-m", "pip", "install", "-q", wheel, **_NO_COMPILER)
        _run(own, "-c", _CHECK, cwd=directory)
        _run(own.with_name("pubsub-server"), "--version", cwd=directory)
        if readme:
            pins = ROOT / "tests/constraints.txt"
            _run(own, "-m", "pip", "install", "-q", "--no-compile", "-c", pins, f"{wheel}[test]")
            check_readme(own, directory / "readme")
        target.mkdir(exist_ok=True)
        return Path(shutil.copy(wheel, target))


def main(arguments: list[str]) -> int:
    """Build the wheels, and list them."""
    parser = argparse.ArgumentParser(prog="python -m tests.wheels")
    parser.add_argument("folder", nargs="?", type=Path, default=ROOT / "dist")
    parser.add_argument("--allow-missing", action="store_true", help="skip missing Pythons")
    parser.add_argument("--current", action="store_true", help="only for this Python")
    parser.add_argument("--readme", action="store_true", help="run the README's examples")
    options = parser.parse_args(arguments)
    if options.readme and not options.current:
        parser.error("--readme needs --current")
    if options.current:
        built = build(sys.executable, options.folder.absolute(), readme=options.readme)
        sys.stdout.write(f"{built}\n")
        return 0
    pythons = {version: interpreter(version) for version in VERSIONS}
    missing = [f"python{version}" for version, python in pythons.items() if not python]
    if len(missing) == len(VERSIONS) or (missing and not options.allow_missing):
        sys.stderr.write(
            f"not on PATH: {', '.join(missing)}. Install them, or add --allow-missing to build "
            "wheels only for the others.\n"
        )
        return 1
    target = options.folder.absolute()
    lines = []
    for version, python in pythons.items():
        wheel = build(python, target) if python else f"skipped: no python{version} on PATH"
        lines.append(f"CPython {version}: {wheel}")
    sys.stdout.write("\n".join([*lines, ""]))
    return 0


if __name__ == "__main__":
    raise SystemExit(main(sys.argv[1:]))
