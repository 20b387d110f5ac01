"""Tests that share one server, and still do not depend on each other: run them with ``pytest``."""

import asyncio

import nats
import pytest

CONFIG = "authorization { user: shop, password: secret }"


@pytest.fixture(scope="session")
def shared_server(pubsub_session_server_factory):
    return pubsub_session_server_factory(CONFIG, jetstream=True)


@pytest.fixture
def server(shared_server):
    yield shared_server
    shared_server.reset()


async def place_order(url, article):
    async with await nats.connect(url, user="shop", password="secret") as client:
        await client.jetstream().add_stream(name="ORDERS", subjects=["orders"])
        return (await client.jetstream().publish("orders", article)).seq


@pytest.mark.parametrize("article", [b"tea", b"cake"])
def test_first_order_has_the_number_one(server, article):
    assert asyncio.run(place_order(server.url, article)) == 1
