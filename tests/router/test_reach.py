"""Is anybody listening? The answer agrees with what a message would reach."""

from __future__ import annotations

from dataclasses import replace

import pytest
from twisted.internet.task import Clock

from pubsub.interfaces import PeerKind, ResponseType, ServiceRoute
from pubsub.router.requester_info import read_requester, with_reply, with_requester_info
from pubsub.steps import complete
from tests.router.importing import Prefix, Streams
from tests.router.recording import QUIET, World
from tests.router.serving import (
    Subscriptions,
    add_interest,
    gateway,
    leaf,
    route,
    stop_clock,
    use,
)

THEIRS = b"_GR_.OTHERS.THESRV."
ACK = b"$JS.ACK.S.c.1.1.1.1.0"


@pytest.fixture(autouse=True)
def clock(world: World) -> Clock:
    """Gateways ``out`` and ``in``; a client ``a``, whose service ``b`` and ``c`` use in a chain."""
    clock = stop_clock(world)
    gateway(world, "out", hash=b"OTHERS")
    gateway(world, "in")
    use(world, "out")
    world.attach("a")
    for name, exporter in ("B", "$G"), ("C", "B"):
        world.attach(name.lower(), account=name)
        service = ServiceRoute(b"ask", exporter, None, ResponseType.STREAM)
        world.router.set_service_imports(name, [service])
    world.feed("a", b"SUB ask 1\r\n")
    return clock


def listens(world: World, subject: bytes, account: str = "$G") -> bool:
    answer = world.router.has_interest(account, subject)
    assert answer == (world.router.wildcard_interest(account, subject) != set())
    assert answer == bool(world.router.publish(account, subject, b"", b"", b"x"))
    return answer


def imported_reply(world: World) -> bytes:
    return world.router.pending_answers("$G", 1)[0][0]


@pytest.mark.parametrize("queue", [b"", b"q"])
@pytest.mark.parametrize("name", ["route", "leaf", "out"])
def test_subscribers_of_other_servers_count(world: World, name: str, queue: bytes) -> None:
    route(world, "route")
    leaf(world, "leaf")
    link = world.peers[name].link
    assert not listens(world, b"x.y")
    add_interest(link, b"x.*", queue)
    assert listens(world, b"x.y")
    assert world.router.has_interest("$G", b"x.y", b"q") == bool(queue)
    assert not world.router.has_interest("$G", b"x.y", b"r")
    assert not listens(world, b"x.y", "B")
    link.close()
    assert not listens(world, b"x.y")


def test_a_cluster_in_optimistic_mode_counts_until_it_refuses(world: World) -> None:
    listener, changes, link = Subscriptions(), [], world.peers["out"].link
    listener.reach_changed = changes.append
    world.router.add_subscription_listener(listener)
    link.peer = replace(link.peer, presumed=lambda account, subject: subject != b"refused")
    assert (listens(world, b"x"), listens(world, b"refused")) == (True, False)
    assert not world.router.has_interest("$G", b"x", b"q")
    use(world)
    assert not listens(world, b"x")
    world.router.set_service_imports("B", [])
    assert changes == [None, None, "B"]


def test_a_requester_in_another_cluster_counts_before_its_subscription(
    world: World, clock: Clock
) -> None:
    world.attach("own", QUIET, PeerKind.INTERNAL).subscribe(b"pull", b"", b"1")
    world.feed("in", b"RMSG $G pull %binbox 0\r\n\r\n" % THEIRS)
    assert world.router.has_interest("$G", b"inbox")
    assert world.router.publish("$G", b"inbox", b"", b"", b"x")
    assert world.router.wildcard_interest("$G", b"inbox") == set()
    clock.advance(2)
    assert not listens(world, b"inbox")
    assert listens(world, THEIRS + b"inbox")
    assert not listens(world, b"_GR_.ABSENT.THESRV.inbox")


@pytest.mark.parametrize("name", ["b", "c"])
def test_the_reply_of_an_import_has_the_interest_of_its_requester(world: World, name: str) -> None:
    world.feed(name, b"SUB inbox 1\r\nPUB ask inbox 0\r\n\r\n")
    reply = imported_reply(world)
    assert (listens(world, reply), listens(world, reply + b"x")) == (True, False)
    world.feed(name, b"UNSUB 1\r\n")
    assert not listens(world, reply)


