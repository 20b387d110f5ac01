"""Each field of a stream, each field of a request about it, and each header has an effect.

A test names what it shows with :func:`shows`. The last tests fail if something has no such test.
The fields of mirrors and sources are tested with the origins.
"""

from __future__ import annotations

import base64
import dataclasses
import json
import re
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any, TypeVar

import pytest

from pubsub.jetstream.api import streams as api
from pubsub.jetstream.fields import JsonFields
from pubsub.jetstream.streams import config, direct
from tests.jetstream.world import Received, World, file_store
from tests.support.disk import TestDisk

_Test = TypeVar("_Test", bound=Callable[..., None])
_SECOND = 10**9
_LARGEST = 2**64 - 1
_EPOCH = "1970-01-01T00:00:00Z"
_SHOWN: set[str] = set()


def shows(owner: str, *names: str) -> Callable[[_Test], _Test]:
    """Mark the test for these fields of a class, or for the headers ``Nats-<name>``."""
    _SHOWN.update(f"{owner}.{name}" for name in names)
    return lambda test: test


def state(world: World, **request: Any) -> Any:
    return world.request("STREAM.INFO.S", request)["state"]


def error(answer: Any) -> int:
    return int(answer.get("error", {}).get("err_code", 0))


def stored(world: World) -> list[int]:
    found = state(world, deleted_details=True)
    seqs = range(found["first_seq"], found["last_seq"] + 1) if found["messages"] else ()
    return [seq for seq in seqs if seq not in found.get("deleted", ())]


def message(world: World, seq: int) -> tuple[str, str, bytes]:
    found = world.request("STREAM.MSG.GET.S", {"seq": seq})["message"]
    headers, payload = (base64.b64decode(found.get(key, "")) for key in ("hdrs", "data"))
    return found["subject"], headers.decode(), payload


def get(world: World, **request: Any) -> list[Received]:
    return world.send("$JS.API.DIRECT.GET.S", json.dumps(request).encode())


def contents(disk: TestDisk) -> bytes:
    return b"".join(disk.copy_of(path) for path in disk.tree if "/S." in path and disk.tree[path])


def fill(world: World, **fields: Any) -> None:
    """Create a stream with the messages 1 to 4, one each second from 03:04:05 on."""
    world.stream(**fields)
    for seq, subject in enumerate("abab", 1):
        world.publish(f"S.{subject}", b"%d" % seq + bytes(99))
        world.advance(1)


# the configuration


@shows("StreamConfig", "max_msgs", "max_bytes", "max_age", "max_msgs_per_subject", "max_msg_size")
@shows("StreamConfig", "discard", "discard_new_per_subject", "retention", "first_seq")
@pytest.mark.parametrize(
    ("fields", "left"),
    [
        ({}, [1, 2, 3, 4]),
        ({"max_msgs": 3}, [2, 3, 4]),
        ({"max_bytes": 300}, [3, 4]),
        ({"max_age": 2 * _SECOND}, [4]),
        ({"max_msgs_per_subject": 1}, [3, 4]),
        ({"max_msg_size": 99}, []),
        ({"max_msgs": 3, "discard": "new"}, [1, 2, 3]),
        ({"max_msgs": 3, "discard": "New"}, [1, 2, 3]),
        ({"max_msgs_per_subject": 1, "discard": "new", "discard_new_per_subject": True}, [1, 2]),
        ({"retention": "interest"}, []),
        ({"first_seq": 7}, [7, 8, 9, 10]),
        (dict.fromkeys(["max_msgs", "max_bytes", "max_age"], 0), [1, 2, 3, 4]),
        (
            dict.fromkeys(["max_msgs", "max_msgs_per_subject", "duplicate_window"], 2**63 - 1),
            [1, 2, 3, 4],
        ),
    ],
)
def test_the_limits_select_the_messages_that_stay(
    world: World, fields: dict[str, Any], left: list[int]
) -> None:
    fill(world, **fields)
    assert stored(world) == left


