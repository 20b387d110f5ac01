"""The tree of subjects."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.monitor.dashboard.subjects import SubjectTree
from pubsub.monitor.query import Query
from tests.monitor.fakes import FakeServer, sub
from tests.support.finished import finished


@pytest.fixture
def shop(server: FakeServer) -> FakeServer:
    server.clock.advance(1)
    server.connect(
        1,
        sub(1, b"1", b"orders.new", delivered=10),
        sub(1, b"2", b"orders.*.paid", delivered=5),
        sub(1, b"3", b"orders", delivered=1),
        sub(1, b"4", b"ordersx.y"),
        sub(1, b"5", b"orders.other", account="X"),
    )
    return server


def rows(server: FakeServer, query: bytes) -> list[tuple[Any, ...]]:
    page = finished(SubjectTree(server, server.clock, Query(query)).update())
    return [
        (row["token"], row["delivered"], row["subscriptions"], row["deeper"])
        for row in page["rows"]
    ]


def test_first_tokens_have_sums(shop: FakeServer) -> None:
    assert rows(shop, b"account=$G&sort=subscriptions") == [
        ("orders", 16, 3, 2), ("ordersx", 0, 1, 1),
    ]  # fmt: skip


def test_tokens_below_a_prefix(shop: FakeServer) -> None:
    assert rows(shop, b"account=$G&prefix=orders") == [("*", 5, 1, 1), ("new", 10, 1, 0)]
    assert rows(shop, b"account=$G&prefix=orders.*") == [("paid", 5, 1, 0)]
    assert rows(shop, b"account=$G&prefix=orders&search=NE") == [("new", 10, 1, 0)]


def test_rate_is_not_negative_after_a_subscriber_has_left(shop: FakeServer) -> None:
    view = SubjectTree(shop, shop.clock, Query(b"account=$G"))
    finished(view.update())
    shop.clock.advance(1)
    shop.router.rows[0] = sub(1, b"1", b"orders.new", delivered=40)
    assert [row["rate"] for row in finished(view.update())["rows"]] == [30.0, 0.0]
    shop.clock.advance(1)
    del shop.router.rows[0]
    assert [row["rate"] for row in finished(view.update())["rows"]] == [0.0, 0.0]
