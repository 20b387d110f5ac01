"""The work for a message does not grow with the number of consumers that do not select it."""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.streams import arrivals, notices, selection
from tests.jetstream.consumers.hindered import Full, numbers
from tests.jetstream.world import World
from tests.support.thorough import rounds

SECOND = 10**9
FILTERS: dict[str, Callable[[int], list[str]]] = {
    "literal": lambda number: [f"S.{number}.a"],
    "wildcard": lambda number: [f"*.{number}.>"],
    "several": lambda number: ["S.all.*", f"S.{number}.*", f"S.other.{number}"],
}


def calls(act: Callable[[], object]) -> int:
    """The number of calls of the server's Python functions, including resumed generators."""
    count = 0

    def profile(frame: Any, event: str, argument: object) -> None:
        nonlocal count
        count += event == "call" and frame.f_globals["__name__"].startswith("pubsub.")

    sys.setprofile(profile)
    try:
        act()
    finally:
        sys.setprofile(None)
    return count


def crowd(size: int, filters: str = "wildcard", **stream: Any) -> World:
    world = World()
    world.stream(**stream)
    for number in range(size):
        world.consumer(f"c{number}", filter_subjects=FILTERS[filters](number))
    # each consumer is notified once after its stream has begun to use the index
    world.publish("S.none.a")
    return world


def pending(world: World, name: str) -> int:
    """``num_pending`` as monitoring pages read it, which do not wait for steps."""
    count: int = world.jetstream.accounts["A"].streams["S"].consumers[name].state()["num_pending"]
    return count


def _delivery(size: int, kind: str, filters: str) -> int:
    world = crowd(size, filters)
    for number in range(size):
        if kind == "push":
            got = world.listen(f"to.{number}")
            config = {
                "filter_subjects": FILTERS[filters](number),
                "deliver_subject": f"to.{number}",
            }
            world.consumer(f"p{number}", **config)
        else:
            got = world.pull({"batch": 9}, f"c{number}")
    world.publish("S.none.a")
    cost = calls(lambda: world.publish(f"S.{size - 1}.a"))
    assert len(got) == 1
    return cost


@pytest.mark.parametrize("filters", FILTERS)
@pytest.mark.parametrize("kind", ["pull", "push"])
def test_delivery_to_one_consumer(kind: str, filters: str, monkeypatch: pytest.MonkeyPatch) -> None:
    # the log adds an entry every 4 kB, which may fall into either measurement
    monkeypatch.setattr("pubsub.jetstream.store.files.log.StreamLog.mark", lambda *_, **__: None)
    assert _delivery(14, kind, filters) == _delivery(10, kind, filters)


