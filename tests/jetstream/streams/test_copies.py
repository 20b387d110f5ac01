"""Copies of messages from other streams."""

from __future__ import annotations

import pytest

from pubsub.jetstream.errors import ApiError
from tests.jetstream.world import START, World


def test_conditions_do_not_apply_to_copies(world: World) -> None:
    world.stream("S")
    stream = world.jetstream.accounts["A"].find("S").stream
    lines = b"Nats-Expected-Last-Sequence: 9", b"Nats-Batch-Id: 1", b"Nats-TTL: x", b"A: b"
    headers = b"\r\n".join([b"NATS/1.0", *lines, b"", b""])
    assert stream.copies.store(b"any", headers, b"", START) == 1
    assert stream.store.load(1).headers == b"NATS/1.0\r\nNats-TTL: x\r\nA: b\r\n\r\n"


def test_limits_apply_to_copies(world: World) -> None:
    world.stream("S", max_msg_size=5, discard="new", max_msgs=1)
    copies = world.jetstream.accounts["A"].find("S").stream.copies
    with pytest.raises(ApiError, match="message size exceeds"):
        copies.store(b"a", b"", b"123456", START)
    copies.store(b"a", b"", b"", START)
    with pytest.raises(ApiError, match="maximum messages exceeded"):
        copies.store(b"a", b"", b"", START)


def test_messages_expire_if_the_stream_allows_that(world: World) -> None:
    headers = b"NATS/1.0\r\nNats-TTL: 5\r\n\r\n"
    for name, left in (("S", 1), ("T", 0)):
        world.stream(name, allow_msg_ttl=name == "T")
        stream = world.jetstream.accounts["A"].find(name).stream
        stream.copies.store(b"a", headers, b"", world.now())
        world.advance(6)
        assert stream.store.messages == left


def test_ids_are_known_from_published_messages(world: World) -> None:
    world.stream("S")
    copies = world.jetstream.accounts["A"].find("S").stream.copies
    world.publish("S.a", b"", "Nats-Msg-Id: 1")
    first, second = (b"NATS/1.0\r\nNats-Msg-Id: %d\r\n\r\n" % number for number in (1, 2))
    assert copies.identify(first, b"") is None
    assert copies.identify(first, b"other") is not None
    assert copies.identify(second, b"") == second
    assert copies.identify(b"", b"") == b""


def _copy(world: World, value: int, stream: str = "T", subject: str = "") -> bytes:
    """Store the copy of a counter; return the new total."""
    copies = world.jetstream.accounts["A"].find("S").stream.copies
    source = f"{stream} 7 > > {subject}" if subject else stream
    headers = f"NATS/1.0\r\nNats-Incr: 1\r\nNats-Stream-Source: {source}\r\n\r\n"
    seq = copies.store(b"S.a", headers.encode(), b'{"val":"%d"}' % value, START)
    return bytes(world.jetstream.accounts["A"].find("S").stream.store.load(seq).payload)


def test_copied_counters_add_what_their_origins_have_gained(world: World) -> None:
    world.stream("S", allow_msg_counter=True)
    world.publish("S.a", b"", "Nats-Incr: 10")
    totals = [
        _copy(world, *each) for each in ((5, "T"), (5, "R"), (7, "T"), (4, "T"), (1, "T", "x"))
    ]
    assert totals == [b'{"val":"%d"}' % total for total in (15, 20, 22, 19, 20)]
    message = world.jetstream.accounts["A"].find("S").stream.store.load(6)
    assert b"\r\nNats-Incr: 1\r\n" in message.headers
    sources = b'{"R":{"S.a":"5"},"T":{"S.a":"4","x":"1"}}'
    assert b"\r\nNats-Counter-Sources: %b\r\n" % sources in message.headers
    assert world.publish("S.a", b"", "Nats-Incr: 1")["val"] == "21"


def test_copies_without_a_total_are_no_counters(world: World) -> None:
    world.stream("S", allow_msg_counter=True)
    copies = world.jetstream.accounts["A"].find("S").stream.copies
    with pytest.raises(ApiError, match="increment is missing"):
        copies.store(b"a", b"", b"", START)
    headers = b"NATS/1.0\r\nNats-Incr: 1\r\nNats-Stream-Source: T\r\n\r\n"
    for payload in (b"x", b"{}"):
        with pytest.raises(ApiError, match="broken"):
            copies.store(b"a", headers, payload, START)
