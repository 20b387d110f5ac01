"""Mirrors have the messages of their origins, with the same sequences and times."""

from __future__ import annotations

from pathlib import Path

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.jetstream.origins.worlds import Files, add, fill, messages, state, wait
from tests.jetstream.world import World


def test_a_mirror_catches_up_and_follows(world: World) -> None:
    world.stream("O")
    fill(world, 3)
    world.advance(5)
    fill(world, 2, "O.b")
    world.request("STREAM.MSG.DELETE.O", {"seq": 2})
    add(world, mirror={"name": "O"})
    world.advance(1)
    assert messages(world) == messages(world, "O")
    assert [each.seq for each in messages(world)] == [1, 3, 4, 5]

    fill(world, 1, "O.c")
    assert messages(world) == messages(world, "O")
    assert world.request("STREAM.INFO.M")["state"] == {
        **world.request("STREAM.INFO.O")["state"],
        "consumer_count": 0,
    }


def test_sequences_that_the_origin_does_not_have_any_more_are_skipped(world: World) -> None:
    world.stream("O", first_seq=1000)
    fill(world, 3)
    world.request("STREAM.PURGE.O", {"seq": 1002})
    add(world, mirror={"name": "O"})
    world.advance(1)
    assert [each.seq for each in messages(world)] == [1002]
    assert world.request("STREAM.INFO.M")["state"]["first_seq"] == 1002


def test_holes_at_the_end_of_the_origin_are_known_with_the_next_message(world: World) -> None:
    world.stream("O")
    add(world, mirror={"name": "O"})
    fill(world, 2)
    world.request("STREAM.PURGE.O")
    world.advance(1)
    fill(world, 1)
    world.advance(1)
    assert messages(world)[-1] == messages(world, "O")[-1]


@pytest.mark.parametrize(
    ("fields", "seqs"),
    [
        ({"filter_subject": "O.b"}, [3, 4]),
        ({"opt_start_seq": 2}, [2, 3, 4]),
        ({"opt_start_time": "2026-01-02T03:04:09Z"}, [3, 4]),
        ({"subject_transforms": [{"src": "O.b", "dest": "x"}, {"src": "O.z", "dest": ""}]}, [3, 4]),
    ],
)
def test_a_mirror_can_have_a_part_of_the_messages(
    world: World, fields: dict[str, object], seqs: list[int]
) -> None:
    world.stream("O")
    fill(world, 2)
    world.advance(5)
    fill(world, 2, "O.b")
    add(world, mirror={"name": "O", **fields})
    world.advance(1)
    found = messages(world)
    assert [each.seq for each in found] == seqs
    if "subject_transforms" in fields:
        assert {each.subject for each in found} == {"x"}
    fill(world, 1, "O.b")
    assert len(messages(world)) == len(seqs) + 1


def test_conditions_that_the_origin_has_checked_are_removed(world: World) -> None:
    world.stream("O", allow_rollup_hdrs=True)
    add(world, mirror={"name": "O"})
    world.advance(1)
    world.publish("O.a", b"", "A: b", "Nats-Expected-Last-Sequence: 0", "Nats-Msg-Id: 1")
    world.publish("O.a", b"", "Nats-Rollup: sub")
    first, second = messages(world)
    assert first.headers == ["A: b", "Nats-Msg-Id: 1"]
    assert second.headers == ["Nats-Rollup: sub"]
    assert [each.seq for each in messages(world, "O")] == [2]


def test_roll_ups_replace_messages_if_the_mirror_allows_them(world: World) -> None:
    world.stream("O", allow_rollup_hdrs=True)
    add(world, mirror={"name": "O"}, allow_rollup_hdrs=True)
    world.advance(1)
    fill(world, 3)
    world.publish("O.a", b"last", "Nats-Rollup: sub")
    assert [each.payload for each in messages(world)] == [b"last"]


