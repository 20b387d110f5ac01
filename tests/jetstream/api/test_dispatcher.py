"""The dispatcher passes each request to its handler."""

from __future__ import annotations

import json

import pytest
from twisted.internet.defer import Deferred

from pubsub.jetstream.api.dispatcher import ROWS
from pubsub.steps import awaited
from tests.jetstream.world import World


def test_requests_are_audited(world: World) -> None:
    events = world.listen("$JS.EVENT.ADVISORY.API")
    world.request("STREAM.NAMES")
    (event,) = events
    assert event.json["type"] == "io.nats.jetstream.advisory.v1.api_audit"
    assert event.json["subject"] == "$JS.API.STREAM.NAMES"
    assert '"streams":null' in event.json["response"]


def test_audit_advisory_has_the_beginning_of_a_long_request(world: World) -> None:
    events = world.listen("$JS.EVENT.ADVISORY.API")
    world.send("$JS.API.STREAM.NAMES", b"\xff" * 50_000)
    assert events[0].json["request"] == "\ufffd" * 32 * 1024


def test_a_request_without_reply_is_done(world: World) -> None:
    world.client().publish(b"$JS.API.STREAM.CREATE.S", b'{"name":"S"}')
    world.advance()
    assert world.request("STREAM.NAMES")["streams"] == ["S"]


@pytest.mark.parametrize("request_", ["STREAM.X", "X", "CONSUMER.INFO.S"])
def test_unknown_requests_get_no_answer(world: World, request_: str) -> None:
    assert world.send(f"$JS.API.{request_}") == []


def test_each_request_has_one_row() -> None:
    subjects = [row.subject for row in ROWS]
    assert len(subjects) == len(set(subjects))


def test_audit_advisory_describes_the_requester(world: World) -> None:
    heard = world.listen("$JS.EVENT.ADVISORY.API")
    # the description of an ordinary client; the server's own clients have none
    world.client().request_info = lambda detailed: b'{"acc":"A","id":7}'  # type: ignore[method-assign]
    world.request("INFO")
    assert heard[0].json["client"] == {"acc": "A", "id": 7}
    assert heard[0].json["subject"] == "$JS.API.INFO"


def test_requests_with_many_subjects_are_answered_in_steps(world: World) -> None:
    """A megabyte of subjects would delay all clients."""
    subjects = [f"T.{number}" for number in range(5000)]
    body = json.dumps({"name": "T", "subjects": subjects}).encode()
    got = world.begin("$JS.API.STREAM.CREATE.T", body)
    turns = 0
    while not got:
        world.turn()
        turns += 1
    assert turns > 1
    assert got[0].json["config"]["subjects"] == subjects
    assert world.publish("T.4999")["seq"] == 1
    assert world.request("STREAM.INFO.T")["config"]["subjects"] == subjects
    body = json.dumps({"name": "T", "subjects": subjects[1:]}).encode()
    (answer,) = world.send("$JS.API.STREAM.UPDATE.T", body)
    assert answer.json["config"]["subjects"] == subjects[1:]
    assert world.send("T.0") == []


def test_the_error_in_a_long_request_is_explained(world: World) -> None:
    (answer,) = world.send("$JS.API.STREAM.CREATE.T", b'{"name": "T", "subjects": [' + b"1," * 9999)
    assert answer.json["error"]["description"] == "invalid JSON: unexpected EOF"


def test_the_error_in_a_short_request_is_explained(world: World) -> None:
    (answer,) = world.send("$JS.API.STREAM.CREATE.T", b" [1,]")
    reason = "invalid character ']' looking for beginning of value at offset 5"
    assert answer.json["error"]["description"] == f"invalid JSON: {reason}"


def test_a_consumer_can_have_thousands_of_filters(world: World) -> None:
    world.stream()
    filters = [f"S.{number}" for number in range(3000)]
    for number in (1, 2999, 3000):
        world.publish(f"S.{number}")
    info = world.consumer(filter_subjects=filters)
    assert (info["num_pending"], info["config"]["filter_subjects"]) == (2, filters)


