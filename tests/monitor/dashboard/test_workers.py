"""Tables of connections that several workers have."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.errors import BadMonitorQuery
from pubsub.monitor.dashboard.workers import WorkerConnections, merged
from pubsub.monitor.query import Query
from pubsub.steps import Steps
from tests.monitor.fakes import FakeServer
from tests.support.finished import finished


def table(*orders: int) -> dict[str, Any]:
    return {"total": 100, "rows": [{"order": order, "cid": order} for order in orders]}


def test_rows_are_merged_in_their_order() -> None:
    page = merged([table(1, 3, 5), table(2, 4), table()], 1)
    assert (page["total"], page["offset"]) == (300, 1)
    assert [row["cid"] for row in page["rows"]] == [2, 3, 4, 5]


def test_each_worker_sends_the_rows_up_to_the_end_of_the_page(server: FakeServer) -> None:
    class Workers:
        def combine(self, page: str, name: str, options: dict[str, str]) -> Steps[list[Any]]:
            yield
            asked.append((page, name, options))
            return [table(*range(100)), table()]

    asked: list[Any] = []
    server.workers = Workers()
    query = Query(b"sort=in&ascending=1&search=a&offset=50")
    page = finished(WorkerConnections(server, "connections", query).update())
    options = {"sort": "in", "ascending": "1", "search": "a", "public": "", "rows": "100"}
    options["server"] = ""
    assert asked == [("connection_table", "connections", options)]
    assert [row["cid"] for row in page["rows"]] == [*range(50, 100)]


def test_invalid_parameter_is_refused_before_workers_receive_it(server: FakeServer) -> None:
    with pytest.raises(BadMonitorQuery):
        WorkerConnections(server, "closed", Query(b"ascending=x"))
