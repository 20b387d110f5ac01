"""A stream with many consumers notifies them of removed messages in steps, and clients see the same
as if it did that at once."""

from __future__ import annotations

import json
import sys
from random import Random
from typing import Any

import pytest
from twisted.internet.defer import Deferred

from pubsub import steps
from pubsub.jetstream.consumers.config import ConsumerConfig
from pubsub.jetstream.consumers.cursor import Cursor
from pubsub.jetstream.streams import arrivals, notices, search
from pubsub.jetstream.streams.context import StreamContext
from pubsub.jetstream.streams.notices import Notices
from tests.jetstream.consumers.hindered import Full, numbers
from tests.jetstream.world import World
from tests.support.thorough import rounds

SECOND = 10**9
MANY = 40
CONSUMERS: dict[str, dict[str, Any]] = {
    "all": {},
    "wild": {"filter_subject": "S.*.1"},
    "one": {"filter_subject": "S.0.0"},
    "two": {"filter_subjects": ["S.1.*", "S.2.0"]},
    "last": {"filter_subject": "S.>", "deliver_policy": "last_per_subject"},
}


def backlog(world: World) -> list[Any]:
    return world.jetstream.accounts["A"].streams["S"].stream.context.notices.backlog


def never_in_steps(patch: pytest.MonkeyPatch) -> None:
    """All removals go to the backlog, and stay there: consumers have to read it themselves."""
    patch.setattr(Notices, "defers", lambda self, messages: True)
    patch.setattr(Notices, "_spread", lambda self: steps.for_each((), id))


def _act(world: World, random: Random) -> object:
    """Do one random thing; return what the client sees."""
    name, choice = random.choice([*CONSUMERS]), random.random()
    subject = f"S.{random.randrange(4)}.{random.randrange(3)}"
    if choice < 0.45:
        return world.publish(subject)
    if choice < 0.55:
        sent = [world.begin(f"S.{number % 4}.{number % 3}") for number in range(9)]
        world.advance()
        return [answer.json for (answer,) in sent]
    if choice < 0.57:
        return world.publish(subject, b"", f"Nats-Rollup: {random.choice(['sub', 'all'])}")
    if choice < 0.62:
        fields = random.choice([{"keep": 9}, {"filter": subject}, {"filter": "S.*.1", "keep": 1}])
        return world.request("STREAM.PURGE.S", fields)
    if choice < 0.68:
        last = world.request("STREAM.INFO.S")["state"]["last_seq"]
        return world.request("STREAM.MSG.DELETE.S", {"seq": max(last - random.randrange(9), 1)})
    if choice < 0.7:
        return world.request(f"CONSUMER.RESET.S.{name}")["num_pending"]
    if choice < 0.85:
        return _state(world, name)
    got = world.pull({"batch": random.randint(1, 3), "no_wait": True}, name)
    for message in got:
        if message.reply and random.random() < 0.5:
            world.send(message.reply)
    # the seventh token is the time, the last one the number of remaining messages
    return [(*each.reply.split(".")[:7], each.reply.split(".")[-1]) for each in got]


def _state(world: World, name: str) -> list[Any]:
    info = world.request(f"CONSUMER.INFO.S.{name}")
    return [info["num_pending"], info["num_ack_pending"], info["ack_floor"]["stream_seq"]]


def _history(seed: int) -> list[object]:
    """What clients see of a stream with limits and all kinds of consumers."""
    world, random = World(), Random(seed)
    world.stream(max_msgs=20, max_msgs_per_subject=2, allow_rollup_hdrs=True)
    for number in range(12):
        world.publish(f"S.{number % 4}.{number % 3}")
    for name, config in CONSUMERS.items():
        world.consumer(name, ack_wait=3600 * SECOND, **config)
    advisories = world.listen("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>")
    seen = [_act(world, random) for _ in range(80)]
    seen += [_state(world, name) for name in CONSUMERS]
    return [*seen, sorted((each.subject, each.json["stream_seq"]) for each in advisories)]


@pytest.mark.parametrize("most", [3, 2048])
@pytest.mark.parametrize("seed", range(rounds(3, 20)))
def test_clients_see_the_same_as_without_a_backlog(
    seed: int, most: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Notices, "defers", lambda self, messages: False)
    expected = _history(seed)
    never_in_steps(monkeypatch)
    monkeypatch.setattr(notices, "_MOST", most)
    assert _history(seed) == expected


@pytest.fixture
def crowded(world: World, monkeypatch: pytest.MonkeyPatch) -> World:
    """A bucket with ten keys and many watchers. Work does one step in each turn."""
    world.stream(max_msgs_per_subject=1)
    for number in range(10):
        world.publish(f"S.{number}")
    for number in range(MANY):
        world.consumer(f"c{number}", filter_subject="S.*", deliver_policy="last_per_subject")
    for module in (steps, arrivals):
        monkeypatch.setattr(module, "TURN", 0.0)
    return world


