"""Fixtures for the client programs in ``go/`` and ``js/``."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.support.needs.programs import program


@pytest.fixture(scope="session")
def go_program(tmp_path_factory: pytest.TempPathFactory) -> str:
    """The built program."""
    go = program("GO", "go")
    directory = tmp_path_factory.mktemp("go")
    source = directory / "source"
    # built in a copy, since the build may change go.sum
    shutil.copytree(Path(__file__).with_name("go"), source)
    built = subprocess.run(
        [go, "build", "-o", "../program", "."],
        cwd=source, capture_output=True, text=True, timeout=300,
        env={**os.environ, "GOTOOLCHAIN": "local"},
    )  # fmt: skip
    if built.returncode and ("dial tcp" in built.stderr or "requires go" in built.stderr):
        pytest.skip(
            "nats.go needs a current Go and its module proxy (GOPROXY): "
            f"{built.stderr.strip().splitlines()[-1]}"
        )
    assert built.returncode == 0, built.stderr
    return str(directory / "program")


@pytest.fixture(scope="session")
def node() -> list[str]:
    """A function that runs the program."""
    interpreter = program("NODE", "node")
    found = subprocess.run(
        [interpreter, "-e", "require('nats')"], env=_environment(), capture_output=True, timeout=60
    )
    if found.returncode:
        pytest.skip(
            "Node.js does not find the package nats: "
            "run npm install nats, and set NATS_JS to the directory"
        )
    return [interpreter, str(Path(__file__).with_name("js") / "client.js")]


def _environment() -> dict[str, str]:
    given = os.environ.get("NATS_JS")
    return {**os.environ, **({"NODE_PATH": f"{given}/node_modules"} if given else {})}
