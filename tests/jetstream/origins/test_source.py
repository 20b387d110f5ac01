"""Streams with sources store the messages of other streams among their own."""

from __future__ import annotations

from pathlib import Path

import pytest

from pubsub.jetstream.streams.config import StreamConfig
from tests.jetstream.origins.worlds import Files, add, fill, messages, state, wait
from tests.jetstream.world import World


def test_messages_of_several_sources_get_new_sequences(world: World) -> None:
    world.stream("O")
    world.stream("P")
    fill(world, 2)
    add(world, subjects=["m"], sources=[{"name": "O"}, {"name": "P"}])
    world.advance(1)
    world.publish("m", b"own")
    world.advance(5)
    fill(world, 1, "P.a")
    found = messages(world)
    assert [(each.seq, each.subject, each.payload) for each in found] == [
        (1, "O.a", b"0"),
        (2, "O.a", b"1"),
        (3, "m", b"own"),
        (4, "P.a", b"0"),
    ]
    # the time is that of this stream
    assert found[0].time != messages(world, "O")[0].time
    identity = found[0].headers[0].split()[-1]
    assert found[0].headers == [f"Nats-Stream-Source: O 1 > > O.a {identity}"]
    assert len(identity) == 8
    assert found[2].headers == []
    sources = world.request("STREAM.INFO.M")["sources"]
    assert [(each["name"], each["seq"]) for each in sources] == [("O", 2), ("P", 1)]


def test_filters_and_transforms(world: World) -> None:
    world.stream("O")
    fill(world, 1, "O.a")
    fill(world, 1, "O.b")
    fill(world, 1, "O.c")
    transforms = [{"src": "O.b", "dest": "x.b"}, {"src": "O.c", "dest": ""}]
    sources = [
        {"name": "O", "filter_subject": "O.a"},
        {"name": "O", "subject_transforms": transforms},
    ]
    add(world, sources=sources)
    world.advance(1)
    found = sorted(messages(world), key=lambda each: each.subject)
    assert [each.subject for each in found] == ["O.a", "O.c", "x.b"]
    assert [" ".join(each.headers[0].split(" ")[:6]) for each in found] == [
        "Nats-Stream-Source: O 1 O.a > O.a",
        "Nats-Stream-Source: O 3 O.b\fO.c x.b\f> O.c",
        "Nats-Stream-Source: O 2 O.b\fO.c x.b\f> O.b",
    ]


def test_the_header_names_the_last_of_several_streams(world: World) -> None:
    world.stream("O")
    add(world, "P", sources=[{"name": "O"}])
    add(world, "M", sources=[{"name": "P"}])
    world.advance(1)
    world.publish("O.a", b"", "A: b")
    (message,) = messages(world)
    assert message.headers[0] == "A: b"
    assert message.headers[1].startswith("Nats-Stream-Source: P 1 > > O.a ")
    assert len(message.headers) == 2


def _shops(world: World, **config: object) -> None:
    for name in "OPQ":
        world.stream(name)
    sources = [{"name": name} for name in "OPQ"]
    add(world, subjects=["m"], sources=sources, duplicate_window=60_000_000_000, **config)
    world.advance(1)


@pytest.mark.parametrize("config", [{}, {"retention": "workqueue"}, {"max_msgs_per_subject": 5}])
@pytest.mark.parametrize("payloads", ["aaa", "aba", "abb", "abc"])
def test_a_duplicate_has_the_id_and_the_payload_of_a_message_from_before_a_restart(
    tmp_path: Path, payloads: str, config: dict[str, object]
) -> None:
    files = Files(tmp_path)
    _shops(world := files.start(), **config)
    for name, payload in zip("OPQ", payloads, strict=True):
        world.publish(f"{name}.a", payload.encode(), "Nats-Msg-Id: 1")
        world.close()
        wait(world := files.start(), 3)
    assert [each.payload.decode() for each in messages(world)] == sorted({*payloads})
    assert world.publish("m", b"a", "Nats-Msg-Id: 1") == {
        "stream": "M",
        "seq": 1,
        "duplicate": True,
    }
    world.close()


