"""A consumer with a limit for each key delivers in order per key, and in parallel across keys."""

from __future__ import annotations

import errno
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from pubsub.jetstream.backups import packing
from pubsub.jetstream.consumers import keys
from pubsub.jetstream.consumers.dead_letters import SUBJECT
from pubsub.jetstream.consumers.key_rule import LIMIT, TOKENS, keys_of, mark_of
from pubsub.jetstream.limits import ServerLimits
from tests.jetstream.backups.copies import back_up, restore
from tests.jetstream.consumers.hindered import Slow
from tests.jetstream.consumers.keyed import ONE, consumer_of, drain, fill
from tests.jetstream.consumers.servers import HOUR, SECOND, Restartable, fetch, sequences, standing
from tests.jetstream.world import World


def waiting(world: World) -> Any:
    return world.request("CONSUMER.INFO.S.c").get("waiting_keys")


@pytest.fixture
def stream(world: World) -> World:
    world.stream()
    return world


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Restartable]:
    started = Restartable("file-crash", tmp_path, retention="workqueue", allow_msg_ttl=True)
    yield started
    started.world.close()


@pytest.mark.parametrize(
    ("config", "reason"),
    [
        *(
            ({"metadata": {LIMIT: each}}, "whole number")
            for each in ("0", "-1", "", "1.5", "\u0661")
        ),
        ({"metadata": {TOKENS: "2"}}, f"requires {LIMIT}"),
        *(
            ({"metadata": {**ONE, TOKENS: each}}, "1 to 16")
            for each in ("", "0", "17", "2,2", "2,")
        ),
        *(({"ack_policy": each}, "ack policy explicit") for each in ("none", "all")),
        ({"deliver_policy": "last_per_subject", "filter_subject": "S.*"}, "last_per_subject"),
        ({"replay_policy": "original"}, "original"),
    ],
)
def test_refusal_names_the_reason(stream: World, config: dict[str, Any], reason: str) -> None:
    fields = {"durable_name": "c", "ack_policy": "explicit", "metadata": ONE, **config}
    error = stream.request("CONSUMER.CREATE.S.c", {"stream_name": "S", "config": fields})["error"]
    assert error["err_code"] == 10052
    assert reason in error["description"]


def test_keys_and_their_stored_form_do_not_change() -> None:
    subjects = [b"a.b.c.d", b"a.b.c", b"a.b", b"a", b""]
    assert keys_of(subjects, 0b110) == [b"b.c", b"b.c", b"b.", b".", b"."]
    assert keys_of(subjects, 0b1001) == [b"a.d", b"a.", b"a.", b"a.", b"."]
    assert mark_of(b"b.c", 0b110) == 0x4000DE826E22140A


def test_info_says_which_messages_wait(stream: World) -> None:
    fill(stream, "aaba")
    first, other = fetch(stream)
    stream.send(other.reply)
    assert standing(stream) == {
        "delivered": (2, 3),
        "ack_floor": (0, 0),
        "num_pending": 2,
        "num_ack_pending": 1,
        "num_redelivered": 0,
    }
    longest = [{"key": "S.a", "num_pending": 2, "num_ack_pending": 1, "next_seq": 2}]
    assert waiting(stream) == {"num_keys": 1, "num_pending": 2, "longest": longest}
    stream.send(first.reply)
    assert standing(stream)["ack_floor"] == (2, 1)
    assert drain(stream, fetch(stream)) == [4]
    assert (standing(stream)["ack_floor"], waiting(stream)["num_keys"]) == ((4, 4), 0)


def test_delay_holds_back_one_key(stream: World) -> None:
    fill(stream, "aabb")
    first, other = fetch(stream)
    stream.send(first.reply, b"-NAK 10s")
    assert drain(stream, [other]) == [4]
    stream.advance(10)
    assert (sequences(again := fetch(stream)), drain(stream, again)) == ([1], [2])


