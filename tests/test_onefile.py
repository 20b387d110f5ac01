"""The server in one file, on a Python without its packages."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.onefile import build, needed
from tests.support.patience import PATIENCE

pytestmark = pytest.mark.slow

#: the Python from which the environment of the tests was made, without installed packages
PYTHON = [f"{sys.base_prefix}/bin/python{sys.version_info[0]}.{sys.version_info[1]}", "-S"]


@pytest.fixture(scope="module")
def server(tmp_path_factory: pytest.TempPathFactory) -> Path:
    path = tmp_path_factory.mktemp("built") / "pubsub-server"
    build(path)
    return path


def start(server: Path, directory: Path, **environ: str) -> str:
    """Start the server in another directory, stop it, and return its log."""
    (directory / "tmp").mkdir(exist_ok=True)
    environ = {"PATH": os.environ["PATH"], "TMPDIR": str(directory / "tmp"), **environ}
    process = subprocess.Popen(
        [*PYTHON, server, "-a", "127.0.0.1", "-p", "-1"],
        cwd=directory, env=environ, stderr=subprocess.PIPE, text=True,
    )  # fmt: skip
    assert process.stderr is not None
    log = ""
    for line in process.stderr:
        log += line
        if "Server is ready" in line:
            process.terminate()
    assert process.wait(PATIENCE) == 0, log
    process.stderr.close()
    assert [*(directory / "tmp").iterdir()] == []
    return log


def test_packages_are_unpacked_once(server: Path, tmp_path: Path) -> None:
    without = subprocess.run([*PYTHON, "-c", "import twisted"], cwd=tmp_path, capture_output=True)
    assert b"ModuleNotFoundError" in without.stderr
    cache = tmp_path / "cache"
    assert "Server is ready" in start(server, tmp_path, CACHE_DIRECTORY=str(cache))
    (unpacked,) = (cache / "pubsub-server").iterdir()
    assert (unpacked / "pubsub/monitor/dashboard/static/main.js").exists()
    made = unpacked.stat().st_ino
    assert "Server is ready" in start(server, tmp_path, CACHE_DIRECTORY=str(cache))
    (again,) = (cache / "pubsub-server").iterdir()
    assert again.stat().st_ino == made


def test_libraries_for_optional_features_are_included() -> None:
    """Those of developers are not."""
    found = needed("txpubsub")
    assert {
        "twisted",
        "cryptography",
        "argon2-cffi",
        "prometheus-client",
        "websockets",
    } <= found.keys()
    assert not {"pytest", "cython", "setuptools-scm", "sphinx"} & found.keys()


def test_cache_that_others_can_write_is_not_used(server: Path, tmp_path: Path) -> None:
    """The server uses a temporary directory, and removes it at its end."""
    cache = tmp_path / "pubsub-server"
    cache.mkdir()
    cache.chmod(0o777)
    assert "Server is ready" in start(server, tmp_path, XDG_CACHE_HOME=str(tmp_path))
    assert [*cache.iterdir()] == []


def test_other_versions_of_python_are_refused(server: Path, tmp_path: Path) -> None:
    program = (
        "import runpy, sys; sys.version_info = (3, 9, 0); "
        f"runpy.run_path({str(server)!r}, run_name='__main__')"
    )
    done = subprocess.run([*PYTHON, "-c", program], cwd=tmp_path, capture_output=True, text=True)
    expected = f"This file is for CPython {sys.version_info[0]}.{sys.version_info[1]}\n"
    assert (done.returncode, done.stderr) == (1, expected)
