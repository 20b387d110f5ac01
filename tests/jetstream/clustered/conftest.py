"""Three simulated servers."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pubsub.consensus import library
from tests.simulation.cluster import Cluster


@pytest.fixture(autouse=True)
def _needs_engine() -> None:
    if (missing := library.missing()) is not None:
        pytest.skip(missing)


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(3) as cluster:
        yield cluster
        print(*(line for line in cluster.log if " rid:" not in line), sep="\n")  # noqa: T201