def test_key_goes_on_when_its_dead_letter_is_stored(stream: World) -> None:
    stream.stream("DEAD", "dead", max_msgs=1, discard="new")
    stream.publish("dead")
    fill(stream, "aa", {**ONE, SUBJECT: "dead"}, max_deliver=1, ack_wait=SECOND)
    assert sequences(fetch(stream)) == [1]
    stream.advance(2)
    assert not fetch(stream)
    stream.request("STREAM.PURGE.DEAD")
    stream.advance(30)
    assert sequences(fetch(stream)) == [2]


@pytest.mark.parametrize(
    "config",
    [
        {"deliver_subject": "to"},
        {"deliver_subject": "to", "headers_only": True, "rate_limit_bps": 10**9},
        {"priority_groups": ["g"], "priority_policy": "pinned_client"},
    ],
)
def test_push_consumers_and_priority_groups_keep_the_order(stream: World, config: Any) -> None:
    got = stream.listen("to")
    fill(stream, "aaba", **config)
    if "priority_groups" in config:
        got = stream.pull({"batch": 10, "group": "g"})
    stream.advance(0.01)
    for at, expected in ((0, [1, 3]), (2, [1, 3, 2])):
        assert sequences(got) == expected
        stream.send(got[at].reply)
        stream.advance(0.01)
    assert sequences(got) == [1, 3, 2, 4]


def test_released_key_waits_for_the_end_of_a_pause(stream: World) -> None:
    fill(stream, "aa")
    got = stream.pull({"batch": 2})
    stream.request("CONSUMER.PAUSE.S.c", {"pause_until": "2026-01-02T03:05:05Z"})
    stream.send(got[0].reply)
    assert sequences(got) == [1]
    stream.advance(61)
    assert sequences(got) == [1, 2]


def test_request_that_follows_an_acknowledgement_gets_the_next_message(stream: World) -> None:
    fill(stream, "aa")
    stream.client().publish(fetch(stream)[0].reply.encode(), b"")
    assert sequences(fetch(stream)) == [2]


def test_tokens_change_only_while_no_message_waits(stream: World) -> None:
    fill(stream, ["a.x", "a.x", "b.x", "c.x"])
    got = fetch(stream, 2)
    config = {"durable_name": "c", "ack_policy": "explicit", "metadata": {**ONE, TOKENS: "3"}}
    answer = stream.request("CONSUMER.CREATE.S.c", {"stream_name": "S", "config": config})
    assert "while messages wait" in answer["error"]["description"]
    stream.consumer(ack_wait=HOUR)
    late = fetch(stream, 1)
    assert sequences(late) == [2]
    stream.consumer(metadata=config["metadata"])
    for message in (*got, *late):
        assert not fetch(stream)
        stream.send(message.reply)
    assert sequences(fetch(stream)) == [4]


@pytest.mark.parametrize("metadata", [{}, {**ONE, TOKENS: "1"}])
def test_update_during_a_failing_purge_loses_no_waiting_message(
    metadata: dict[str, str], tmp_path: Path
) -> None:
    slow = Slow(tmp_path)
    world = slow.world
    world.stream()
    fill(world, "aaab")
    got = fetch(world)
    world.advance(1)
    slow.is_slow = True
    world.send("$JS.API.STREAM.PURGE.S", b'{"filter": "S.a"}')
    config = {"durable_name": "c", "ack_policy": "explicit", "metadata": metadata}
    update = json.dumps({"stream_name": "S", "config": config})
    world.send("$JS.API.CONSUMER.CREATE.S.c", update.encode())
    slow.recover(fails=True)
    world.advance(1)
    assert drain(world, got) == [2, 3]
    world.close()


def test_other_filters_select_the_waiting_messages(stream: World) -> None:
    fill(stream, ["a.x", "a.y", "a.x", "b.x", "a.y"], by_name := {**ONE, TOKENS: "2"})
    got = fetch(stream)
    stream.consumer(metadata=by_name, filter_subject="S.*.y")
    assert (standing(stream)["num_pending"], drain(stream, got)) == (2, [2, 5])


