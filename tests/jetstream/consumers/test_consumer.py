"""Deliveries, acknowledgements, and redeliveries."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.jetstream.streams import commits
from tests.jetstream.native.client import Client
from tests.jetstream.world import START, Received, World

_SECOND = 10**9


@pytest.fixture
def filled(world: World) -> World:
    """A world with a stream that contains the messages 1 to 5 on S.1 to S.5."""
    world.stream()
    for number in range(1, 6):
        world.publish(f"S.{number}", b"%d" % number)
    return world


def _payloads(messages: list[Received]) -> list[bytes]:
    return [message.payload for message in messages if message.payload]


def _info(world: World) -> Any:
    return world.request("CONSUMER.INFO.S.c")


def test_reply_subject_has_the_origin_of_the_message(filled: World) -> None:
    filled.consumer()
    (message,) = filled.pull()
    assert message.subject == "S.1"
    assert message.reply == f"$JS.ACK.S.c.1.1.1.{START}.4"


@pytest.mark.parametrize(
    ("config", "selected"),
    [
        ({}, [b"1", b"2", b"3", b"4", b"5"]),
        ({"deliver_policy": "last"}, [b"5"]),
        ({"deliver_policy": "new"}, []),
        ({"deliver_policy": "by_start_sequence", "opt_start_seq": 4}, [b"4", b"5"]),
        (
            {"deliver_policy": "by_start_time", "opt_start_time": "2020-01-01T00:00:00Z"},
            [b"1", b"2", b"3", b"4", b"5"],
        ),
        ({"deliver_policy": "last_per_subject", "filter_subject": "S.*"}, None),
        ({"filter_subject": "S.2"}, [b"2"]),
        ({"filter_subjects": ["S.2", "S.5"]}, [b"2", b"5"]),
    ],
)
def test_deliver_policies_and_filters(
    filled: World, config: dict[str, Any], selected: list[bytes] | None
) -> None:
    filled.publish("S.1", b"6")
    expected = [b"2", b"3", b"4", b"5", b"6"] if selected is None else [*selected]
    if selected and not config.get("filter_subject") and "filter_subjects" not in config:
        expected = [b"6"] if config.get("deliver_policy") == "last" else [*selected, b"6"]
    filled.consumer(**config)
    got = filled.pull({"batch": 10, "no_wait": True})
    assert _payloads(got) == expected


def test_the_floor_follows_the_acknowledgements(filled: World) -> None:
    filled.consumer()
    got = filled.pull({"batch": 3})
    filled.send(got[1].reply)
    info = _info(filled)
    assert info["num_ack_pending"] == 2
    assert info["ack_floor"]["stream_seq"] == 0
    filled.send(got[0].reply)
    assert _info(filled)["ack_floor"] | {"last_active": ""} == {
        "consumer_seq": 2,
        "stream_seq": 2,
        "last_active": "",
    }


def test_message_is_redelivered_after_ack_wait(filled: World) -> None:
    filled.consumer(ack_wait=2 * _SECOND)
    filled.pull()
    filled.advance(1.9)
    assert _payloads(filled.pull()) == [b"2"]
    filled.advance(0.2)
    (again,) = filled.pull()
    assert again.payload == b"1"
    assert again.reply.startswith("$JS.ACK.S.c.2.1.3.")
    assert _info(filled)["num_redelivered"] == 1


def test_redeliveries_follow_the_backoff(filled: World) -> None:
    filled.consumer(backoff=[_SECOND, 3 * _SECOND], max_deliver=5, filter_subject="S.1")
    got = filled.pull({"batch": 5, "expires": 60 * _SECOND})
    times = []
    for tick in range(1, 12):
        filled.advance(1)
        if len(got) > len(times) + 1:
            times.append(tick)
    assert times == [1, 4, 7, 10]


def test_message_is_not_redelivered_after_max_deliver(filled: World) -> None:
    events = filled.listen("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.S.c")
    filled.consumer(ack_wait=_SECOND, max_deliver=2, filter_subject="S.1")
    got = filled.pull({"batch": 5, "expires": 60 * _SECOND})
    filled.advance(1)
    filled.advance(1)
    filled.advance(10)
    assert _payloads(got) == [b"1", b"1"]
    (event,) = events
    assert (event.json["stream_seq"], event.json["deliveries"]) == (1, 2)
    assert _info(filled)["num_ack_pending"] == 0


@pytest.mark.parametrize(
    ("payload", "again"), [(b"-NAK", 0.0), (b"-NAK 3s", 3.0), (b'-NAK {"delay": 3000000000}', 3.0)]
)
def test_message_is_redelivered_after_a_nak(filled: World, payload: bytes, again: float) -> None:
    filled.consumer(filter_subject="S.1")
    got = filled.pull({"batch": 2, "expires": 60 * _SECOND})
    filled.send(got[0].reply, payload)
    if again:
        filled.advance(again - 0.1)
        assert len(got) == 1
        filled.advance(0.1)
    assert _payloads(got) == [b"1", b"1"]


def test_progress_acknowledgement_restarts_ack_wait(filled: World) -> None:
    filled.consumer(ack_wait=2 * _SECOND, filter_subject="S.1")
    got = filled.pull({"batch": 2, "expires": 60 * _SECOND})
    filled.advance(1.5)
    filled.send(got[0].reply, b"+WPI")
    filled.advance(1.5)
    assert len(got) == 1
    filled.advance(0.6)
    assert len(got) == 2


def test_terminated_message_is_not_redelivered(filled: World) -> None:
    events = filled.listen("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.S.c")
    filled.consumer(ack_wait=_SECOND, filter_subject="S.1")
    (message,) = filled.pull()
    filled.send(message.reply, b"+TERM no use ")
    filled.advance(5)
    assert _payloads(filled.pull({"no_wait": True})) == []
    assert events[0].json["reason"] == "no use"


def test_acknowledgement_can_request_the_next_message(filled: World) -> None:
    filled.consumer()
    (first,) = filled.pull()
    (second,) = filled.send(first.reply, b"+NXT")
    assert second.payload == b"2"
    assert _info(filled)["num_ack_pending"] == 1


def test_acknowledgements_are_confirmed(filled: World) -> None:
    filled.consumer()
    (message,) = filled.pull()
    for payload in (b"", b"+ACK", b"strange"):
        (confirmation,) = filled.send(message.reply, payload)
        assert (confirmation.payload, confirmation.headers) == (b"", [])
    assert filled.send("$JS.ACK.S.c.1.5.5.0.0") == []


def test_with_policy_all_an_acknowledgement_covers_those_before_it(filled: World) -> None:
    filled.consumer(ack_policy="all")
    got = filled.pull({"batch": 4})
    filled.send(got[2].reply)
    assert _info(filled)["num_ack_pending"] == 1
    assert _info(filled)["ack_floor"]["stream_seq"] == 3


def test_new_messages_wait_while_too_many_are_pending(filled: World) -> None:
    filled.consumer(max_ack_pending=2)
    got = filled.pull({"batch": 5, "expires": 60 * _SECOND})
    assert _payloads(got) == [b"1", b"2"]
    filled.send(got[0].reply)
    assert _payloads(got) == [b"1", b"2", b"3"]


def test_a_deleted_message_is_pending_no_more(filled: World) -> None:
    events = filled.listen("$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.S.c")
    filled.consumer()
    filled.pull()
    filled.request("STREAM.MSG.DELETE.S", {"seq": 1})
    assert _info(filled)["num_ack_pending"] == 0
    assert events[0].json["reason"] == "Unacknowledged message was deleted"


def test_a_purge_leaves_nothing_to_deliver(filled: World) -> None:
    filled.consumer()
    filled.pull({"batch": 2})
    filled.request("STREAM.PURGE.S", {"seq": 5})
    info = _info(filled)
    assert (info["num_ack_pending"], info["num_pending"]) == (0, 1)
    assert _payloads(filled.pull()) == [b"5"]


def test_headers_without_payload(filled: World) -> None:
    filled.consumer(headers_only=True)
    (message,) = filled.pull()
    assert message.payload == b""
    assert message.headers == ["NATS/1.0", "Nats-Msg-Size: 1"]


def test_a_paused_consumer_delivers_later(filled: World) -> None:
    filled.consumer()
    answer = filled.request("CONSUMER.PAUSE.S.c", {"pause_until": "2026-01-02T03:04:15Z"})
    assert (answer["paused"], answer["pause_remaining"]) == (True, 10 * _SECOND)
    got = filled.pull({"expires": 60 * _SECOND})
    filled.advance(9.9)
    assert got == []
    filled.advance(0.1)
    assert _payloads(got) == [b"1"]


def test_reset_restarts_a_consumer_at_a_sequence(filled: World) -> None:
    filled.consumer()
    filled.pull({"batch": 4})
    assert filled.request("CONSUMER.RESET.S.c", {"seq": 2})["reset_seq"] == 2
    info = _info(filled)
    assert info["delivered"] == info["ack_floor"] == {"consumer_seq": 0, "stream_seq": 1}
    (message,) = filled.pull()
    assert message.reply.startswith("$JS.ACK.S.c.1.2.1.")


@pytest.mark.parametrize(
    ("config", "before"),
    [
        ({"filter_subject": "S.3"}, 0),
        ({"filter_subject": "S.3", "deliver_policy": "last"}, 2),
        ({"filter_subject": "S.5", "deliver_policy": "by_start_sequence", "opt_start_seq": 2}, 1),
        ({"filter_subject": "S.5", "deliver_policy": "last_per_subject"}, 4),
    ],
)
def test_a_new_consumer_has_passed_what_its_deliver_policy_excludes(
    filled: World, config: dict[str, Any], before: int
) -> None:
    filled.consumer(**config)
    info = _info(filled)
    assert info["delivered"] == info["ack_floor"] == {"consumer_seq": 0, "stream_seq": before}


@pytest.fixture
def by_subject(filled: World) -> World:
    """A consumer has delivered message 3, and 4, 6 and 7 are the last ones of other subjects."""
    filled.request("STREAM.PURGE.S", {"filter": "S.5"})
    filled.publish("S.1", b"6")
    filled.publish("S.2", b"7")
    filled.consumer(deliver_policy="last_per_subject", filter_subject="S.*")
    (message,) = filled.pull()
    filled.send(message.reply)
    return filled


def test_the_floor_does_not_pass_last_messages_that_are_not_delivered(by_subject: World) -> None:
    info = _info(by_subject)
    assert (info["delivered"]["stream_seq"], info["ack_floor"]["stream_seq"]) == (3, 3)
    by_subject.publish("S.2", b"8")
    for message in by_subject.pull({"batch": 3}):
        by_subject.send(message.reply)
    assert _info(by_subject)["ack_floor"]["stream_seq"] == 7


def test_reset_selects_the_last_message_of_each_subject_again(by_subject: World) -> None:
    by_subject.publish("S.2", b"8")
    assert by_subject.request("CONSUMER.RESET.S.c")["reset_seq"] == 4
    assert _payloads(by_subject.pull({"batch": 9, "no_wait": True})) == [b"4", b"6", b"8"]


def test_other_filters_do_not_skip_last_messages(by_subject: World) -> None:
    by_subject.consumer(deliver_policy="last_per_subject", filter_subjects=["S.1", "S.3", "S.4"])
    assert _payloads(by_subject.pull({"batch": 9, "no_wait": True})) == [b"4", b"6"]


def test_messages_are_replayed_at_their_original_pace(world: World) -> None:
    world.stream()
    for _ in range(3):
        world.publish("S.a", b"x")
        world.advance(2)
    world.consumer(replay_policy="original")
    got = world.pull({"batch": 3, "expires": 60 * _SECOND})
    assert len(got) == 1
    world.advance(1.9)
    assert len(got) == 1
    world.advance(0.1)
    assert len(got) == 2
    world.advance(2)
    assert len(got) == 3


def test_a_sample_of_the_acknowledgements_is_measured(filled: World) -> None:
    samples = filled.listen("$JS.EVENT.METRIC.CONSUMER.ACK.S.c")
    filled.consumer(sample_freq="50%")
    for message in filled.pull({"batch": 4}):
        filled.advance(1)
        filled.send(message.reply)
    assert [sample.json["ack_time"] for sample in samples] == [2 * _SECOND, 4 * _SECOND]


def test_a_consumer_that_is_not_used_is_removed(filled: World) -> None:
    filled.consumer(inactive_threshold=10 * _SECOND)
    filled.advance(9)
    filled.pull({"no_wait": True})
    filled.advance(9)
    assert "error" not in _info(filled)
    filled.advance(60)
    assert _info(filled)["error"]["err_code"] == 10014


def _with_pending(world: World, count: int, **config: Any) -> list[Received]:
    """Deliver many messages of a stream to one consumer."""
    world.stream()
    for _ in range(count):
        world.client().publish(b"S.a", b"x")
    world.advance()
    world.consumer(max_ack_pending=count, **config)
    got = world.pull({"batch": count})
    assert len(got) == count
    return got


def test_many_messages_are_acknowledged_together_in_several_turns(world: World) -> None:
    got = _with_pending(world, 4000, ack_policy="all")
    confirmed = world.begin(got[-1].reply, b"")
    later = world.begin(got[10].reply, b"-NAK")
    world.turn()
    assert confirmed == []
    world.advance()
    assert (len(confirmed), len(later)) == (1, 1)
    info = _info(world)
    assert (info["num_ack_pending"], info["ack_floor"]["stream_seq"]) == (0, 4000)
    # the later refusal had no effect
    assert info["num_redelivered"] == 0


def test_a_deleted_consumer_acknowledges_nothing_more(world: World) -> None:
    got = _with_pending(world, 4000, ack_policy="all")
    confirmed = world.begin(got[-1].reply, b"")
    world.turn()
    assert world.request("CONSUMER.DELETE.S.c")["success"]
    assert confirmed == []


def test_many_overdue_messages_are_given_up_in_several_turns(world: World) -> None:
    events = world.listen("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.S.c")
    _with_pending(world, 1000, ack_wait=_SECOND, max_deliver=1)
    world.clock.rightNow += 1
    world.turn()
    assert 0 < len(events) < 1000
    world.advance()
    assert [event.json["stream_seq"] for event in events] == list(range(1, 1001))
    assert _info(world)["num_ack_pending"] == 0


def test_a_consumer_that_begins_later_does_not_count_earlier_messages(world: World) -> None:
    world.stream()
    world.publish("S.a")
    for name, filters in (("c", {}), ("d", {"filter_subject": "S.*"})):
        world.consumer(name, deliver_policy="by_start_sequence", opt_start_seq=4, **filters)
    for expected in (0, 0, 1):
        world.publish("S.a")
        for name in "cd":
            assert world.request(f"CONSUMER.INFO.S.{name}")["num_pending"] == expected, name


def test_the_floor_follows_purged_messages(world: World) -> None:
    world.stream()
    for _ in range(4):
        world.publish("S.a")
    world.consumer()
    world.pull({"batch": 4})
    world.request("STREAM.PURGE.S", {"seq": 4})
    info = world.request("CONSUMER.INFO.S.c")
    assert info["num_ack_pending"] == 1
    assert (info["ack_floor"]["consumer_seq"], info["ack_floor"]["stream_seq"]) == (3, 3)


def test_a_removed_message_makes_room_for_others(world: World) -> None:
    world.stream()
    for _ in range(3):
        world.publish("S.a")
    world.consumer(max_ack_pending=1)
    got = world.pull({"batch": 3})
    assert len(got) == 1
    world.request("STREAM.MSG.DELETE.S", {"seq": 1})
    assert len(got) == 2


@pytest.mark.parametrize(("passes", "at_once"), [(0.0, 5), (0.01, 1)])
def test_slow_deliveries_continue_in_later_turns(
    filled: World, passes: float, at_once: int
) -> None:
    filled.consumer(headers_only=True)
    filled.clock.passes = passes
    received = filled.begin("$JS.API.CONSUMER.MSG.NEXT.S.c", b'{"batch":5,"no_wait":true}')
    filled.router.flush()
    assert len(received) == at_once
    filled.advance()
    assert [message.subject for message in received] == [f"S.{n}" for n in range(1, 6)]


@pytest.mark.parametrize("subject", ["S.1", "S.*"])
def test_many_scattered_deliveries_are_committed_without_the_delay(
    world: World, monkeypatch: pytest.MonkeyPatch, subject: str
) -> None:
    """The store writes each of them separately, but consecutive ones together if compiled code has
    delivered them."""
    monkeypatch.setattr(commits, "_MANY", 20)
    world.stream()
    for number in range(40):
        world.publish(f"S.{number % 2}")
    world.consumer(filter_subject=subject)
    world.advance(1)
    hosted = world.jetstream.accounts["A"].streams["S"]
    before = hosted.stream.context.commits.begun
    # compiled code does not deliver to internal clients
    client = Client(world)
    client.subscribe("pulled")
    client.pull("pulled", batch=20)
    world.advance()
    assert len(client.replies()) == 20
    together = subject == "S.*" and hosted.consumers["c"].sender._compiled is not None
    assert hosted.stream.context.commits.begun - before == (0 if together else 1)
