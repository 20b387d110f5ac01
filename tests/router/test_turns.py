"""The time budget of a turn: input is processed in slices, in order, and fairly between links."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.interfaces import IRouterBackend, LinkOptions, PeerKind, RouterSettings
from tests.router.agreement import CONVERSATIONS
from tests.router.conversations import CALM_MEMBERS, CALM_SETTINGS, CHANGES, FEED, weighted
from tests.router.player import Player, Step
from tests.router.recording import World
from tests.support.turns import Turns


@pytest.fixture
def turns(world: World) -> Turns:
    """The turns of a router in which every operation takes a whole slice."""
    turns = Turns()
    world.router.share_turns(turns, 0.0, 1)
    return turns


def test_without_a_scheduler_all_input_is_processed_at_once(world: World) -> None:
    world.attach("a")
    assert world.feed("a", b"PING\r\n" * 1000) == b"PONG\r\n" * 1000


def test_with_a_budget_of_one_each_operation_has_its_own_turn(world: World, turns: Turns) -> None:
    world.attach("a")
    assert world.feed("a", b"PING\r\n" * 3) == b"PONG\r\n"
    turns.next()
    assert world.peers["a"].output == b"PONG\r\n" * 2
    turns.next()
    assert world.peers["a"].output == b"PONG\r\n" * 3
    assert not turns.calls


def test_the_router_tells_when_it_is_behind(world: World, turns: Turns) -> None:
    world.attach("a")
    world.feed("a", b"PING\r\n" * 3)
    assert world.router.has_input_backlog()
    turns.finish()
    assert not world.router.has_input_backlog()


def test_another_link_is_answered_between_two_operations(world: World, turns: Turns) -> None:
    world.attach("a")
    world.attach("b")
    world.feed("a", b"PING\r\n" * 100)
    assert world.feed("b", b"PING\r\n") == b"PONG\r\n"
    assert world.peers["a"].output == b"PONG\r\n"


def test_links_with_remaining_input_take_turns(world: World, turns: Turns) -> None:
    for name in "ab":
        world.attach(name)
        world.feed(name, b"PING\r\n" * 5)
    for count in range(2, 6):
        turns.next()
        turns.next()
        assert world.peers["a"].output == world.peers["b"].output == b"PONG\r\n" * count


def test_an_exception_in_a_later_turn_closes_only_its_link(
    world: World, turns: Turns, logged_failures: Any
) -> None:
    a, b = world.attach("a"), world.attach("b")
    world.router.set_hook(SimpleNamespace(publishing=lambda *_: 1 / 0))
    world.feed("a", b"PING\r\nPUB x 0\r\n\r\nPING\r\n")
    world.feed("b", b"PING\r\n" * 5)
    turns.finish()
    assert world.peers["a"].output == b"PONG\r\n-ERR 'Unknown Protocol Operation'\r\n"
    assert world.peers["b"].output == b"PONG\r\n" * 5
    assert (a.closed, b.closed) == (True, False)
    assert "ZeroDivisionError" in str(logged_failures.flush())


def test_publishers_to_a_paused_sink_publish_one_message_a_turn(world: World) -> None:
    """So the number of messages that wait is bounded."""
    turns = Turns()
    world.router.share_turns(turns, 60.0)
    link = world.attach("s", kind=PeerKind.SINK)
    link.subscribe(b"s", b"", b"1")
    world.attach("a")
    line = b"PUB other 0\r\n\r\nPING\r\nPUB s 0\r\n\r\n"
    assert world.feed("a", line * 2 + b"PING\r\n") == b"PONG\r\n" * 3
    link.pause_output()
    assert world.feed("a", line * 2 + b"PING\r\n") == b"PONG\r\n"
    turns.next()
    assert world.peers["a"].output == b"PONG\r\n" * 5
    link.resume_output()
    turns.next()
    assert world.peers["a"].output == b"PONG\r\n" * 6
    assert not turns.calls


def test_later_input_is_processed_later(world: World, turns: Turns) -> None:
    world.attach("a")
    world.feed("a", b"SUB x 1\r\nPUB x 1\r\n1\r\nPU")
    world.feed("a", b"B x 1\r\n2\r\nUNSUB 1\r\nPUB x 1\r\n3\r\nPING\r\n")
    turns.finish()
    assert world.peers["a"].output == b"MSG x 1 1\r\n1\r\nMSG x 1 1\r\n2\r\nPONG\r\n"


def test_waiting_link_reads_no_more_input(world: World, turns: Turns) -> None:
    world.attach("a")
    peer = world.peers["a"]
    world.feed("a", b"PING\r\n" * 2)
    assert peer.throttled
    turns.next()
    assert not peer.throttled


def test_closed_link_is_not_processed_further(world: World, turns: Turns) -> None:
    world.attach("a")
    world.feed("a", b"PING\r\n" * 3)
    world.peers["a"].link.close()
    turns.finish()
    assert world.peers["a"].output == b"PONG\r\n"


def test_paused_link_continues_when_it_is_resumed(world: World, turns: Turns) -> None:
    link = world.attach("a")
    world.feed("a", b"PING\r\n" * 3)
    link.pause_input()
    turns.next()
    assert not turns.calls
    assert world.peers["a"].output == b"PONG\r\n"
    link.resume_input()
    turns.finish()
    assert world.output("a") == b"PONG\r\n" * 3


@pytest.mark.usefixtures("both_backends")
@pytest.mark.thorough
@CONVERSATIONS
@given(
    router=CALM_SETTINGS,
    members=st.lists(CALM_MEMBERS, min_size=3, max_size=3),
    steps=st.lists(weighted((12, FEED), (3, CHANGES)), min_size=10, max_size=40),
)
def test_every_budget_gives_the_same_output(
    both_backends: tuple[IRouterBackend, IRouterBackend],
    router: RouterSettings,
    members: list[tuple[Any, LinkOptions]],
    steps: list[Step],
) -> None:
    """One backend without a budget, and the other with one operation a turn."""
    rows = [(kind, "$G", options) for kind, options in members]
    router = replace(router, max_pending=1 << 20)
    players = [
        Player(backend, router, rows, careful=careful)
        for backend, careful in zip(both_backends, (False, True), strict=True)
    ]
    for number, step in enumerate(steps):
        # Reactions can interrupt a slice, and the number of pending bytes depends on the turns.
        if step[0] in ("react", "settings"):
            continue
        for player in players:
            player.step(step)
            player.step(("flush",))
        expected = players[0].apart()
        for player in players[1:]:
            assert player.apart() == expected, f"after step {number}: {step!r}"
