"""Open and closed connections, sorted, searched and in pages."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.errors import ClosedState
from pubsub.interfaces import LinkCounters
from pubsub.monitor.dashboard.connections import (
    ClosedConnections,
    ConnectionRates,
    OpenConnections,
)
from pubsub.monitor.query import Query
from tests.monitor.dashboard.fakes import row_names
from tests.monitor.fakes import FakeServer
from tests.support.finished import finished


def traffic(received: int, sent: int, pending: int = 0) -> LinkCounters:
    return LinkCounters(received, received * 10, sent, sent * 10, pending, 0, 0)


@pytest.fixture
def shop(server: FakeServer) -> FakeServer:
    server.clock.advance(1)
    server.connect(1, name="till", counters=traffic(100, 0), lang="go", version="1.2")
    server.connect(2, name="stock", counters=traffic(5, 5, 9), ip="192.0.2.7", user="Ann")
    server.connect(3, counters=traffic(0, 0), account="BANK")
    return server


def names(server: FakeServer, query: bytes) -> list[str]:
    rates = ConnectionRates(server, server.clock)
    return row_names(finished(OpenConnections(server, rates, Query(query)).update()))


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        (b"sort=subscriptions", ["till", "stock", ""]),
        (b"sort=pending", ["stock", "till", ""]),
        (b"sort=age", ["till", "stock", ""]),
        (b"sort=unknown", ["till", "stock", ""]),
        (b"search=TIL", ["till"]),
        (b"search=till+", ["till"]),
        (b"search=%232", ["stock"]),
        (b"search=go+1.2", ["till"]),
        (b"search=default+account", ["till", "stock"]),
        (b"search=192.0.2", ["stock"]),
        (b"search=ann", ["stock"]),
        (b"search=bank", [""]),
        (b"search=nothing", []),
    ],
)
def test_open_connections_are_sorted_and_searched(
    shop: FakeServer, query: bytes, expected: list[str]
) -> None:
    assert names(shop, query) == expected


def test_busiest_connections_are_first(shop: FakeServer) -> None:
    connections: Any = shop.registry.open
    view = OpenConnections(shop, ConnectionRates(shop, shop.clock), Query())
    finished(view.update())
    shop.clock.advance(2)
    connections[1].link.traffic = traffic(102, 0)
    connections[2].link.traffic = traffic(5, 25)
    connections[3].link = None
    table = finished(view.update())
    assert [(row["cid"], row["in"], row["out"], row["bytes"]) for row in table["rows"]] == [
        (2, 0.0, 10.0, 100.0), (1, 1.0, 0.0, 10.0), (3, 0.0, 0.0, 0.0),
    ]  # fmt: skip
    assert table["rows"][1]["library"] == "go 1.2"


def test_connection_that_closes_in_the_meantime_is_left_out(shop: FakeServer) -> None:
    work = OpenConnections(shop, ConnectionRates(shop, shop.clock), Query()).update()
    next(work)
    shop.disconnect(1, ClosedState.CLIENT_CLOSED, shop.now())
    assert row_names(finished(work)) == ["stock", ""]


def test_closed_connections_have_a_reason(shop: FakeServer) -> None:
    shop.disconnect(1, ClosedState.CLIENT_CLOSED, shop.now() - 60)
    shop.disconnect(2, ClosedState.SLOW_CONSUMER_PENDING_BYTES, shop.now() - 5)
    table = finished(ClosedConnections(shop, Query()).update())
    assert [(row["name"], row["reason"], row["closed"]) for row in table["rows"]] == [
        ("stock", "Slow Consumer (Pending Bytes)", 5.0), ("till", "Client Closed", 60.0),
    ]  # fmt: skip
    assert row_names(finished(ClosedConnections(shop, Query(b"search=till")).update())) == ["till"]