def test_delivery_grows_without_the_index(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(selection, "FEW", 1000)
    assert _delivery(14, "pull", "wildcard") > _delivery(10, "pull", "wildcard")


def _acknowledge(world: World) -> None:
    world.send(world.pull(name="c3")[0].reply)


def _request(api: str, body: Any = None) -> Callable[[World], object]:
    return lambda world: world.request(api, body)["success"]


#: the configuration of a stream, what is done, and the number of messages for ``c3`` after it
CHANGES: dict[str, tuple[dict[str, Any], Callable[[World], object], int]] = {
    "replaced": ({"max_msgs_per_subject": 1}, lambda world: world.publish("S.3.a"), 1),
    "limit": ({"max_msgs": 1}, lambda world: world.publish("S.4.a"), 0),
    "expired": ({"max_age": 5 * SECOND}, lambda world: world.advance(6), 0),
    "deleted": ({}, _request("STREAM.MSG.DELETE.S", {"seq": 2}), 0),
    "purged": ({}, _request("STREAM.PURGE.S", {"filter": "S.3.a"}), 0),
    "job": ({"retention": "workqueue"}, _acknowledge, 0),
    "interest": ({"retention": "interest"}, _acknowledge, 0),
    "created": ({}, lambda world: world.consumer("new", filter_subject="S.new"), 1),
    "worker": ({"retention": "workqueue"}, lambda world: world.consumer(filter_subject="S.w"), 1),
    "dropped": ({"retention": "interest"}, _request("CONSUMER.DELETE.S.c4"), 1),
    "names": ({}, lambda world: world.request("CONSUMER.NAMES.S"), 1),
}


@pytest.mark.parametrize("change", CHANGES)
def test_change_that_concerns_one_consumer(change: str) -> None:
    config, act, left = CHANGES[change]

    def cost(size: int) -> int:
        world = crowd(size, **config)
        world.publish("S.3.a")
        count = calls(lambda: act(world))
        assert pending(world, "c3") == left
        return count

    # the first request of a kind fills caches
    cost(9)
    assert cost(9) >= cost(14)


@pytest.mark.parametrize("filters", [[], ["S.>"], ["S.a"]])
def test_consumers_without_clients_are_not_notified_of_each_message(filters: list[str]) -> None:
    def cost(size: int) -> int:
        world = World()
        world.stream()
        for number in range(size):
            world.consumer(f"c{number}", filter_subjects=filters)
        world.publish("S.a")
        count = calls(lambda: world.publish("S.a"))
        assert pending(world, "c1") == 2
        got = world.pull({"batch": 9}, "c2")
        world.publish("S.a")
        assert numbers(got) == [1, 2, 3]
        return count

    assert cost(10) == cost(14)


def test_other_subjects_are_not_looked_up_if_all_filters_are_literal(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    world = crowd(10, "literal")
    asked: list[bytes] = []
    matching = selection.Selection.matching

    def record(self: selection.Selection, subject: bytes) -> object:
        asked.append(subject)
        return matching(self, subject)

    monkeypatch.setattr(selection.Selection, "matching", record)
    for subject in ("S.3.b", "S.3.a"):
        world.publish(subject)
    assert (asked, pending(world, "c3")) == ([b"S.3.a"], 1)
    world.consumer(filter_subject="S.*.b")
    world.publish("S.3.b")
    assert (asked[-1], pending(world, "c")) == (b"S.3.b", 2)


def test_patterns_keep_few_sequences(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(arrivals, "_KEPT", 4)
    world = crowd(10)
    for _ in range(50):
        world.publish("S.3.a")
    filters = world.jetstream.accounts["A"].streams["S"].stream.context.filters
    assert 4 <= max(len(pattern.recent) for pattern in filters) <= 8
    assert numbers(world.pull({"batch": 99}, "c3")) == [*range(2, 52)]


def test_unacknowledged_message_of_an_earlier_filter_is_forgotten_when_it_is_removed() -> None:
    server = Full()
    world = server.world
    world.stream()
    for number in range(10):
        world.consumer(f"c{number}", filter_subject=f"S.{number}")
    for _ in range(3):
        world.publish("S.3")
    assert len(world.pull({"batch": 3}, "c3")) == 3
    world.consumer("c3", filter_subject="S.other")

    def delete(seq: int) -> int:
        world.request("STREAM.MSG.DELETE.S", {"seq": seq})
        count: int = world.request("CONSUMER.INFO.S.c3")["num_ack_pending"]
        return count

    assert delete(1) == 2
    world.close()
    world = server.start()
    world.advance()
    assert delete(2) == 1
    server.fill()
    assert delete(3) == 1
    server.clear()
    assert delete(3) == 0
    assert not world.jetstream.accounts["A"].streams["S"].stream.context.filters.everything.readers
    world.close()


# the same results with and without the index

CHOICES: list[list[str]] = [
    [],
    ["S.>"],
    ["S.*.1"],
    ["S.0.0"],
    ["S.1.1", "S.2.2"],
    ["S.1.*", "S.2.0"],
    ["S.1.*", "S.*.1"],
    ["S.3.2", "S.0.*", "S.2.1"],
]


def _subject(random: Random) -> str:
    return f"S.{random.randrange(4)}.{random.choice('000111222*')}"


def _configure(world: World, random: Random, name: str) -> object:
    config = {
        "durable_name": name,
        "ack_policy": "explicit",
        "ack_wait": 3600 * SECOND,
        "filter_subjects": random.choice(CHOICES[name == "c1" :]),
        "deliver_policy": "last_per_subject" if name == "c1" else "all",
    }
    answer = world.request(f"CONSUMER.CREATE.S.{name}", {"stream_name": "S", "config": config})
    return answer.get("num_pending"), answer.get("error")


def _act(server: Full, random: Random, waiting: list[Any]) -> object:
    """Do one random thing; return what the client sees."""
    world, name, choice = server.world, f"c{random.randrange(6)}", random.random()
    if choice < 0.3:
        sent = [world.begin(_subject(random)) for _ in range(random.choice([1, 1, 9]))]
        world.advance()
        return [answer.json for (answer,) in sent]
    if choice < 0.33:
        # deliveries in a failed commit may be repeated, depending on when removals were passed on
        world.advance(0.1)
        server.fill()
        answer = world.publish(_subject(random))
        server.clear()
        return answer
    if choice < 0.38:
        fields = random.choice([{"keep": 9}, {"filter": _subject(random)}])
        return world.request("STREAM.PURGE.S", fields)
    if choice < 0.44:
        last = world.request("STREAM.INFO.S")["state"]["last_seq"]
        return world.request("STREAM.MSG.DELETE.S", {"seq": max(last - random.randrange(9), 1)})
    if choice < 0.58:
        return _configure(world, random, name)
    if name not in world.request("CONSUMER.NAMES.S")["consumers"]:
        return None
    if choice < 0.62:
        return world.request(f"CONSUMER.DELETE.S.{name}")
    if choice < 0.64:
        return world.request(f"CONSUMER.RESET.S.{name}").get("num_pending")
    if choice < 0.76:
        left, info = pending(world, name), world.request(f"CONSUMER.INFO.S.{name}")
        assert left == info["num_pending"]
        return left, info["num_ack_pending"], info["ack_floor"]["stream_seq"]
    body = {"batch": random.randint(1, 4), "no_wait": random.random() < 0.5}
    waiting.append(world.send(f"$JS.API.CONSUMER.MSG.NEXT.S.{name}", json.dumps(body).encode()))
    for message in waiting[-1]:
        if message.reply and random.random() < 0.6:
            world.send(message.reply)
    return None


def _history(seed: int) -> list[object]:
    server, random = Full(), Random(seed)
    retention = ["limits", "interest", "limits", "workqueue"][seed % 4]
    server.world.stream(max_msgs=25, max_msgs_per_subject=3, retention=retention)
    seen = [_configure(server.world, random, f"c{number}") for number in range(4)]
    waiting: list[Any] = []
    for _ in range(100):
        seen += [_act(server, random, waiting), sum(map(len, waiting))]
    seen.append(server.world.request("STREAM.INFO.S")["state"]["messages"])
    # the seventh token is the time, the last one the number of remaining messages
    replies = ([each.reply.split(".") for each in got] for got in waiting)
    seen += [[(*reply[:7], reply[-1]) for reply in got] for got in replies]
    server.world.close()
    return seen


@pytest.mark.parametrize("seed", range(rounds(4, 200)))
def test_clients_see_the_same_as_without_the_index(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    expected, random = _history(seed), Random(seed)
    monkeypatch.setattr(selection, "FEW", random.choice([0, 0, 3]))
    monkeypatch.setattr(selection, "_FILTERS", random.choice([2, 9]))
    monkeypatch.setattr(arrivals, "_KEPT", random.choice([2, 128]))
    monkeypatch.setattr(arrivals, "_PART", random.choice([3, 512]))
    if random.random() < 0.5:
        monkeypatch.setattr(notices, "_SELECTING", 0)
        monkeypatch.setattr(notices, "_AT_ONCE", 0)
    assert _history(seed) == expected
