"""Traced messages on their way to a stream."""

from __future__ import annotations

import pytest

from tests.jetstream.streams.tracing import Publisher
from tests.jetstream.world import World

REFUSED = "maximum messages exceeded"


@pytest.fixture
def publisher(world: World) -> Publisher:
    return Publisher(world)


def stored_headers(world: World, seq: int) -> bytes:
    store = world.jetstream.accounts["A"].find("S").stream.context.store
    headers: bytes = store.load(seq).headers
    return headers


def test_stored_messages_are_in_the_report(world: World, publisher: Publisher) -> None:
    world.stream()
    assert publisher.publish("S.a") == {"type": "js", "stream": "S", "subject": "S.a"}
    assert b'"seq":1}' in publisher.answer()
    # a consumer on another server must not continue the trace
    assert stored_headers(world, 1) == b"NATS/1.0\r\nNats-Trace-Dest: trace disabled\r\n\r\n"


def test_trace_only_messages_are_checked_but_not_stored(world: World, publisher: Publisher) -> None:
    world.stream(max_msgs=1, discard="new")
    only = "Nats-Trace-Only: true"
    assert publisher.publish("S.a", only) == {"type": "js", "stream": "S", "subject": "S.a"}
    assert publisher.answer() == b""
    assert world.jetstream.accounts["A"].find("S").stream.context.store.messages == 0
    world.publish("S.a", b"1")
    event = publisher.publish("S.a", only)
    assert event is not None
    assert event["error"] == REFUSED


@pytest.mark.parametrize(
    ("reply", "headers"),
    [("answers.b.4.fail.1.0.$FI", ()), ("answers", ("Nats-Batch-Id: b", "Nats-Batch-Sequence: 1"))],
)
def test_a_batch_cannot_contain_messages_that_are_only_traced(
    world: World, publisher: Publisher, reply: str, headers: tuple[str, ...]
) -> None:
    world.stream(allow_atomic=True, allow_batched=True)
    event = publisher.publish("S.a", "Nats-Trace-Only: true", *headers, reply=reply)
    error = "batch publish does not support trace-only messages"
    assert event == {"type": "js", "stream": "S", "error": error}
    assert publisher.answer() == b""


def test_refused_messages_have_the_reason(world: World, publisher: Publisher) -> None:
    world.stream(subject_transform={"src": "S.*", "dest": "T.{{wildcard(1)}}"})
    event = publisher.publish("S.a", "Nats-Expected-Last-Sequence: 7")
    assert event == {
        "type": "js",
        "stream": "S",
        "subject": "T.a",
        "error": "wrong last sequence: 0",
    }
    assert b"wrong last sequence: 0" in publisher.answer()
    publisher.publish("S.a", "Nats-Msg-Id: 1")
    event = publisher.publish("S.a", "Nats-Msg-Id: 1")
    assert event is not None
    assert "error" in event
    assert b'"duplicate": true' in publisher.answer()


def test_messages_that_no_consumer_needs_are_marked(world: World, publisher: Publisher) -> None:
    world.stream(retention="interest")
    event = publisher.publish("S.a")
    assert event == {"type": "js", "stream": "S", "subject": "S.a", "nointerest": True}


def test_clients_cannot_take_the_trace_of_another_message(
    world: World, publisher: Publisher
) -> None:
    world.stream()
    assert publisher.publish("S.a", dest="trace disabled abc") is None
    assert b"trace disabled abc" in stored_headers(world, 1)


def test_deleted_stream_ends_its_traces(world: World, publisher: Publisher) -> None:
    world.stream()
    stream = world.jetstream.accounts["A"].find("S").stream
    stream.context.closed = True
    assert publisher.publish("S.a") is None
    assert stream.traces._waiting == {}
