"""Headers of published messages with a meaning for the stream."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.jetstream.errors import ApiError
from pubsub.jetstream.streams import headers as h
from tests.jetstream.world import World

_BLOCK = b"NATS/1.0\r\nX: 1\r\nNats-Msg-Id:  a \r\nNats-Msg-Id: b\r\n\r\n"


def test_only_the_headers_for_streams_are_read() -> None:
    assert h.read_headers(_BLOCK) == {b"Nats-Msg-Id": b"a"}
    assert h.read_headers(b"NATS/1.0\r\nX: 1\r\n\r\n") == {}
    assert h.read_headers(b"") == {}


@pytest.mark.parametrize(
    ("value", "number"), [(b"7", 7), (b"x", 2**64 - 1), (b"-1", 2**64 - 1), (b"", 2**64 - 1)]
)
def test_a_number_that_is_none_equals_no_sequence(value: bytes, number: int) -> None:
    assert h.read_number(value) == number


@pytest.mark.parametrize(
    ("value", "nanos"),
    [(b"5", 5 * 10**9), (b"00", 0), (b"1m", 60 * 10**9), (b"NEVER", h.NO_EXPIRY)],
)
def test_times_to_live(value: bytes, nanos: int) -> None:
    assert h.read_ttl(value) == nanos


@pytest.mark.parametrize("value", [b"", b"x", b"999ms", b"-5s"])
def test_a_time_to_live_that_cannot_be(value: bytes) -> None:
    with pytest.raises(ApiError):
        h.read_ttl(value)


@pytest.mark.parametrize("form", ["{}:{}", "{}: {}", "{}:   {}", "{}:\t{} ", "{0}\r\n{0}: {1}"])
def test_spacing_does_not_change_what_a_header_does(world: World, form: str) -> None:
    world.stream(max_age=9 * 10**9, subject_delete_marker_ttl=10**9, allow_atomic=True)

    def publish(key: str, value: str) -> Any:
        return world.publish(f"S.{key}", b"", form.format(key, value))

    world.publish("S.a", b"", "Nats-Msg-Id: a")
    assert publish("Nats-Msg-Id", "a")["duplicate"]
    for key, right in (("Last-Msg-Id", "a"), ("Last-Sequence", "2"), ("Stream", "S")):
        assert "error" in publish(f"Nats-Expected-{key}", "7")
        assert "error" not in publish(f"Nats-Expected-{key}", right)
    assert "error" in publish("Nats-Batch-Id", "without a sequence")
    publish("Nats-Rollup", "all")
    publish("Nats-TTL", "never")
    publish("KV-Operation", "PURGE")
    publish("Nats-Marker-Reason", "")
    world.publish("S.b", b"", "KV-Operation: PURGED")
    world.advance(9.3)
    # all but the purge have stayed, or left a marker
    left = world.request("STREAM.INFO.S", {"subjects_filter": ">"})["state"]["subjects"]
    assert {*left} == {"S.Nats-Rollup", "S.Nats-TTL", "S.Nats-Marker-Reason", "S.b"}


def test_headers_are_removed_and_added() -> None:
    assert h.without_headers(_BLOCK, [b"Nats-Msg-Id"]) == b"NATS/1.0\r\nX: 1\r\n\r\n"
    assert h.without_headers(_BLOCK, [b"Nats-Msg-Id", b"X"]) == b""
    assert h.add_headers(b"", [(b"A", b"1")]) == b"NATS/1.0\r\nA: 1\r\n\r\n"
    assert h.add_headers(b"NATS/1.0\r\nX: 1\r\n\r\n", [(b"A", b"1")]) == (
        b"NATS/1.0\r\nX: 1\r\nA: 1\r\n\r\n"
    )
