"""Servers on in-memory transports, with each router in turn, and servers as processes."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest
from twisted.logger import LogEvent, LogLevel, formatEvent, globalLogPublisher

from pubsub.router.python.backend import PythonBackend
from tests.cluster.leafnodes.world import World
from tests.support.needs.router import native_backend
from tests.support.servers import Cluster, Processes


@pytest.fixture(params=["python", "native"])
def world(request: pytest.FixtureRequest) -> Iterator[World]:
    """A world in which the test creates servers with leaf node links."""
    made = World(PythonBackend() if request.param == "python" else native_backend())
    yield made
    made.stop()


@pytest.fixture(params=[0, 1], ids=["whole", "bytewise"])
def pieces(request: pytest.FixtureRequest) -> int:
    """The size of the pieces of input in bytes, 0 for no division."""
    return int(request.param)


@pytest.fixture
def processes(tmp_path: Path) -> Iterator[Processes]:
    """Starts servers as processes, and stops them after the test."""
    with Processes(tmp_path) as made:
        yield made


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Starts the members of a cluster, and stops them after the test."""
    with Cluster(tmp_path) as made:
        yield made


@pytest.fixture
def log() -> Iterator[list[str]]:
    """The lines logged during the test above level debug."""
    lines: list[str] = []

    def observe(event: LogEvent) -> None:
        ours = str(event.get("log_namespace", "")).startswith("pubsub.")
        if ours and event["log_level"] is not LogLevel.debug:
            lines.append(formatEvent(event))

    globalLogPublisher.addObserver(observe)
    yield lines
    globalLogPublisher.removeObserver(observe)
