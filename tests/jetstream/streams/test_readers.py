"""Requests that read in steps see all of a change, or nothing of it."""

from __future__ import annotations

import json
from array import array
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import pytest

from pubsub.jetstream.store import queries
from tests.jetstream.world import Received, SlowClock, World, file_store
from tests.support.disk import TestDisk

_KEYS = 200
_GET = "$JS.API.DIRECT.GET.S"


def put(world: World, keys: Sequence[object], value: int) -> None:
    for key in keys:
        world.client().publish(f"S.{key}".encode(), b"%d" % value)


@pytest.fixture(autouse=True)
def _small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let 200 subjects take as many steps as hundreds of thousands do."""
    subject_parts = queries.subject_parts

    def small_parts(index: Any, selected: Any) -> Iterator[array[int]]:
        for numbers in subject_parts(index, selected):
            for at in range(0, len(numbers), 32):
                yield array("Q", filter(index.table.numbered, numbers[at : at + 32]))

    monkeypatch.setattr(queries, "subject_parts", small_parts)
    monkeypatch.setattr(queries, "last_at_once", lambda index, selected, briefly=False: None)


@pytest.fixture
def bucket(world: World) -> World:
    world.stream(max_msgs_per_subject=1, allow_direct=True, allow_rollup_hdrs=True)
    put(world, range(_KEYS), 0)
    world.advance()
    return world


def during(
    world: World, subject: str, body: Any, change: Callable[[int], object]
) -> list[Received]:
    """Send a request, and change the stream between all its steps."""
    assert isinstance(world.clock, SlowClock)
    world.clock.passes = 0.01
    answers = world.begin(subject, json.dumps(body).encode())
    sink = world.jetstream.accounts["A"].streams["S"]._sink
    for turn in range(1, 40):
        world.turn()
        world.clock.passes = 0.0
        change(turn)
        world.router.flush()
        sink.process_all()
        world.clock.passes = 0.01
    world.clock.passes = 0.0
    world.advance()
    return answers


def header(message: Received, name: str) -> str:
    return next(line for line in message.headers if line.startswith(name)).split(": ")[1]


@pytest.mark.parametrize("patterns", [["S.*"], [f"S.{key}" for key in range(_KEYS)]])
def test_the_last_values_of_keys_are_those_of_one_moment(
    bucket: World, patterns: list[str]
) -> None:
    request = {"multi_last": patterns}
    *values, end = during(bucket, _GET, request, lambda turn: put(bucket, range(_KEYS), turn))
    assert len({header(each, "Nats-Subject") for each in values}) == len(values) == _KEYS
    assert len({each.payload for each in values}) == 1
    assert header(end, "Nats-UpTo-Sequence") == header(values[-1], "Nats-Sequence")


def test_a_batch_misses_no_key_that_is_overwritten_meanwhile(bucket: World) -> None:
    def overwrite(turn: int) -> None:
        put(bucket, [0, _KEYS - turn], turn)

    *values, end = during(bucket, _GET, {"seq": 1, "batch": 1000}, overwrite)
    assert len({header(each, "Nats-Subject") for each in values}) == _KEYS
    assert min(int(header(each, "Nats-Num-Pending")) for each in [*values, end]) >= 0


@pytest.mark.parametrize("subject", [_GET, "$JS.API.STREAM.MSG.GET.S"])
def test_the_last_message_of_many_subjects_is_found_while_it_is_replaced(
    bucket: World, subject: str
) -> None:
    turns = []

    def overwrite(turn: int) -> None:
        turns.append(turn)
        put(bucket, [0], turn)

    (answer,) = during(bucket, subject, {"last_by_subj": "S.*"}, overwrite)
    direct = subject == _GET
    seq = int(header(answer, "Nats-Sequence")) if direct else answer.json["message"]["seq"]
    assert _KEYS < seq < _KEYS + turns[-1]


def test_the_subjects_of_a_stream_add_up_to_its_state(world: World) -> None:
    world.stream()
    put(world, range(_KEYS), 0)
    world.advance()

    def add(turn: int) -> None:
        put(world, [0, _KEYS - 1, f"new{turn}"], turn)

    (answer,) = during(world, "$JS.API.STREAM.INFO.S", {"subjects_filter": ">"}, add)
    state = answer.json["state"]
    assert state["messages"] > _KEYS
    assert sum(state["subjects"].values()) == state["messages"]
    assert len(state["subjects"]) == state["num_subjects"] == answer.json["total"]


@pytest.mark.parametrize("how", ["rollup", "purge"])
def test_a_get_waits_for_a_removal_in_steps(bucket: World, how: str) -> None:
    put(bucket, ["other.key"], 0)
    bucket.advance()
    assert isinstance(bucket.clock, SlowClock)
    bucket.clock.passes = 0.01
    if how == "rollup":
        bucket.begin("S.*", b"", ["Nats-Rollup: sub"])
    else:
        bucket.begin("$JS.API.STREAM.PURGE.S", b'{"filter": "S.*"}')
    for _ in range(3):
        bucket.turn()
    assert bucket.jetstream.accounts["A"].streams["S"].stream.store.messages > 2
    if how == "rollup":
        answers = bucket.begin(f"{_GET}.S.{_KEYS - 1}")
    else:
        answers = bucket.begin(_GET, b'{"seq": 1, "batch": 1000, "next_by_subj": "S.*"}')
    bucket.router.flush()
    bucket.clock.passes = 0.0
    bucket.advance()
    assert [each.headers[0] for each in answers] == ["NATS/1.0 404 Message Not Found"]


@pytest.mark.parametrize("written", ["S.a", "S.b"])
@pytest.mark.parametrize(("end", "body"), [(".S.a", b""), ("", b'{"last_by_subj": "S.a"}')])
def test_a_get_has_the_stored_value_if_a_commit_fails(written: str, end: str, body: bytes) -> None:
    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    world.stream(max_msgs_per_subject=1, allow_direct=True)
    world.publish("S.a", b"stored")
    disk.free = 0
    refused = world.begin(written, bytes(200_000))
    world.router.flush()
    answers = world.send(_GET + end, body)
    assert "error" in refused[0].json
    assert [each.payload for each in answers] == [b"stored"]


def test_a_subject_with_wildcards_in_a_get_is_a_pattern(bucket: World) -> None:
    bucket.publish("S.*", b"first")
    bucket.publish("S.1", b"second")
    assert [each.payload for each in bucket.send(f"{_GET}.S.*")] == [b"second"]
