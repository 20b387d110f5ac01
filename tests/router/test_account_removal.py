"""Accounts are freed when nothing uses them, and never before."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest
from twisted.internet.task import Clock
from zope.interface.verify import verifyObject

from pubsub.interfaces import IRouter, PeerKind, ServerPeer, ServiceRoute
from pubsub.steps import complete
from tests.router.importing import Interest, Prefix, Streams
from tests.router.recording import World


def remove(world: World, name: str = "A") -> bool:
    world.router.flush()
    removed = world.router.remove_account(name)
    assert not (removed and name in world.router.accounts())
    return removed


def leave(world: World, name: str) -> None:
    world.peers[name].link.close()
    del world.peers.pop(name).link


def test_figures_of_a_removed_account_stay_in_the_totals(world: World) -> None:
    router = world.router
    verifyObject(IRouter, router)
    world.attach("a", account="A")
    world.feed("a", b"SUB s 1\r\nPUB s 2\r\nhi\r\n")
    assert not remove(world)
    leave(world, "a")
    names = ("num_inserts", "num_removes", "num_matches")
    before = router.counters(), [router.stats()[name] for name in names]
    assert remove(world)
    assert not remove(world)
    assert (router.counters(), [router.stats()[name] for name in names]) == before
    assert before == ((1, 2, 1, 2), [1, 1, 1])
    assert router.account_counters("A") == (0, 0, 0, 0)


def _interest(kind: PeerKind) -> Callable[[World, bool], object]:
    def use(world: World, on: bool) -> None:
        if on:
            world.attach("s", kind=kind).add_interest("A", b"s", b"", 1, b"")
        else:
            world.peers["s"].link.remove_interest("A", b"s", b"", b"")

    return use


def _pinned_route(world: World, on: bool) -> None:
    if on:
        world.attach("r", kind=PeerKind.ROUTE).peer = ServerPeer(account="A")
    else:
        leave(world, "r")


USES: dict[str, Callable[[World, bool], object]] = {
    "mapper": lambda world, on: world.router.set_mapper("A", Prefix(b"p.") if on else None),
    "traceparent": lambda world, on: world.router.use_traceparent("A", on),
    "streams": lambda world, on: world.router.set_stream_imports("A", Streams({}) if on else None),
    "importer": lambda world, on: world.router.set_service_imports(
        "A", [ServiceRoute(b"s", "B")] * on
    ),
    "exporter": lambda world, on: world.router.set_service_imports(
        "B", [ServiceRoute(b"s", "A")] * on
    ),
    "route": _interest(PeerKind.ROUTE),
    "gateway": _interest(PeerKind.GATEWAY),
    "pinned route": _pinned_route,
}


@pytest.mark.parametrize("use", USES)
def test_account_is_kept_while_it_is_used(world: World, use: str) -> None:
    USES[use](world, True)
    assert not remove(world)
    USES[use](world, False)
    assert remove(world)


def test_request_keeps_both_accounts_and_their_interest_ends_with_them(world: World) -> None:
    router, interest = world.router, Interest()
    router.add_interest_listener(interest)
    router.set_service_imports("A", [ServiceRoute(b"help", "B")])
    world.attach("b", account="B")
    world.feed("b", b"SUB help 1\r\n")
    world.attach("r", kind=PeerKind.ROUTE).add_interest("A", b"inbox", b"", 1, b"")
    router.publish("A", b"help", b"inbox", b"", b"")
    leave(world, "b")
    router.set_service_imports("A", [])
    assert not remove(world, "B")
    leave(world, "r")
    complete(router.expire_responses())
    assert remove(world, "A")
    assert remove(world, "B")
    account, subject, _, members = interest.changes[-1]
    assert (account, subject[:4], members) == ("B", b"_R_.", 0)


@pytest.mark.parametrize("cut", [0, 13], ids=["cached line", "incomplete payload"])
def test_route_reaches_an_account_that_has_returned(world: World, cut: int) -> None:
    message = b"RMSG A s 2\r\nhi\r\n"
    world.attach("r", kind=PeerKind.ROUTE)
    world.router.publish("A", b"s", b"", b"", b"")
    world.feed("r", message * 2 + message[:cut])
    remove(world)
    world.feed("r", message[cut:])
    world.attach("a", account="A")
    world.feed("a", b"SUB s 1\r\n")
    world.feed("r", message)
    assert world.output("a") == b"MSG s 1 2\r\nhi\r\n"


def test_deliveries_of_later_turns_outlast_their_account(world: World) -> None:
    clock: Any = Clock()
    world.attach("a", account="A")
    world.feed("a", b"".join(b"SUB s %d\r\n" % sid for sid in range(50)))
    world.router.share_turns(clock, 0, 1)
    for _ in range(3):
        world.router.publish("A", b"s", b"", b"", b"")
    assert world.router.waiting_messages("A")
    leave(world, "a")
    assert not remove(world)
    clock.advance(0)
    assert remove(world)
