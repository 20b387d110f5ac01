"""Queue groups with members on other servers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from dataclasses import replace

import pytest

from pubsub.interfaces import PeerKind
from pubsub.router.python.random_choice import RandomNumbers
from tests.router.recording import QUIET, World
from tests.router.serving import add_interest, leaf, route

PUB = b"PUB a 2\r\nhi\r\n"


def member(world: World, name: str, queue: bytes = b"q") -> None:
    """Attach a client that is a member of the group."""
    world.attach(name)
    world.feed(name, b"SUB a %b 1\r\n" % queue)


def served(world: World, times: int, data: bytes = PUB, by: str = "a") -> Counter[str]:
    """Publish several times; return the number of messages for each peer. One receives each."""
    counts: Counter[str] = Counter()
    for _ in range(times):
        world.feed(by, data)
        got = [name for name in world.peers if world.output(name)]
        assert len(got) == 1, got
        counts.update(got)
    return counts


# --- messages of clients ----------------------------------------------------------------


def test_server_counts_once_for_each_of_its_members(world: World) -> None:
    world.attach("a")
    member(world, "b")
    add_interest(route(world, "r"), b"a", b"q", 3)
    add_interest(route(world, "s"), b"a", b"q", 1)
    draw, entries = RandomNumbers(1), ["b", "r", "r", "r", "s"]
    expected = Counter(entries[draw.next() % 5] for _ in range(50))
    assert served(world, 50) == expected


def test_changed_weight_applies_to_the_next_message(world: World) -> None:
    world.attach("a")
    add_interest(route(world, "r"), b"a", b"q", 1)
    add_interest(route(world, "s"), b"a", b"q", 1)
    world.feed("a", PUB)
    world.peers["r"].link.add_interest("$G", b"a", b"q", 9, b"")
    world.output("r"), world.output("s")
    draw, entries = RandomNumbers(1), ["r"] * 9 + ["s"]
    draw.next()
    assert served(world, 30) == Counter(entries[draw.next() % 10] for _ in range(30))


@pytest.mark.parametrize("weight", [-1, 0, 1])
def test_weight_is_at_least_one(world: World, weight: int) -> None:
    world.attach("a")
    add_interest(route(world, "r"), b"a", b"q", weight)
    assert served(world, 3) == {"r": 3}


def test_large_weight_costs_no_memory(world: World) -> None:
    world.attach("a")
    add_interest(route(world, "r"), b"a", b"q", 999_999_999)
    add_interest(route(world, "s"), b"a", b"q", 999_999_999)
    assert set(served(world, 20)) == {"r", "s"}


def test_member_that_cannot_receive_the_message_is_skipped(world: World) -> None:
    """The publisher has no echo, so the other server receives everything."""
    world.attach("a", replace(QUIET, echo=False))
    world.feed("a", b"SUB a q 1\r\nSUB a q 2\r\n")
    add_interest(route(world, "r"), b"a", b"q")
    assert served(world, 10) == {"r": 10}


def test_members_of_the_cluster_precede_leaf_nodes(world: World) -> None:
    world.attach("a")
    add_interest(leaf(world, "l"), b"a", b"q", 50)
    add_interest(route(world, "r"), b"a", b"q", 50, origin=b"L")
    member(world, "b")
    assert served(world, 20) == {"b": 20}
    world.peers["b"].link.close()
    add_interest(route(world, "s"), b"a", b"q")
    assert served(world, 20) == {"s": 20}
    world.peers["s"].link.close()
    assert set(served(world, 20)) == {"l", "r"}


def test_each_group_is_served_once_and_each_server_gets_one_frame(
    world: World,
) -> None:
    world.attach("a")
    link = route(world, "r")
    add_interest(link, b"a", b"q")
    add_interest(link, b"a", b"p")
    add_interest(link, b"*", b"o")
    add_interest(link, b">")
    member(world, "b", b"n")
    world.feed("a", PUB)
    assert world.output("r") == b"RMSG $G a | q p o 2\r\nhi\r\n"
    assert world.output("b") == b"MSG a 1 2\r\nhi\r\n"


def test_messages_of_the_server_itself_reach_remote_members(world: World) -> None:
    add_interest(leaf(world, "l"), b"a", b"q")
    assert world.router.publish("$G", b"a", b"", b"", b"hi") == 1
    assert world.output("l") == b"LMSG a | q 2\r\nhi\r\n"
    add_interest(route(world, "r"), b"a", b"q")
    internal = world.attach("i", kind=PeerKind.INTERNAL)
    assert internal.publish(b"a", b"", b"", b"hi") == 1
    assert world.output("r") == b"RMSG $G a | q 2\r\nhi\r\n"


def test_groups_without_remote_members_use_the_same_random_numbers(world: World) -> None:
    world.attach("a")
    for name in "bcd":
        member(world, name)
    draw = RandomNumbers(1)
    assert served(world, 30) == Counter("bcd"[draw.next() % 3] for _ in range(30))
    route(world, "r").add_interest("$G", b"a", b"other", 1, b"")
    world.peers["r"].link.remove_interest("$G", b"a", b"other", b"")
    assert served(world, 30) == Counter("bcd"[draw.next() % 3] for _ in range(30))


# --- messages of routes -----------------------------------------------------------------


def routed(world: World) -> None:
    """Attach two routes whose servers have members of the group."""
    for name in ("r", "s"):
        add_interest(route(world, name), b"a", b"q", 5)


def test_routed_message_without_a_list_serves_no_group(world: World) -> None:
    routed(world)
    member(world, "b")
    add_interest(leaf(world, "l"), b"a", b"q")
    world.feed("r", b"RMSG $G a 2\r\nhi\r\nRMSG $G a + r 2\r\nhi\r\n")
    assert not any(world.output(name) for name in world.peers)


def test_routed_message_serves_only_listed_groups(world: World) -> None:
    route(world, "r")
    for name, queue in (("b", b"q"), ("c", b"p"), ("d", b"qq")):
        member(world, name, queue)
    world.feed("r", b"RMSG $G a + x q qq n 2\r\nhi\r\n")
    assert world.output("b") == world.output("d") == b"MSG a 1 x 2\r\nhi\r\n"
    assert world.output("c") == b""


def test_routed_message_prefers_local_members(world: World) -> None:
    routed(world)
    for name in "bcd":
        member(world, name)
    draw = RandomNumbers(1)
    expected = Counter("bcd"[draw.next() % 3] for _ in range(30))
    assert served(world, 30, b"RMSG $G a | q 2\r\nhi\r\n", "r") == expected


def test_without_a_local_member_another_server_is_served(world: World) -> None:
    route(world, "r")
    add_interest(route(world, "s"), b"a", b"q")
    assert served(world, 3, b"RMSG $G a | q 2\r\nhi\r\n", "r") == {"s": 3}
    world.feed("r", b"RMSG $G a + x q 2\r\nhi\r\n")
    assert world.output("s") == b"RMSG $G a + x q 2\r\nhi\r\n"


def test_among_other_servers_leaf_nodes_come_first(world: World) -> None:
    routed(world)
    for name in "lm":
        add_interest(leaf(world, name, origin=name.upper()), b"a", b"q")
    draw = RandomNumbers(1)
    expected = Counter("ml"[draw.next() % 2] for _ in range(30))
    assert served(world, 30, b"RMSG $G a | q 2\r\nhi\r\n", "r") == expected
    assert served(world, 5, b"LMSG L $G a | q 0 2\r\nhi\r\n", "r") == {"m": 5}


def test_message_may_return_over_the_route_it_came_from(world: World) -> None:
    """That server will be notified that the last member here has unsubscribed."""
    add_interest(route(world, "r"), b"a", b"q")
    assert served(world, 3, b"RMSG $G a | q 2\r\nhi\r\n", "r") == {"r": 3}


def internal(world: World, name: str, react: Callable[[], None]) -> None:
    """Attach an internal link that receives messages first, and calls ``react`` for each."""
    world.attach(name, kind=PeerKind.INTERNAL).subscribe(b"a", b"", b"1")
    world.peers[name].on["message_received"] = lambda *message: react()


def test_link_closed_during_the_delivery_is_skipped(world: World) -> None:
    route(world, "r")
    internal(world, "i", lambda: world.peers["b"].link.close())
    for name in "bc":
        member(world, name)
    assert served(world, 10, b"RMSG $G a | q 2\r\nhi\r\n", "r") == {"c": 10}
    internal(world, "j", lambda: world.peers["c"].link.close())
    add_interest(route(world, "s"), b"a", b"q")
    assert served(world, 3, b"RMSG $G a | q 2\r\nhi\r\n", "r") == {"s": 3}


def test_interest_removed_during_the_delivery_is_skipped(world: World) -> None:
    """Other interest of that server still counts, unless its link closed."""
    world.attach("a")
    world.attach("b")
    internal(world, "i", lambda: world.peers["r"].link.remove_interest("$G", b"a", b"", b""))
    internal(world, "j", lambda: world.peers["s"].link.close())
    for name in "rs":
        link = route(world, name)
        for subject in (b"a", b"*"):
            add_interest(link, subject)
        add_interest(link, b"a", b"q")
    world.feed("a", PUB)
    assert world.output("r") == b"RMSG $G a | q 2\r\nhi\r\n"
    assert world.output("s") == b""


# --- messages of leaf nodes -------------------------------------------------------------


def test_leaf_node_message_serves_its_listed_groups(world: World) -> None:
    leaf(world, "l", origin="L")
    member(world, "b")
    assert world.feed("l", b"LMSG a 2\r\nhi\r\n") == b""
    assert world.output("b") == b""
    assert served(world, 3, b"LMSG a | q 2\r\nhi\r\n", "l") == {"b": 3}


def test_leaf_node_and_its_cluster_do_not_receive_their_own_messages(world: World) -> None:
    for name, origin in (("l", "L"), ("m", "L"), ("n", "N")):
        add_interest(leaf(world, name, origin=origin), b"a", b"q")
    add_interest(route(world, "r"), b"a", b"q", 3, origin=b"L")
    assert served(world, 10, b"LMSG a | q 2\r\nhi\r\n", "l") == {"n": 10}
    add_interest(leaf(world, "o"), b"a", b"q")
    assert served(world, 10, b"LMSG a | q 2\r\nhi\r\n", "o").keys() <= set("lmnr")


def test_messages_of_the_hub_are_not_sent_to_routes(world: World) -> None:
    leaf(world, "h", spoke=True)
    link = route(world, "r")
    add_interest(link, b"a", b"q")
    add_interest(link, b"a")
    world.feed("h", b"LMSG a | q 2\r\nhi\r\n")
    assert world.output("r") == b""
    add_interest(leaf(world, "l"), b"a", b"q")
    assert served(world, 3, b"LMSG a | q 2\r\nhi\r\n", "h") == {"l": 3}


def test_workers_share_the_hub_but_other_servers_do_not(world: World) -> None:
    links = leaf(world, "h", spoke=True), route(world, "w", worker=True), route(world, "r")
    for link in links:
        add_interest(link, b"a", b"q")
        add_interest(link, b"b")
    assert served(world, 9, b"LMSG a | q 2\r\nhi\r\n", "h") == {"w": 9}
    assert served(world, 1, b"LMSG b 2\r\nhi\r\n", "h") == {"w": 1}
    assert served(world, 1, b"RMSG $G b 2\r\nhi\r\n", "r") == {"w": 1}
    world.feed("w", b"RMSG $G b 2\r\nhi\r\n")
    assert [name for name in world.peers if world.output(name)] == ["h", "r"]


def test_routed_message_goes_to_members_of_workers_before_the_hub(world: World) -> None:
    for link in (route(world, "r"), leaf(world, "h", spoke=True)):
        add_interest(link, b"a", b"q")
    for name in "vw":
        add_interest(route(world, name, worker=True), b"a", b"q")
    assert served(world, 40, b"RMSG $G a | q 2\r\nhi\r\n", "r").keys() == {"v", "w"}