def test_long_line_takes_little_memory_and_delays_no_other_key(stream: World) -> None:
    fill(stream, ["a"] * 3000 + ["b"])
    first, other = fetch(stream)
    consumer = consumer_of(stream)
    (line,) = consumer.sender.keys._lines.values()
    assert (sequences([other]), line.count, len(line.seqs)) == ([3001], 2999, keys._KNOWN)
    assert len(consumer.store.progress().pending) == 3
    stream.publish("S.c")
    seqs = []
    for _ in range(3):
        stream.send(first.reply)
        seqs += sequences([first := fetch(stream, 1)[0]])
    assert seqs == [2, 3002, 3]


@pytest.mark.parametrize("is_shared", [True, False])
def test_one_search_serves_all_lines(
    stream: World, monkeypatch: pytest.MonkeyPatch, is_shared: bool
) -> None:
    read: list[int] = []
    keys_at, search = keys.KeyOrder._keys_at, keys.KeyOrder._search

    def count(order: keys.KeyOrder, seqs: Any) -> list[bytes]:
        read.extend(seqs)
        found = keys_at(order, seqs)
        return [key if key == only[0] else b"" for key in found] if only else found

    def alone(order: Any, line: Any) -> Any:
        only.append(line.key)
        for _ in search(order, line):
            pass
        only.clear()
        yield

    only: list[bytes] = []
    monkeypatch.setattr(keys, "_KNOWN", 4)
    monkeypatch.setattr(keys.KeyOrder, "_keys_at", count)
    if not is_shared:
        monkeypatch.setattr(keys.KeyOrder, "_search", alone)
    fill(stream, [*range(20)] * 10)
    assert sorted(drain(stream, fetch(stream))) == [*range(21, 201)]
    assert (len(read) < 8 * 200) == is_shared


def test_key_is_known_after_its_first_messages_have_expired_in_a_crash(server: Restartable) -> None:
    world = server.world
    for subject, ttl in (("a", "5s"), ("a", "5s"), ("a", "1h"), ("b", "1h"), ("a", "1h")):
        world.publish(f"S.{subject}", b"", f"Nats-TTL: {ttl}")
    fill(world, "")
    world.send(fetch(world)[1].reply)
    world = server.interrupt(10)
    world.advance(20)
    assert (sequences(got := fetch(world)), drain(world, got)) == ([3], [5])


@pytest.mark.parametrize(("deleted", "later"), [((), [4, 5, 6, 7, 8, 9]), ((4, 5), [6, 7, 8, 9])])
def test_keys_with_the_same_hash_lose_nothing(
    server: Restartable, monkeypatch: pytest.MonkeyPatch, deleted: Any, later: list[int]
) -> None:
    monkeypatch.setattr(keys, "mark_of", lambda key, tokens: mark_of(b"", tokens))
    fill(server.world, "abcabcabcd")
    *first, last = fetch(server.world)
    server.world.send(last.reply)
    # as if the crash had come between the removals and their notice
    with monkeypatch.context() as patch:
        patch.setattr(keys.KeyOrder, "removing", lambda *_: None)
        for seq in deleted:
            server.world.request("STREAM.MSG.DELETE.S", {"seq": seq, "no_erase": True})
    seqs = drain(server.interrupt(), first)
    assert sorted(seqs, key=lambda seq: seq % 3) == sorted(later, key=lambda seq: seq % 3)


def _refuse_writes(server: Restartable, refuses: bool) -> None:
    def on_call(name: str, path: str) -> None:
        if refuses and name == "write" and path.endswith(".log"):
            raise OSError(errno.ENOSPC, "No space left on device")

    server.disk.on_call = on_call


