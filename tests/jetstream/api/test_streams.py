"""Requests to ``$JS.API.STREAM.…``."""

from __future__ import annotations

import pytest

from pubsub._release import NATS_VERSION
from pubsub.jetstream.limits import ServerLimits
from pubsub.values.jetstream import JetStreamLimits
from tests.jetstream.world import World


def test_a_stream_is_created_once(world: World) -> None:
    answer = world.stream("S", "a")
    assert answer["type"] == "io.nats.jetstream.api.v1.stream_create_response"
    assert answer["did_create"]
    assert answer["created"] == "2026-01-02T03:04:05Z"
    assert answer["config"]["metadata"] == {
        "_nats.req.level": "0",
        "_nats.ver": NATS_VERSION,
        "_nats.level": "5",
    }
    assert world.stream("S", "a")["config"] == answer["config"]
    assert world.refused("STREAM.CREATE.S", {"name": "S", "subjects": ["b"]}) == 10058
    assert world.refused("STREAM.CREATE.T", {"name": "T", "subjects": ["*"]}) == 10065


@pytest.mark.parametrize(
    ("request_", "body", "number"),
    [
        ("STREAM.CREATE.S", None, 10056),
        ("STREAM.CREATE.S", {"name": "T"}, 10056),
        ("STREAM.CREATE.S", {"name": "S", "zork": 1}, 10025),
        ("STREAM.CREATE.S", {"name": "S", "max_msgs": "1"}, 10025),
        ("STREAM.CREATE.S", {"name": "S", "retention": "x"}, 10025),
        ("STREAM.CREATE.S", {"name": "S", "num_replicas": 3}, 10074),
        ("STREAM.UPDATE.S", {"name": "S"}, 10059),
        ("STREAM.INFO.S", None, 10059),
        ("STREAM.DELETE.S", None, 10059),
        ("STREAM.DELETE.S", {"a": 1}, 10038),
        ("STREAM.PURGE.S", None, 10059),
        ("STREAM.PURGE.S", {"seq": 1, "keep": 1}, 10003),
        ("STREAM.MSG.GET.S", None, 10003),
        ("STREAM.MSG.GET.S", {"seq": 1, "last_by_subj": "a"}, 10003),
        ("STREAM.MSG.GET.S", {"seq": 1}, 10059),
        ("STREAM.LEADER.STEPDOWN.S", None, 10010),
    ],
)
def test_refusals(world: World, request_: str, body: object, number: int) -> None:
    assert world.refused(request_, body) == number


def test_unknown_fields_are_named(world: World) -> None:
    answer = world.request("STREAM.CREATE.S", {"name": "S", "zork": 1})
    assert answer["error"]["description"] == 'invalid JSON: json: unknown field "zork"'


def test_a_higher_api_level_is_refused(world: World) -> None:
    assert world.refused("STREAM.NAMES", None, "Nats-Required-Api-Level: 6") == 10185
    assert "error" not in world.request("STREAM.NAMES", None, "Nats-Required-Api-Level: 5")


def test_lists_have_pages_and_filters(world: World) -> None:
    assert world.request("STREAM.NAMES")["streams"] is None
    for name in ("B", "A"):
        world.stream(name)
    answer = world.request("STREAM.NAMES")
    assert (answer["streams"], answer["total"], answer["limit"]) == (["A", "B"], 2, 1024)
    assert world.request("STREAM.NAMES", {"offset": 1})["streams"] == ["B"]
    assert world.request("STREAM.NAMES", {"subject": "A.x"})["streams"] == ["A"]
    assert [s["config"]["name"] for s in world.request("STREAM.LIST")["streams"]] == ["A", "B"]


def test_deleted_stream_is_not_found(world: World) -> None:
    events = world.listen("$JS.EVENT.ADVISORY.STREAM.*.S")
    world.stream()
    assert world.request("STREAM.DELETE.S")["success"]
    assert world.send("S.a") == []
    assert world.refused("STREAM.INFO.S") == 10059
    assert [event.json["action"] for event in events] == ["create", "delete"]
    assert world.stream("T", "S.>")["did_create"]


def test_message_get_answers_with_json(world: World) -> None:
    world.stream()
    world.publish("S.a", b"1", "X: y")
    assert world.request("STREAM.MSG.GET.S", {"last_by_subj": "S.*"})["message"] == {
        "subject": "S.a",
        "seq": 1,
        "hdrs": "TkFUUy8xLjANClg6IHkNCg0K",
        "data": "MQ==",
        "time": "2026-01-02T03:04:05Z",
    }
    assert world.refused("STREAM.MSG.GET.S", {"seq": 5}) == 10037


def test_the_limits_of_an_account() -> None:
    world = World(limits=JetStreamLimits(max_streams=1, max_storage=1000))
    assert world.refused("STREAM.CREATE.S", {"name": "S", "max_bytes": 1001}) == 10047
    world.stream(max_bytes=600)
    assert world.refused("STREAM.CREATE.T", {"name": "T", "max_bytes": 10}) == 10027
    update = {"name": "S", "subjects": ["S.>"], "max_bytes": 1001}
    assert world.refused("STREAM.UPDATE.S", update) == 10047
    update["max_bytes"] = 1000
    assert "error" not in world.request("STREAM.UPDATE.S", update)


def test_a_full_account_refuses_messages() -> None:
    world = World(limits=JetStreamLimits(max_storage=100), server_limits=ServerLimits())
    world.stream()
    assert world.publish("S.a", bytes(50))["seq"] == 1
    assert world.publish("S.a", bytes(50))["error"]["err_code"] == 10002
    world.request("STREAM.PURGE.S")
    assert world.publish("S.a", bytes(50))["seq"] == 2
