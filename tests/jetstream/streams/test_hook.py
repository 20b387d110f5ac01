"""Hooks check the messages that clients publish to streams."""

from __future__ import annotations

import pytest

from tests.jetstream.streams.prices import Prices
from tests.jetstream.world import World


@pytest.fixture
def prices(world: World) -> World:
    world.stream()
    world.hook = Prices()
    return world


def test_hook_changes_what_is_stored(prices: World) -> None:
    assert prices.publish("S.a", b"5")["seq"] == 1
    assert prices.publish("S.a", b"0")["seq"] == 2
    prices.consumer()
    first, second = prices.pull({"batch": 2})
    assert (first.headers, first.payload) == (["NATS/1.0", "Currency: EUR"], b"5.00")
    assert (second.headers, second.payload) == ([], b"0")
    assert isinstance(prices.hook, Prices)
    assert prices.hook.seen == [("A", "S", b"S.a")] * 2


def test_publisher_gets_the_reason_of_a_refused_message(prices: World) -> None:
    answer = prices.publish("S.a", b"five")
    assert answer["error"] == {"code": 400, "err_code": 10003, "description": "a price is a number"}
    assert prices.request("STREAM.INFO.S")["state"]["messages"] == 0


def test_without_the_hook_everything_is_stored(prices: World) -> None:
    prices.hook = None
    assert prices.publish("S.a", b"five")["seq"] == 1
