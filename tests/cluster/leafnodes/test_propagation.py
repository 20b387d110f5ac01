"""The interest that is sent to leaf nodes and hubs."""

from __future__ import annotations

import cProfile
from random import Random
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from twisted.internet.task import Clock

from pubsub.cluster.leafnodes.permissions import LeafPermissions, as_accepted
from pubsub.cluster.leafnodes.propagation import LeafPropagation
from pubsub.cluster.local_interest import LocalInterest
from pubsub.interfaces import PeerKind, ServerPeer
from pubsub.steps import Slices
from pubsub.values.identity import Permissions


class Link:
    """The parts of a link that propagation uses."""

    def __init__(self, kind: PeerKind, peer: ServerPeer | None = None) -> None:
        self.kind = kind
        self.peer = peer or ServerPeer()


class Leaf:
    """A leaf node or hub that records the interest it receives."""

    def __init__(self, *, spoke: bool = False, isolated: bool = False, cluster: str = "") -> None:
        self.spoke = spoke
        self.isolated = isolated
        self.remote_cluster = cluster.encode()
        self.permissions = LeafPermissions()
        self.link: Any = Link(PeerKind.LEAF, ServerPeer(spoke=spoke, origin=cluster))
        self.lines: list[bytes] = []

    def send_interest(self, line: bytes) -> None:
        self.lines += line.splitlines()

    def announced(self) -> list[bytes]:
        """Return the lines since the last call, without the subject that detects loops."""
        lines, self.lines = self.lines, []
        return [line for line in lines if not line.startswith(b"LS+ $LDS.") or b"theirs" in line]


CLIENT, ROUTE = Link(PeerKind.CLIENT), Link(PeerKind.ROUTE)


class Propagation(LeafPropagation):
    """A propagation with its interest.

    :param fixed: the subjects of services and mappings of each account.
    """

    def __init__(self, *fixed: bytes) -> None:
        self.interest = LocalInterest()
        self.subjects = fixed
        super().__init__(self.interest, lambda account, leaf: self.subjects)


def change(
    propagation: Propagation,
    link: Any,
    subject: bytes,
    n: int,
    queue: bytes = b"",
    origin: bytes = b"",
) -> None:
    propagation.interest.subscription_changed(link, "A", subject, queue, n, origin)


def test_a_subject_is_announced_with_its_first_subscription_only() -> None:
    propagation, leaf = Propagation(), Leaf()
    propagation.join(leaf, "A")
    assert leaf.lines == [b"LS+ " + propagation.loop_subject("A")]
    leaf.announced()
    for n in (1, 1, -1):
        change(propagation, CLIENT, b"s", n)
    assert leaf.announced() == [b"LS+ s"]
    change(propagation, CLIENT, b"s", -1)
    assert leaf.announced() == [b"LS- s"]


def test_each_change_of_a_queue_group_is_announced() -> None:
    propagation, leaf = Propagation(), Leaf()
    propagation.join(leaf, "A")
    leaf.announced()
    change(propagation, CLIENT, b"s", 1, b"q")
    change(propagation, ROUTE, b"s", 5, b"q")
    change(propagation, ROUTE, b"s", -5, b"q")
    change(propagation, CLIENT, b"s", -1, b"q")
    assert leaf.announced() == [b"LS+ s q 1", b"LS+ s q 6", b"LS+ s q 1", b"LS- s q"]


def test_leaf_nodes_and_hubs_get_the_interest_of_the_sources_in_the_table() -> None:
    sources = {
        "client": CLIENT,
        "answers": None,
        "route": ROUTE,
        "gateway": Link(PeerKind.GATEWAY),
        "leaf": Link(PeerKind.LEAF),
        "hub": Link(PeerKind.LEAF, ServerPeer(spoke=True)),
    }
    expected = {
        "spoke": {"client", "answers", "route", "gateway", "leaf", "hub"},
        "isolated": {"client", "answers", "route", "gateway"},
        "hub": {"client", "answers", "leaf"},
    }
    leafs = {"spoke": Leaf(), "isolated": Leaf(isolated=True), "hub": Leaf(spoke=True)}
    for later in (False, True):
        propagation = Propagation()
        if later:
            for leaf in leafs.values():
                propagation.join(leaf, "A")
        for name, link in sources.items():
            change(propagation, link, name.encode(), 1)
        if not later:
            for leaf in leafs.values():
                propagation.join(leaf, "A")
        for name, leaf in leafs.items():
            assert {line[4:].decode() for line in leaf.announced()} == expected[name], (name, later)