@shows("StreamConfig", "name", "subjects")
@shows("_ListRequest", "subject", "offset")
def test_streams_are_found_by_their_names_and_subjects(world: World) -> None:
    world.stream("S", "a.*")
    world.stream("T", "b.*")
    assert world.publish("b.1")["stream"] == "T"
    for request in ({"subject": "b.1"}, {"offset": 1}):
        assert world.request("STREAM.NAMES", request)["streams"] == ["T"]
        listed = world.request("STREAM.LIST", request)["streams"]
        assert [each["config"]["name"] for each in listed] == ["T"]


@shows("StreamConfig", "description", "metadata", "placement")
@shows("Placement", "cluster", "tags")
def test_labels_are_stored_and_distinguish_configurations(world: World) -> None:
    labels = {"description": "d", "placement": {"cluster": "c", "tags": ["t"]}}
    world.stream(metadata={"a": "b"}, **labels)
    shown = world.request("STREAM.INFO.S")["config"]
    assert ({name: shown[name] for name in labels}, shown["metadata"]["a"]) == (labels, "b")
    for name in (*labels, "metadata"):
        assert world.refused("STREAM.CREATE.S", {**shown, name: None}) == 10058


@shows("StreamConfig", "num_replicas", "mirror_direct")
@shows("Placement", "preferred")
@shows("_StreamRequest", "pedantic")
@pytest.mark.parametrize(
    ("fields", "number"),
    [
        ({"max_msgs": -2}, 0),
        ({"max_msgs": -2, "pedantic": True}, 10157),
        ({"num_replicas": 3}, 10074),
        ({"placement": {"preferred": "a"}}, 10052),
        ({"mirror_direct": True}, 10052),
        ({"retention": "Limits"}, 10025),
        ({"first_seq": _LARGEST}, 10052),
    ],
)
def test_what_cannot_be_done_is_refused(world: World, fields: dict[str, Any], number: int) -> None:
    assert error(world.request("STREAM.CREATE.S", {"name": "S", **fields})) == number


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"persist_mode": "", "placement": {}, "republish": {"dest": "again.>"}},
        {"subject_delete_marker_ttl": _SECOND, "allow_msg_schedules": True, "deny_purge": True},
        {"allow_atomic": True, "allow_batched": True, "max_age": _SECOND},
    ],
)
def test_a_client_can_send_back_the_configuration_that_it_has_got(
    world: World, fields: dict[str, Any]
) -> None:
    shown = world.stream(**fields)["config"]
    for action in ("CREATE", "UPDATE"):
        assert world.request(f"STREAM.{action}.S", {**shown, "pedantic": True})["config"] == shown


def test_the_answer_to_a_creation_has_no_domain() -> None:
    world = World(domain="hub")
    assert "domain" not in world.stream()
    assert world.request("STREAM.INFO.S")["domain"] == "hub"


@shows("StreamConfig", "storage", "persist_mode")
@pytest.mark.parametrize(
    ("fields", "on_disk"),
    [({}, True), ({"persist_mode": "async"}, False), ({"storage": "memory"}, False)],
)
def test_an_acknowledged_message_is_on_disk_unless_the_stream_is_async_or_in_memory(
    fields: dict[str, Any], on_disk: bool
) -> None:
    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    world.stream(**fields)
    world.publish("S.a", bytes(50_000))
    disk.crash(Random(1))
    answer = World(files=lambda clock: file_store(clock, disk)).request("STREAM.INFO.S")
    assert answer.get("state", {}).get("messages", 0) == on_disk


@shows("StreamConfig", "compression")
def test_compression_saves_space_on_disk() -> None:
    def used(compression: str) -> int:
        disk = TestDisk()
        world = World(files=lambda clock: file_store(clock, disk))
        world.stream(compression=compression)
        for _ in range(6):
            world.publish("S.a", bytes(300_000))
            world.advance(1)
        return len(contents(disk))

    assert used("s2") < used("none") - 250_000


