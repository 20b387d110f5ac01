"""Consumers of a stream whose changes the disk refused: removed messages exist again."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest

from tests.jetstream.consumers.hindered import Full, Slow, begin, numbers
from tests.jetstream.world import World
from tests.support.thorough import rounds

SECOND = 10**9


@pytest.fixture
def slow(tmp_path: Path) -> Iterator[Slow]:
    found = Slow(tmp_path)
    yield found
    found.recover(fails=False)
    found.world.close()


@pytest.mark.parametrize(
    "remove",
    [
        lambda world: world.publish("S.0", b"x" * 100),
        lambda world: world.request("STREAM.MSG.DELETE.S", {"seq": 1}),
        lambda world: world.request("STREAM.PURGE.S", {"seq": 2}),
        lambda world: world.request("STREAM.PURGE.S", {}),
        lambda world: world.request("STREAM.PURGE.S", {"filter": "S.0"}),
    ],
    ids=["limit", "delete", "purge to a sequence", "purge", "purge a subject"],
)
def test_message_whose_removal_failed_is_delivered_again(remove: Callable[[World], Any]) -> None:
    full = Full()
    world = full.world
    world.stream(max_msgs_per_subject=1)
    for number in range(3):
        world.publish(f"S.{number}", b"%d" % number)
    world.consumer(ack_wait=SECOND)
    assert numbers(world.pull({"batch": 3})) == [1, 2, 3]
    full.fill()
    assert "error" in remove(world)
    full.clear()
    info = world.request("CONSUMER.INFO.S.c")
    assert (info["num_ack_pending"], info["ack_floor"]["stream_seq"]) == (3, 0)
    world.advance(1.1)
    assert numbers(world.pull({"batch": 3, "no_wait": True})) == [1, 2, 3]
    world.close()


def test_message_whose_rollup_failed_stays_unacknowledged() -> None:
    full = Full()
    world = full.world
    world.stream(allow_rollup_hdrs=True)
    world.publish("S.a")
    world.consumer()
    assert numbers(world.pull()) == [1]
    full.fill()
    assert "error" in world.publish("S.a", b"x" * 100, "Nats-Rollup: sub")
    full.clear()
    assert world.request("CONSUMER.INFO.S.c")["num_ack_pending"] == 1
    world.close()


@pytest.mark.parametrize("retention", ["workqueue", "interest"])
def test_acknowledged_message_whose_removal_failed_is_removed_later(retention: str) -> None:
    full = Full()
    world = full.world
    world.stream(retention=retention)
    world.consumer(ack_wait=SECOND)
    world.publish("S.a", b"1")
    world.publish("S.a", b"2")
    first, _ = world.pull({"batch": 2})
    full.fill()
    assert not world.send(first.reply)
    full.clear()
    world.advance(60)
    again = world.pull({"batch": 2, "no_wait": True})
    assert 2 in numbers(again)
    for message in again:
        if message.reply:
            world.send(message.reply)
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 0
    world.close()


@pytest.mark.parametrize("filters", [{}, {"filter_subject": "S.*"}, {"filter_subject": "S.0"}])
def test_undelivered_message_whose_removal_failed_is_delivered(filters: dict[str, str]) -> None:
    full = Full()
    world = full.world
    world.stream()
    for number in range(3):
        world.publish(f"S.{number}")
    world.consumer(**filters)
    before = world.request("CONSUMER.INFO.S.c")["num_pending"]
    full.fill()
    assert "error" in world.request("STREAM.MSG.DELETE.S", {"seq": 1})
    full.clear()
    assert world.request("CONSUMER.INFO.S.c")["num_pending"] == before
    assert numbers(world.pull({"batch": 3, "no_wait": True})) == [1, 2, 3][:before]
    world.close()


def test_last_message_of_a_subject_whose_removal_failed_is_delivered() -> None:
    full = Full()
    world = full.world
    world.stream()
    for number in (0, 1, 1):
        world.publish(f"S.{number}")
    world.consumer(deliver_policy="last_per_subject", filter_subject="S.*")
    full.fill()
    assert "error" in world.request("STREAM.MSG.DELETE.S", {"seq": 1})
    full.clear()
    assert numbers(world.pull({"batch": 3, "no_wait": True})) == [1, 3]
    world.close()


def test_acknowledged_message_whose_removal_failed_is_removed_after_a_crash() -> None:
    full = Full()
    world = full.world
    world.stream(retention="workqueue")
    world.consumer(filter_subject="S.a")
    for subject in ("S.other", "S.a", "S.a"):
        world.publish(subject)
    first, second = world.pull({"batch": 2})
    full.fill()
    world.send(first.reply)
    full.clear()
    world.send(second.reply)
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 2
    full.disk.crash(Random(1))
    world = full.start()
    world.advance(11)
    info = world.request("STREAM.INFO.S", {"subjects_filter": ">"})
    assert info["state"]["subjects"] == {"S.other": 1}
    world.close()


@pytest.mark.parametrize("filters", [{}, {"filter_subject": "S.1"}])
def test_messages_are_delivered_again_if_the_record_of_their_delivery_is_damaged(
    filters: dict[str, str],
) -> None:
    full = Full()
    world = full.world
    world.stream()
    for number in range(8):
        world.publish(f"S.{number % 2}")
    world.consumer(ack_wait=SECOND, **filters)
    selected = [seq for seq in range(1, 9) if not filters or seq % 2 == 0]
    assert numbers(world.pull({"batch": 2})) == selected[:2]
    world.advance(0.1)
    (path,) = (path for path in full.disk.tree if path.endswith(".log"))
    log = full.disk.tree[path]
    assert log is not None
    damaged = len(log.data) - 1
    (third,) = world.pull()
    world.send(third.reply)
    world.advance(10)
    for data in (log.data, log.durable):
        data[damaged] ^= 1
    full.disk.crash(Random(1))
    for start in (1, 2):
        world = full.start()
        # the clock of each world begins at the same time
        world.advance(20 * start)
        again = numbers(world.pull({"batch": 8, "no_wait": True}))
        # the acknowledged message may come again, too
        assert set(again) | {selected[2]} == set(selected)
        world.advance(1.1)
        full.disk.crash(Random(1))


def test_a_confirmed_acknowledgement_is_durable_after_a_refused_one() -> None:
    full = Full()
    world = full.world
    world.stream(retention="workqueue")
    world.consumer()
    world.publish("S.a")
    (message,) = world.pull()
    full.fill()
    assert not world.send(message.reply)
    full.clear()
    assert len(world.send(message.reply)) == 1
    full.disk.crash(Random(1))
    world = full.start()
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 0


@pytest.mark.parametrize("keeps", [True, False])
def test_failed_write_replaces_the_progress_only_if_the_store_does_not_keep_it(keeps: bool) -> None:
    full = Full()
    world = full.world
    world.stream()
    world.publish("S.1")
    world.consumer()
    world.pull()
    kept: Any = world.jetstream.accounts["A"].streams["S"].stream.store.consumers()["c"][1]
    replaced: list[object] = []
    kept.replace = replaced.append
    kept.keeps_lost_changes &= keeps
    full.fill()
    assert "error" in world.publish("S.2", bytes(100_000))
    assert bool(replaced) != keeps


REMOVALS: dict[str, Callable[[World], object]] = {
    "limit": lambda world: world.send("S.1"),
    "delete": lambda world: begin(world, "STREAM.MSG.DELETE.S", seq=2),
    "purge to a sequence": lambda world: begin(world, "STREAM.PURGE.S", seq=3),
    "purge a subject": lambda world: begin(world, "STREAM.PURGE.S", filter="S.1"),
}


def _skip_second_message(slow: Slow, removal: str, **config: Any) -> None:
    """Let a consumer deliver the third message while the removal of the second one is written."""
    world = slow.world
    world.stream(max_msgs_per_subject=1)
    for number in range(3):
        world.publish(f"S.{number}")
    world.consumer(**config)
    (first,) = world.pull()
    world.send(first.reply)
    slow.is_slow = True
    REMOVALS[removal](world)
    assert numbers(world.pull()) == [3]


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("removal", REMOVALS)
@pytest.mark.parametrize("config", [{}, {"filter_subject": "S.*"}, {"ack_policy": "none"}])
def test_consumer_returns_to_a_skipped_message_whose_removal_failed(
    slow: Slow, removal: str, config: dict[str, str], restarts: bool
) -> None:
    _skip_second_message(slow, removal, **config)
    slow.recover(fails=True)
    if restarts:
        slow.world.close()
        slow.world = slow.start()
    info = slow.world.request("CONSUMER.INFO.S.c")
    assert (info["num_pending"], info["num_ack_pending"]) == (2, 0)
    assert info["ack_floor"]["stream_seq"] == info["delivered"]["stream_seq"] == 1
    assert numbers(slow.world.pull({"batch": 5, "no_wait": True})) == [2, 3]


@pytest.mark.parametrize("removal", REMOVALS)
def test_consumer_does_not_return_if_a_later_write_fails(slow: Slow, removal: str) -> None:
    _skip_second_message(slow, removal)
    slow.end(fails=False)
    slow.world.send("S.other")
    slow.recover(fails=True)
    assert 3 not in numbers(slow.world.pull({"batch": 5, "no_wait": True}))


def test_consumer_returns_to_a_message_that_was_missing_when_it_was_reset(slow: Slow) -> None:
    _skip_second_message(slow, "delete")
    begin(slow.world, "CONSUMER.RESET.S.c", seq=2)
    waiting = slow.world.pull({"expires": SECOND})
    slow.world.advance(1)
    assert numbers(waiting) == []
    slow.recover(fails=True)
    assert numbers(slow.world.pull({"batch": 5, "no_wait": True})) == [2, 3]


@pytest.mark.parametrize("turns", range(4))
@pytest.mark.parametrize("request_", ["acknowledgement", "purge"])
def test_nothing_is_confirmed_because_of_a_purge_that_fails(
    slow: Slow, request_: str, turns: int
) -> None:
    """The request finds nothing to change, and its commit may begin after the failure."""
    world = slow.world
    world.stream()
    world.publish("S.a")
    world.consumer()
    (message,) = world.pull()
    world.advance(1)
    slow.is_slow = True
    begin(world, "STREAM.PURGE.S")
    answers = world.begin("$JS.API.STREAM.PURGE.S" if request_ == "purge" else message.reply)
    for _ in range(turns):
        world.turn()
    slow.recover(fails=True)
    is_confirmed = any(b"error" not in each.payload for each in answers)
    assert world.request("CONSUMER.INFO.S.c")["num_ack_pending"] == (0 if is_confirmed else 1)


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(13, 40)))
def test_no_message_is_skipped_and_no_confirmed_one_returns(slow: Slow, seed: int) -> None:
    chance, world = Random(seed), slow.world
    limits = [{"max_msgs": 8}, {"max_msgs_per_subject": 1}, {"max_msgs_per_subject": 2}]
    world.stream(retention=chance.choice(["limits", "workqueue"]), **chance.choice(limits))
    world.consumer(ack_wait=SECOND, **chance.choice([{}, {"filter_subject": "S.*"}]))
    confirmations: dict[int, list[Any]] = {}
    published = 0

    def pull(batch: int, share: float) -> list[int]:
        messages = world.pull({"batch": batch, "no_wait": True})
        for seq, message in zip(numbers(messages), messages, strict=False):
            assert not confirmations.get(seq)
            if chance.random() < share:
                confirmations[seq] = world.send(message.reply)
        return numbers(messages)

    slow.is_slow = True
    for _ in range(150):
        action = chance.randrange(12)
        near = max(1, published - chance.randrange(published // 2 + 8))
        if action < 5:
            world.send(f"S.{chance.randrange(6)}")
            published += 1
        elif action < 8 and slow.waiting:
            slow.end(fails=action == 5)
        elif action == 8:
            begin(world, chance.choice(["STREAM.MSG.DELETE.S", "STREAM.PURGE.S"]), seq=near)
        else:
            pull(1, 0.5)
            world.advance(0.1)
    slow.recover(fails=True)
    world.advance(1.1)
    stored = {*world.jetstream.accounts["A"].streams["S"].stream.store.search(None, 1, 1000)[0]}
    assert stored <= {*confirmations, *pull(1000, 0.0)}


def test_removed_message_after_a_skipped_one_is_delivered_as_a_new_one(slow: Slow) -> None:
    _skip_second_message(slow, "delete")
    begin(slow.world, "STREAM.MSG.DELETE.S", seq=3)
    slow.recover(fails=True)
    info = slow.world.request("CONSUMER.INFO.S.c")
    assert (info["num_pending"], info["num_ack_pending"]) == (2, 0)
    assert numbers(slow.world.pull({"batch": 5, "no_wait": True})) == [2, 3]
