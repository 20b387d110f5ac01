"""When a pull request with ``no_wait`` ends, if it does not get its whole batch at once."""

from __future__ import annotations

from tests.jetstream.world import Received, World

_SECOND = 10**9


def _seen(messages: list[Received]) -> list[object]:
    return [each.payload or each.headers[0].removeprefix("NATS/1.0 ") for each in messages]


def _stream(world: World, count: int) -> None:
    world.stream()
    for number in range(1, count + 1):
        world.publish("S.a", b"%d" % number)


def test_it_times_out_while_max_ack_pending_holds_messages_back(world: World) -> None:
    _stream(world, 3)
    world.consumer(max_ack_pending=2)
    got = world.pull({"batch": 3, "no_wait": True, "expires": _SECOND})
    assert _seen(got) == [b"1", b"2"]
    world.advance(1)
    assert _seen(got) == [b"1", b"2", "408 Request Timeout"]
    assert got[-1].headers[1] == "Nats-Pending-Messages: 1"


def test_it_waits_while_another_request_takes_the_messages(world: World) -> None:
    _stream(world, 3)
    world.consumer(max_ack_pending=1, priority_policy="overflow", priority_groups=["g"])
    (first,) = world.pull({"group": "g"})
    choosy = world.pull({"group": "g", "no_wait": True, "min_pending": 9})
    other = world.pull({"group": "g", "batch": 2})
    world.send(first.reply, b"+ACK")
    assert (_seen(choosy), _seen(other)) == ([], [b"2"])


def test_it_ends_when_no_request_takes_the_next_message(world: World) -> None:
    _stream(world, 3)
    world.consumer(priority_policy="overflow", priority_groups=["g"])
    got = world.pull({"group": "g", "no_wait": True, "min_pending": 9})
    assert _seen(got) == ["404 No Messages"]
