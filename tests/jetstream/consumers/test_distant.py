"""Deliveries of messages in a distant archive."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from zope.interface import implementer

from pubsub.jetstream.consumers.delivery import DistantMessages
from pubsub.jetstream.streams.fetching import NotCached
from pubsub.store_interfaces import IFetchingStreamStore, StoreFailed


@implementer(IFetchingStreamStore)
class Consumer:
    """A consumer of a store whose messages have to be fetched."""

    def __init__(self) -> None:
        self.clock = Clock()
        self.here: set[int] = set()
        self.fetches: list[Deferred[StoreFailed | None]] = []
        self.wakes = 0
        stream: Any = SimpleNamespace(
            account=SimpleNamespace(slices=SimpleNamespace(call=lambda wake: wake())),
            clock=self.clock,
            config=SimpleNamespace(name="S"),
            may_log=lambda: True,
        )
        self.messages = DistantMessages(stream, "C", self.wake)

    def fetch(self, seq: int) -> Deferred[StoreFailed | None] | None:
        if seq in self.here:
            return None
        self.fetches.append(Deferred())
        return self.fetches[-1]

    def must_wait(self, seq: int) -> bool:
        if not self.messages.must_wait(seq) and (ready := self.fetch(seq)) is not None:
            self.messages.wait(seq, NotCached(ready))
        return self.messages.must_wait(seq)

    def wake(self) -> None:
        self.wakes += 1


def test_consumer_wakes_when_the_message_is_there() -> None:
    consumer = Consumer()
    # other events may wake the consumer in the meantime
    assert consumer.must_wait(1)
    assert consumer.must_wait(1)
    consumer.here.add(1)
    for each in consumer.fetches:
        each.callback(None)
    assert consumer.wakes == 1
    assert not consumer.must_wait(1)


def test_consumer_tries_again_after_an_error() -> None:
    consumer = Consumer()
    assert consumer.must_wait(1)
    consumer.fetches[0].callback(StoreFailed("no connection"))
    # no further requests until then
    assert consumer.must_wait(1)
    assert (consumer.wakes, len(consumer.fetches)) == (0, 1)
    consumer.clock.advance(1)
    assert consumer.wakes == 1
    assert consumer.must_wait(1)
    assert len(consumer.fetches) == 2


def test_closed_consumer_does_not_try_again() -> None:
    consumer = Consumer()
    assert consumer.must_wait(1)
    consumer.fetches[0].callback(StoreFailed("no connection"))
    consumer.messages.close()
    assert consumer.clock.getDelayedCalls() == []
    consumer.messages.close()