@shows("StreamConfig", "max_consumers", "consumer_limits")
@shows("ConsumerLimits", "inactive_threshold", "max_ack_pending")
def test_a_stream_limits_its_consumers(world: World) -> None:
    limits = {"inactive_threshold": 9 * _SECOND, "max_ack_pending": 7}
    world.stream(max_consumers=1, consumer_limits=limits)
    shown = world.consumer()["config"]
    assert {name: shown[name] for name in limits} == limits
    assert world.refused("CONSUMER.CREATE.S", {"stream_name": "S", "config": {}}) == 10026


@shows("StreamConfig", "no_ack")
def test_a_stream_can_store_without_answers(world: World) -> None:
    world.stream(no_ack=True)
    assert (world.send("S.a"), stored(world)) == ([], [1])


@shows("StreamConfig", "subject_transform", "republish")
@shows("SubjectTransformConfig", "src", "dest")
@shows("Republish", "src", "dest", "headers_only")
@shows("Nats", "Stream", "Subject", "Sequence", "Last-Sequence", "Time-Stamp", "Msg-Size")
def test_messages_get_other_subjects_and_are_published_again(world: World) -> None:
    again = world.listen("again.>")
    transform = {"src": "S.a", "dest": "S.c"}
    republish = {"src": "S.c", "dest": "again.c", "headers_only": True}
    fill(world, subject_transform=transform, republish=republish)
    assert state(world, subjects_filter=">")["subjects"] == {"S.b": 2, "S.c": 2}
    assert [(each.subject, each.payload) for each in again] == [("again.c", b"")] * 2
    assert again[1].headers[1:] == [
        "Nats-Stream: S",
        "Nats-Subject: S.c",
        "Nats-Sequence: 3",
        "Nats-Time-Stamp: 2026-01-02T03:04:07Z",
        "Nats-Last-Sequence: 1",
        "Nats-Msg-Size: 100",
    ]


@shows("StreamConfig", "mirror", "sources")
@pytest.mark.parametrize("fields", [{"mirror": {"name": "S"}}, {"sources": [{"name": "S"}]}])
def test_a_stream_copies_another_one(world: World, fields: dict[str, Any]) -> None:
    fill(world)
    world.request("STREAM.CREATE.C", {"name": "C", **fields})
    world.advance(1)
    assert world.request("STREAM.INFO.C")["state"]["messages"] == 4


@shows("StreamConfig", "sealed", "deny_delete", "deny_purge")
@pytest.mark.parametrize(
    ("name", "numbers"),
    [("sealed", [10109] * 3), ("deny_delete", [0, 10057, 0]), ("deny_purge", [0, 0, 10110])],
)
def test_a_stream_can_forbid_changes(world: World, name: str, numbers: list[int]) -> None:
    world.request("STREAM.UPDATE.S", {**world.stream()["config"], name: True})
    answers = [
        world.publish("S.a"),
        world.request("STREAM.MSG.DELETE.S", {"seq": 1}),
        world.request("STREAM.PURGE.S"),
    ]
    assert [*map(error, answers)] == numbers


# headers


@shows("StreamConfig", "duplicate_window")
@shows("Nats", "Msg-Id")
def test_an_id_counts_within_the_window(world: World) -> None:
    world.stream(duplicate_window=2 * _SECOND)
    for seq in (1, 1, 2):
        assert world.publish("S.a", b"", "Nats-Msg-Id: x")["seq"] == seq
        world.advance(1)