def test_notified_consumers_are_not_kept_until_the_last_one(crowded, monkeypatch) -> None:
    never_in_steps(monkeypatch)
    crowded.publish("S.1")
    waiting = crowded.jetstream.accounts["A"].streams["S"].stream.context.notices
    cursors = [each for each in waiting._observers if isinstance(each, Cursor)]
    before = [*map(sys.getrefcount, cursors)]
    work = waiting._pass_all()
    for _ in range(len(waiting._observers)):
        next(work)
    assert (len(cursors), [*map(sys.getrefcount, cursors)]) == (MANY, before)


@pytest.mark.parametrize(
    ("subject", "body", "method", "left"),
    [
        ("S.1", None, "removing", 10),
        ("$JS.API.STREAM.MSG.DELETE.S", {"seq": 1}, "removing", 9),
        ("$JS.API.STREAM.PURGE.S", {"keep": 3}, "purged", 3),
        ("$JS.API.STREAM.PURGE.S", {"filter": "S.1"}, "removing", 9),
    ],
)
def test_one_turn_notifies_few_consumers(
    crowded: World, monkeypatch: pytest.MonkeyPatch, subject: str, body: Any, method: str, left: int
) -> None:
    notified: list[Cursor] = []
    original = getattr(Cursor, method)
    monkeypatch.setattr(
        Cursor, method, lambda self, *given: (notified.append(self), original(self, *given))
    )
    crowded.begin(subject, json.dumps(body).encode())
    for _ in range(20 * MANY):
        before = len(notified)
        crowded.turn()
        assert len(notified) - before <= 2
    assert (len(notified), len({*notified}), backlog(crowded)) == (MANY, MANY, [])
    assert _state(crowded, "c7")[0] == left


def test_values_that_one_batch_replaces_repeatedly_are_one_removal(crowded: World) -> None:
    """Single removals would exceed the backlog, and reach all consumers in that turn."""
    stream = crowded.jetstream.accounts["A"].streams["S"].stream
    subjects = [b"S.%d" % number for number in range(10)]
    for subject in subjects * 3:
        stream.context.store.append(1, subject, b"", b"")
    stream.retention.trim_run(subjects)
    stream.context.appended()
    assert [list(removal.seqs) for removal in backlog(crowded)] == [[*range(1, 31)]]
    for _ in range(20 * MANY):
        crowded.turn()
    assert _state(crowded, "c7")[0] == 10


