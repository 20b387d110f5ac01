"""All tables by name."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.errors import BadMonitorQuery
from pubsub.monitor.dashboard.tables import Tables
from pubsub.monitor.query import Query
from pubsub.steps import Steps
from tests.monitor.fakes import FakeServer
from tests.support.finished import finished


def _no_accounts(names: None, unused: bool) -> Steps[list[Any]]:
    yield
    return []


@pytest.mark.parametrize(
    ("name", "keys"),
    [
        ("overview", {"connections", "streams", "storage"}),
        ("closed", {"total", "offset", "rows"}),
        ("streams", {"total", "offset", "rows", "storage", "cluster"}),
        ("consumers", {"total", "offset", "rows", "is_absent"}),
        ("sources", set()),
        ("accounts", {"total", "offset", "rows"}),
        ("subjects", {"total", "offset", "rows"}),
        ("topology", {"server", "cluster", "members", "clusters", "hubs", "leafs", "missing"}),
        ("mqtt", {"total", "offset", "rows"}),
        ("log", {"lines"}),
    ],
)
def test_each_section_has_its_table(
    busy: FakeServer, monkeypatch: pytest.MonkeyPatch, name: str, keys: set[str]
) -> None:
    busy.clock.advance(1)
    monkeypatch.setattr(busy, "account_statz", _no_accounts)
    view = Tables(busy, busy.clock).view(Query(b"table=" + name.encode()))
    assert finished(view()).keys() == keys


def test_connections_of_all_workers(busy: FakeServer) -> None:
    asked: list[Any] = []

    class Workers:
        def combine(self, page: str, *options: Any) -> Steps[list[Any]]:
            asked.append((page, *options))
            yield
            return [{"total": 2, "rows": [{"order": 1, "cid": 2}]}]

    busy.workers = Workers()
    tables = Tables(busy, busy.clock)
    for name in ("overview", "connections", "closed"):
        found = finished(tables.view(Query(b"table=" + name.encode()))())
        assert (found.get("connections") or found["rows"]) == [{"order": 1, "cid": 2}]
    options = {"sort": "", "ascending": "", "search": "", "public": "", "server": "", "rows": "50"}
    assert asked == [
        ("connection_table", name, options) for name in ("connections", "connections", "closed")
    ]


def test_nothing_is_kept_without_viewers(busy: FakeServer) -> None:
    busy.clock.advance(1)
    tables = Tables(busy, busy.clock)
    tables.start()
    view = tables.view(Query(b"table=connections"))
    assert finished(view())["total"] == 2
    tables.stop()
    busy.registry.open.clear()
    assert finished(view())["total"] == 0


def test_invalid_parameter_is_refused(busy: FakeServer) -> None:
    with pytest.raises(BadMonitorQuery):
        Tables(busy, busy.clock).view(Query(b"table=connections&offset=x"))
