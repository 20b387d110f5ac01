"""The choice of a member of a queue group."""

from __future__ import annotations

from collections import Counter
from types import SimpleNamespace

import pytest

from pubsub.interfaces import PeerKind
from pubsub.router.python.backend import PythonBackend
from pubsub.router.python.groups import MOST_WEIGHT, _from_random_member
from pubsub.router.python.random_choice import RandomNumbers
from pubsub.router.python.subscription import Entry
from tests.router.recording import World
from tests.router.serving import add_interest, leaf, route

#: A message that is no delivery of a consumer.
PLAIN = SimpleNamespace(reply=b"")


@pytest.fixture
def python() -> World:
    """A world with the Python router, whose internals are accessible."""
    return World(PythonBackend())


def members(world: World) -> tuple[Entry, ...]:
    home = world.router.account_for("$G")  # type: ignore[attr-defined]
    (group,) = home.find(b"a").groups
    return tuple(group)


def test_remote_members_are_chosen_by_weight(python: World) -> None:
    for name, weight in (("r", 1), ("s", 3), ("t", 6)):
        add_interest(route(python, name), b"a", b"q", weight)
    group, draw, check = members(python), RandomNumbers(7), RandomNumbers(7)
    begun = Counter(next(_from_random_member(group, draw, PLAIN)) for _ in range(200))
    places = Counter([0, 1, 1, 1, 2, 2, 2, 2, 2, 2][check.next() % 10] for _ in range(200))
    assert [begun[member] for member in group] == [places[at] for at in range(3)]


def test_every_remote_member_is_tried_once(python: World) -> None:
    for name in "rst":
        add_interest(route(python, name), b"a", b"q", 2)
    group = members(python)
    for seed in range(1, 9):
        assert sorted(
            _from_random_member(group, RandomNumbers(seed), PLAIN), key=group.index
        ) == list(group)


def test_weights_are_limited(python: World) -> None:
    for name in "rs":
        add_interest(route(python, name), b"a", b"q", MOST_WEIGHT * 1000)
    group, draw, check = members(python), RandomNumbers(7), RandomNumbers(7)
    for _ in range(20):
        first = check.next() % (2 * MOST_WEIGHT) < MOST_WEIGHT
        assert next(_from_random_member(group, draw, PLAIN)) is group[0 if first else 1]


def test_leaf_nodes_are_chosen_by_weight(python: World) -> None:
    route(python, "r")
    for name, weight in (("l", 2), ("m", 3)):
        add_interest(leaf(python, name), b"a", b"q", weight)
    check = RandomNumbers(1)
    for _ in range(20):
        chosen = "l"
        for count, name in enumerate("lmmm", 2):
            chosen = chosen if check.next() % count else name
        python.feed("r", b"RMSG $G a | q 0\r\n\r\n")
        assert [name for name in "lm" if python.output(name)] == [chosen]
    assert python.peers["r"].link.kind == PeerKind.ROUTE
