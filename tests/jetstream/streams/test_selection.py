"""Streams that follow many consumers ask only those that may select a message."""

from __future__ import annotations

import pytest
from twisted.internet.defer import Deferred

from pubsub import steps
from pubsub.jetstream.consumers.consumer import Consumer
from pubsub.jetstream.streams import retention, selection
from tests.jetstream.consumers.hindered import Full
from tests.jetstream.world import World

MANY = 12


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The names of the consumers that were asked whether they need a message."""
    names: list[str] = []
    needs = Consumer.needs

    def record(self: Consumer, seq: int, subject: bytes) -> bool:
        names.append(self.name)
        return needs(self, seq, subject)

    monkeypatch.setattr(Consumer, "needs", record)
    return names


@pytest.fixture
def queues(world: World) -> World:
    """A stream with the retention ``interest``, and a consumer for each ``S.<number>.*``."""
    world.stream(retention="interest")
    for number in range(MANY):
        world.consumer(f"c{number}", filter_subject=f"S.{number}.*")
    return world


def messages(world: World) -> int:
    count: int = world.request("STREAM.INFO.S")["state"]["messages"]
    return count


def acknowledge(world: World, name: str) -> None:
    (message,) = world.pull(name=name)
    world.send(message.reply)


def test_other_consumers_are_not_asked(queues: World, asked: list[str]) -> None:
    queues.publish("S.3.a")
    queues.publish("S.x.a")
    assert messages(queues) == 1
    acknowledge(queues, "c3")
    assert (messages(queues), {*asked}) == (0, {"c3"})


@pytest.mark.parametrize(
    ("filters", "subject"),
    [
        ([], "S.3.a"),
        ([">"], "S.3.a"),
        (["*.*.a"], "S.3.a"),
        (["S.x", "S.3.a"], "S.3.a"),
        (["S.3.a", *(f"S.x.{number}" for number in range(9))], "S.3.a"),
        (["S.3.ä"], "S.3.ä"),
        (["S.*.*"], "S.3.ä"),
        (["S.3." + "a" * 300], "S.3." + "a" * 300),
    ],
)
def test_message_stays_for_a_second_consumer(
    queues: World, filters: list[str], subject: str
) -> None:
    queues.publish("S.x.y.z")
    queues.consumer("second", filter_subjects=filters)
    queues.publish(subject)
    acknowledge(queues, "c3")
    assert messages(queues) == 1
    acknowledge(queues, "second")
    assert messages(queues) == 0


def test_index_follows_updates_and_deletions(queues: World, asked: list[str]) -> None:
    queues.publish("S.x.a")
    queues.consumer("c3", filter_subject="S.x.*")
    assert queues.request("CONSUMER.DELETE.S.c4")["success"]
    for subject in ("S.3.a", "S.4.a"):
        queues.publish(subject)
    assert (messages(queues), asked) == (0, [])
    queues.publish("S.x.a")
    assert messages(queues) == 1


@pytest.mark.parametrize(("other", "examined"), [("", 2), ("S.*", 2), ("S.a", 9)])
def test_deletion_examines_no_message_that_a_like_consumer_has_not_read(
    world: World, asked: list[str], other: str, examined: int
) -> None:
    world.stream(retention="interest")
    world.consumer("deleted", filter_subject="S.*")
    world.consumer(filter_subject=other)
    for _ in range(9):
        world.publish("S.a")
    acknowledge(world, "c")
    world.pull()
    asked.clear()
    assert world.request("CONSUMER.DELETE.S.deleted")["success"]
    assert (messages(world), len(asked)) == (8, examined)


def test_many_questions_are_asked_in_steps(
    queues: World, asked: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    queues.consumer("all", ack_policy="all")
    for _ in range(20):
        queues.publish("S.x.a")
    queues.publish("S.3.a")
    last = queues.pull({"batch": 21}, "all")[-1]
    monkeypatch.setattr(retention, "_ASKING", 0.0)
    monkeypatch.setattr(steps, "TURN", 0.0)
    asked.clear()
    queues.begin(last.reply)
    while not asked:
        queues.turn()
    assert len(asked) < 5
    # the request waits for the steps
    assert messages(queues) == 1


def test_message_stays_for_the_only_consumer_that_is_left(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The consumer that has acknowledged it is deleted before the message is examined."""
    world.stream(retention="interest")
    world.consumer("fast", ack_policy="all")
    world.consumer("slow")
    for _ in range(5):
        world.publish("S.a")
    last = world.pull({"batch": 5}, "fast")[-1]
    monkeypatch.setattr(retention, "_ASKING", 0.0)
    work, held = world.jetstream.accounts["A"].streams["S"].stream.context.work, Deferred[None]()
    work.run(steps.awaited, held)
    deleted = world.send("$JS.API.CONSUMER.DELETE.S.fast")
    world.send(last.reply)
    held.callback(None)
    assert (messages(world), deleted[0].json["success"]) == (5, True)


def test_consumer_with_too_many_filters_for_the_index_is_asked(
    queues: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(selection, "_FILTERS", 1)
    queues.consumer("both", filter_subjects=["S.x", "S.y"])
    for subject in ("S.y", "S.z"):
        queues.publish(subject)
    assert messages(queues) == 1


def test_acknowledged_messages_that_were_not_examined_are_removed_after_a_restart(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """The first message is not acknowledged, so that the ack floor does not show the others."""
    server = Full()
    world = server.world
    world.stream(retention="workqueue")
    world.consumer(filter_subject="S.a")
    for _ in range(3):
        world.publish("S.a")
    delivered = world.pull({"batch": 3})
    with monkeypatch.context() as patch:
        patch.setattr(retention.Retention, "acknowledged_all", lambda self, seqs: None)
        for message in delivered[1:]:
            assert len(world.send(message.reply)) == 1
    world.close()
    world = server.start()
    world.advance()
    assert messages(world) == 3
    world.advance(10)
    assert messages(world) == 1
    world.close()


@pytest.mark.parametrize("subject", [b"S.x..*", b"S.x..>"])
def test_copied_message_may_have_an_invalid_subject(queues: World, subject: bytes) -> None:
    """An origin can send any subject. In the index, an empty token is the key of the consumers."""
    queues.consumer("short", filter_subject="S.x")
    queues.consumer("all")
    stream = queues.jetstream.accounts["A"].streams["S"].stream
    queues.consumer("wide", filter_subject="S.x.>")
    stream.copies.store(subject, b"", b"", queues.now())
    stream.context.appended()
    queues.advance()
    assert messages(queues) == 1
    infos = [queues.request(f"CONSUMER.INFO.S.{name}") for name in ("short", "all", "wide")]
    assert [info["num_pending"] for info in infos] == [0, 1, 0]
