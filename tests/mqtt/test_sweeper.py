"""The pace at which tombstones and expired messages leave a stream."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest
from twisted.internet.task import Clock

from pubsub.jetstream.store.memory import MemoryStore
from pubsub.mqtt.store import sweeper
from pubsub.steps import complete
from pubsub.store_interfaces import StoredMessage


class Retained:
    """A stream with a sweeper. The payload of a message is its expiry."""

    def __init__(self) -> None:
        self.clock, self.reads = Clock(), 0
        self.store = MemoryStore().create("A", "S", b"{}", 0, 1)
        context: Any = SimpleNamespace(
            store=self.store,
            clock=self.clock,
            now=lambda: self.clock.seconds() * 1e9,
            remove=self.store.remove,
            count=lambda: None,
        )
        self._sweeper = sweeper.Sweeper(context, self._expiry)

    def _expiry(self, message: StoredMessage) -> float:
        self.reads += 1
        return float(message.payload)

    def add(self, count: int, ttl: float = 0) -> None:
        expiry = ttl and self.clock.seconds() + ttl
        for _ in range(count):
            self.store.append(1, b"s", b"", b"%f" % expiry)

    def run(self, seconds: int, tombstones: int = 0) -> int:
        """Add tombstones in each second; return the most messages that the stream has had."""
        most = 0
        for _ in range(seconds):
            self.add(tombstones, ttl=5)
            most = max(most, self.store.messages)
            self.clock.advance(1)
            complete(self._sweeper.sweep())
        return most


@pytest.fixture
def stream(monkeypatch: pytest.MonkeyPatch) -> Retained:
    # each message stands for a thousand
    monkeypatch.setattr(sweeper, "_PAUSE_EACH", 1.0)
    return Retained()


@pytest.mark.parametrize("live", [0, 500])
def test_tombstones_do_not_pile_up(stream: Retained, live: int) -> None:
    stream.add(live)
    stream.run(10)
    assert stream.run(300, tombstones=20) <= 2 * live + 20 * 16
    stream.run(20)
    assert stream.store.messages == live


def test_tombstones_do_not_cause_older_messages_to_be_read_again(stream: Retained) -> None:
    stream.add(100)
    stream.run(200)
    assert stream.run(300, tombstones=1) <= 100 + 16
    assert stream.reads <= 100 + 2 * 300


def test_messages_that_stay_are_read_rarely_and_expire_in_the_end(stream: Retained) -> None:
    stream.add(1, ttl=1000)
    stream.add(100)
    for _ in range(90):
        stream.add(1, ttl=15)
        stream.run(10)
    assert stream.reads <= 900 + 101 + 2 * 90
    stream.run(220)
    assert stream.store.messages == 100