@pytest.mark.parametrize("scopes", [True, False])
def test_a_finished_job_does_not_return_from_another_origin(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, scopes: bool
) -> None:
    if not scopes:
        monkeypatch.setattr(StreamConfig, "scopes_copies", False)
    files = Files(tmp_path)
    _shops(world := files.start(), retention="workqueue")
    world.publish("O.a", b"job", "Nats-Msg-Id: 1")
    assert world.request("STREAM.MSG.DELETE.M", {"seq": 1})["success"]
    world.close()
    wait(world := files.start(), 3)
    world.publish("P.a", b"job", "Nats-Msg-Id: 1")
    world.publish("Q.a", b"other", "Nats-Msg-Id: 1")
    assert [each.payload for each in messages(world)] == [b"job"] * (not scopes) + [b"other"]
    world.close()


@pytest.mark.parametrize("order", ["OM", "MO"])
def test_a_copy_of_a_copy_is_a_duplicate_of_the_original(world: World, order: str) -> None:
    _shops(world, max_msgs_per_subject=5)
    world.publish("O.a", b"job", "Nats-Msg-Id: 1")
    config = add(world, "N", sources=[{"name": order[0]}], duplicate_window=60_000_000_000)
    wait(world, 2)
    # in the other order, these count as a cycle
    sources = [{"name": name} for name in "MO"]
    answer = world.request("STREAM.UPDATE.N", {**config["config"], "sources": sources})
    assert "error" not in answer, answer
    wait(world, 2)
    assert [each["seq"] for each in world.request("STREAM.INFO.N")["sources"]] == [1, 1]
    assert len(messages(world, "N")) == 1


def test_a_copy_that_has_no_room_for_its_digest_is_stored_without(world: World) -> None:
    _shops(world, retention="workqueue", max_msg_size=200)
    world.publish("O.a", b"x" * 100, "Nats-Msg-Id: 1")
    assert [len(each.headers) for each in messages(world)] == [2]


def test_duplicates_are_left_out(world: World) -> None:
    world.stream("O", duplicate_window=100_000_000)
    add(world, subjects=["m"], sources=[{"name": "O"}], duplicate_window=60_000_000_000)
    world.advance(1)
    world.publish("m", b"", "Nats-Msg-Id: 1")
    world.publish("O.a", b"", "Nats-Msg-Id: 1")
    world.publish("O.a", b"", "Nats-Msg-Id: 2")
    world.advance(1)
    world.publish("O.a", b"", "Nats-Msg-Id: 2")
    assert [each.headers[0] for each in messages(world)] == ["Nats-Msg-Id: 1", "Nats-Msg-Id: 2"]
    assert state(world)["seq"] == 3


@pytest.mark.parametrize("retention", ["limits", "workqueue"])
def test_a_source_continues_after_a_restart(tmp_path: Path, backend: None, retention: str) -> None:
    """A work queue has removed the messages that contain the position."""
    files = Files(tmp_path)
    world = files.start()
    world.stream("O")
    add(world, sources=[{"name": "O"}], retention=retention)
    fill(world, 3)
    world.advance(1)
    assert len(messages(world)) == 3
    world.consumer("c", "M")
    for message in world.pull({"batch": 3}, stream="M"):
        world.send(message.reply)
    world.close()

    world = files.start()
    world.advance()
    world.advance(1)
    world.publish("O.a", b"new")
    last = world.pull(stream="M")
    assert [each.payload for each in last] == [b"new"]
    assert world.request("STREAM.INFO.M")["state"]["last_seq"] == 4
    world.close()


def test_an_origin_that_was_created_again_begins_with_its_first_message(world: World) -> None:
    world.stream("O")
    add(world, sources=[{"name": "O"}])
    fill(world, 3)
    world.advance(1)
    world.request("STREAM.DELETE.O")
    world.advance(5)
    world.stream("O")
    fill(world, 2, "O.new")
    wait(world, 30)
    found = messages(world)
    assert [each.subject for each in found] == ["O.a"] * 3 + ["O.new"] * 2
    assert found[0].headers[0].split()[-1] != found[3].headers[0].split()[-1]


