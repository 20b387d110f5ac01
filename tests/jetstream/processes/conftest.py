"""JetStream in server processes. A test with ``kind`` also runs against nats-server, so that its
expectations are not only our own."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.jetstream.processes.clients import Site


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    """Starts servers and clients, and stops them after the test."""
    with Site(tmp_path) as made:
        yield made


@pytest.fixture(params=["native", pytest.param("newer", marks=pytest.mark.interop)])
def kind(request: pytest.FixtureRequest) -> str:
    """This server, and nats-server."""
    return str(request.param)