def test_isolation_holds_for_leaf_nodes_of_other_members() -> None:
    """Their interest contains their cluster, or ``_``; interest from gateways has no origin."""
    propagation, leaf = Propagation(), Leaf(isolated=True, cluster="C")
    change(propagation, ROUTE, b"before", 1, origin=b"D")
    propagation.join(leaf, "A")
    leaf.announced()
    for origin in (b"D", b"_"):
        change(propagation, ROUTE, b"s", 1, origin=origin)
        change(propagation, ROUTE, b"s", 1, b"q", origin)
    change(propagation, ROUTE, b"marker", 1)
    assert leaf.announced() == [b"LS+ marker"]


def test_interest_is_not_sent_back_to_its_leaf_node_or_cluster() -> None:
    propagation, one, same, other = (
        Propagation(),
        Leaf(cluster="C"),
        Leaf(cluster="C"),
        Leaf(cluster="D"),
    )
    for leaf in (one, same, other):
        propagation.join(leaf, "A")
        leaf.announced()
    change(propagation, one.link, b"s", 1, origin=b"C")
    change(propagation, ROUTE, b"t", 1, origin=b"C")
    assert (one.announced(), same.announced(), other.announced()) == ([], [], [b"LS+ s", b"LS+ t"])


def test_loop_subjects_of_other_servers_are_sent_to_all() -> None:
    propagation, hub = Propagation(), Leaf(spoke=True)
    propagation.join(hub, "A")
    hub.announced()
    change(propagation, ROUTE, b"$LDS.theirs", 1)
    assert hub.announced() == [b"LS+ $LDS.theirs"]


def test_services_and_mappings_are_announced_until_they_end() -> None:
    propagation, leaf = Propagation(b"svc"), Leaf()
    propagation.join(leaf, "A")
    assert leaf.announced() == [b"LS+ svc"]
    propagation.subjects = (b"other",)
    propagation.account_changed("A")
    assert sorted(leaf.announced()) == [b"LS+ other", b"LS- svc"]
    change(propagation, CLIENT, b"other", 1)
    assert leaf.announced() == []


def test_only_permitted_subjects_are_announced() -> None:
    propagation, leaf = Propagation(), Leaf()
    leaf.permissions = as_accepted(Permissions(publish_allow=("a",)), ())
    change(propagation, CLIENT, b"a", 1)
    change(propagation, CLIENT, b"b", 1)
    propagation.join(leaf, "A")
    change(propagation, CLIENT, b"c", 1)
    change(propagation, CLIENT, b"c", -1)
    assert leaf.announced() == [b"LS+ a"]


def test_removed_leaf_node_gets_no_interest() -> None:
    propagation, leaf = Propagation(), Leaf()
    propagation.join(leaf, "A")
    propagation.leave(leaf, "A")
    leaf.announced()
    change(propagation, CLIENT, b"s", 1)
    propagation.account_changed("A")
    propagation.permissions_changed(leaf, "A", {})
    assert leaf.announced() == []
    assert propagation.announced(leaf, "A") == {}


SOURCES = [CLIENT, ROUTE, Link(PeerKind.LEAF), Link(PeerKind.LEAF, ServerPeer(spoke=True))]
STEPS = st.lists(
    st.tuples(
        st.integers(0, len(SOURCES) - 1),
        st.sampled_from([b"a", b"b"]),
        st.sampled_from([b"", b"q"]),
        st.integers(-2, 3),
    ),
    max_size=30,
)


@settings(deadline=None)
@given(STEPS, st.booleans(), st.booleans(), st.integers(0, 30))
def test_sum_of_the_sent_lines_equals_the_interest_sent_to_a_new_leaf_node(
    steps: list[tuple[int, bytes, bytes, int]], spoke: bool, isolated: bool, joins: int
) -> None:
    propagation, leaf = Propagation(), Leaf(spoke=spoke, isolated=isolated)
    counts: dict[tuple[int, bytes, bytes], int] = {}
    for number, (source, subject, queue, delta) in enumerate(steps):
        if number == joins:
            propagation.join(leaf, "A")
        before = counts.get((source, subject, queue), 0)
        step = max(delta, -before)
        if step:
            counts[source, subject, queue] = before + step
            change(propagation, SOURCES[source], subject, step, queue)
    if joins >= len(steps):
        propagation.join(leaf, "A")
    known: dict[bytes, bytes] = {}
    for line in leaf.lines:
        verb, *words = line.split()
        key = b" ".join(words[:2])
        if verb == b"LS+":
            known[key] = words[2] if len(words) == 3 else b""
        else:
            del known[key]
    fresh = Leaf(spoke=spoke, isolated=isolated)
    propagation.leave(leaf, "A")
    propagation.join(fresh, "A")
    truth = {b" ".join(w[1:3]): w[3] if len(w) == 4 else b"" for w in map(bytes.split, fresh.lines)}
    assert known == truth


