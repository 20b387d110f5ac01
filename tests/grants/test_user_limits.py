"""A restricted user's batches and pull requests leave room for those of others."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pubsub.jetstream.limits import ServerLimits
from tests.grants.shop import User
from tests.jetstream.world import World

ALLOW = "$GRANT.CONSUME.S.C", "S.>", "T.>"


def _limit(world, **limits):
    account = world.jetstream.accounts["A"]
    account.server_limits = replace(account.server_limits, **limits)


def _atomic(user, name, stream="S", number=1, *more):
    headers = f"Nats-Batch-Id: {name}", f"Nats-Batch-Sequence: {number}", *more
    (answer,) = user.send(f"{stream}.a", b"", *headers)
    return answer.json.get("error") if answer.payload else None


def _fast(user, name, stream="S", number=1, *more):
    reply = f"{user.grants.inbox.decode()}_INBOX.{name}.10.fail.{number}.{2 * bool(more)}.$FI"
    got = user.world.listen(reply)
    user.world.client().publish(f"{stream}.a".encode(), b"", reply.encode())
    user.world.advance()
    return got[0].json.get("error")


@pytest.fixture
def users():
    world = World(server_limits=ServerLimits(max_batch_inflight_per_stream=4))
    for name in "ST":
        world.stream(name, allow_atomic=True, allow_batched=True)
    world.consumer("C", max_waiting=4)
    return User(world, "ann", ALLOW), User(world, "bob", ALLOW)


@pytest.mark.parametrize("send", [_atomic, _fast])
@pytest.mark.parametrize("limit", [0, 2])
def test_only_the_limit_keeps_a_users_batches_from_filling_the_stream(users, send, limit):
    ann, bob = users
    _limit(ann.world, max_batch_inflight_per_user=limit)
    assert [send(ann, name) for name in "abcde"].count(None) == (limit or 4)
    assert (send(bob, "a") is None) == bool(limit)


@pytest.mark.parametrize(
    ("send", "other", "code"), [(_atomic, _fast, 10210), (_fast, _atomic, 10211)]
)
def test_batches_count_in_all_streams_and_from_before_a_reload_until_they_end(
    users, send, other, code
):
    ann, world = users[0], users[0].world
    assert [send(ann, "a"), send(ann, "b", "T")] == [None, None]
    _limit(world, max_batch_inflight_per_user=2)
    error = send(ann, "c")
    assert (error["code"], error["err_code"]) == (429, code)
    assert "max_inflight_per_user (2)" in error["description"]
    assert world.jetstream.rejections.counts == {"max_inflight_per_user": 1}
    assert not world.jetstream.problems()
    assert other(ann, "z") is None
    assert send(ann, "a", "S", 2, "Nats-Batch-Commit: 1") is None
    assert send(ann, "d") is None
    assert "error" not in world.request("STREAM.DELETE.T")
    assert send(ann, "e") is None
    world.advance(11)
    assert not world.jetstream.accounts["A"].open_batches.of_users


def test_an_unrestricted_user_has_no_limit_of_its_own(users):
    world = users[0].world
    _limit(world, max_batch_inflight_per_user=1, max_waiting_per_user=1)
    for name in "ab":
        headers = [f"Nats-Batch-Id: {name}", "Nats-Batch-Sequence: 1"]
        assert world.send("S.a", b"", headers)[0].payload == b""
        assert world.pull({"batch": 1}, "C") == []


def _waits(user):
    answers = user.send("$JS.API.CONSUMER.MSG.NEXT.S.C", {"batch": 1})
    assert all(each.headers == ["NATS/1.0 409 Exceeded MaxWaiting"] for each in answers)
    return not answers


@pytest.mark.parametrize("limit", [0, 2])
def test_only_the_limit_keeps_a_users_pulls_from_filling_a_shared_consumer(users, limit):
    ann, bob = users
    assert _waits(ann)
    _limit(ann.world, max_waiting_per_user=limit)
    assert 1 + sum(_waits(ann) for _ in range(5)) == (limit or 4)
    assert _waits(bob) == bool(limit)
    assert ann.world.jetstream.rejections.counts["max_waiting_per_user"] == 4 * bool(limit)
    ann.world.publish("S.a")
    assert _waits(ann)


def _pull_at_once(user, *inboxes):
    client = user.world.client()
    for inbox in inboxes:
        client.publish(b"$JS.API.CONSUMER.MSG.NEXT.S.C", b"1", user.grants.inbox + inbox)
    user.world.advance()


def test_pulls_of_a_client_that_has_gone_make_room(users):
    ann = users[0]
    _limit(ann.world, max_waiting_per_user=2)
    client = ann.world.client()
    sid = client.subscribe(ann.grants.inbox + b"_INBOX.gone", bool)
    _pull_at_once(ann, b"_INBOX.gone", b"_INBOX.gone")
    assert not _waits(ann)
    client.unsubscribe(sid)
    assert [_waits(ann) for _ in range(3)] == [True, True, False]


def test_pulls_that_need_not_wait_are_served_beyond_the_limit(users):
    ann = users[0]
    _limit(ann.world, max_waiting_per_user=1)
    for _ in range(3):
        ann.world.publish("S.a", b"job")
    _pull_at_once(ann, *[b"_INBOX.in.r"] * 3)
    assert [each.payload for each in ann.got] == [b"job"] * 3
