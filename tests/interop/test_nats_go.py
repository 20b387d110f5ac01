"""nats.go, the reference client.

The program is in ``go/``. The tests need Go and the program's modules from Go's cache or proxy;
otherwise, they are skipped.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from pubsub.testing.child import ChildServer
from tests.interop.conftest import Start, program
from tests.support.certs import Authority

pytestmark = pytest.mark.interop

STEPS = [
    "publish and subscribe",
    "queue groups",
    "request and reply",
    "headers",
    "no responders",
    "automatic unsubscribe",
    "payloads",
    "drain",
]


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


def _run(*command: str) -> list[str]:
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    return (done.stdout + done.stderr).splitlines()


def test_program_that_uses_all_calls_succeeds(go_program: str, server: ChildServer) -> None:
    assert _run(go_program, server.url) == [f"{step}: ok" for step in STEPS]


def test_program_succeeds_over_tls(
    go_program: str, start: Start, authority: Authority, tls_config: Callable[..., str]
) -> None:
    server = start(tls_config())
    assert _run(go_program, server.url, authority.cert_file) == [f"{step}: ok" for step in STEPS]
