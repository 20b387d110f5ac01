"""Numbers of subscribers, added over all servers."""

from __future__ import annotations

import json
from typing import Any

import pytest

from pubsub.router.python.backend import PythonBackend
from pubsub.steps import complete
from pubsub.system import subscriber_counts
from pubsub.system.subscriber_counts import SubscriberCounts, count_subscribers
from tests.router.recording import World
from tests.system.fakes import FakeServer, Listener

NSUBS = "$SYS.REQ.ACCOUNT.NSUBS"


class Counting:
    """A server that receives requests, and a client that acts as the other servers."""

    def __init__(self, *others: str) -> None:
        self.server = FakeServer()
        for name in others:
            self.server.accounts.connections_elsewhere(name, "A", 1, 0)
        self.counts = SubscriberCounts(self.server.bus())
        self.others = Listener.on(self.server, NSUBS)
        self.requester = Listener.on(self.server, "inbox")

    def request(self, queue: bytes = b"") -> list[Any]:
        """Request the number for ``foo``, with 2 subscribers here; return the request to the
        others."""
        self.counts.answer(b"inbox", "A", b"foo", queue, 2)
        return [json.loads(message.payload) for message in self.others.received]

    def reply(self, payload: bytes) -> None:
        """Answer the last request from another server."""
        self.others.client.publish(self.others.received[-1].reply, payload)

    def answers(self) -> list[bytes]:
        """Return the answers that the requester received."""
        return [message.payload for message in self.requester.received]


def test_single_server_answers_at_once() -> None:
    case = Counting()
    assert case.request() == []
    assert case.answers() == [b"2"]


def test_numbers_of_other_servers_are_added() -> None:
    case = Counting("N1", "N2")
    assert case.request(b"g") == [{"acc": "A", "subject": "foo", "queue": "Zw=="}]
    case.reply(b"3")
    assert case.answers() == []
    case.reply(b"4")
    assert case.answers() == [b"9"]
    case.reply(b"5")
    case.server.clock.advance(1)
    assert case.answers() == [b"9"]


@pytest.mark.parametrize("nonsense", [b"x", b"-1", b"9" * 10, b""])
def test_server_that_does_not_answer_is_left_out_after_half_a_second(nonsense: bytes) -> None:
    case = Counting("N1", "N2")
    case.request()
    case.reply(nonsense)
    case.server.clock.advance(0.4)
    assert case.answers() == []
    case.server.clock.advance(0.1)
    assert case.answers() == [b"2"]


def test_number_of_requests_is_limited_and_stop_ends_them(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(subscriber_counts, "_MOST", 1)
    case = Counting("N1")
    case.request()
    assert len(case.request()) == 1
    case.counts.stop()
    case.server.clock.advance(1)
    assert case.answers() == []


@pytest.mark.parametrize("each", [2, 300])
@pytest.mark.parametrize(("subject", "kinds"), [(b"a.b", 2), (b"a.*", 3), (b"x", 0)])
def test_subscribers_are_counted_in_steps_if_they_are_many(
    each: int, subject: bytes, kinds: int
) -> None:
    world = World(PythonBackend())
    link = world.attach("a")
    for sid, pattern in enumerate([b"a.b", b"a.*", b"a.c"] * each):
        link.subscribe(pattern, b"", b"%d" % sid)
    steps = count_subscribers(world.router, {link.cid}, "$G", subject, b"")
    assert complete(steps) == kinds * each
