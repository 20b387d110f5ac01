"""The interest of a server is counted once; each view is notified of its part."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st
from zope.interface.verify import verifyObject

from pubsub.cluster.local_interest import LOCAL, Interest, LocalInterest, Source
from pubsub.interfaces import ISubscriptionListener, PeerKind, ServerPeer
from pubsub.router.internal import InternalClient
from pubsub.steps import Steps
from tests.cluster.network import Network


class Link:
    """The attributes of a subscriber's link that matter for interest."""

    def __init__(self, kind: PeerKind = PeerKind.CLIENT, *, spoke: bool = False) -> None:
        self.kind = kind
        self.peer = ServerPeer(spoke=spoke)


class View:
    """A view that includes some kinds of links, with their origins, and records changes."""

    def __init__(self, *kinds: PeerKind) -> None:
        self.kinds = kinds
        self.changes: list[tuple[str, Interest, int, int]] = []

    def origin_of(self, source: Source, subject: bytes) -> bytes | None:
        return source.origin if source.kind in self.kinds else None

    def interest_changed(self, account: str, interest: Interest, before: int, count: int) -> None:
        self.changes.append((account, interest, before, count))

    def counts(self) -> list[tuple[int, int]]:
        """The counts before and after each change."""
        return [(before, count) for _, _, before, count in self.changes]


CLIENT, ROUTE, GATEWAY = Link(), Link(PeerKind.ROUTE), Link(PeerKind.GATEWAY)
FOO = Interest(b"", b"foo", b"")


def watched(*views: View, **how: Any) -> LocalInterest:
    interest = LocalInterest(**how)
    for view in views:
        interest.add_view(view)
    return interest


def change(
    interest: LocalInterest, link: Any, by: int, queue: bytes = b"", origin: bytes = b""
) -> None:
    """Add ``by`` subscriptions on foo."""
    interest.subscription_changed(link, "A", b"foo", queue, by, origin)


def test_local_interest_provides_i_subscription_listener() -> None:
    assert verifyObject(ISubscriptionListener, LocalInterest())


@pytest.mark.parametrize("link", [CLIENT, Link(PeerKind.INTERNAL), Link(PeerKind.SINK), None])
def test_local_interest_is_in_every_view(link: Link | None) -> None:
    """Without a link, the server itself has subscribed for the answers of a service."""
    none, routes = View(), View(PeerKind.ROUTE)
    interest = watched(none, routes)
    for by in (1, 1, -1, -1):
        change(interest, link, by)
    assert none.changes == routes.changes == [("A", FOO, 0, 1), ("A", FOO, 1, 0)]
    assert interest.accounts() == []


def test_other_interest_is_in_the_views_that_include_it() -> None:
    none, routes = View(), View(PeerKind.ROUTE)
    interest = watched(none, routes)
    change(interest, ROUTE, 1)
    change(interest, GATEWAY, 1)
    change(interest, CLIENT, 1)
    change(interest, ROUTE, -1)
    change(interest, CLIENT, -1)
    assert none.counts() == [(0, 1), (1, 0)]
    assert routes.counts() == [(0, 1), (1, 0)]
    assert list(interest.of("A", routes)) == []
    assert interest.accounts() == ["A"]


def test_each_change_of_a_queue_group_is_reported() -> None:
    view = View(PeerKind.ROUTE)
    interest = watched(view)
    for link, by in ((CLIENT, 1), (CLIENT, 1), (ROUTE, 3), (CLIENT, -1), (ROUTE, -3), (CLIENT, -1)):
        change(interest, link, by, b"q")
    assert view.counts() == [(0, 1), (1, 2), (2, 5), (5, 4), (4, 1), (1, 0)]


def test_each_origin_is_counted_separately() -> None:
    """Subscriptions of several leaf nodes of one cluster count together."""
    view = View(PeerKind.LEAF)
    interest = watched(view)
    one, other = Link(PeerKind.LEAF), Link(PeerKind.LEAF)
    for link, origin in ((one, b"far"), (other, b"far"), (one, b"near"), (CLIENT, b"")):
        change(interest, link, 1, origin=origin)
    far, near = FOO._replace(origin=b"far"), FOO._replace(origin=b"near")
    assert [change[1:] for change in view.changes] == [(far, 0, 1), (near, 0, 1), (FOO, 0, 1)]
    assert sorted(interest.of("A", view)) == [(FOO, 1), (far, 2), (near, 1)]
    assert interest.counts("A", b"foo", b"", view) == {b"": 1, b"far": 2, b"near": 1}
    assert interest.counts("A", b"bar", b"", view) == interest.counts("B", b"foo", b"", view) == {}


def test_interest_of_other_servers_is_ignored_without_gateways_and_leaf_nodes() -> None:
    view = View(*PeerKind)
    interest = watched(view, routed=False)
    for link in (ROUTE, GATEWAY, Link(PeerKind.LEAF)):
        change(interest, link, 1)
    assert view.counts() == [(0, 1)]


def test_more_subscriptions_may_end_than_have_begun() -> None:
    view = View(PeerKind.ROUTE)
    interest = watched(view)
    for link in (CLIENT, ROUTE):
        change(interest, link, -1)
        assert (view.changes, interest.accounts()) == ([], [])
        change(interest, link, 1)
        change(interest, link, -5)
        assert view.counts() == [(0, 1), (1, 0)]
        view.changes.clear()


