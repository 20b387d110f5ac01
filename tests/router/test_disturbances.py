"""Plugins that close, subscribe or raise during any callback.

One conversation has some hundred calls. Each run disturbs the router at one of them; by default
only every eleventh call is tested, and the first of each kind. ``tox -e sanitize`` detects any use
of freed memory.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress

import pytest

from pubsub.interfaces import IRouterBackend
from tests.conftest import LoggedFailures
from tests.router.disturbances import (
    DEEDS,
    REACHED,
    Disturbance,
    PluginFailed,
    converse,
    furnish,
)
from tests.router.recording import World
from tests.support.thorough import rounds


def _talk(backend: IRouterBackend, at: int, deed: Callable[[World], None] | None) -> list[str]:
    """Run a conversation, disturbed at one call; return the kind of each call."""
    world = World(backend)
    disturb = Disturbance(world, at, deed)
    # The router logs the errors of some callbacks, and passes the others on to its caller.
    with suppress(PluginFailed):
        furnish(world, disturb)
        converse(world, disturb)
    kinds = disturb.kinds[:]
    disturb.deed = None
    for peer in world.peers.values():
        peer.link.close()
    assert list(world.router.subscriptions()) == []
    for account in ("A", "B", "C"):
        world.router.set_service_imports(account, [])
    assert world.router.subscription_count("A") == 0
    assert world.router.subscription_count("C") == 0
    for name in ("new", "other"):
        world.attach(name, account="D")
    world.feed("new", b"SUB s 1\r\n")
    assert world.feed("other", b"PUB s 2\r\nhi\r\n") == b""
    assert world.output("new") == b"MSG s 1 2\r\nhi\r\n"
    return kinds


def test_conversation_reaches_each_kind_of_callback(backend: IRouterBackend) -> None:
    assert set(_talk(backend, 0, None)) == REACHED


@pytest.mark.thorough
@pytest.mark.parametrize("deed", DEEDS)
def test_router_survives_any_action_in_any_callback(
    backend: IRouterBackend, deed: Callable[[World], None], logged_failures: LoggedFailures
) -> None:
    kinds = _talk(backend, 0, None)
    assert len(kinds) > 300
    # each deed starts at another call, so together they cover half of the calls
    # Any call could leave an invalid pointer behind, so the sanitizers see all of them.
    step = 1 if "PUBSUB_SANITIZED" in os.environ else rounds(11, 1)
    sample = range(1 + DEEDS.index(deed) % step, len(kinds) + 1, step)
    for at in sorted({*sample, *(kinds.index(kind) + 1 for kind in REACHED)}):
        assert len(_talk(backend, at, deed)) >= at
    logged_failures.flush(PluginFailed)
