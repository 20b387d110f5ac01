"""CR and LF enter no subject through the API, and those that are stored stay readable."""

from __future__ import annotations

import json
from typing import Any

import pytest

from pubsub.jetstream.backups.archive import END, MAGIC, ArchiveEntry, pack_entry
from pubsub.wire.s2 import frames
from tests.jetstream.backups.copies import back_up, restore
from tests.jetstream.world import World

CONFIG = {"name": "S", "subjects": ["S.>"], "allow_direct": True}
STORED = ["S.a", "S.a\rb", "\nS.long.subject", "S.z"]
SHOWN = ["S.a", "S.a%0Db", "%0AS.long.subject", "S.z"]


@pytest.fixture
def old(world: World, monkeypatch: pytest.MonkeyPatch) -> World:
    """A stream as an earlier release could fill it."""
    state = ArchiveEntry(b"state.json", payload=b'{"first_seq":1,"last_seq":4}')
    messages = [ArchiveEntry(each.encode(), 1, seq) for seq, each in enumerate(STORED, 1)]
    archive = frames(MAGIC + b"".join(map(pack_entry, [state, *messages, END])), first=True)
    with monkeypatch.context() as patch:
        patch.setattr("pubsub.jetstream.backups.filling._is_publishable", bool)
        restore(world, archive, CONFIG)
    assert subjects(world) == STORED
    return world


def subjects(world: World, stream: str = "S") -> list[str]:
    answers = (world.request(f"STREAM.MSG.GET.{stream}", {"seq": seq}) for seq in range(1, 5))
    return [each["message"]["subject"] for each in answers]


def test_consumers_and_direct_gets_escape_them(old: World) -> None:
    old.consumer()
    assert [each.subject for each in old.pull({"batch": 4})] == SHOWN
    *page, _ = old.send("$JS.API.DIRECT.GET.S", b'{"seq":1,"batch":4}')
    singles = [old.send("$JS.API.DIRECT.GET.S", b'{"seq":%d}' % seq)[0] for seq in range(1, 5)]
    for answers in page, singles:
        assert [each.headers[2] for each in answers] == [f"Nats-Subject: {each}" for each in SHOWN]


def test_mirrors_and_backups_have_all_messages(old: World) -> None:
    old.request("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S"}})
    old.advance(1)
    restore(other := World(), back_up(old)[0], CONFIG)
    assert subjects(old, "M") == subjects(other) == SHOWN


STREAMS: list[dict[str, Any]] = [
    {"subjects": ["@"]},
    *({key: {"src": "T", "dest": "@"}} for key in ("republish", "subject_transform")),
    *({key: {"src": "@", "dest": "x"}} for key in ("republish", "subject_transform")),
    {"mirror": {"name": "@"}},
    {"mirror": {"name": "S", "filter_subject": "@"}},
    {"sources": [{"name": "S", "subject_transforms": [{"src": "S.a", "dest": "@"}]}]},
    {"sources": [{"name": "S", "external": {"api": "@"}}]},
    {"sources": [{"name": "@", "external": {"api": "x"}}]},
    {"sources": [{"name": "S", "external": {"api": "x", "deliver": "@"}}]},
]
CONSUMERS: list[dict[str, Any]] = [
    {"deliver_subject": "@"},
    {"deliver_subject": "x", "deliver_group": "@"},
    {"filter_subjects": ["S.@"]},
    {"ack_policy": "explicit", "max_deliver": 1, "metadata": {"pubsub.dead_letter_subject": "@"}},
]


@pytest.mark.parametrize(
    ("api", "body"),
    [
        *(("STREAM.CREATE.T", {"name": "T", **each}) for each in STREAMS),
        *(("CONSUMER.CREATE.S", {"stream_name": "S", "config": each}) for each in CONSUMERS),
        ("STREAM.SNAPSHOT.S", {"deliver_subject": "@"}),
    ],
)
def test_request_with_one_is_refused(api: str, body: Any) -> None:
    world = World()
    world.stream()
    for text in r"a\rb", r"a\nb", "ab":
        answer = world.request(api, json.loads(json.dumps(body).replace("@", text)))
        assert ("error" in answer) == (text != "ab"), answer


def test_schedule_with_one_is_refused(world: World) -> None:
    world.stream(allow_msg_schedules=True)
    for text in "a\rb", "a\nb", "ab":
        headers = "Nats-Schedule: @every 1h", f"Nats-Schedule-Target: S.{text}"
        assert ("error" in world.publish("S.x", b"", *headers)) == (text != "ab")