@pytest.mark.parametrize("origin", [{"mirror": {"name": "O"}}, {"sources": [{"name": "O"}]}])
@pytest.mark.parametrize("allowed", [False, True])
def test_a_copy_that_never_expires_is_kept_or_the_log_says_how_to_keep_it(
    world: World, origin: dict[str, object], allowed: bool
) -> None:
    world.stream("O", allow_msg_ttl=True)
    add(world, **origin, max_age=200 * 10**9, allow_msg_ttl=allowed)
    world.advance(1)
    with capturedLogs() as events:
        for _ in range(2):
            world.publish("O.a", b"", "Nats-TTL: never")
    assert sum("set allow_msg_ttl" in formatEvent(each) for each in events) == (not allowed)
    world.advance(201)
    assert len(messages(world)) == 2 * allowed


def test_a_full_mirror_continues_when_it_has_room(world: World) -> None:
    world.stream("O")
    fill(world, 5)
    add(world, mirror={"name": "O"}, discard="new", max_msgs=3)
    world.advance(1)
    assert len(messages(world)) == 3
    world.request("STREAM.MSG.DELETE.M", {"seq": 1})
    world.advance(10)
    assert [each.seq for each in messages(world)] == [2, 3, 4]


def test_a_mirror_continues_after_a_restart(tmp_path: Path, backend: None) -> None:
    files = Files(tmp_path)
    world = files.start()
    world.stream("O")
    add(world, mirror={"name": "O"})
    fill(world, 3)
    world.advance(1)
    fill(world, 3)
    before = messages(world)
    world.close()

    world = files.start()
    assert messages(world) == before
    world.advance(1)
    fill(world, 2)
    assert len(messages(world)) == 8
    assert messages(world) == messages(world, "O")
    assert state(world)["lag"] == 0
    world.close()


def test_a_promoted_mirror_is_a_normal_stream(world: World) -> None:
    world.stream("O")
    add(world, mirror={"name": "O"})
    world.advance(1)
    world.publish("O.a", b"", "Nats-Msg-Id: 1")
    answer = world.request("STREAM.UPDATE.M", {"name": "M", "subjects": ["m"]})
    assert "mirror" not in answer
    assert "mirror" not in answer["config"]
    fill(world, 1)
    assert world.publish("m", b"", "Nats-Msg-Id: 1") == {"stream": "M", "seq": 1, "duplicate": True}
    assert world.publish("m", b"") == {"stream": "M", "seq": 2}


def test_a_mirror_answers_direct_gets_for_its_origin(world: World) -> None:
    world.stream("O", allow_direct=True)
    fill(world, 30)
    add(world, mirror={"name": "O"}, metadata={"pubsub.reads": "local"})
    world.advance(1)
    world.request("STREAM.UPDATE.O", {"name": "O", "subjects": ["O.>"]})
    (answer,) = world.send("$JS.API.DIRECT.GET.O.O.a")
    assert (answer.headers[1], answer.payload) == ("Nats-Stream: M", b"29")
    (answer,) = world.send("$JS.API.DIRECT.GET.O", b'{"seq":2}')
    assert answer.payload == b"1"
    config = world.request("STREAM.INFO.M")["config"]
    world.request("STREAM.UPDATE.M", {**config, "mirror_direct": False, "metadata": {}})
    assert world.send("$JS.API.DIRECT.GET.O.O.a") == []


def test_a_mirror_changes_the_answers_of_its_origin_only_while_it_is_asked_to(world: World) -> None:
    world.stream("O", allow_direct=True)
    fill(world, 1)
    config = add(world, mirror={"name": "O"}, mirror_direct=True, allow_direct=True)["config"]
    world.advance(1)
    world.request("STREAM.PURGE.O")
    for metadata in {}, {"pubsub.reads": "local"}, {}:
        assert "error" not in world.request("STREAM.UPDATE.M", {**config, "metadata": metadata})
        wait(world, 2)
        found = {world.send("$JS.API.DIRECT.GET.O.O.a")[0].payload for _ in range(50)}
        assert found == ({b"", b"0"} if metadata else {b""})
        assert world.send("$JS.API.DIRECT.GET.M.O.a")[0].payload == b"0"


def test_a_sealed_mirror_does_not_change(world: World) -> None:
    world.stream("O")
    add(world, mirror={"name": "O"})
    world.advance(1)
    fill(world, 2)
    config = world.request("STREAM.INFO.M")["config"]
    world.request("STREAM.UPDATE.M", {**config, "sealed": True, "metadata": {}})
    fill(world, 2)
    assert len(messages(world)) == 2