def test_watcher_of_one_account_gets_no_changes_of_others() -> None:
    interest, view = LocalInterest(), View()
    interest.watchers["A"] = lambda *change: interest.notify(view, "A", *change)
    interest.subscription_changed(None, "B", b"foo", b"", 1, b"")
    change(interest, CLIENT, 1)
    assert view.changes == [("A", FOO, 0, 1)]
    del interest.watchers["A"]
    change(interest, CLIENT, -1)
    assert view.counts() == [(0, 1)]


def test_requests_for_one_server_are_not_propagated() -> None:
    """Subscriptions of clients on the same subject are propagated."""
    network, view = Network(), View()
    node = network.node("a")
    node.interest.add_view(view)
    server = InternalClient(node.router, "SYS", network.clock)
    private = b"$SYS.DEBUG.SUBSCRIBERS"
    server.unsubscribe(server.subscribe(private, lambda message: None))
    assert view.changes == []
    server.subscribe(b"$SYS.REQ.SERVER.PING", lambda message: None)
    client = node.router.attach(server, PeerKind.CLIENT, 1, "SYS")
    client.subscribe(private, b"", b"1")
    assert [each.subject for _, each, _, _ in view.changes] == [b"$SYS.REQ.SERVER.PING", private]


LINKS = (CLIENT, ROUTE, GATEWAY, Link(PeerKind.LEAF), Link(PeerKind.LEAF, spoke=True))
CHANGES = st.lists(
    st.tuples(
        st.sampled_from(LINKS),
        st.sampled_from([b"", b"q"]),
        st.integers(-2, 3),
        st.sampled_from([b"", b"far"]),
    ),
    max_size=40,
)


@given(CHANGES, st.sets(st.sampled_from(PeerKind)))
def test_sum_of_the_changes_of_a_view_equals_its_counts(
    changes: list[tuple[Link, bytes, int, bytes]], kinds: set[PeerKind]
) -> None:
    view = View(*kinds)
    interest = watched(view)
    subscriptions: dict[tuple[Link, bytes, bytes], int] = {}
    for link, queue, by, origin in changes:
        origin = b"" if link is CLIENT else origin
        by = max(by, -subscriptions.get((link, queue, origin), 0))
        subscriptions[link, queue, origin] = subscriptions.get((link, queue, origin), 0) + by
        change(interest, link, by, queue, origin)
    truth: dict[Interest, int] = {}
    for (link, queue, origin), count in subscriptions.items():
        if count and (link is CLIENT or link.kind in kinds):
            each = Interest(origin, b"foo", queue)
            truth[each] = truth.get(each, 0) + count
    assert dict(interest.of("A", view)) == truth
    known: dict[Interest, int] = {}
    for _, each, before, count in view.changes:
        assert bool(before) == (each in known)
        known[each] = count
        if not count:
            del known[each]
    assert known.keys() == truth.keys()
    assert all(known[each] == truth[each] for each in truth if each.queue)


def test_source_of_local_interest_is_no_hub() -> None:
    assert not LOCAL.is_hub
    link: Any = Link(PeerKind.LEAF, spoke=True)
    assert Source(PeerKind.LEAF, b"", link).is_hub


# --- large accounts ---------------------------------------------------------------------


class Peer(View):
    """A view that keeps the interest as the other server would."""

    def __init__(self) -> None:
        super().__init__(PeerKind.CLIENT, PeerKind.ROUTE)
        self.known: dict[Interest, int] = {}
        self.ended = False

    def interest_changed(self, account: str, interest: Interest, before: int, count: int) -> None:
        self.send([(interest, count)])

    def send(self, part: list[tuple[Interest, int]]) -> bool:
        self.known.update(part)
        return True


class Stepped:
    """Stands for ``Slices``: the test does each step."""

    def run(self, steps: Steps[None]) -> None:
        self.steps = steps


def large(size: int) -> tuple[LocalInterest, Any]:
    """Clients subscribe to the even subjects, and another server to the odd ones."""
    interest: Any = LocalInterest()
    interest.slices = Stepped()
    for number in range(size):
        link = ROUTE if number % 2 else CLIENT
        interest.subscription_changed(link, "A", b"s%d" % number, b"", 1, b"")
    return interest, interest.slices


def test_only_an_account_with_thousands_of_subjects_is_large() -> None:
    assert [large(size)[0].is_large("A") for size in (0, 2048, 2049)] == [False, False, True]


@pytest.mark.parametrize("size", [3000, 10_000])
def test_peer_learns_all_interest_although_it_changes_between_the_steps(size: int) -> None:
    (interest, slices), peer, chance = large(size), Peer(), Random(size)
    interest.add_view(peer)
    interest.announce("A", peer, peer.send, lambda: setattr(peer, "ended", True))
    links: dict[int, Any] = {number: ROUTE if number % 2 else CLIENT for number in range(size)}
    steps = 0
    for _ in slices.steps:
        steps += 1
        assert not peer.ended
        for number in chance.sample(sorted(links), 10):
            # the subject ends, or moves to the other kind of link unnoticed by the peer
            subject, old = b"s%d" % number, links.pop(number)
            if chance.random() < 0.7:
                links[number] = CLIENT if old is ROUTE else ROUTE
                interest.subscription_changed(links[number], "A", subject, b"", 1, b"")
            interest.subscription_changed(old, "A", subject, b"", -1, b"")
    assert peer.ended
    assert steps >= size // 128
    assert {each.subject for each, count in peer.known.items() if count} == {
        b"s%d" % number for number in links
    }


def test_announcement_ends_if_the_peer_needs_no_more() -> None:
    interest, slices = large(3000)
    interest.announce("A", Peer(), lambda part: False, pytest.fail)
    assert list(slices.steps) == []