@shows("Nats", "Expected-Stream", "Expected-Last-Sequence", "Expected-Last-Msg-Id")
@shows("Nats", "Expected-Last-Subject-Sequence", "Expected-Last-Subject-Sequence-Subject")
@pytest.mark.parametrize("batch", [(), ("Nats-Batch-Id: b", "Nats-Batch-Sequence: 1")])
@pytest.mark.parametrize(
    ("name", "right", "wrong", "more"),
    [
        ("Stream", "S", "T", ()),
        ("Last-Sequence", 2, 0, ()),
        ("Last-Sequence", 2, _LARGEST, ()),
        ("Last-Sequence", 2, _LARGEST + 3, ()),
        ("Last-Msg-Id", "b", "a", ()),
        ("Last-Subject-Sequence", 1, 2, ()),
        (
            "Last-Subject-Sequence-Subject",
            "S.b",
            "S.a",
            ("Nats-Expected-Last-Subject-Sequence: 2",),
        ),
    ],
)
def test_a_condition_refuses_a_message(
    world: World, name: str, right: object, wrong: object, more: list[str], batch: list[str]
) -> None:
    world.stream(allow_atomic=True)
    for subject in "ab":
        world.publish(f"S.{subject}", b"", f"Nats-Msg-Id: {subject}")
    more = [*more, *batch, "Nats-Batch-Commit: 1"] if batch else more
    assert error(world.publish("S.a", b"", f"Nats-Expected-{name}: {wrong}", *more))
    unsupported = 10177 if batch and name == "Last-Msg-Id" else 0
    assert error(world.publish("S.a", b"", f"Nats-Expected-{name}: {right}", *more)) == unsupported


_AT = "Nats-Schedule: @at 2026-01-02T03:04:10Z"
_TARGET = "Nats-Schedule-Target: S.due"
_ATOMIC = "Nats-Batch-Id: b", "Nats-Batch-Sequence: 1", "Nats-Batch-Commit: 1"


@shows("StreamConfig", "allow_rollup_hdrs", "allow_msg_ttl", "allow_msg_counter", "allow_atomic")
@shows("StreamConfig", "allow_msg_schedules")
@pytest.mark.parametrize(
    ("name", "headers"),
    [
        ("allow_rollup_hdrs", ["Nats-Rollup: SUB"]),
        ("allow_msg_ttl", ["Nats-TTL: NEVER"]),
        ("allow_msg_counter", ["Nats-Incr: 0"]),
        ("allow_atomic", _ATOMIC),
        ("allow_msg_schedules", [f"Nats-Schedule: @at {_EPOCH}", _TARGET]),
    ],
)
def test_some_headers_have_to_be_allowed(world: World, name: str, headers: list[str]) -> None:
    world.stream("T")
    world.stream(**{name: True})
    assert error(world.publish("T.a", b"", *headers))
    assert world.publish("S.a", b"", *headers)["seq"] == 1


@shows("StreamConfig", "allow_batched")
@pytest.mark.parametrize(("allowed", "left"), [(False, []), (True, [1])])
def test_fast_batches_have_to_be_allowed(world: World, allowed: bool, left: list[int]) -> None:
    world.stream(allow_batched=allowed)
    world.client().publish(b"S.a", b"", b"in.b.10.fail.1.2.$FI")
    world.advance()
    assert stored(world) == left


@shows("Nats", "Rollup", "TTL")
@pytest.mark.parametrize(
    ("header", "left"),
    [("Rollup: sub", [2, 4, 5]), ("Rollup: all", [5]), ("TTL: 1", [1, 2, 3, 4])],
)
def test_a_header_removes_messages(world: World, header: str, left: list[int]) -> None:
    fill(world, allow_rollup_hdrs=True, allow_msg_ttl=True)
    world.publish("S.a", b"", f"Nats-{header}")
    world.advance(1)
    assert stored(world) == left


@shows("StreamConfig", "subject_delete_marker_ttl")
@shows("Nats", "Marker-Reason")
def test_an_expired_subject_leaves_a_marker_which_leaves_none(world: World) -> None:
    world.stream(max_age=5 * _SECOND, subject_delete_marker_ttl=2 * _SECOND)
    world.publish("S.a")
    world.advance(5)
    assert "Nats-Marker-Reason: MaxAge" in message(world, 2)[1]
    world.advance(2)
    assert stored(world) == []


