"""The streams of an account on a single server."""

from __future__ import annotations

from dataclasses import replace
from typing import cast

from zope.interface.verify import verifyObject

from pubsub.jetstream.lifecycle.interfaces import IStreamHomes
from pubsub.jetstream.lifecycle.local import LocalHomes
from pubsub.steps import complete
from tests.jetstream.world import World


def test_catalog_describes_the_streams_of_the_account() -> None:
    world = World()
    world.stream("B")
    world.stream("A", "x", storage="memory", max_bytes=100)
    world.publish("x", b"1")
    catalog = cast("LocalHomes", world.jetstream.accounts["A"].homes)
    verifyObject(IStreamHomes, catalog)
    assert complete(catalog.names("")) == ["A", "B"]
    assert complete(catalog.names("x")) == ["A"]
    infos, missing = complete(catalog.infos(["B", "gone"]))
    assert [info["config"]["name"] for info in infos] == ["B"]
    assert missing == []
    totals = complete(catalog.totals())
    assert (totals["streams"], totals["reserved_memory"], totals["requests"]) == (2, 100, 2)
    assert totals["memory"] > 0


def test_nothing_waits_for_other_servers() -> None:
    world = World()
    world.stream()
    catalog = world.jetstream.accounts["A"].homes
    config = world.jetstream.accounts["A"].find("S").stream.config
    for steps in (catalog.refresh(), catalog.record(config), catalog.remove("S")):
        assert list(steps) == []
    assert catalog.is_responsible("S")
    assert catalog.is_responsible("")
    assert catalog.find("S") is None


def test_the_order_of_errors_on_a_store_without_compression() -> None:
    world = World()
    world.stream()
    account = world.jetstream.accounts["A"]
    account.stores = {**account.stores, "file": account.stores["memory"]}
    account.limits = replace(account.limits, max_consumers=1)
    for verb, name, replicas, code in (
        ("CREATE", "T", 3, 10052),
        ("UPDATE", "S", 3, 10074),
        ("UPDATE", "S", 1, 10052),
    ):
        config = {"name": name, "compression": "s2", "num_replicas": replicas, "max_consumers": 2}
        assert world.request(f"STREAM.{verb}.{name}", config)["error"]["err_code"] == code
