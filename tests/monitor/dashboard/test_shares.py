"""The answers of one server to the pages of the system account."""

from __future__ import annotations

import pytest

from pubsub.errors import BadMonitorQuery
from pubsub.monitor.requests import page_requests
from tests.monitor.dashboard.fakes import row_names
from tests.support.finished import finished


def test_counters_are_kept_only_while_requests_come(busy):
    busy.clock.advance(1)
    page = page_requests(busy)["DASHBOARD"]
    for end in (lambda: busy.clock.advance(30), page.stop):
        table = finished(page.answer({"query": "table=connections&sort=age&rows=1"}))
        assert (table["total"], row_names(table)) == (2, ["alpha"])
        assert len(busy.clock.getDelayedCalls()) == 1
        end()
        assert busy.clock.getDelayedCalls() == []


@pytest.mark.parametrize(
    "query", ["", "table=log", "table=mqtt&rows=5001", "table=mqtt&search=" + "x" * 5000], ids=len
)
def test_other_tables_and_long_ones_are_refused(busy, query):
    with pytest.raises(BadMonitorQuery):
        finished(page_requests(busy)["DASHBOARD"].answer({"query": query}))
