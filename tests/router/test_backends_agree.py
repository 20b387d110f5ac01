"""Random conversations, split at random places, have equal results in both backends.

The Python backend is the reference: each difference is a bug in one of the two. By default each run
tests the same few conversations; ``PUBSUB_AGREE_EXAMPLES=5000`` tests 5000 new ones.
"""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.interfaces import IRouterBackend, RouterSettings, ServiceRoute
from tests.router.agreement import CONVERSATIONS
from tests.router.conversations import (
    CALM_MEMBERS,
    CALM_SERVERS,
    CALM_SETTINGS,
    MEMBERS,
    ROUTES,
    SETTINGS,
    STEPS,
    STEPS_BETWEEN_ACCOUNTS,
    STEPS_BETWEEN_SERVERS,
    STREAMS,
    Step,
)
from tests.router.conversations_gateways import CLUSTER_MEMBERS, STEPS_BETWEEN_CLUSTERS
from tests.router.player import Player

pytestmark = pytest.mark.thorough


def agree(
    backends: tuple[IRouterBackend, IRouterBackend],
    router: RouterSettings,
    members: list[Any],
    steps: list[Step],
    timed: bool = False,
    careful: bool = False,
) -> None:
    """Run the same conversation with both backends, in whole turns or one operation a turn."""
    oracle, other = (Player(backend, router, members, timed, careful) for backend in backends)
    seen = Player.apart if careful else Player.state
    for number, step in enumerate(steps):
        oracle.step(step)
        other.step(step)
        assert seen(other) == seen(oracle), f"after step {number}: {step!r}"
    oracle.step(("flush",))
    other.step(("flush",))
    assert seen(other) == seen(oracle)
    assert other.matching() == oracle.matching()


@pytest.mark.usefixtures("both_backends")
@CONVERSATIONS
@given(
    router=SETTINGS,
    members=st.lists(MEMBERS, min_size=3, max_size=3),
    steps=st.lists(STEPS, min_size=10, max_size=40),
    careful=st.booleans(),
)
def test_both_backends_agree(
    both_backends: tuple[IRouterBackend, IRouterBackend],
    router: RouterSettings,
    members: list[Any],
    steps: list[Step],
    careful: bool,
) -> None:
    agree(both_backends, router, members, steps, careful=careful)


@pytest.mark.usefixtures("both_backends")
@CONVERSATIONS
@given(
    router=CALM_SETTINGS,
    members=st.lists(CALM_MEMBERS, min_size=3, max_size=3),
    streams=STREAMS,
    routes=st.tuples(ROUTES, ROUTES),
    steps=st.lists(STEPS_BETWEEN_ACCOUNTS, min_size=10, max_size=30),
    careful=st.booleans(),
)
def test_both_backends_agree_between_accounts(
    both_backends: tuple[IRouterBackend, IRouterBackend],
    router: RouterSettings,
    members: list[Any],
    streams: list[Any],
    routes: tuple[list[ServiceRoute], list[ServiceRoute]],
    steps: list[Step],
    careful: bool,
) -> None:
    """Each peer starts in its own account, and two of the accounts have imports."""
    accounts = ("$G", "A", "B")
    rows = [
        (kind, account, options) for (kind, options), account in zip(members, accounts, strict=True)
    ]
    importing: list[Step] = [
        ("streams", "$G", streams),
        ("services", "$G", routes[0], True),
        ("services", "A", routes[1], True),
    ]
    agree(both_backends, router, rows, importing + steps, careful=careful)


@pytest.mark.usefixtures("both_backends")
@CONVERSATIONS
@given(
    router=CALM_SETTINGS,
    members=CALM_SERVERS,
    streams=STREAMS,
    routes=ROUTES,
    steps=st.lists(STEPS_BETWEEN_SERVERS, min_size=10, max_size=30),
    careful=st.booleans(),
)
def test_both_backends_agree_between_servers(
    both_backends: tuple[IRouterBackend, IRouterBackend],
    router: RouterSettings,
    members: list[Any],
    streams: list[Any],
    routes: list[ServiceRoute],
    steps: list[Step],
    careful: bool,
) -> None:
    """With clients, routes and leaf nodes, some of which have imports."""
    beginning: list[Step] = [
        ("peer", name, row[3]) for name, row in zip("abc", members, strict=True)
    ]
    for name in "abc":
        beginning += [
            ("add_interest", name, "$G", b"a.>", b"", 1, b""),
            ("add_interest", name, "$G", b"a", b"q", 2, b""),
        ]
        beginning += [("feed", name, b"SUB a q 1\r\nSUB a.b q 7\r\nSUB _INBOX.x.1 8\r\n", [])]
    beginning += [("streams", "$G", streams), ("services", "$G", routes, True)]
    agree(both_backends, router, [row[:3] for row in members], beginning + steps, careful=careful)


@pytest.mark.usefixtures("both_backends")
@CONVERSATIONS
@given(
    router=CALM_SETTINGS,
    members=CLUSTER_MEMBERS,
    streams=STREAMS,
    routes=ROUTES,
    gateways=st.sampled_from([["d"], ["d", "e"], ["e", "d"]]),
    steps=st.lists(STEPS_BETWEEN_CLUSTERS, min_size=10, max_size=30),
    careful=st.booleans(),
)
def test_both_backends_agree_between_clusters(
    both_backends: tuple[IRouterBackend, IRouterBackend],
    router: RouterSettings,
    members: list[Any],
    streams: list[Any],
    routes: list[ServiceRoute],
    gateways: list[str],
    steps: list[Step],
    careful: bool,
) -> None:
    """With clients, servers of this cluster and of others."""
    beginning: list[Step] = [
        ("peer", name, row[3]) for name, row in zip("abcde", members, strict=True)
    ]
    beginning += [
        ("gateways", gateways),
        ("add_interest", "c", "$G", b"a.>", b"", 1, b""),
        ("add_interest", "d", "$G", b"a", b"", 1, b""),
        ("add_interest", "d", "$G", b"a.b", b"q", 1, b""),
        ("add_interest", "e", "$G", b"a.*", b"r", 1, b""),
        ("feed", "a", b"SUB _INBOX.x.1 7\r\n", []),
        ("streams", "$G", streams),
        ("services", "$G", routes, True),
    ]
    rows = [row[:3] for row in members]
    agree(both_backends, router, rows, beginning + steps, timed=True, careful=careful)