@shows("Nats", "Incr", "Counter-Sources")
def test_counters_add_up_also_from_sources(world: World) -> None:
    world.stream("T", allow_msg_counter=True)
    world.stream(allow_msg_counter=True, sources=[{"name": "T"}])
    assert [world.publish("T.a", b"", f"Nats-Incr: {n}")["val"] for n in (5, -2)] == ["5", "3"]
    world.advance(1)
    _, headers, payload = message(world, 2)
    assert 'Nats-Counter-Sources: {"T":{"T.a":"3"}}' in headers
    assert payload == b'{"val":"3"}'


@shows("Nats", "Batch-Id", "Batch-Sequence", "Batch-Commit")
def test_a_batch_is_stored_when_it_is_complete(world: World) -> None:
    world.stream(allow_atomic=True)
    for name in "bc":
        world.send("S.a", b"", [f"Nats-Batch-Id: {name}", "Nats-Batch-Sequence: 1"])
    assert error(world.publish("S.a", b"", "Nats-Batch-Id: c", "Nats-Batch-Sequence: 3"))
    assert stored(world) == []
    world.publish("S.a", b"", "Nats-Batch-Id: b", "Nats-Batch-Sequence: 2", "Nats-Batch-Commit: 1")
    assert stored(world) == [1, 2]


@shows("Nats", "Required-Api-Level")
def test_a_higher_api_level_is_refused(world: World) -> None:
    fill(world, allow_atomic=True, allow_direct=True)
    level = "Nats-Required-Api-Level: 99"
    assert error(world.publish("S.a", b"", *_ATOMIC, level)) == 10185
    assert world.refused("STREAM.INFO.S", None, level) == 10185
    (answer,) = world.send("$JS.API.DIRECT.GET.S.S.a", b"", [level])
    assert answer.headers == ["NATS/1.0 412 Required Api Level"]


@shows("Nats", "Stream-Source", "Request-Info")
def test_clients_cannot_store_headers_of_the_server(world: World) -> None:
    world.stream()
    assert error(world.publish("S.a", b"", "Nats-Stream-Source: T 1"))
    world.publish("S.a", b"", "Nats-Request-Info: {}")
    assert message(world, 1) == ("S.a", "", b"")


@shows("Nats", "Schedule", "Schedule-Target", "Schedule-Source", "Schedule-TTL", "Schedule-Rollup")
def test_a_schedule_describes_its_message(world: World) -> None:
    world.stream(allow_msg_schedules=True, allow_msg_ttl=True)
    world.publish("S.source", b"copied")
    world.publish("S.due")
    more = "Nats-Schedule-Source: S.source", "Nats-Schedule-TTL: 3", "Nats-Schedule-Rollup: sub"
    world.publish("S.plan", b"", _AT, _TARGET, *more)
    world.advance(5)
    assert (stored(world), message(world, 4)[::2]) == ([1, 4], ("S.due", b"copied"))
    world.advance(3)
    assert stored(world) == [1]


@shows("Nats", "Schedule-Time-Zone", "Scheduler", "Schedule-Next")
def test_a_schedule_follows_its_time_zone_until_a_client_ends_it(world: World) -> None:
    world.stream(allow_msg_schedules=True)
    zone = "Nats-Schedule-Time-Zone: Europe/Berlin"
    world.publish("S.plan", b"", "Nats-Schedule: 10 4 4 * * *", _TARGET, zone)
    world.advance(5)
    assert "Nats-Schedule-Next: 2026-01-03T04:04:10+01:00" in message(world, 2)[1]
    world.publish("S.end", b"", "Nats-Scheduler: S.plan", "Nats-Schedule-Next: purge")
    assert stored(world) == [2, 3]


# requests


