"""The reader of an origin: requests, time limits, lost messages, heartbeats and flow control.

The client of these tests takes the place of the origin's server.
"""

from __future__ import annotations

import json
from typing import Any

import pytest

from pubsub import steps
from pubsub.interfaces import InternalMessage
from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.origins.requests import ConsumerAnswer
from pubsub.jetstream.streams import notices
from tests.jetstream.origins.scripted import _Origin
from tests.jetstream.origins.worlds import add, messages, state, wait
from tests.jetstream.world import World


@pytest.fixture
def origin(world: World) -> _Origin:
    return _Origin(world)


def _seqs(world: World) -> list[int]:
    return [message.seq for message in messages(world)]


def _pause(world: World) -> None:
    """Let the longest time pass for which a request is delayed at random."""
    world.advance()
    world.advance(0.2)


def test_messages_are_copied_from_a_consumer(world: World, origin: _Origin) -> None:
    assert state(world)["active"] == -1
    (request,) = origin.requests
    assert "Nats-Required-Api-Level: 5" in request.headers
    origin.answer(request, delivered=4)
    origin.deliver(5, 1, pending=8)
    origin.deliver(7, 2, pending=7)
    assert _seqs(world) == [5, 7]
    assert {**state(world), "active": 0} == {
        "name": "O",
        "external": {"api": "ext", "deliver": "to"},
        "lag": 6,
        "active": 0,
    }


def test_an_older_server_gets_simpler_requests(world: World, origin: _Origin) -> None:
    origin.refuse(origin.requests[0], 10185)
    origin.refuse(origin.requests[1], 10185)
    levels = [request.headers for request in origin.requests]
    assert levels == [
        [
            "NATS/1.0",
            "Nats-Required-Api-Level: 5",
            "Nats-Stream-Identity: ",
            "Pubsub-Copied: 0 0 0",
        ],
        ["NATS/1.0", "Nats-Required-Api-Level: 4"],
        [],
    ]
    origin.answer(origin.requests[2], sourcing=False)
    origin.deliver(1, 1)
    assert _seqs(world) == [1]


def test_a_server_that_ignores_unknown_fields_gets_a_unique_name(
    world: World, origin: _Origin
) -> None:
    origin.answer(origin.requests[0], sourcing=False)
    origin.deliver(1, 1)
    assert _seqs(world) == [1]
    wait(world, 15)
    first, second = (request.json["config"] for request in origin.requests)
    assert second["name"].startswith(first["name"] + "_")
    assert second["deliver_subject"] != first["deliver_subject"]


def test_the_used_consumer_of_an_older_server_is_replaced(world: World, origin: _Origin) -> None:
    origin.answer(origin.requests[0], delivered=5, used=5, sourcing=False)
    assert len(origin.requests) == 2
    origin.answer(origin.requests[1], sourcing=False)
    origin.deliver(1, 1)
    assert _seqs(world) == [1]


def test_a_refused_request_is_repeated_later_and_later(world: World, origin: _Origin) -> None:
    origin.refuse(origin.requests[0], 10059)
    assert state(world)["error"] == {"code": 400, "err_code": 10059, "description": "no"}
    wait(world, 11)
    assert len(origin.requests) == 1
    wait(world, 2)
    origin.refuse(origin.requests[1], 10059)
    wait(world, 20)
    assert len(origin.requests) == 2
    wait(world, 4)
    origin.answer(origin.requests[2])
    assert "error" not in state(world)


def test_an_unanswered_request_is_repeated(world: World, origin: _Origin) -> None:
    wait(world, 29)
    assert len(origin.requests) == 1
    wait(world, 12)
    assert len(origin.requests) == 2
    # a late answer to the first request is ignored
    origin.answer(origin.requests[0])
    assert state(world)["active"] == -1


def test_a_late_answer_counts_until_the_next_request(world: World, origin: _Origin) -> None:
    wait(world, 35)
    origin.answer(origin.requests[0])
    origin.deliver(1, 1)
    assert _seqs(world) == [1]


def test_a_server_that_connects_gets_a_request_at_once(world: World) -> None:
    external = {"api": "ext", "deliver": "to"}
    add(world, mirror={"name": "O", "external": external})
    wait(world, 100)
    requests = world.listen("ext.>")
    assert requests == []
    _pause(world)
    assert len(requests) == 1


def test_a_server_that_reconnects_gets_a_request_at_once(world: World, origin: _Origin) -> None:
    origin.answer(origin.requests[0])
    wait(world, 3)
    api = world.client("A")
    other = api.subscribe(b"ext.>", lambda message: None)
    world.advance(1)
    # it only displays requests: the connection was not interrupted
    assert len(origin.requests) == 1
    api.unsubscribe(other)
    for _ in range(3):
        api.subscribe(b"ext.CONSUMER.*.O", lambda message: None)
        _pause(world)
    assert len(origin.requests) == 2
    # the time between two requests is at least two seconds
    api.unsubscribe(api.subscribe(b"ext.>", lambda message: None))
    api.subscribe(b"ext.>", lambda message: None)
    world.advance(1)
    assert len(origin.requests) == 2
    world.advance(1)
    assert len(origin.requests) == 3


