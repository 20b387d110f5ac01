"""Expiry of messages."""

from __future__ import annotations

import pytest

from pubsub.jetstream.streams import expiry
from tests.jetstream.world import World, file_store
from tests.support.disk import TestDisk

_SECOND = 10**9


def _messages(world: World) -> int:
    count: int = world.request("STREAM.INFO.S")["state"]["messages"]
    return count


def test_messages_are_removed_after_max_age(world: World) -> None:
    world.stream(max_age=10 * _SECOND)
    world.publish("S.a")
    world.advance(5)
    world.publish("S.a")
    world.advance(4.9)
    assert _messages(world) == 2
    world.advance(0.2)
    assert _messages(world) == 1
    world.advance(5)
    assert _messages(world) == 0


def test_many_messages_become_old_at_once(world: World) -> None:
    world.stream(max_age=_SECOND)
    for _ in range(1200):
        world.client().publish(b"S.a", b"")
    world.advance()
    assert _messages(world) == 1200
    world.advance(1.3)
    assert _messages(world) == 0


def test_removals_that_a_full_disk_refuses_are_repeated_later(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """In each turn, they would prevent the end of the failed commit, and with it all others."""
    monkeypatch.setattr(expiry, "_AT_ONCE", 2)
    disk = TestDisk()
    world = World(files=lambda clock: file_store(clock, disk))
    world.stream(max_age=_SECOND)
    for _ in range(9):
        world.publish("S.a")
    disk.free = 0
    world.clock.rightNow += 1.3
    for _ in range(20):
        world.turn()
    later = [call.getTime() for call in world.clock.getDelayedCalls()]
    assert later
    assert min(later) > world.clock.seconds()
    assert _messages(world) == 9
    disk.free = 2**40
    world.advance(0.3)
    assert _messages(world) == 0


def test_message_is_removed_after_its_own_ttl(world: World) -> None:
    world.stream(allow_msg_ttl=True)
    world.publish("S.a", b"", "Nats-TTL: 2")
    world.publish("S.a", b"", "Nats-TTL: 5s")
    world.publish("S.a", b"", "Nats-TTL: 00")
    world.advance(2.1)
    assert _messages(world) == 2
    world.advance(3)
    assert _messages(world) == 1


def test_a_message_can_be_exempt_from_the_age_of_the_stream(world: World) -> None:
    world.stream(allow_msg_ttl=True, max_age=_SECOND)
    world.publish("S.a", b"", "Nats-TTL: never")
    world.publish("S.a")
    world.advance(2)
    assert _messages(world) == 1
    assert world.request("STREAM.MSG.GET.S", {"seq": 1})["message"]["seq"] == 1


def test_a_time_that_cannot_be_read_is_refused(world: World) -> None:
    world.stream(allow_msg_ttl=True)
    for value in ("x", "10ms", "-1s"):
        assert world.publish("S.a", b"", f"Nats-TTL: {value}")["error"]["err_code"] == 10165


def test_marker_replaces_the_last_message_of_a_subject(world: World) -> None:
    world.stream(max_age=_SECOND, subject_delete_marker_ttl=60 * _SECOND)
    world.publish("S.a", b"1")
    world.advance(1.3)
    (marker,) = world.send("$JS.API.DIRECT.GET.S") or [None]
    assert marker is None
    message = world.request("STREAM.MSG.GET.S", {"last_by_subj": "S.a"})["message"]
    assert message["seq"] == 2
    assert "data" not in message
    assert _messages(world) == 1
