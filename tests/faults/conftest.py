"""Servers as processes, with links that fail, and clients that check the effect of each fault.

Tests with killed and stopped members are in ``tests/cluster/test_interop_routes.py``, since they
also use nats-server.
"""

from __future__ import annotations

import importlib.util
import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.faults.ears import Ears
from tests.support.relay import Relay
from tests.support.servers import Cluster


@pytest.fixture
def kind() -> str:
    """The router of the servers: the compiled one, if available."""
    if os.environ.get("PUBSUB_NO_EXTENSIONS") != "1" and importlib.util.find_spec(
        "pubsub.router.native.engine"
    ):
        return "native"
    return "python"


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Cluster]:
    """Starts members of a cluster, and stops them after the test; they must not log an
    exception."""
    with Cluster(tmp_path) as made:
        yield made


@pytest.fixture
def relay_to(cluster: Cluster) -> Iterator[Callable[..., Relay]]:
    """Creates links that fail, and closes them before the servers stop."""
    with ExitStack() as stack:
        yield lambda port, window=0: stack.enter_context(Relay(port, window))


@pytest.fixture
def ears(cluster: Cluster) -> Iterator[Ears]:
    """Creates subscribers, and disconnects them before the servers stop."""
    with Ears() as made:
        yield made
