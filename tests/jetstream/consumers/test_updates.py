"""An update of a consumer applies to the work that is in progress."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.jetstream.consumers.progress import Progress
from pubsub.jetstream.fields import render_moment
from tests.jetstream.consumers.servers import HOUR, SECOND, exists, fetch, sequences, standing
from tests.jetstream.world import START, World


@pytest.fixture
def filled(world: World) -> World:
    world.stream()
    world.publish("S.a")
    return world


@pytest.mark.parametrize(
    ("before", "after", "due"),
    [
        ({"ack_wait": HOUR}, {"ack_wait": 20 * SECOND}, 20),
        ({"ack_wait": 20 * SECOND}, {"ack_wait": HOUR}, 3600),
        ({"backoff": [HOUR]}, {"backoff": [20 * SECOND]}, 20),
        ({"backoff": [0]}, {"ack_wait": 20 * SECOND}, 20),
    ],
)
def test_new_wait_counts_from_the_delivery(
    filled: World, before: dict[str, Any], after: dict[str, Any], due: int
) -> None:
    filled.consumer(**before)
    got = filled.pull({"batch": 2})
    filled.advance(10)
    filled.consumer(**after)
    filled.advance(due - 10.5)
    assert sequences(got) == [1]
    filled.advance(1)
    assert sequences(got) == [1, 1]


def test_later_step_of_the_backoff_can_change(filled: World) -> None:
    filled.consumer(backoff=[SECOND, HOUR])
    got = filled.pull({"batch": 3})
    filled.advance(1)
    filled.consumer(backoff=[SECOND, 5 * SECOND])
    filled.advance(5)
    assert sequences(got) == [1, 1, 1]


def test_message_that_is_due_stays_so(filled: World) -> None:
    filled.consumer(ack_wait=SECOND)
    fetch(filled)
    filled.advance(2)
    filled.consumer(ack_wait=HOUR)
    assert sequences(fetch(filled)) == [1]


def test_delay_of_a_nak_outlasts_other_updates(filled: World) -> None:
    filled.consumer()
    filled.send(fetch(filled)[0].reply, b"-NAK 1h")
    filled.consumer(max_deliver=7)
    filled.advance(3599)
    assert not fetch(filled)
    filled.advance(2)
    assert fetch(filled)


def test_lower_max_deliver_gives_up_a_message_that_is_due(filled: World) -> None:
    events = filled.listen("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.S.c")
    filled.consumer()
    for _ in range(3):
        filled.send(fetch(filled)[0].reply, b"-NAK")
    filled.consumer(max_deliver=2)
    assert not fetch(filled)
    assert [event.json["deliveries"] for event in events] == [3]


@pytest.mark.parametrize("wait", [30, 3600])
@pytest.mark.parametrize("then", ["nothing", "progress", "update"])
def test_deadlines_from_before_and_after_a_new_wait_agree(
    filled: World, wait: int, then: str
) -> None:
    filled.consumer(ack_wait=100 * SECOND)
    got = filled.pull({"batch": 9})
    filled.advance(10)
    filled.consumer(ack_wait=wait * SECOND)
    filled.publish("S.a")
    if then == "progress":
        filled.send(got[1].reply, b"+WPI")
    elif then == "update":
        filled.consumer(ack_wait=wait * SECOND, max_deliver=9)
    for seconds, count in ((wait - 10.5, 2), (1, 3), (9, 3), (1, 4), (wait - 11, 4), (2, 5)):
        filled.advance(seconds)
        assert sequences(got) == [1, 2, 1, 2, 1][:count]


def test_new_ack_wait_visits_no_pending_message(
    filled: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    visited: list[int] = []
    monkeypatch.setattr(Progress, "set_waits", lambda _, seqs, *clocks: visited.extend(seqs))
    filled.consumer(ack_wait=SECOND)
    fetch(filled)
    filled.consumer(ack_wait=HOUR)
    assert not visited
    filled.consumer(backoff=[HOUR])
    assert visited == [1]


@pytest.mark.parametrize("update", [{"ack_wait": SECOND}, {"backoff": [SECOND]}])
def test_many_pending_messages_are_updated(filled: World, update: dict[str, Any]) -> None:
    for _ in range(999):
        filled.client().publish(b"S.a", b"")
    filled.consumer(ack_wait=HOUR)
    assert len(fetch(filled, 1000)) == 1000
    filled.advance(10)
    filled.consumer(**update)
    assert sequences(fetch(filled, 1000)) == [*range(1, 1001)]


def test_new_deliver_subject_gets_the_pending_messages_at_once(filled: World) -> None:
    sid = filled.client().subscribe(b"old", lambda message: None)
    filled.consumer(deliver_subject="old", ack_wait=HOUR)
    assert standing(filled)["num_ack_pending"] == 1
    filled.client().unsubscribe(sid)
    got = filled.listen("new")
    filled.consumer(deliver_subject="new", ack_wait=HOUR)
    assert sequences(got) == [1]


def test_higher_max_ack_pending_lets_more_messages_through(filled: World) -> None:
    filled.publish("S.a")
    filled.consumer(max_ack_pending=1)
    got = filled.pull({"batch": 2})
    assert sequences(got) == [1]
    filled.consumer(max_ack_pending=2)
    assert sequences(got) == [1, 2]


def test_messages_that_wait_for_a_rate_limit_follow_its_removal(filled: World) -> None:
    filled.publish("S.a")
    got = filled.listen("d")
    filled.consumer(deliver_subject="d", rate_limit_bps=1)
    assert sequences(got) == [1]
    filled.consumer(deliver_subject="d")
    assert sequences(got) == [1, 2]


def test_other_priority_policy_unpins_the_client(filled: World) -> None:
    events = filled.listen("$JS.EVENT.ADVISORY.CONSUMER.UNPINNED.S.c")
    filled.consumer(priority_policy="pinned_client", priority_groups=["g"])
    filled.pull({"group": "g"})
    filled.consumer(priority_policy="overflow", priority_groups=["g"])
    filled.request("CONSUMER.UNPIN.S.c", {"group": "g"})
    assert [event.json["reason"] for event in events] == ["update", "admin"]
    assert events[0].json["account"] == "A"


def test_durable_consumer_stays_so_after_updates_without_its_name(filled: World) -> None:
    filled.consumer()
    for text in ("one", "two"):
        filled.consumer(durable_name="", description=text)
    filled.advance(3600)
    assert exists(filled)


def test_beginning_and_end_of_a_pause_are_announced(filled: World) -> None:
    events = filled.listen("$JS.EVENT.ADVISORY.CONSUMER.PAUSE.S.c")
    filled.consumer(pause_until=render_moment(START + HOUR))
    filled.advance(3599)
    assert [event.json["paused"] for event in events] == [True]
    filled.advance(1)
    filled.advance(3600)
    assert [event.json["paused"] for event in events] == [True, False]


def test_request_that_does_not_wait_is_answered_during_a_pause(filled: World) -> None:
    filled.consumer(pause_until=render_moment(START + HOUR))
    (answer,) = filled.pull({"no_wait": True})
    assert answer.headers == ["NATS/1.0 404 No Messages"]


def test_pause_of_a_replay_is_not_the_end_of_the_messages(filled: World) -> None:
    filled.advance(5)
    filled.publish("S.a")
    filled.consumer(replay_policy="original")
    got = filled.pull({"batch": 3, "no_wait": True})
    assert len(got) == 1
    filled.advance(5)
    assert (sequences(got), got[2].headers) == ([1, 2], ["NATS/1.0 404 No Messages"])


def test_reset_does_not_wait_for_the_time_of_skipped_messages(filled: World) -> None:
    filled.advance(3600)
    filled.publish("S.a")
    filled.consumer(replay_policy="original")
    fetch(filled, 1)
    filled.request("CONSUMER.RESET.S.c", {"seq": 2})
    assert sequences(fetch(filled)) == [2]


@pytest.mark.parametrize(
    ("payload", "subjects"), [(b"+ACK", []), (b"-NAK", ["_INBOX"]), (b"+NXT", ["S"])]
)
def test_acknowledgement_from_before_a_reset_acknowledges_nothing(
    filled: World, payload: bytes, subjects: list[str]
) -> None:
    filled.consumer()
    (message,) = fetch(filled)
    filled.request("CONSUMER.RESET.S.c")
    answers = filled.send(message.reply, payload)
    assert [each.subject.split(".")[0] for each in answers] == subjects
    assert sequences(answers + fetch(filled)) == [1]


def test_reset_releases_the_skipped_messages_of_an_interest_stream(world: World) -> None:
    world.stream(retention="interest")
    world.consumer()
    for _ in range(3):
        world.publish("S.a")
    world.request("CONSUMER.RESET.S.c", {"seq": 3})
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 1


def test_consumer_without_acknowledgements_follows_a_new_retention(world: World) -> None:
    world.stream()
    got = world.listen("d")
    world.consumer(deliver_subject="d", ack_policy="none")
    world.request("STREAM.UPDATE.S", {"name": "S", "subjects": ["S.>"], "retention": "interest"})
    world.publish("S.a")
    assert (sequences(got), world.request("STREAM.INFO.S")["state"]["messages"]) == ([1], 0)


def test_generated_name_is_not_in_the_configuration(filled: World) -> None:
    first = filled.request("CONSUMER.CREATE.S", {"stream_name": "S", "config": {}})
    config = filled.request(f"CONSUMER.INFO.S.{first['name']}")["config"]
    assert "name" not in {**first["config"], **config}
    again = {"stream_name": "S", "config": {**config, "deliver_policy": "new"}}
    assert filled.request("CONSUMER.CREATE.S", again)["name"] != first["name"]


def test_configuration_of_an_answer_can_be_sent_back(filled: World) -> None:
    config = filled.consumer(backoff=[SECOND], metadata={"a": "b"})["config"]
    body = {"stream_name": "S", "config": config, "action": "create", "pedantic": True}
    assert filled.request("CONSUMER.CREATE.S.c", body)["config"] == config
