"""Old messages can be delivered at the intervals in which they were stored."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

from twisted.internet.task import Clock

from pubsub.jetstream.consumers.config import INSTANT, ORIGINAL, ConsumerConfig
from pubsub.jetstream.consumers.delivery import DistantMessages, OriginalPace
from pubsub.jetstream.streams.timeline import Timeline

_SECOND = 10**9


def pace(clock: Clock, policy: str = ORIGINAL) -> OriginalPace:
    """The pace for three messages that were stored after 0, 2 and 7 seconds."""
    times = {1: 0, 2: 2 * _SECOND, 3: 7 * _SECOND}
    store = SimpleNamespace(last_seq=3, time_of=times.__getitem__)
    store.consumers = dict
    stream = SimpleNamespace(store=store, timeline=Timeline(cast(Any, store)), now=int)
    distant = DistantMessages(cast(Any, stream), "C", tuple)
    return OriginalPace(
        ConsumerConfig(replay_policy=policy), cast(Any, stream), clock.seconds, distant
    )


def test_next_message_waits_as_long_as_it_was_stored_later() -> None:
    clock = Clock()
    original = pace(clock)
    assert not original
    original.delivered(0)
    clock.advance(0.5)
    assert (bool(original), original.delay(2)) == (True, 1.5)
    clock.advance(1.5)
    assert original.delay(2) == 0
    original.delivered(2 * _SECOND)
    assert original.delay(3) == 5


def test_messages_after_the_start_of_the_consumer_do_not_wait() -> None:
    original = pace(Clock())
    original.delivered(7 * _SECOND)
    assert (original.delay(4), bool(original)) == (0, False)


def test_other_policy_has_no_pace() -> None:
    instant = pace(Clock(), INSTANT)
    instant.delivered(0)
    assert (instant.until, bool(instant)) == (0, False)
