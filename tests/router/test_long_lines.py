"""Lines for other servers stay below their limit, whatever clients subscribe to."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from twisted.logger import capturedLogs, formatEvent

from pubsub.interfaces import ILink, PeerKind
from pubsub.router.long_lines import LINE_FACTOR, MOST_DISTANT_GROUPS, LongLines
from tests.router.recording import World
from tests.router.serving import add_interest, gateway, leaf, route, stop_clock, use
from tests.support.turns import Turns

ROOM = LINE_FACTOR * 4096
Connect = Callable[[World, str], ILink]


def used_gateway(world: World, name: str) -> ILink:
    link = gateway(world, name)
    use(world, name)
    return link


each_kind = pytest.mark.parametrize("connect", [route, leaf, used_gateway])


@pytest.fixture
def logged() -> Iterator[Any]:
    with capturedLogs() as events:
        yield events


@pytest.fixture(params=["at once", "in steps"])
def turns(world: World, request: pytest.FixtureRequest) -> Turns:
    turns = Turns()
    if request.param == "in steps":
        world.router.share_turns(turns)
    return turns


def names(count: int, size: int = 0) -> list[bytes]:
    return [(b"%x" % number).ljust(size, b"q") for number in range(count)]


def add_groups(link: ILink, groups: list[bytes]) -> None:
    for group in groups:
        add_interest(link, b"a", group)


def publish(world: World, turns: Turns) -> None:
    world.attach("publisher")
    world.feed("publisher", b"PUB a 0\r\n\r\n")
    turns.finish()


def listed(frame: bytes) -> list[bytes]:
    """The queue groups in the only frame."""
    return frame.partition(b" | ")[2].split()[:-1]


@each_kind
@pytest.mark.parametrize("excess", [0, 1])
def test_groups_are_listed_as_long_as_they_fit(
    world: World, turns: Turns, connect: Connect, excess: int, logged: Any
) -> None:
    groups = names(15, 4000)
    groups.append(b"z" * (ROOM - len(b"a") - 15 * 4001 - 1 + excess))
    add_groups(connect(world, "server"), groups)
    publish(world, turns)
    assert listed(world.output("server")) == groups[: 16 - excess]
    assert len(logged) == excess


@each_kind
@pytest.mark.parametrize(("count", "size"), [(200, 1000), (1500, 0)])
def test_other_server_accepts_a_message_for_too_many_groups(
    world: World, turns: Turns, connect: Connect, count: int, size: int
) -> None:
    add_groups(connect(world, "server"), groups := names(count, size))
    publish(world, turns)
    other = World(world.backend)
    connect(other, "server")
    assert other.attach("member").subscribe(b"a", groups[0], b"1")
    other.feed("server", world.output("server"))
    assert not other.peers["server"].faults
    assert other.output("member") == b"MSG a 1 0\r\n\r\n"


@each_kind
@pytest.mark.parametrize("excess", [0, 1])
def test_message_whose_subjects_do_not_fit_is_not_sent(
    world: World, connect: Connect, excess: int, logged: Any
) -> None:
    add_interest(connect(world, "server"), b">")
    stream = world.attach("stream")
    assert stream.publish(b"a" * 1000, b"r" * (ROOM - 1000 + excess), b"", b"") == 1 - excess
    assert bool(world.output("server")) != bool(excess)
    assert len(logged) == excess


def test_group_that_did_not_fit_is_served_by_the_next_cluster(world: World, turns: Turns) -> None:
    groups = names(20, 4000)
    for link in (route(world, "here"), gateway(world, "near"), gateway(world, "far")):
        add_groups(link, groups + names(20, 3999) if link.cid > 1 else groups)
    use(world, "near", "far")
    publish(world, turns)
    here, near, far = (listed(world.output(name)) for name in ("here", "near", "far"))
    assert (len(here), len(near)) == (15, 15)
    assert here + near + far == groups + names(20, 3999)


@pytest.mark.parametrize("excess", [0, 1, 500])
def test_oldest_groups_of_other_clusters_are_considered(
    world: World, turns: Turns, excess: int, logged: Any
) -> None:
    groups = names(MOST_DISTANT_GROUPS + excess)
    add_groups(gateway(world, "groups"), groups)
    add_interest(gateway(world, "plain"), b"a")
    use(world, "groups", "plain")
    publish(world, turns)
    assert listed(world.output("groups")) == groups[:MOST_DISTANT_GROUPS]
    assert world.output("plain") == b"RMSG $G a 0\r\n\r\n"
    assert len(logged) == bool(excess)


def test_none_of_very_many_groups_is_served_in_two_clusters(world: World, turns: Turns) -> None:
    groups = names(MOST_DISTANT_GROUPS + 100)
    add_groups(used_gateway(world, "server"), [groups[0], b"there", groups[-1]])
    member = world.attach("member")
    for group in groups:
        assert member.subscribe(b"a", group, group)
    publish(world, turns)
    assert listed(world.output("server")) == [b"there"]


def test_other_cluster_gets_the_groups_in_the_long_list_of_a_leaf_node(
    world: World, turns: Turns
) -> None:
    groups = names(600)
    add_groups(used_gateway(world, "server"), groups)
    leaf(world, "leaf")
    world.feed("leaf", b"LMSG a | %b 0\r\n\r\n" % b" ".join(groups[::2]))
    turns.finish()
    assert listed(world.output("server")) == groups[::2]


def test_many_subscriptions_of_other_clusters_are_matched_in_steps(world: World) -> None:
    add_groups(used_gateway(world, "server"), groups := names(1000))
    world.router.share_turns(turns := Turns(), 0.0, 1)
    world.attach("publisher")
    world.feed("publisher", b"PUB a 0\r\n\r\n")
    assert not world.output("server")
    turns.finish()
    assert listed(world.output("server")) == groups


def test_router_warns_once_in_ten_seconds(world: World, logged: Any) -> None:
    clock = stop_clock(world)
    add_groups(route(world, "server"), names(20, 4000))
    world.attach("publisher")
    counts = []
    for seconds in (0, 9, 1):
        clock.advance(seconds)
        world.feed("publisher", b"PUB a 0\r\n\r\n")
        counts.append(len(logged))
    assert counts == [1, 1, 2]


def test_warning_shows_the_account_and_the_start_of_the_subject(logged: Any) -> None:
    LongLines().report("A", b"x" * 100_000, 0.0)
    assert formatEvent(logged[0]).startswith(f"Account A: a message on {'x' * 100} does not reach")


def test_message_of_the_server_for_many_groups_of_other_clusters_waits(world: World) -> None:
    add_groups(used_gateway(world, "server"), groups := names(5000))
    world.router.share_turns(turns := Turns(), 0.0, 1)
    world.attach("stream", kind=PeerKind.INTERNAL).publish(b"a", b"", b"", b"")
    assert not world.output("server")
    turns.finish()
    assert listed(world.output("server")) == groups