def test_a_full_stream_continues_with_the_message_that_it_refused(world: World) -> None:
    world.stream("O")
    fill(world, 5)
    add(world, subjects=["m"], sources=[{"name": "O"}], discard="new", max_msgs=3)
    world.advance(1)
    assert len(messages(world)) == 3
    world.request("STREAM.PURGE.M")
    world.advance(10)
    assert [each.payload for each in messages(world)] == [b"3", b"4"]


def test_a_new_source_begins_where_an_earlier_one_has_ended(world: World) -> None:
    world.stream("O")
    fill(world, 2)
    add(world, subjects=["m"], sources=[{"name": "O"}])
    world.advance(1)
    world.request("STREAM.UPDATE.M", {"name": "M", "subjects": ["m"]})
    fill(world, 2)
    assert len(messages(world)) == 2
    assert "sources" not in world.request("STREAM.INFO.M")
    update = {"name": "M", "subjects": ["m"], "sources": [{"name": "O"}]}
    world.request("STREAM.UPDATE.M", update)
    world.advance(5)
    assert [each.payload for each in messages(world)] == [b"0", b"1", b"0", b"1"]


def test_a_source_that_is_added_copies_its_backlog_once(world: World) -> None:
    """The stream has removed messages: first its own, and then the copies."""
    world.stream("O")
    add(world, subjects=["m"])
    for _ in range(2):
        fill(world, 2)
        world.advance(1)
        world.publish("m")
        world.request("STREAM.PURGE.M")
        for sources in [{"name": "O"}], []:
            world.request("STREAM.UPDATE.M", {"name": "M", "subjects": ["m"], "sources": sources})
            world.advance(1)
        assert [each.payload for each in messages(world)] == [b"0", b"1"]


@pytest.mark.parametrize("interval", ["", "5", "10ms", "11m"])
def test_an_invalid_heartbeat_is_rejected(world: World, interval: str) -> None:
    config = {"sources": [{"name": "O"}], "metadata": {"pubsub.idle_heartbeat": interval}}
    answer = world.request("STREAM.CREATE.M", {"name": "M", **config})
    assert "from 1s to 10m" in answer["error"]["description"]


def test_counters_are_added_up(world: World) -> None:
    """The headers and totals are those of nats-server 2.15.3."""
    world.stream("O", allow_msg_counter=True)
    world.stream("P", allow_msg_counter=True)
    transforms = [{"src": "*.a", "dest": "m"}]
    sources = [{"name": name, "subject_transforms": transforms} for name in "OP"]
    add(world, subjects=["m"], sources=sources, allow_msg_counter=True)
    world.advance(1)
    for subject, added in (("O.a", 5), ("O.a", 7), ("P.a", -3), ("m", 100), ("O.a", 1)):
        world.publish(subject, b"", f"Nats-Incr: {added}")
    found = messages(world)
    assert [each.payload for each in found] == [
        b'{"val":"5"}', b'{"val":"12"}', b'{"val":"9"}', b'{"val":"109"}', b'{"val":"110"}',
    ]  # fmt: skip
    increment, source, totals = found[-1].headers
    assert increment == "Nats-Incr: 1"
    assert source.startswith("Nats-Stream-Source: O 3 ")
    assert totals == 'Nats-Counter-Sources: {"O":{"O.a":"13"},"P":{"P.a":"-3"}}'


def test_a_lost_counter_message_does_not_change_the_total(world: World) -> None:
    """Each message contains the whole total of its origin."""
    world.stream("O", allow_msg_counter=True)
    world.publish("O.a", b"", "Nats-Incr: 5")
    world.publish("O.a", b"", "Nats-Incr: 5")
    world.request("STREAM.MSG.DELETE.O", {"seq": 1})
    add(world, sources=[{"name": "O"}], allow_msg_counter=True)
    world.advance(1)
    (message,) = messages(world)
    assert message.payload == b'{"val":"10"}'