def test_a_request_that_was_lost_is_repeated_after_a_reconnection(
    world: World, origin: _Origin
) -> None:
    wait(world, 2)
    api = world.client("A")
    api.unsubscribe(api.subscribe(b"ext.>", lambda message: None))
    api.subscribe(b"ext.>", lambda message: None)
    _pause(world)
    assert len(origin.requests) == 2


def test_failures_do_not_delay_a_request_after_a_connection(world: World, origin: _Origin) -> None:
    origin.refuse(origin.requests[0], 10059)
    wait(world, 3)
    world.client("A").subscribe(b"ext.>", lambda message: None)
    _pause(world)
    assert len(origin.requests) == 2


def test_a_deleted_stream_sends_no_requests(world: World, origin: _Origin) -> None:
    world.request("STREAM.DELETE.M")
    api = world.client("A")
    api.unsubscribe(api.subscribe(b"ext.>", lambda message: None))
    api.subscribe(b"ext.>", lambda message: None)
    wait(world, 3)
    assert len(origin.requests) == 1


def test_a_lost_message_is_requested_again(world: World, origin: _Origin) -> None:
    origin.answer(origin.requests[0])
    origin.deliver(1, 1)
    origin.deliver(3, 3)
    assert _seqs(world) == [1]
    wait(world, 3)
    assert origin.requests[1].json["config"]["opt_start_seq"] == 2
    origin.answer(origin.requests[1], delivered=1)
    origin.deliver(2, 1)
    origin.deliver(3, 2)
    assert _seqs(world) == [1, 2, 3]


def test_messages_of_an_earlier_consumer_are_ignored(world: World, origin: _Origin) -> None:
    origin.answer(origin.requests[0])
    origin.deliver(1, 1, consumer="old")
    origin.deliver(1, 1)
    # a consumer with acknowledgements delivers some messages again
    origin.deliver(1, 2)
    assert _seqs(world) == [1]
    assert len(origin.requests) == 1


def test_a_silent_origin_gets_another_request(world: World, origin: _Origin) -> None:
    origin.answer(origin.requests[0])
    for _ in range(20):
        world.advance(1)
        origin.control("Nats-Last-Consumer: 0")
    assert len(origin.requests) == 1
    wait(world, 12)
    assert len(origin.requests) == 2


def test_a_heartbeat_reveals_lost_messages(world: World, origin: _Origin) -> None:
    origin.answer(origin.requests[0])
    origin.deliver(1, 1)
    origin.control("Nats-Last-Consumer: 1")
    wait(world, 3)
    assert len(origin.requests) == 1
    origin.control("Nats-Last-Consumer: 2")
    wait(world, 3)
    assert len(origin.requests) == 2


def test_a_flow_control_request_is_answered_with_the_position(
    world: World, origin: _Origin
) -> None:
    origin.answer(origin.requests[0])
    origin.deliver(5, 1)
    origin.control(reply="other.subject")
    origin.control(reply="$JS.FC.O.c1.abcd")
    (answer,) = origin.answers
    assert answer.subject == "$JS.FC.O.c1.abcd"
    assert answer.headers == ["NATS/1.0", "Nats-Last-Consumer: 1", "Nats-Last-Stream: 5"]


def test_answers_that_do_not_arrive_are_an_error(world: World, origin: _Origin) -> None:
    origin.answer(origin.requests[0])
    for _ in range(3):
        assert "error" not in state(world)
        # those that have queued up on a narrow link count once
        for _ in range(5):
            origin.control("Nats-Consumer-Stalled: $JS.FC.O.c1.abcd")
        world.advance(1)
    assert len(origin.answers) == 3
    assert state(world)["error"]["err_code"] == 10228
    origin.deliver(1, 1)
    assert "error" not in state(world)


def test_an_existing_consumer_is_reset(world: World) -> None:
    origin = _Origin(world, consumer={"name": "c", "deliver_subject": "given"})
    assert origin.requests == []
    origin.answer(origin.resets[0], ack_policy="explicit")
    assert state(world)["error"]["err_code"] == 10214
    wait(world, 13)
    origin.answer(origin.resets[1], ack_policy="flow_control")
    origin.deliver(1, 1)
    assert _seqs(world) == [1]


@pytest.mark.parametrize(("heartbeat", "silence"), [(1, 10), (20, 60), (10**400, 180)])
def test_silence_is_measured_in_heartbeats(world: World, heartbeat: int, silence: int) -> None:
    """The user configures the heartbeats of an existing consumer."""
    origin = _Origin(world, consumer={"name": "c", "deliver_subject": "given"})
    interval = heartbeat * 1_000_000_000
    origin.answer(origin.resets[0], ack_policy="flow_control", idle_heartbeat=interval)
    world.advance(silence - 1)
    assert len(origin.resets) == 1
    wait(world, 2)
    assert len(origin.resets) == 2