def test_requests_without_an_answer_are_refused_at_the_end(world: World) -> None:
    world.stream()
    names = [f"S{number}" for number in range(3)]
    waiting = [world.begin(f"$JS.API.STREAM.CREATE.{name}", b'{"name":"%s"}' % name.encode())
               for name in names]  # fmt: skip
    world.router.flush()
    world.close()
    assert [len(answers) for answers in waiting] == [1, 1, 1]
    assert waiting[2][0].json["error"]["err_code"] == 10008


def test_refused_requests_of_an_account_without_jetstream_are_audited() -> None:
    world = World(limits=None)
    events = world.listen("$JS.EVENT.ADVISORY.API")
    assert world.refused("STREAM.INFO.S") == 10039
    (event,) = events
    assert event.json["subject"] == "$JS.API.STREAM.INFO.S"
    assert "10039" in event.json["response"]


def _occupy(world):
    """Keep the requests for the stream waiting until the Deferred fires."""
    busy = Deferred()
    world.jetstream.accounts["A"].streams["S"].stream.context.work.run(lambda: awaited(busy))
    return busy


def test_first_delivery_does_not_wait_for_later_requests(world: World):
    world.stream()
    world.publish("S.a")
    busy, delivered = _occupy(world), world.listen("watch")
    body = json.dumps({"stream_name": "S", "config": {"deliver_subject": "watch"}})
    answers = world.begin("$JS.API.CONSUMER.CREATE.S", body.encode())
    later = _occupy(world)
    busy.callback(None)
    world.advance(0.1)
    assert (len(answers), len(delivered)) == (1, 1)
    later.callback(None)


def test_request_joins_the_queue_of_a_stream_that_was_created_meanwhile(world: World):
    work, busy = world.jetstream._dispatchers["A"]._work, Deferred()
    work.run(lambda: awaited(busy))
    world.begin("$JS.API.STREAM.CREATE.S", b'{"name":"S"}')
    world.advance(0.1)
    occupied = []
    work.run(lambda: occupied.append(_occupy(world)))
    answers = world.begin("$JS.API.STREAM.PURGE.S", b"")
    world.advance(0.1)
    busy.callback(None)
    world.advance(0.1)
    assert answers == []
    occupied[0].callback(None)
    world.advance(0.1)
    assert answers[0].json["success"]


def test_single_server_refuses_the_excess(world: World):
    world.stream()
    world.jetstream.entry.admission.limits = 5, 5
    busy = _occupy(world)
    answers = [world.begin("$JS.API.STREAM.INFO.S", b"") for _ in range(60)]
    assert world.request("STREAM.NAMES")["streams"] == ["S"]
    busy.callback(None)
    world.advance(0.1)
    refusal = {"code": 429, "err_code": 10167, "description": "too many requests"}
    assert [each.json.get("error") for [each] in answers] == [None] * 53 + [refusal] * 7


@pytest.mark.parametrize("waited", [1, 5])
def test_late_deletion_spares_a_stream_that_was_created_meanwhile(world, monkeypatch, waited):
    world.stream()
    monkeypatch.setattr("pubsub.jetstream.admission._PLACES", 1)
    busy = _occupy(world)
    steps = ("DELETE", b""), ("CREATE", b'{"name":"S"}'), ("DELETE", b"")
    answers = [world.begin(f"$JS.API.STREAM.{verb}.S", body) for verb, body in steps]
    world.advance(waited)
    busy.callback(None)
    world.advance(0.5)
    assert ["error" in each.json for [each] in answers] == [False, False, waited == 5]
    assert world.request("STREAM.NAMES")["total"] == (waited == 5)


@pytest.mark.parametrize("waited", [1, 5])
def test_late_deletion_spares_only_a_consumer_that_was_created_meanwhile(world, waited):
    world.stream()
    busy, body = _occupy(world), b'{"stream_name":"S","config":{"durable_name":"c"}}'
    steps = ("CONSUMER.CREATE.S.c", body), ("CONSUMER.DELETE.S.c", b""), ("STREAM.PURGE.S", b"")
    answers = [world.begin(f"$JS.API.{api}", body) for api, body in steps]
    world.advance(waited)
    busy.callback(None)
    world.advance(0.5)
    assert ["error" in each.json for [each] in answers] == [False, waited == 5, False]
    assert world.request("CONSUMER.NAMES.S")["total"] == (waited == 5)