def test_key_waits_until_its_acknowledgement_is_stored(server: Restartable) -> None:
    world = server.world
    fill(world, "aa")
    got = world.pull({"batch": 2})
    _refuse_writes(server, True)
    world.client().publish(got[0].reply.encode(), b"")
    world.advance()
    world.advance(2)
    assert sequences(got) == [1]
    _refuse_writes(server, False)
    for _ in range(3):
        world.advance(2)
    assert sequences(got) == [1, 2]


@pytest.mark.parametrize(
    ("api", "body"), [("MSG.DELETE", {"seq": 2, "no_erase": True}), ("PURGE", {})]
)
def test_waiting_message_comes_if_its_removal_is_lost(
    server: Restartable, api: str, body: Any
) -> None:
    world = server.world
    fill(world, "aaab")
    got = fetch(world)
    world.advance(1)
    _refuse_writes(server, True)
    assert "error" in world.request(f"STREAM.{api}.S", body)
    _refuse_writes(server, False)
    world.advance(5)
    assert (standing(world)["num_pending"], drain(world, got)) == (2, [2, 3])


@pytest.mark.parametrize("is_noted", [True, False])
def test_key_returns_to_a_message_that_it_has_skipped_in_vain(
    server: Restartable, monkeypatch: pytest.MonkeyPatch, is_noted: bool
) -> None:
    world = server.world
    if not is_noted:
        monkeypatch.setattr(keys.KeyOrder, "_add_gaps", lambda order, marks: None)
    fill(world, "aaaab")
    world.send(fetch(world)[0].reply)
    _refuse_writes(server, True)
    answers = world.begin("$JS.API.STREAM.MSG.DELETE.S", b'{"seq":2,"no_erase":true}')
    early = world.begin("$JS.API.CONSUMER.MSG.NEXT.S.c")
    world.advance()
    assert (sequences(early), "error" in answers[0].json) == ([3], True)
    _refuse_writes(server, False)
    world.advance(5)
    world.advance(5)
    got = fetch(world)
    assert (sequences(got) + drain(world, got) == [2, 3, 4]) == is_noted


def test_damaged_progress_begins_again_in_order(server: Restartable, monkeypatch: Any) -> None:
    fill(server.world, "aaba")
    fetch(server.world)
    server.world.advance(1)
    monkeypatch.setattr(
        "pubsub.jetstream.store.files.consumers.FileConsumer.damaged",
        property(lambda _: True, lambda *_: None),
        raising=False,
    )
    world = server.interrupt()
    assert (sequences(got := fetch(world)), drain(world, got)) == ([1, 3], [2, 4])


@pytest.mark.parametrize("form", [packing.MESSAGES, packing.FILES])
@pytest.mark.parametrize("is_ours", [True, False])
def test_backup_has_the_exact_state_and_one_for_nats_server(
    form: str, is_ours: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    world, other = World(server_limits=ServerLimits(backup_format=form)), World()
    config = world.stream()["config"]
    fill(world, "aaba")
    first, done = fetch(world)
    world.send(done.reply)
    if not is_ours:
        monkeypatch.setattr(packing, "EXACT_STATE", "ignored")
        monkeypatch.setattr("pubsub.jetstream.backups.progress._PENDING", b"not read")
    restore(other, back_up(world)[0], config)
    got = fetch(other)
    assert sequences(got) == ([] if is_ours else [1, 3])
    assert drain(other, got or [first]) == [2, 4]


def test_many_waiting_keys_are_stored_and_checked_in_steps(server: Restartable) -> None:
    world, count = server.world, 2500
    fill(world, [*range(count)] * 2, max_ack_pending=-1)
    assert len(fetch(world, count)) == count
    assert waiting(world)["num_keys"] == count
    order = consumer_of(world).sender.keys
    assert len(order._keys._unstored) <= 1024
    order._reconsider()
    assert len(order._changed) <= 256
    world.advance(1)
    world = server.interrupt()
    assert not fetch(world)
    world.consumer(metadata={LIMIT: "2"}, ack_wait=HOUR, max_ack_pending=-1)
    assert sequences(fetch(world, 2 * count)) == [*range(count + 1, 2 * count + 1)]