@shows("_InfoRequest", "deleted_details", "subjects_filter", "offset")
def test_the_info_has_the_requested_details(world: World) -> None:
    fill(world)
    world.request("STREAM.MSG.DELETE.S", {"seq": 2})
    assert not {"deleted", "subjects"} & {*state(world)}
    assert state(world, deleted_details=True)["deleted"] == [2]
    assert state(world, subjects_filter="*.a")["subjects"] == {"S.a": 2}
    assert state(world, subjects_filter=">", offset=1)["subjects"] == {"S.b": 1}
    after_end = world.request("STREAM.INFO.S", {"subjects_filter": ">", "offset": 2**63 - 1})
    assert (after_end["offset"], "subjects" in after_end["state"]) == (2**63 - 1, False)


@shows("_PurgeRequest", "seq", "filter", "keep")
@pytest.mark.parametrize(
    ("body", "left"),
    [
        ({"seq": 0, "keep": 0}, []),
        ({"seq": 3}, [3, 4]),
        ({"keep": 1}, [4]),
        ({"keep": _LARGEST}, [1, 2, 3, 4]),
        ({"filter": "S.a"}, [2, 4]),
        ({"filter": "S.a", "seq": 3}, [2, 3, 4]),
        ({"filter": "S.a", "seq": _LARGEST}, [2, 4]),
        ({"filter": "*.b", "keep": 1}, [1, 3, 4]),
        ({"filter": "S.a", "keep": _LARGEST}, [1, 2, 3, 4]),
    ],
)
def test_a_purge_selects_messages(world: World, body: dict[str, Any], left: list[int]) -> None:
    fill(world)
    assert world.request("STREAM.PURGE.S", body)["purged"] == 4 - len(left)
    assert stored(world) == left


@shows("_DeleteRequest", "seq", "no_erase")
@pytest.mark.parametrize("no_erase", [False, True])
def test_a_deleted_message_is_erased_unless_that_is_declined(no_erase: bool) -> None:
    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    fill(world)
    world.publish("S.a", b"a secret")
    for seq in (0, _LARGEST):
        assert world.refused("STREAM.MSG.DELETE.S", {"seq": seq}) == 10057
    world.request("STREAM.MSG.DELETE.S", {"seq": 5, "no_erase": no_erase})
    world.advance(1)
    assert stored(world) == [1, 2, 3, 4]
    assert (b"a secret" in contents(disk)) == no_erase


@shows("GetRequest", "seq", "last_by_subj", "next_by_subj", "start_time")
@pytest.mark.parametrize(
    ("body", "seq"),
    [
        ({"seq": 2}, 2),
        ({"seq": _LARGEST}, 0),
        ({"last_by_subj": "S.a"}, 3),
        ({"next_by_subj": "S.b", "seq": 0}, 2),
        ({"next_by_subj": "S.b", "seq": 3}, 4),
        ({"next_by_subj": "S.*", "seq": _LARGEST}, 0),
        ({"start_time": "2026-01-02T04:04:06.5+01:00"}, 3),
        ({"start_time": _EPOCH}, 1),
        ({"start_time": "1969-12-31T23:59:59Z"}, 1),
        ({"start_time": "0001-01-01T00:00:00Z"}, 1),
        ({"start_time": "9999-12-31T23:59:59-12:00"}, 0),
    ],
)
def test_a_get_selects_one_message(world: World, body: dict[str, Any], seq: int) -> None:
    fill(world, allow_direct=True)
    assert world.request("STREAM.MSG.GET.S", body).get("message", {}).get("seq", 0) == seq
    (answer,) = get(world, **body)
    assert (f"Nats-Sequence: {seq}" if seq else "NATS/1.0 404 Message Not Found") in answer.headers


