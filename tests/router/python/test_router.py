"""The Python router: clocks, listeners, accounts."""

from __future__ import annotations

from itertools import count
from types import SimpleNamespace
from typing import Any

import pytest

from pubsub.interfaces import PeerKind, RouterSettings
from pubsub.router.python.backend import PythonBackend, PythonRouter
from tests.router.recording import QUIET, Recorder, World
from tests.support.turns import Turns


def test_times_come_from_the_given_clocks() -> None:
    now = [1000.0]
    router = PythonRouter(RouterSettings(), clock=lambda: now[0], monotonic=lambda: 5.0)
    link = router.attach(Recorder("a", []), PeerKind.CLIENT, 1, "$G")
    link.options = QUIET
    assert link.last_activity == link.last_input == 1000.0
    for data, active in (
        (b"PING\r\n", False),
        (b"PUB a 0\r\n\r\n", True),
        (b"PONG\r\n", None),
        (b"SUB a 1\r\n", True),
        (b"UNSUB 1\r\n", True),
    ):
        now[0] += 1.0
        link.feed(data)
        assert (link.last_input == now[0]) is (active is not None)
        assert (link.last_activity == now[0]) is bool(active)
    link.pause_output()
    assert link.blocked_since == 5.0


def test_exception_in_a_listener_is_logged_and_the_next_is_called(logged_failures: Any) -> None:
    changes: list[Any] = []

    class Listener:
        def interest_changed(self, *change: Any) -> None:
            changes.append(change)
            if len(changes) == 1:
                raise RuntimeError("a broken listener")

    router = PythonRouter(RouterSettings())
    router.add_interest_listener(Listener())  # type: ignore[arg-type]
    router.add_interest_listener(Listener())  # type: ignore[arg-type]
    router.attach(Recorder("a", []), PeerKind.INTERNAL, 1, "$G").subscribe(b"a", b"", b"1")
    assert changes == [("$G", b"a", b"", 1)] * 2
    assert len(logged_failures.flush(RuntimeError)) == 1


def test_closed_link_is_removed() -> None:
    router = PythonRouter(RouterSettings())
    link = router.attach(Recorder("a", []), PeerKind.CLIENT, 1, "$G")
    link.close()
    assert router._links == {}
    assert router.account_for("$G").links == {}


def test_pong_does_not_wait_for_the_output_of_earlier_turns() -> None:
    world = World(PythonBackend())
    world.router.share_turns(Turns(), 0.0, 1)
    for name in "abcde":
        world.attach(name).write(b"much output")
    world.attach("other")
    world.router.flush()
    assert world.feed("other", b"PING\r\n") == b"PONG\r\n"
    assert world.peers["e"].output == b""


@pytest.mark.parametrize(("readers", "queue"), [(0, b""), (100, b""), (100, b"q%d")])
def test_one_read_of_tiny_messages_is_divided_among_turns(readers, queue) -> None:
    looks = count()
    backend = SimpleNamespace(create=lambda given: PythonRouter(given, monotonic=looks.__next__))
    world, turns = World(backend), Turns()
    publisher, reader = world.attach("publisher"), world.attach("reader")
    for sid in range(readers):
        world.feed("reader", b"SUB a %b %d\r\n" % (queue and queue % sid, sid))
    world.feed("publisher", b"PUB a 0\r\n\r\n")
    # a slice ends at the first look at the clock
    world.router.share_turns(turns, 1.0, 1)
    world.feed("publisher", b"PUB a 0\r\n\r\n" * 2000)
    assert publisher.in_msgs < 1000
    assert reader.out_msgs < 5000
    turns.finish()
    assert (publisher.in_msgs, reader.out_msgs) == (2001, 2001 * readers)
