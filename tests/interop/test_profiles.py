"""``go tool pprof`` and the nats command read the profiles of this server."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from pubsub.testing.child import ChildServer
from tests.support.needs.programs import program
from tests.support.patience import PATIENCE
from tests.support.ports import free_port

pytestmark = pytest.mark.interop

_CONFIG = """
server_name: x
prof_port: %d
accounts { SYS { users: [ { user: sys, password: p } ] } }
system_account: SYS
"""


class Profiled:
    """A server with a port for profiles."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.port = free_port()
        self.server = ChildServer(directory, _CONFIG % self.port)

    def run(self, *command: str) -> str:
        """Run a program in the directory, and return its output."""
        # go needs its cache below HOME
        own = dict.fromkeys(("PPROF_TMPDIR", "XDG_CONFIG_HOME"), str(self.directory))
        done = subprocess.run(
            command, cwd=self.directory, env={**os.environ, **own}, stdin=subprocess.DEVNULL,
            capture_output=True, text=True, timeout=PATIENCE,
        )  # fmt: skip
        assert done.returncode == 0, done.stderr
        return done.stdout


@pytest.fixture
def profiled(tmp_path: Path) -> Iterator[Profiled]:
    profiled = Profiled(tmp_path)
    with profiled.server:
        yield profiled


@pytest.mark.parametrize(
    ("page", "kind", "shown"),
    [
        ("goroutine", "goroutine", "pubsub.monitor.stacks.thread_stacks"),
        ("heap", "inuse_space", "builtins.tuple"),
        ("profile?seconds=1", "cpu", "Duration: 1s"),
    ],
)
def test_go_tool_pprof_reads_the_pages(
    profiled: Profiled, page: str, kind: str, shown: str
) -> None:
    url = f"http://127.0.0.1:{profiled.port}/debug/pprof/{page}"
    output = profiled.run(program("", "go"), "tool", "pprof", "-top", url)
    assert f"Type: {kind}\n" in output
    assert shown in output


def test_nats_command_saves_a_profile_of_each_server(profiled: Profiled) -> None:
    nats = program("NATS_CLI", "nats")
    url = f"nats://sys:p@127.0.0.1:{profiled.server.port}"
    output = profiled.run(
        nats, "--server", url, "--timeout", "1s", "server", "request", "profile", "cpu"
    )
    assert 'Server "x" profile written' in output
    (file,) = profiled.directory.glob("cpu-*-x")
    assert "Type: cpu\n" in profiled.run(program("", "go"), "tool", "pprof", "-top", str(file))
