"""Three simulated servers with a stream, a consumer and a message."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pubsub.consensus import library
from tests.simulation.cluster import Cluster


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    if (missing := library.missing()) is not None:
        pytest.skip(missing)
    with Cluster(3) as cluster:
        client = cluster.client()
        client.stream()
        client.consumer()
        client.publish("S.a", b"hello")
        cluster.advance(1)
        yield cluster
