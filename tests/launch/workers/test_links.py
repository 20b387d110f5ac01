"""The links of a worker, which look like no links."""

from __future__ import annotations

from typing import Any

import pytest_twisted

from tests.launch.workers.pair import Pair
from tests.support.patience import until


@pytest_twisted.inlineCallbacks
def test_clients_and_pages_see_no_cluster() -> Any:
    pair = Pair()
    yield pair.open()
    first = pair.servers[0]
    routes = first.part("links").routes  # type: ignore[attr-defined]
    assert len(routes.members.remotes) == 1
    assert not first.cluster.enabled
    assert not first.cluster.members.remotes
    assert first.info.cluster == ""
    assert first.info.connect_urls == ()
    yield pair.close()
    yield until(lambda: not routes.members.alive)
