"""The limits of the account and the server count what a message frees."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.jetstream.streams.limiting import limit
from tests.jetstream.world import World
from tests.support.thorough import rounds

_VALUE = b"v" * 100
_ACCOUNT, _SERVER = 10002, 10023


def state(world: World, name: str = "S") -> Any:
    return world.request(f"STREAM.INFO.{name}")["state"]


def fill(world: World, subjects: str = "abc", **config: Any) -> None:
    """Create a stream with three values, which take all the space of the account."""
    world.stream(**config)
    for subject in subjects:
        world.publish(f"S.{subject}", _VALUE)
    limit(world, state(world)["bytes"])


@pytest.mark.parametrize(
    ("of_server", "text"),
    [
        (
            False,
            (
                'JetStream file resource limits exceeded for account: "A"; purge its streams,'
                " or raise its storage limit"
            ),
        ),
        (
            True,
            (
                "JetStream file resource limits exceeded for server; purge streams, or raise"
                " max_file_store and reload"
            ),
        ),
    ],
)
def test_a_reached_limit_is_logged_once_and_warns_while_it_rejects(
    world: World, of_server: bool, text: str
) -> None:
    world.stream()
    limit(world, 200, of_server)
    assert world.publish("S.a", _VALUE)["seq"] == 1
    for _ in range(2):
        assert not world.jetstream.problems()
        with capturedLogs() as events:
            for _ in range(3):
                assert "error" in world.publish("S.a", _VALUE)
                world.advance(40)
                (problem,) = world.jetstream.problems()
                assert (problem.text, problem.condition.fails) == (text, ())
        assert [*map(formatEvent, events)] == [text]
        world.advance(30)


@pytest.mark.parametrize("of_server", [False, True])
def test_a_stream_with_all_the_space_discards_its_oldest_messages(
    world: World, of_server: bool
) -> None:
    world.stream(max_bytes=1000)
    limit(world, 1000, of_server)
    for seq in range(1, 60):
        assert world.publish("S.a", b"x" * (seq * 37 % 300)) == {"stream": "S", "seq": seq}
        assert state(world)["bytes"] <= 1000


@pytest.mark.parametrize(
    "config",
    [
        {"max_msgs": 3},
        {"max_msgs_per_subject": 1},
        {"max_msgs_per_subject": 1, "discard": "new"},
    ],
)
def test_a_message_takes_the_space_of_the_one_that_it_replaces(
    world: World, config: dict[str, Any]
) -> None:
    fill(world, **config)
    assert world.publish("S.a", _VALUE + b"x")["error"]["err_code"] == _ACCOUNT
    assert world.publish("S.a", _VALUE)["seq"] == 4
    assert state(world)["messages"] == 3


@pytest.mark.parametrize(
    ("subject", "kind", "left"), [("S.a", "sub", 2), ("S.*", "sub", 1), ("S.c", "all", 1)]
)
def test_a_rollup_takes_the_space_of_all_that_it_replaces(
    world: World, subject: str, kind: str, left: int
) -> None:
    fill(world, "aab", allow_rollup_hdrs=True)
    header = f"Nats-Rollup: {kind}"
    assert world.publish(subject, 5 * _VALUE, header)["error"]["err_code"] == _ACCOUNT
    assert world.publish(subject, _VALUE + b"x" * 50, header)["seq"] == 4
    assert state(world)["messages"] == left


def test_keys_can_be_deleted_above_a_lowered_limit(world: World) -> None:
    fill(world, max_msgs_per_subject=1, discard="new", allow_rollup_hdrs=True)
    limit(world, 10)
    assert world.publish("S.a", b"", "KV-Operation: DEL")["seq"] == 4
    assert world.publish("S.b", b"", "KV-Operation: PURGE", "Nats-Rollup: sub")["seq"] == 5
    assert world.publish("S.new")["error"]["err_code"] == _ACCOUNT


def test_a_counter_counts_in_a_full_account(world: World) -> None:
    world.stream(allow_msg_counter=True, max_msgs_per_subject=1)
    world.publish("S.a", b"", "Nats-Incr: 1")
    limit(world, state(world)["bytes"])
    assert world.publish("S.a", b"", "Nats-Incr: 1")["val"] == "2"


def test_a_batch_counts_as_a_whole(world: World) -> None:
    fill(world, max_msgs_per_subject=1, allow_atomic=True)

    def batch(name: str, second: bytes) -> Any:
        world.send("S.a", 2 * _VALUE, [f"Nats-Batch-Id: {name}", "Nats-Batch-Sequence: 1"])
        last = f"Nats-Batch-Id: {name}", "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: 1"
        return world.publish("S.b", second, *last)

    limit(world, state(world)["bytes"] + 150)
    assert batch("x", _VALUE)["error"]["err_code"] == _ACCOUNT
    assert batch("y", b"")["seq"] == 5


def test_a_fast_batch_replaces_messages_in_a_full_account(world: World) -> None:
    fill(world, max_msgs=3, allow_batched=True)
    answers = world.listen("in.>")
    world.client().publish(b"S.a", _VALUE, b"in.b.10.fail.1.2.$FI")
    world.advance()
    assert answers[-1].json["seq"] == 4


@pytest.mark.parametrize("field", ["mirror", "sources"])
def test_copies_replace_each_other_in_a_full_account(world: World, field: str) -> None:
    world.stream(storage="memory")
    origin = {"name": "S"} if field == "mirror" else [{"name": "S"}]
    world.request("STREAM.CREATE.C", {"name": "C", "max_msgs": 1, field: origin})
    world.publish("S.a", _VALUE)
    world.advance(1)
    limit(world, state(world, "C")["bytes"])
    world.publish("S.a", _VALUE)
    world.advance(1)
    assert state(world, "C")["first_seq"] == 2


def test_a_schedule_fires_in_a_full_account_since_that_removes_it(world: World) -> None:
    world.stream(allow_msg_schedules=True)
    headers = "Nats-Schedule: @at 2026-01-02T03:04:10Z", "Nats-Schedule-Target: S.due"
    world.publish("S.plan", _VALUE, *headers)
    limit(world, state(world)["bytes"])
    world.advance(6)
    assert world.request("STREAM.MSG.GET.S", {"seq": 2})["message"]["subject"] == "S.due"


def test_a_schedule_that_fires_once_waits_for_space(world: World) -> None:
    world.stream(allow_msg_schedules=True)
    world.publish("S.source", 5 * _VALUE)
    headers = "Nats-Schedule: @at 2026-01-02T03:04:10Z", "Nats-Schedule-Target: S.due"
    world.publish("S.plan", b"", *headers, "Nats-Schedule-Source: S.source")
    limit(world, state(world)["bytes"])
    world.advance(6)
    assert state(world)["last_seq"] == 2
    limit(world, -1)
    world.advance(10)
    assert state(world)["last_seq"] == 3


@pytest.mark.parametrize(("of_server", "number"), [(False, _ACCOUNT), (True, _SERVER)])
def test_the_messages_of_one_turn_do_not_pass_a_limit_together(
    world: World, of_server: bool, number: int
) -> None:
    world.stream()
    limit(world, 1000, of_server)
    answers = [world.begin("S.a", _VALUE) for _ in range(50)]
    world.advance()
    assert 800 < state(world)["bytes"] <= 1000
    assert answers[-1][0].json["error"]["err_code"] == number


def test_the_account_gets_the_space_back_that_a_deleted_consumer_needed(world: World) -> None:
    world.stream(retention="interest")
    world.consumer()
    world.publish("S.a", _VALUE)
    world.request("CONSUMER.DELETE.S.c")
    assert world.request("INFO")["storage"] == state(world)["bytes"] == 0


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(4, 12)))
def test_a_message_is_refused_exactly_if_the_stream_would_grow_above_the_limit(seed: int) -> None:
    """A stream without that limit shows the size that each message leads to."""
    random = Random(seed)
    config = {
        "max_msgs": random.choice([-1, 6]),
        "max_bytes": random.choice([-1, 900]),
        "max_msgs_per_subject": random.choice([-1, 1, 2]),
        "allow_rollup_hdrs": True,
    }
    limited, free = World(), World()
    limited.stream(**config)
    free.stream(**config)
    for _ in range(40):
        headers = random.choice([(), (), (), ("Nats-Rollup: sub",)])
        message = f"S.{random.randrange(5)}", b"x" * random.randrange(200), *headers
        before = state(free)["bytes"]
        free.publish(*message)
        after = state(free)["bytes"]
        if after > before:
            limit(limited, after - 1)
            assert "error" in limited.publish(*message)
        limit(limited, after)
        assert "error" not in limited.publish(*message)
