"""A key that is being overwritten is never absent, and no message is seen before it is durable."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.consumers import cursor
from tests.jetstream.consumers.hindered import Slow
from tests.jetstream.consumers.servers import fetch, sequences, standing
from tests.jetstream.world import Received, World
from tests.support.thorough import rounds

_WATCH = {"deliver_policy": "last_per_subject", "filter_subject": "S.*", "mem_storage": True}
_WAYS: dict[str, tuple[dict[str, Any], tuple[str, ...]]] = {
    "limit": ({"max_msgs_per_subject": 1}, ()),
    "rollup": ({"allow_rollup_hdrs": True}, ("Nats-Rollup: sub",)),
}


class Bucket(Slow):
    """A stream with one value for each of the keys a and b."""

    def __init__(self, directory: Path, way: str) -> None:
        super().__init__(directory)
        config, self._headers = _WAYS[way]
        self.world.stream(**config)
        self.put("a")
        self.put("b")

    def put(self, key: str) -> list[Received]:
        return self.world.send(f"S.{key}", b"", self._headers)


@pytest.fixture(params=_WAYS)
def bucket(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Bucket]:
    found = Bucket(tmp_path, request.param)
    yield found
    found.recover(fails=False)
    found.world.close()


def _left(message: Received) -> int:
    return int(message.reply.rpartition(".")[2])


@pytest.mark.parametrize("config", [{}, {"filter_subject": "S.*"}, _WATCH])
def test_message_counts_the_replacement_of_a_later_one(
    bucket: Bucket, config: dict[str, Any]
) -> None:
    bucket.world.consumer(**config)
    bucket.is_slow = True
    bucket.put("b")
    got = bucket.world.pull({"batch": 9, "no_wait": True})
    assert [(each.subject, _left(each)) for each in got] == [("S.a", 1)]
    bucket.recover(fails=False)
    assert (sequences(got), _left(got[1])) == ([1, 3], 0)
    assert got[2].headers == ["NATS/1.0 404 No Messages"]


@pytest.mark.parametrize("policy", ["all", "last", "last_per_subject"])
@pytest.mark.parametrize("turns", range(5))
def test_new_consumer_counts_a_key_that_is_overwritten_meanwhile(
    bucket: Bucket, policy: str, turns: int
) -> None:
    world, bucket.is_slow = bucket.world, True
    body = {"stream_name": "S", "config": {"deliver_policy": policy, "filter_subject": "S.b"}}
    answers = world.begin("$JS.API.CONSUMER.CREATE.S.c", json.dumps(body).encode())
    for _ in range(turns):
        world.turn()
    bucket.put("b")
    bucket.recover(fails=False)
    assert answers[0].json["num_pending"] == 1


@pytest.mark.parametrize("ack_policy", ["none", "explicit"])
def test_watcher_gets_keys_that_are_overwritten_during_each_commit(
    bucket: Bucket, ack_policy: str
) -> None:
    bucket.world.consumer(**_WATCH, ack_policy=ack_policy, deliver_subject="d")
    bucket.is_slow = True
    for key in "ab":
        bucket.put(key)
    got = bucket.world.listen("d")
    for _ in range(3):
        for key in "ab":
            bucket.put(key)
        bucket.end(fails=False)
    assert [(each.subject, _left(each)) for each in got[:2]] == [("S.a", 1), ("S.b", 0)]
    bucket.recover(fails=False)
    assert sequences(got) == sorted({*sequences(got)})
    assert sequences(got)[-2:] == [9, 10]
    # only the two that exist wait for their acknowledgements
    now = standing(bucket.world)
    assert (now["num_pending"], now["num_ack_pending"]) == (0, 2 * (ack_policy == "explicit"))


def test_message_that_was_read_ahead_is_not_delivered_if_it_is_lost(bucket: Bucket) -> None:
    bucket.world.consumer(filter_subject="S.b")
    bucket.is_slow = True
    bucket.put("b")
    got = bucket.world.pull({"batch": 9})
    assert got == []
    bucket.recover(fails=True)
    assert sequences(got) == [2]


def test_last_value_is_not_delivered_before_it_is_durable(bucket: Bucket) -> None:
    got, bucket.is_slow = bucket.world.listen("d"), True
    bucket.put("b")
    body = {"stream_name": "S", "config": {**_WATCH, "deliver_subject": "d"}}
    bucket.world.send("$JS.API.CONSUMER.CREATE.S.c", json.dumps(body).encode())
    assert 3 not in sequences(got)
    bucket.recover(fails=False)
    assert sequences(got) == [1, 3]


def test_message_that_was_read_ahead_is_not_kept_for_later(bucket: Bucket) -> None:
    bucket.world.consumer()
    bucket.is_slow = True
    for key in "ab":
        bucket.put(key)
    got = bucket.world.pull()
    bucket.recover(fails=False)
    assert bucket.world.request("STREAM.MSG.DELETE.S", {"seq": 4})["success"]
    assert (sequences(got), fetch(bucket.world)) == ([3], [])


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(2, 8)))
def test_watcher_has_all_keys_when_it_is_told_that_nothing_is_left(
    bucket: Bucket, seed: int
) -> None:
    chance, world, bucket.is_slow = Random(seed), bucket.world, True
    watchers: list[list[Received]] = []
    answers: list[list[Received]] = []
    for _ in range(60):
        action = chance.random()
        if action < 0.5:
            answers.append(bucket.put(chance.choice("ab")))
        elif action < 0.6:
            subject = f"d.{len(watchers)}"
            watchers.append(world.listen(subject))
            body = {"stream_name": "S", "config": {**_WATCH, "deliver_subject": subject}}
            world.begin("$JS.API.CONSUMER.CREATE.S", json.dumps(body).encode())
        elif bucket.waiting:
            bucket.end(fails=False)
        durable = max([2, *(each[0].json["seq"] for each in answers if each)])
        assert all(seq <= durable for got in watchers for seq in sequences(got))
    bucket.recover(fails=False)
    world.advance()
    assert watchers
    for got in watchers:
        complete = [_left(each) for each in got].index(0)
        assert {each.subject for each in got[: complete + 1]} == {"S.a", "S.b"}
        assert sequences(got) == sorted({*sequences(got)})
        assert sequences(got)[-1] == 2 + len(answers)


def test_replacement_is_counted_behind_many_other_messages(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cursor, "_PARTS", 1)
    world.stream(max_msgs_per_subject=1)
    for key in ("key.a", "key.b"):
        world.publish(f"S.{key}")
    world.consumer(filter_subject="S.key.*")
    for number in range(3000):
        world.client().publish(b"S.other.%d" % number, b"")
    world.client().publish(b"S.key.b", b"")
    got = world.pull({"batch": 9, "no_wait": True})
    assert [(each.subject, _left(each)) for each in got[:2]] == [("S.key.a", 1), ("S.key.b", 0)]