def test_publishers_wait_while_the_backlog_is_long(
    crowded: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(notices, "_LONG", 2)
    answers, longest = [], 0
    for turn in range(40 * MANY):
        if turn < 30:
            answers.append(crowded.begin("S.1"))
        crowded.turn()
        longest = max(longest, len(backlog(crowded)))
        if turn == 30:
            assert sum(map(len, answers)) == longest == 2
    assert [answer.json["seq"] for (answer,) in answers] == [*range(11, 41)]


def _longest_backlog(world: World, turns: int) -> int:
    longest = 0
    for _ in range(turns):
        world.turn()
        longest = max(longest, len(backlog(world)))
    return longest


@pytest.mark.parametrize("limit", ["_LONG", "_MANY"])
def test_requests_to_delete_a_message_wait_while_the_backlog_is_long(
    crowded: World, monkeypatch: pytest.MonkeyPatch, limit: str
) -> None:
    monkeypatch.setattr(notices, limit, 2)
    subject = "$JS.API.STREAM.MSG.DELETE.S"
    answers = [crowded.begin(subject, b'{"seq":%d}' % seq) for seq in range(1, 10)]
    assert _longest_backlog(crowded, 40 * MANY) == 2
    assert [answer.json["success"] for (answer,) in answers] == [True] * 9
    assert _state(crowded, "c7")[0] == 1


def test_waiting_request_succeeds_although_an_earlier_commit_has_failed(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    full = Full()
    world, room = full.world, Deferred[None]()
    world.stream()
    world.publish("S.a")
    monkeypatch.setattr(Notices, "make_room", lambda self: steps.awaited(room))
    answers = world.send("$JS.API.STREAM.MSG.DELETE.S", b'{"seq":1}')
    full.fill()
    assert "error" in world.publish("S.a")
    full.clear()
    room.callback(None)
    world.advance()
    assert answers[0].json.get("success")
    world.close()


@pytest.mark.parametrize("policy", ["explicit", "none"])
def test_acknowledged_messages_are_removed_together_while_the_backlog_is_long(
    world: World, monkeypatch: pytest.MonkeyPatch, policy: str
) -> None:
    world.stream(retention="interest")
    world.consumer(filter_subject="S.a", ack_policy=policy)
    for number in range(MANY):
        world.consumer(f"c{number}", deliver_policy="by_start_sequence", opt_start_seq=99)
    for _ in range(20):
        world.publish("S.a")
    monkeypatch.setattr(notices, "_MANY", 2)
    monkeypatch.setattr(steps, "TURN", 0.0)
    if policy == "none":
        world.begin("$JS.API.CONSUMER.MSG.NEXT.S.c", b"20")
    else:
        for message in world.pull({"batch": 20}):
            world.begin(message.reply, b"+TERM")
    assert _longest_backlog(world, 20 * MANY) == 3
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 0


def test_waiting_messages_are_stored_when_the_server_stops(
    crowded: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(notices, "_LONG", 1)
    store = crowded.jetstream.accounts["A"].streams["S"].stream.store
    for _ in range(5):
        crowded.begin("S.1")
        crowded.turn()
    assert store.last_seq < 15
    crowded.close()
    assert store.last_seq == 15


def test_messages_expire_when_consumers_have_seen_the_earlier_ones(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.stream(max_age=10 * SECOND)
    for _ in range(2):
        world.publish("S.a")
        world.advance(1)
    world.consumer()
    with monkeypatch.context() as patch:
        never_in_steps(patch)
        for _ in range(12):
            world.advance(1)
    stream = world.jetstream.accounts["A"].streams["S"].stream
    assert stream.store.messages == 1
    steps.complete(stream.context.notices._spread())
    world.advance(1)
    assert stream.store.messages == 0


def test_backlog_is_bounded(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    never_in_steps(monkeypatch)
    monkeypatch.setattr(notices, "_MOST", 3)
    world.stream(max_msgs=1)
    world.consumer()
    for _ in range(10):
        world.publish("S.a")
    assert len(backlog(world)) == 3


def test_consumer_keeps_a_message_whose_removal_failed_before_it_was_notified(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    never_in_steps(monkeypatch)
    full = Full()
    world = full.world
    world.stream()
    for number in range(4):
        world.publish(f"S.{number}")
    world.consumer(ack_wait=SECOND, filter_subject="S.*")
    assert numbers(world.pull({"batch": 3})) == [1, 2, 3]
    assert world.request("STREAM.MSG.DELETE.S", {"seq": 1})["success"]
    full.fill()
    assert "error" in world.request("STREAM.MSG.DELETE.S", {"seq": 2})
    assert "error" in world.request("STREAM.MSG.DELETE.S", {"seq": 4})
    full.clear()
    assert _state(world, "c") == [1, 2, 1]
    world.advance(1.1)
    assert numbers(world.pull({"batch": 4, "no_wait": True})) == [2, 3, 4]
    world.close()


def _lagging(world: World, patch: pytest.MonkeyPatch) -> StreamContext:
    """A stream with two messages on each of 100 subjects."""
    never_in_steps(patch)
    world.stream()
    for number in range(200):
        world.begin(f"S.{number % 100}")
    world.advance()
    return world.jetstream.accounts["A"].streams["S"].stream.context


def _begin(stream: StreamContext, **config: Any) -> steps.Steps[Cursor]:
    return Cursor.begin(ConsumerConfig.from_json({"filter_subject": "S.*", **config}), stream)


def test_removal_after_a_purge_is_not_counted_twice(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    stream = _lagging(world, monkeypatch)
    cursor = steps.complete(_begin(stream))
    monkeypatch.setattr(notices, "_MOST", 1)
    stream.remove_before(101)
    stream.remove(150)
    cursor.update()
    assert cursor.left == 99


def test_message_that_was_never_counted_is_not_subtracted(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    stream = _lagging(world, monkeypatch)
    cursor = steps.complete(_begin(stream))
    world.publish("S.new")
    stream.remove(201)
    assert cursor.advance(201)
    cursor.update()
    assert cursor.left == 200


@pytest.mark.parametrize(("policy", "left"), [("all", 198), ("last_per_subject", 98)])
def test_cursor_that_is_being_created_follows_removals(
    world: World, monkeypatch: pytest.MonkeyPatch, policy: str, left: int
) -> None:
    """The first message has been found when it is removed; the last one has not been counted."""

    def counts(store: Any, selected: Any, seq: int) -> Any:
        while seq:
            found, seq = store.search(selected, seq, 150)
            yield len(found), seq

    def last_sequences(*arguments: Any) -> steps.Steps[Any]:
        found = steps.complete(search.last_sequences(*arguments))
        yield
        return found

    monkeypatch.setattr("pubsub.jetstream.consumers.cursor.counts", counts)
    monkeypatch.setattr("pubsub.jetstream.consumers.cursor.last_sequences", last_sequences)
    stream = _lagging(world, monkeypatch)
    if policy != "all":
        stream.remove(100)
    begin = _begin(stream, deliver_policy=policy)
    next(begin)
    stream.remove_all([101, 200])
    cursor = steps.complete(begin)
    cursor.update()
    assert cursor.left == left
