"""The cluster examples print the output that their pages show."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.patience import wait_for

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parent.parent.parent


def command(example: str) -> list[str]:
    return [sys.executable, str(ROOT / "examples" / example / "run.py")]


def environment() -> dict[str, str]:
    return {**os.environ, "PYTHONPATH": os.pathsep.join([*filter(None, sys.path), str(ROOT)])}


def output_of(example: str) -> list[str]:
    """Run an example as its page describes, and return its output."""
    shown = subprocess.run(
        command(example),
        capture_output=True,
        text=True,
        timeout=100,
        env=environment(),
        check=False,
    )
    assert not shown.returncode, shown.stderr
    return shown.stdout.splitlines()


def test_cluster_example_survives_the_loss_of_a_server() -> None:
    assert output_of("cluster") == [
        "each client knows 3 servers",
        "published at the second, received at the first: hello",
        "a queue group with members everywhere: all of them answer",
        "its server was killed; the client reconnected to another one",
    ]


def test_supercluster_example_joins_two_clusters() -> None:
    assert output_of("supercluster") == [
        "published in the east, received in the west: hello",
        "published in the west, received in the east: hi",
        "request in the east, with the service in both clusters: answer from east",
        "without it in the east: answer from west",
        "a server of the west was killed: the others work as before",
    ]


def _ended(group: int) -> bool:
    """Whether no process of a process group is left."""
    try:
        os.killpg(group, 0)
    except ProcessLookupError:
        return True
    return False


def test_terminated_example_ends_its_servers() -> None:
    with subprocess.Popen(
        command("cluster"),
        stdout=subprocess.PIPE,
        stderr=subprocess.DEVNULL,
        env=environment(),
        start_new_session=True,
    ) as example:
        assert example.stdout is not None
        shown = example.stdout.readline()
        example.send_signal(signal.SIGTERM)
    assert shown.startswith(b"each client")
    wait_for(lambda: _ended(example.pid), "the end of the servers")