def _replies(**source: Any) -> list[str]:
    """The reply subjects of the first requests, with the feature flag, without their last token."""
    world = World(server_limits=ServerLimits(js_api_reply_v2=True), domain=source.pop("domain"))
    origin = _Origin(world, **source)
    for _ in range(3):
        if origin.requests:
            origin.refuse(origin.requests[-1], 10185)
    heads = []
    for request in [*origin.requests, *origin.resets]:
        head, _, end = request.reply.rpartition(".")
        assert len(end) == 8
        heads.append(head)
    return heads


@pytest.mark.parametrize(("domain", "shown"), [("", "_"), ("hub", "hub")])
def test_reply_subjects_contain_the_consumer_if_the_flag_is_set(domain: str, shown: str) -> None:
    """The domain and the account are those of the stream that requests."""
    first, second, last = _replies(domain=domain)[:3]
    assert first == second
    assert first.startswith(f"$JSC.R.{shown}.NUmM6cRx.O.JS_MIRROR_")
    # an older server gets another name each time
    assert last.startswith(f"{first}_")
    given = {"name": "c", "deliver_subject": "given"}
    assert _replies(domain=domain, consumer=given) == [f"$JSC.R.{shown}.NUmM6cRx.O.c"]


def test_reply_subjects_are_short_without_the_flag(origin: _Origin) -> None:
    (request,) = origin.requests
    assert request.reply.startswith("$JSC.R.")
    assert request.reply.count(".") == 2


def _answer_together(world: World, patch: pytest.MonkeyPatch, count: int) -> list[object]:
    """Answer the requests of many sources in one turn. Work does one step in each turn.

    :return: the list that will contain the answers that the readers have parsed.
    """
    requests = world.listen("ext.CONSUMER.CREATE.*")
    add(world, sources=[{"name": f"O{n}", "external": {"api": "ext"}} for n in range(count)])
    world.advance(1)
    parsed: list[object] = []
    read = ConsumerAnswer.read

    def record(message: InternalMessage) -> ConsumerAnswer:
        parsed.append(message)
        return read(message)

    patch.setattr(ConsumerAnswer, "read", record)
    patch.setattr(steps, "TURN", 0.0)
    for request in requests:
        answer = {"name": "c", "config": request.json["config"], "delivered": {}}
        world.client().publish(request.reply.encode(), json.dumps(answer).encode())
    return parsed


def test_answers_for_many_sources_are_handled_in_several_turns(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    parsed = _answer_together(world, monkeypatch, 10)
    world.turn()
    assert len(parsed) <= 1
    world.advance()
    assert len(parsed) == 10
    assert all(each["active"] >= 0 for each in world.request("STREAM.INFO.M")["sources"])


@pytest.mark.parametrize("closes", [True, False])
def test_waiting_answer_is_dropped_when_the_reader_closes_or_begins_again(
    world: World, monkeypatch: pytest.MonkeyPatch, closes: bool
) -> None:
    parsed = _answer_together(world, monkeypatch, 1)
    (source,) = world.jetstream.accounts["A"].streams["M"].origins._origins.values()
    if closes:
        source.reader.close()
    else:
        source.reader.interest_changed(-1)
        source.reader.interest_changed(1)
    world.advance()
    assert parsed == []


@pytest.mark.parametrize("origins", [{"mirror": {"name": "O"}}, {"sources": [{"name": "O"}]}])
def test_copying_waits_while_consumers_have_not_seen_many_removals(
    world: World, monkeypatch: pytest.MonkeyPatch, origins: dict[str, Any]
) -> None:
    world.stream("O")
    add(world, max_msgs=1, **origins)
    for number in range(40):
        world.consumer(f"c{number}", "M")
    world.advance(1)
    monkeypatch.setattr(notices, "_LONG", 2)
    monkeypatch.setattr(steps, "TURN", 0.0)
    stream = world.jetstream.accounts["A"].streams["M"].stream.context
    for _ in range(30):
        world.begin("O.a")
        world.turn()
    assert len(stream.notices.backlog) >= 2
    assert stream.store.last_seq < 10
    world.advance()
    assert (stream.store.last_seq, stream.notices.backlog) == (30, [])


def test_an_overloaded_origin_is_retried_soon_and_reported_late(
    world: World, origin: _Origin
) -> None:
    for attempt in range(6):
        origin.refuse(origin.requests[attempt], 10167)
        assert ("error" in state(world)) == (attempt >= 3)
        wait(world, 10)
    origin.answer(origin.requests[6])
    origin.deliver(1, 1)
    assert (_seqs(world), "error" in state(world)) == ([1], False)


def test_a_refused_deletion_of_the_consumer_is_repeated(world: World) -> None:
    deletions = world.listen("ext.CONSUMER.DELETE.>")
    config = {"name": "N", "sources": [{"name": "P", "external": {"api": "ext"}}]}
    world.request("STREAM.CREATE.N", config)
    world.request("STREAM.UPDATE.N", {"name": "N"})
    for code, is_repeated in (429, True), (404, False):
        answer = b'{"error":{"code":%d}}' % code
        world.client().publish(deletions[-1].reply.encode(), answer)
        deletions.clear()
        wait(world, 10)
        assert bool(deletions) == is_repeated