@pytest.mark.parametrize("seed", range(20))
def test_each_of_many_links_knows_the_interest_of_all_others(seed: int) -> None:
    random, propagation = Random(seed), Propagation()
    leafs = [Leaf(cluster=name) for name in ("", "", "C", "C", "D", "E", "F")]
    leafs += [Leaf(isolated=True, cluster="G"), Leaf(spoke=True, cluster="H")]
    sources = [(CLIENT, b""), (ROUTE, b""), (ROUTE, b"C"), (ROUTE, b"_")]
    # the shadow of an import has no origin
    sources += [(leaf.link, origin) for leaf in leafs for origin in (leaf.remote_cluster, b"")]
    known: dict[Leaf, dict[bytes, int]] = {leaf: {} for leaf in leafs}
    present: list[tuple[Any, bytes, bytes]] = []
    for leaf in leafs:
        propagation.join(leaf, "A")
    for _ in range(100):
        if ends := len(present) > random.randrange(2 + seed):
            link, origin, queue = present.pop(random.randrange(len(present)))
        else:
            present.append((*random.choice(sources), random.choice([b"", b"q"])))
            link, origin, queue = present[-1]
        change(propagation, link, b"s", -1 if ends else 1, queue, origin)
        for leaf in leafs:
            for line in leaf.announced():
                count = 0 if line.startswith(b"LS-") else int(line.split()[3]) if queue else 1
                assert known[leaf].get(queue, 0) != count
                known[leaf][queue] = count
            count = propagation.announced(leaf, "A").get((b"s", queue), 0)
            view = propagation._views["A"][leaf]
            assert count == propagation.interest.counts("A", b"s", queue, view).get(b"", 0)
            assert known[leaf].get(queue, 0) == (count if queue else bool(count))


@pytest.mark.parametrize(("isolated", "power"), [(True, 1), (False, 2)])
def test_the_work_for_a_fleet_follows_the_lines_that_it_gets(isolated: bool, power: int) -> None:
    def calls(sites: int) -> int:
        propagation = Propagation()
        with cProfile.Profile() as profile:
            for number in range(sites):
                leaf = Leaf(isolated=isolated, cluster=f"site{number}")
                propagation.join(leaf, "A")
                for subject, queue in ((b"all", b""), (b"all", b"q"), (b"%d" % number, b"")):
                    change(propagation, leaf.link, subject, 1, queue, leaf.remote_cluster)
        return sum(each.callcount for each in profile.getstats())

    assert calls(80) <= 1.1 * 4**power * calls(20)


@pytest.mark.parametrize("isolated", [False, True])
@pytest.mark.parametrize("reader", [CLIENT, ROUTE])
def test_the_subject_of_a_source_goes_only_to_its_site(isolated: bool, reader: Link) -> None:
    propagation = Propagation()
    site, other, again, late = (Leaf(isolated=isolated, cluster=name) for name in "CDCE")
    for leaf in (site, other):
        propagation.join(leaf, "A")
    change(propagation, site.link, b"$JS.c.API.CONSUMER.>", 1, origin=b"C")
    change(propagation, reader, b"$JS.S.1@c", 1)
    change(propagation, reader, b"$JS.S.2@unknown", 1)
    for leaf in (again, late):
        propagation.join(leaf, "A")
    change(propagation, reader, b"$JS.S.1@c", -1)
    for leaf in (site, other, again, late):
        own = {b"LS+ $JS.S.1@c", b"LS- $JS.S.1@c"} if leaf in (site, again) else set()
        assert {line for line in leaf.lines if b"@" in line} == {b"LS+ $JS.S.2@unknown", *own}


def test_large_account_is_announced_in_steps_until_the_leaf_node_leaves() -> None:
    propagation, staying, leaving, clock = Propagation(b"svc"), Leaf(), Leaf(), Clock()
    propagation.interest.slices = Slices(clock)
    subjects = [b"svc", *(b"s%d" % number for number in range(3000))]
    for subject in subjects:
        change(propagation, CLIENT, subject, 1)
    for leaf in (staying, leaving):
        propagation.join(leaf, "A")
        assert leaf.announced() == [b"LS+ svc"]
    propagation.leave(leaving, "A")
    clock.advance(0)
    assert staying.announced() == [b"LS+ " + subject for subject in subjects[1:]]
    assert leaving.announced() == []
