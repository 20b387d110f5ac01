"""A stream that starts in steps, as after a restore or an election, loses nothing meanwhile."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pubsub.jetstream.errors import OutcomeUnknown
from pubsub.jetstream.streams import stored_headers
from pubsub.steps import Steps, complete
from tests.jetstream.world import World

_SECOND = 1_000_000_000


def _start_again(world: World, between: Callable[[], object]) -> None:
    """Stop the stream ``S`` on its open store, and start it; call a function after each step."""
    account = world.jetstream.accounts["A"]
    stream = account.streams["S"].stream
    account.hand_over("S", OutcomeUnknown())
    stream.suspend()
    world.advance()
    hosted = account.recover(stream.store)

    def resume() -> Steps[None]:
        for _ in account.resume(hosted):
            between()
        yield from ()

    hosted.stream.context.work.run(resume)
    world.advance()


def _with_two_consumers(world: World) -> list[str]:
    """The second one needs several steps. Return the subjects to acknowledge for the first."""
    world.stream(retention="interest")
    for name in "ab":
        world.consumer(name)
    for _ in range(200):
        world.publish("S.a")
    world.pull({"batch": 200}, "b")
    return [each.reply for each in world.pull({"batch": 200}, "a")]


def test_a_message_is_not_dropped_before_its_consumers_are_there() -> None:
    world = World()
    _with_two_consumers(world)
    answers = []

    def publish() -> None:
        answers.append(world.begin("S.a"))
        world.router.flush()

    _start_again(world, publish)
    assert answers
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 200 + sum(map(len, answers))


def test_an_acknowledgement_does_not_remove_what_a_later_consumer_needs() -> None:
    world = World()
    subjects = _with_two_consumers(world)

    def acknowledge() -> None:
        world.client().publish(subjects.pop().encode(), b"")
        world.router.flush()

    _start_again(world, acknowledge)
    assert world.request("CONSUMER.INFO.S.a")["num_ack_pending"] < 200
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 200


def test_max_age_waits_for_the_ttls_that_are_being_read(monkeypatch: pytest.MonkeyPatch) -> None:
    # compiled code would read all of these messages in one step
    monkeypatch.setattr(stored_headers, "COMPILED", False)
    world = World()
    world.stream(allow_msg_ttl=True, max_age=10 * _SECOND)
    for _ in range(3 * stored_headers._MESSAGES):
        world.publish("S.a", b"", "Nats-TTL: never")
    steps = world.jetstream.accounts["A"].streams["S"].stream.recall()
    next(steps)
    world.publish("S.b")
    world.advance(11)
    complete(steps)
    world.advance(1)
    assert world.request("STREAM.INFO.S")["state"]["messages"] == 3 * stored_headers._MESSAGES