@shows("GetRequest", "batch", "max_bytes", "multi_last", "up_to_seq", "up_to_time")
@shows("Nats", "Num-Pending", "UpTo-Sequence")
@pytest.mark.parametrize(
    ("body", "seqs", "end"),
    [
        ({"seq": 2, "batch": 2}, b"23", "Nats-Num-Pending: 1"),
        ({"seq": 1, "batch": 9, "max_bytes": 150}, b"12", "Nats-Num-Pending: 2"),
        ({"seq": 3, "batch": 2**63 - 1, "max_bytes": 2**63 - 1}, b"34", "Nats-Num-Pending: 0"),
        ({"seq": _LARGEST, "batch": 2}, b"", "NATS/1.0 404 Message Not Found"),
        ({"multi_last": ["S.*"]}, b"34", "Nats-UpTo-Sequence: 4"),
        ({"multi_last": ["S.*"], "seq": 4}, b"4", "Nats-UpTo-Sequence: 4"),
        ({"multi_last": ["S.a"], "seq": 4}, b"", "NATS/1.0 204 EOB"),
        ({"multi_last": ["S.*"], "up_to_seq": 3}, b"23", "Nats-UpTo-Sequence: 3"),
        ({"multi_last": ["S.a"], "up_to_seq": _LARGEST}, b"3", f"Nats-UpTo-Sequence: {_LARGEST}"),
        ({"multi_last": [">"], "up_to_time": "2026-01-02T03:04:07Z"}, b"12", "NATS/1.0 204 EOB"),
        ({"multi_last": [">"], "up_to_time": _EPOCH}, b"", "NATS/1.0 404 No Results"),
    ],
)
def test_a_direct_get_selects_several_messages(
    world: World, body: dict[str, Any], seqs: bytes, end: str
) -> None:
    fill(world, allow_direct=True)
    *messages, status = get(world, **body)
    assert b"".join(each.payload[:1] for each in messages) == seqs
    assert end in status.headers


@shows("GetRequest", "no_hdr")
def test_a_get_can_leave_the_headers_out(world: World) -> None:
    world.stream(allow_direct=True)
    world.publish("S.a", b"1", "A: b")
    request = {"seq": 1, "no_hdr": True}
    assert "hdrs" not in world.request("STREAM.MSG.GET.S", request)["message"]
    assert [(each.headers, each.payload) for each in get(world, **request)] == [([], b"1")]


@shows("StreamConfig", "allow_direct")
def test_direct_gets_have_to_be_allowed(world: World) -> None:
    fill(world)
    assert [each for each in get(world, seq=1) if each.payload] == []


@pytest.mark.parametrize("body", [{"batch": 1}, {"up_to_seq": 1}, {"up_to_time": _EPOCH}])
def test_a_get_with_a_subject_refuses_other_selections(world: World, body: dict[str, Any]) -> None:
    fill(world, allow_direct=True)
    (answer,) = world.send("$JS.API.DIRECT.GET.S.S.a", json.dumps(body).encode())
    assert answer.headers == ["NATS/1.0 408 Bad Request"]


# completeness


def test_each_field_has_a_test() -> None:
    of_origins = config.StreamSource, config.External, config.SourceConsumer
    modules = {module.__name__ for module in (config, api, direct)}
    kinds = [*JsonFields.__subclasses__(), *config.StreamConfig.__subclasses__()]
    accepted = {
        f"{kind.__name__}.{field.name}"
        for kind in kinds
        if kind.__module__ in modules and kind not in of_origins
        for field in dataclasses.fields(kind)
        if field.name in vars(kind)["__annotations__"]
    }
    assert accepted == {name for name in _SHOWN if not name.startswith("Nats.")}


def test_each_header_has_a_test() -> None:
    code = "".join(path.read_text() for path in Path(config.__file__).parent.glob("*.py"))
    known = re.findall(r'b"(?:\\r\\n)?Nats-([\w-]*\w)[":]', code)
    assert {f"Nats.{name}" for name in known} == {n for n in _SHOWN if n.startswith("Nats.")}