def test_an_imported_request_waits_for_a_subscriber_in_another_cluster(world: World) -> None:
    add_interest(world.peers["out"].link, b"inbox", account="B")
    world.feed("b", b"PUB ask inbox 0\r\n\r\n")
    assert complete(world.router.expire_responses()) == 0
    assert listens(world, imported_reply(world))
    use(world)
    assert complete(world.router.expire_responses()) == 1


def test_imported_streams_and_services_count(world: World) -> None:
    world.router.set_stream_imports("B", Streams({b"x": [("$G", b"x")]}))
    assert not listens(world, b"x")
    world.feed("b", b"SUB x 1\r\n")
    assert listens(world, b"x")
    assert listens(world, b"ask", "B")
    assert not world.router.has_interest("B", b"ask", services=False)


def test_subscriptions_with_wildcards_are_listed_unless_anything_else_listens(world: World) -> None:
    route(world, "route")
    leaf(world, "leaf")
    world.router.set_stream_imports("B", Streams({b">": [("$G", b"x.y.>")]}))
    world.feed("a", b"SUB x.*.z 2\r\nSUB *.y.z q 3\r\nSUB x.* 4\r\nSUB x.y.z.> 5\r\n")
    world.feed("b", b"SUB > 1\r\n")
    for name, subject in ("route", b"x.>"), ("leaf", b"*.*.*"), ("out", b"x.y.*"):
        add_interest(world.peers[name].link, subject)
    own = {(each, each) for each in (b"x.*.z", b"*.y.z", b"*.*.*")}
    others = {(b"x.y.>", b">"), (b"x.>", b""), (b"x.y.*", b"")}
    assert world.router.wildcard_interest("$G", b"x.y.z") == own | others
    add_interest(world.peers["out"].link, b"x.y.z")
    assert world.router.wildcard_interest("$G", b"x.y.z") is None
    assert world.router.wildcard_interest("$G", b"x.y.z", b"q") == {(b"*.y.z", b"*.y.z")}
    assert world.router.wildcard_interest("B", b"ask") is None


def test_asking_creates_no_account(world: World) -> None:
    assert not world.router.has_interest("unknown", b"x")
    assert "unknown" not in world.router.accounts()


def test_a_mapped_message_of_a_leaf_node_reaches_a_group_in_another_cluster(world: World) -> None:
    leaf(world, "leaf")
    add_interest(world.peers["out"].link, b"new.x", b"q")
    world.feed("leaf", b"LMSG new.x 0\r\n\r\n")
    assert world.output("out") == b""
    world.router.set_mapper("$G", Prefix(b"new."))
    world.feed("leaf", b"LMSG x 0\r\n\r\n")
    assert world.output("out") == b"RMSG $G new.x | q 0\r\n\r\n"


def test_an_importing_leaf_node_gets_an_acknowledgement_without_the_prefix(world: World) -> None:
    world.router.set_stream_imports("B", Streams({b"x": [("$G", b"x")]}))
    add_interest(leaf(world, "leaf", "B"), b"x", account="B")
    world.feed("in", b"RMSG $G x %b%b@s 0\r\n\r\n" % (THEIRS, ACK))
    assert world.output("leaf") == b"LMSG x %b@s 0\r\n\r\n" % ACK


@pytest.mark.parametrize("name", ["b", "c"])
def test_a_service_learns_the_reply_subject_only_of_a_fast_batch(world: World, name: str) -> None:
    world.peers[name].request_info = lambda detailed: b'{"acc":"X"}'
    world.feed(name, b"PUB ask inbox 0\r\n\r\n")
    assert b"inbox" not in world.output("a")
    world.feed(name, b"PUB ask inbox.$FI 0\r\n\r\n")
    assert b',"reply":"inbox.$FI"}\r\n' in world.output("a")


def test_only_an_import_can_name_a_requester() -> None:
    headers = with_requester_info(b"", with_reply(b'{"acc":"B"}', b'in"box'))
    assert read_requester(b"_R_.a.b", headers) == ("B", b'in"box')
    assert read_requester(b"inbox", headers) is None
    for info in b'"reply"', b'{"reply"', b'{"acc":1,"reply":"x"}', b'{"acc":"B","reply":1}':
        assert read_requester(b"_R_.a.b", with_requester_info(b"", info)) is None
