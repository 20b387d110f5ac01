"""The same conditions hold for all ways into a stream: alone, in a batch, copied or scheduled."""

from __future__ import annotations

import pytest

from pubsub.jetstream.streams import headers
from tests.jetstream.streams.atomic_batches import code, publish
from tests.jetstream.streams.fast_batches import Client, messages
from tests.jetstream.streams.prices import Prices
from tests.jetstream.streams.schedules import moment, published, schedule
from tests.jetstream.world import World


@pytest.mark.parametrize(
    ("ttl", "alone", "in_batch"), [("x", 10165, 10166), ("0", 10165, 10166), ("00", 0, 0)]
)
def test_invalid_ttl_where_none_is_allowed(
    world: World, ttl: str, alone: int, in_batch: int
) -> None:
    world.stream(allow_atomic=True)
    assert code(world.publish("S.a", b"", f"Nats-TTL: {ttl}")) == alone
    assert code(publish(world, ["S.a", f"Nats-TTL: {ttl}"])) == in_batch


def test_wrong_last_id_in_a_fast_batch_is_a_failure_of_the_store(world: World) -> None:
    world.stream(allow_batched=True)
    world.publish("S.a", b"", "Nats-Msg-Id: a")
    client = Client(world)
    client.send(1, end=2, headers="Nats-Expected-Last-Msg-Id: b")
    error = {"code": 503, "err_code": 10077, "description": 'last msgid mismatch: "b" vs "a"'}
    assert [each["error"] for each in client.answers()] == [error]
    client.send(1, end=2, headers="Nats-Expected-Last-Msg-Id: a")
    assert messages(world) == 2


@pytest.mark.parametrize(("pattern", "expected"), [("", 10212), ("@every 1h", 0)])
def test_only_a_schedule_of_the_same_batch_can_be_ended(
    world: World, pattern: str, expected: int
) -> None:
    world.stream(allow_atomic=True, allow_msg_schedules=True)
    first = ["S.a", f"Nats-Schedule: {pattern}", "Nats-Schedule-Target: S.t"]
    end = ["S.b", "Nats-Scheduler: S.a", "Nats-Schedule-Next: purge"]
    assert code(publish(world, first, end)) == expected


@pytest.mark.parametrize(("most", "stored"), [(20, 0), (40, 1)])
def test_what_a_hook_makes_of_a_message_in_a_batch_has_to_fit(
    world: World, most: int, stored: int
) -> None:
    world.stream(allow_batched=True, max_msg_size=most)
    world.hook = Prices()
    Client(world).send(1, end=2, payload=b"5")
    assert messages(world) == stored


@pytest.mark.parametrize(("sealed", "stored"), [(True, 0), (False, 1)])
def test_schedule_adds_nothing_to_a_sealed_stream(world: World, sealed: bool, stored: int) -> None:
    config = world.stream(allow_msg_schedules=True)["config"]
    schedule(world, moment(10))
    assert "error" not in world.request("STREAM.UPDATE.S", {**config, "sealed": sealed})
    world.advance(11)
    assert (published(world), published(world, "S.a")) == (stored, 1 - stored)


@pytest.mark.parametrize(("size", "copied"), [(990, 0), (800, 1)])
def test_copy_is_not_larger_than_any_message_may_be(
    world: World, monkeypatch: pytest.MonkeyPatch, size: int, copied: int
) -> None:
    """A source adds a header. Compiled code has its own constant, and is not used with
    republishing."""
    monkeypatch.setattr(headers, "LARGEST", 1000)
    world.stream("O")
    assert world.publish("O.a", b"x" * size)["seq"] == 1
    world.stream(sources=[{"name": "O"}], republish={"src": ">", "dest": "R.>"})
    world.advance(1)
    assert messages(world) == copied
