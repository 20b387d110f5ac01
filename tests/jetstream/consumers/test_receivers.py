"""The info of a consumer says which subscriptions have its messages, without telling inboxes."""

from __future__ import annotations

import json
import sys

import pytest

from pubsub.jetstream.consumers import receivers
from pubsub.jetstream.consumers.receivers import MAX_REMEMBERED
from pubsub.jetstream.consumers.retries import DELAYS
from pubsub.values.subscription_digests import subscription_digest
from tests.grants.shop import User, shop
from tests.jetstream.consumers.servers import HOUR
from tests.jetstream.world import World

HEADER = "Pubsub-Receivers: true"


@pytest.fixture
def world(world: World) -> World:
    world.stream()
    world.consumer(ack_wait=HOUR, max_ack_pending=-1)
    return world


def fill(world: World, count: int, subject: bytes = b"S.a") -> None:
    for _ in range(count):
        world.client().publish(subject, b"job")
    world.advance()


def pull(world: World, reply: str, batch: int = 1, name: str = "c") -> None:
    subject = f"$JS.API.CONSUMER.MSG.NEXT.S.{name}"
    world.client().publish(subject.encode(), b"%d" % batch, reply.encode())
    world.advance()


def work(world: World, count: int) -> None:
    """Fetch and acknowledge single messages, each with a new inbox."""
    for _ in range(count):
        world.client().publish(world.pull()[0].reply.encode(), b"+ACK")
    world.advance()


def described(world: World, name: str = "c"):
    return world.request(f"CONSUMER.INFO.S.{name}", None, HEADER)["receivers"]


def held(world: World, *patterns: str, name: str = "c") -> list[list[int]]:
    """The listed sequences of each of these subscriptions."""
    listed = {it["subscriptions"][0]: it for it in described(world, name)["list"]}
    return [listed[subscription_digest(it.encode())].get("stream_seqs", []) for it in patterns]


def test_stuck_worker_is_remembered_beside_a_busy_one(world: World) -> None:
    fill(world, 203)
    world.listen("_INBOX.stuck.*")
    pull(world, "_INBOX.stuck.1", 2)
    pull(world, "_INBOX.stuck.2")
    work(world, 200)
    world.listen("_INBOX.idle")
    pull(world, "_INBOX.idle")
    found = described(world)
    stuck, *busy, idle = found["list"]
    assert stuck.pop("last_delivery")
    assert stuck == {
        "subscriptions": [subscription_digest(b"_INBOX.stuck.*")],
        "subscribed": True,
        "num_ack_pending": 3,
        "num_waiting": 0,
        "stream_seqs": [1, 2, 3],
    }
    assert [each["num_ack_pending"] for each in busy] == [0] * 8
    assert (idle["num_waiting"], "last_delivery" in idle, found["num_unknown"]) == (1, False, 0)
    assert "INBOX" not in json.dumps(found)
    assert "receivers" not in world.request("CONSUMER.INFO.S.c")


@pytest.mark.parametrize(
    "config",
    [{}, {"filter_subject": "S.*.x"}, {"metadata": {"pubsub.max_ack_pending_per_key": "1"}}],
)
def test_each_message_of_a_batch_has_the_puller_that_got_it(world: World, config) -> None:
    world.consumer("d", ack_wait=10**9, **config)
    for pair in ("ab", "cd"):
        got = [world.listen(f"_INBOX.{each}") for each in pair]
        for each in pair:
            world.client().publish(
                b"$JS.API.CONSUMER.MSG.NEXT.S.d", b"3", f"_INBOX.{each}".encode()
            )
        world.advance()
        if pair == "ab":
            for number in range(12):
                world.client().publish(b"S.%d.%b" % (number, b"xy"[number % 2 :][:1]), b"")
        # the second pair gets the redeliveries
        world.advance(0 if pair == "ab" else 2)
        seqs = [sorted(int(it.reply.split(".")[-4]) for it in each) for each in got]
        assert [*map(len, seqs)] == [3, 3]
        assert held(world, *(f"_INBOX.{each}" for each in pair), name="d") == seqs
        world.advance(2)
    assert held(world, "_INBOX.a", name="d") == [[]]


def test_message_that_waits_for_a_retry_has_no_holder(world: World) -> None:
    world.consumer("d", metadata={DELAYS: "1h"})
    fill(world, 2)
    got = world.listen("_INBOX.w")
    pull(world, "_INBOX.w", 2, "d")
    world.send(got[0].reply, b"-NAK")
    assert (held(world, "_INBOX.w", name="d"), described(world, "d")["num_unknown"]) == ([[2]], 0)


def test_catch_all_does_not_stand_for_a_dropped_inbox(world: World) -> None:
    fill(world, 1)
    world.listen(">")
    sid = world.client().subscribe(b"_INBOX.once", bool)
    pull(world, "_INBOX.once")
    world.client().unsubscribe(sid)
    (only,) = described(world)["list"]
    assert only["subscriptions"] == [subscription_digest(b"_INBOX.once")]
    assert (only["subscribed"], only["stream_seqs"]) == (False, [1])


def test_push_consumer_has_the_subscriptions_of_its_group(world: World) -> None:
    world.consumer("p", deliver_subject="out.a", deliver_group="g")
    world.listen("out.a", queue="other")
    assert not described(world, "p")["list"][0]["subscribed"]
    world.listen("out.*", queue="g")
    (only,) = described(world, "p")["list"]
    assert only["subscriptions"] == [subscription_digest(b"out.*", b"g")]
    assert only["subscribed"]


def test_memory_is_bounded_and_the_rest_is_reported(world: World) -> None:
    fill(world, 3 * MAX_REMEMBERED)
    world.listen("_INBOX.w.*")
    for number in range(96):
        pull(world, f"_INBOX.w.{number}", 32)
    log = world.jetstream.accounts["A"].streams["S"].consumers["c"].sender._deliveries
    found = described(world)
    assert (found["list"][0]["num_ack_pending"], found["num_unknown"]) == (1024, 2048)
    assert (len(log._holders), len(log._batches)) == (MAX_REMEMBERED, 8)
    world.request("STREAM.PURGE.S")
    fill(world, 1200)
    world.listen("_INBOX.w")
    work(world, 1200)
    assert len(log._holders) <= 1, "at most the message that was in flight at the last compaction"
    assert len(log._batches) <= 33


def test_fetch_of_one_message_takes_one_call(world: World) -> None:
    fill(world, 201)
    world.pull()
    files: list[str] = []
    sys.setprofile(
        lambda frame, event, _: event == "call" and files.append(frame.f_code.co_filename)
    )
    try:
        work(world, 200)
    finally:
        sys.setprofile(None)
    assert 200 <= files.count(receivers.__file__) <= 220


def test_user_with_grants_learns_only_of_its_consumers() -> None:
    user = User(shop())
    user.send("$JS.API.CONSUMER.MSG.NEXT.Q.workers")
    (info,) = user.send("$JS.API.CONSUMER.INFO.Q.workers", b"", HEADER, "Pubsub-Deliveries: 2")
    (only,) = info.json["receivers"]["list"]
    assert only["stream_seqs"] == [each["stream_seq"] for each in info.json["deliveries"]] == [2]
    for name in ("audit", "theirs"):
        (denied,) = user.send(f"$JS.API.CONSUMER.INFO.S.{name}", b"", HEADER)
        assert {*denied.json} == {"type", "error"}
