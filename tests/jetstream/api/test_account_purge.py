"""The system account deletes all streams of an account."""

from __future__ import annotations

import pytest

from pubsub.store_interfaces import StoreFailed
from tests.jetstream.world import World

_PURGE = "ACCOUNT.PURGE."


def test_all_streams_of_the_account_are_deleted() -> None:
    world = World(("A", "B"))
    for name in ("one", "two"):
        world.stream(name)
        world.consumer(stream=name)
    world.request("STREAM.CREATE.other", {"name": "other"}, account="B")
    assert world.request(f"{_PURGE}A", account="SYS") == {
        "type": "io.nats.jetstream.api.v1.account_purge_response",
        "initiated": True,
    }
    assert world.request("STREAM.NAMES")["total"] == 0
    assert world.request("STREAM.NAMES", account="B")["streams"] == ["other"]
    assert world.request(f"{_PURGE}A", account="SYS")["initiated"]


def test_streams_that_are_deleted_in_the_meantime_do_not_matter(world: World) -> None:
    world.stream()
    purged = world.begin(f"$JS.API.{_PURGE}A", account="SYS")
    deleted = world.begin("$JS.API.STREAM.DELETE.S")
    also_purged = world.begin(f"$JS.API.{_PURGE}A", account="SYS")
    world.advance()
    assert [answers[0].json.get("initiated") for answers in (purged, also_purged)] == [True, True]
    assert "error" in deleted[0].json


def test_only_the_system_account_may_do_this(world: World) -> None:
    world.stream()
    world.send(f"$JS.API.{_PURGE}A")
    assert world.request("STREAM.NAMES")["streams"] == ["S"]


def test_an_account_without_streams_can_be_purged(world: World) -> None:
    assert world.request(f"{_PURGE}nope", account="SYS")["initiated"]


def test_a_failure_of_the_store_is_reported(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    world.stream()
    account = world.jetstream.accounts["A"]

    def fail(name: str) -> None:
        raise StoreFailed(f"{name} cannot be removed")

    monkeypatch.setattr(account, "delete_stream", fail)
    error = world.request(f"{_PURGE}A", account="SYS")["error"]
    assert (error["err_code"], error["description"]) == (10050, "S cannot be removed")
