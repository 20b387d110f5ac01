"""Each field of a mirror and of a source has its effect, also at the edges of its values."""

from __future__ import annotations

from dataclasses import fields
from typing import Any

import pytest

from pubsub.jetstream.streams.config import External, SourceConsumer, StreamSource
from tests.jetstream.origins.worlds import add, messages, state, wait
from tests.jetstream.world import World

ALL = ["O.a", "O.b", "O.c"]
GIVEN = {"name": "c", "deliver_subject": "given"}
#: the fields, and the subjects of the copies; the origin stores a message in each of three seconds
EFFECTS: list[tuple[dict[str, Any], list[str]]] = [
    ({"name": "P"}, ["P.a"]),
    ({"opt_start_seq": 0}, ALL),
    ({"opt_start_seq": 1}, ALL),
    ({"opt_start_seq": 3}, ["O.c"]),
    ({"opt_start_seq": 2**63}, []),
    ({"opt_start_seq": 2**64 - 1}, []),
    ({"opt_start_time": "0001-01-01T00:00:01Z"}, ALL),
    ({"opt_start_time": "1969-12-31T23:59:59Z"}, ALL),
    ({"opt_start_time": "1970-01-01T00:00:00Z"}, ALL),
    ({"opt_start_time": "2026-01-02T03:04:06Z"}, ["O.b", "O.c"]),
    ({"opt_start_time": "9999-12-31T23:59:59Z"}, []),
    ({"opt_start_seq": 3, "opt_start_time": "1970-01-01T00:00:00Z"}, ["O.c"]),
    ({"filter_subject": "O.b"}, ["O.b"]),
    ({"filter_subject": ">"}, ALL),
    ({"subject_transforms": [{"src": "O.a", "dest": "x"}, {"src": "O.c"}]}, ["x", "O.c"]),
    ({"subject_transforms": [{"dest": "x.>"}]}, ["x.O.a", "x.O.b", "x.O.c"]),
    ({"consumer": GIVEN}, ["O.b"]),
]


def start(kind: str, source: dict[str, Any]) -> World:
    world = World()
    world.stream("O")
    world.stream("P")
    world.consumer(
        stream="O", ack_policy="flow_control", deliver_subject="given", filter_subject="O.b"
    )
    for subject in (*ALL, "P.a"):
        world.publish(subject)
        world.advance(1)
    source = {"name": "O", **source}
    add(world, **{kind: source if kind == "mirror" else [source]})
    wait(world, 15)
    return world


@pytest.mark.parametrize("kind", ["mirror", "sources"])
@pytest.mark.parametrize(("source", "subjects"), EFFECTS, ids=str)
def test_field_has_its_effect(kind: str, source: dict[str, Any], subjects: list[str]) -> None:
    world = start(kind, source)
    assert [each.subject for each in messages(world)] == subjects
    assert "error" not in state(world)
    shown = world.request("STREAM.INFO.M")["config"][kind]
    shown = shown if kind == "mirror" else shown[0]
    for name in source.keys() & {"opt_start_seq", "opt_start_time"}:
        assert shown.get(name, 0) == source[name]


@pytest.mark.parametrize("kind", ["mirror", "sources"])
def test_start_after_the_last_message_of_the_origin(kind: str) -> None:
    world = start(kind, {"opt_start_seq": 5})
    for subject in ("O.four", "O.five"):
        world.publish(subject)
    wait(world, 3)
    assert [each.subject for each in messages(world)] == ["O.five"]


def test_filter_is_in_the_subject_that_permissions_see_even_if_it_selects_all() -> None:
    world = World()
    requests = world.listen("far.CONSUMER.CREATE.O.*.>")
    add(world, sources=[{"name": "O", "external": {"api": "far"}, "filter_subject": ">"}])
    wait(world, 1)
    assert [each.subject[-2:] for each in requests] == [".>"]


def test_external_names_the_subjects_also_after_an_update() -> None:
    world = World()
    requests = world.listen("far.CONSUMER.CREATE.O")
    for prefix in ("one", "two"):
        sources = [{"name": "O", "external": {"api": "far", "deliver": prefix}}]
        verb = "UPDATE" if requests else "CREATE"
        assert "error" not in world.request(f"STREAM.{verb}.M", {"name": "M", "sources": sources})
        wait(world, 1)
        assert requests[-1].json["config"]["deliver_subject"].startswith(f"{prefix}.S.")


def test_other_subject_of_the_given_consumer_applies_after_an_update() -> None:
    world = start("sources", {"consumer": {**GIVEN, "deliver_subject": "wrong"}})
    assert "no message or heartbeat on wrong" in state(world)["error"]["description"]
    update = {"name": "M", "sources": [{"name": "O", "consumer": GIVEN}]}
    assert "error" not in world.request("STREAM.UPDATE.M", update)
    wait(world, 2)
    assert [each.subject for each in messages(world)] == ["O.b"]


def test_no_field_is_without_a_test() -> None:
    tested = {name for source, _ in EFFECTS for name in source} | {"external"}
    assert {each.name for each in fields(StreamSource)} == tested
    assert {each.name for each in fields(External)} == {"api", "deliver"}
    assert {each.name for each in fields(SourceConsumer)} == GIVEN.keys()
