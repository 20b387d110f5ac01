"""Each message that a source has to skip is logged, and nothing else is."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from tests.jetstream.origins.pairs import Pair
from tests.simulation.cluster import Cluster

_SITE = {"name": "O", "external": {"api": "$JS.site.API"}}
_ENDS: dict[str, Callable[[Pair], object]] = {
    "removal": lambda pair: pair.copy("UPDATE", sources=[]),
    "shutdown": lambda pair: pair.hub.stop(),
    "outage": lambda pair: pair.site.crash(),
}


@pytest.fixture
def pair() -> Iterator[Pair]:
    with Cluster(2, start=False) as cluster:
        yield Pair(cluster)


def _overflow(pair: Pair) -> None:
    """Store three messages in one commit. A stream that keeps one delivers only the last."""
    client = pair.cluster.client(pair.site)
    for _ in range(3):
        client.connection.publish("o", b"x")
    pair.advance(2)


def _reported(pair: Pair) -> int:
    log = "\n".join(pair.cluster.log)
    ranges = re.findall(r"no longer delivers sequences (\d+) to (\d+)", log)
    counts = re.findall(r"has removed (\d+) messages", log)
    return sum(int(last) - int(first) + 1 for first, last in ranges) + sum(map(int, counts))


@pytest.mark.parametrize("end", _ENDS)
def test_collected_gaps_are_logged_when_reading_ends(pair: Pair, end: str) -> None:
    pair.start(max_msgs=1)
    pair.store(1)
    pair.copy()
    pair.advance(2)
    _overflow(pair)
    _overflow(pair)
    assert (len(pair.copies), _reported(pair)) == (3, 2)
    _ENDS[end](pair)
    pair.advance(30)
    assert _reported(pair) == 4


@pytest.mark.parametrize("is_connected", [True, False])
def test_gap_before_the_first_copy_is_logged(pair: Pair, is_connected: bool) -> None:
    pair.start(max_msgs=1)
    pair.copy()
    pair.advance(2)
    if not is_connected:
        pair.hub.crash()
        pair.advance(15)
    _overflow(pair)
    if not is_connected:
        pair.hub.start()
        pair.advance(8)
    assert (len(pair.copies), _reported(pair)) == (1, 2)


@pytest.mark.parametrize("retention", ["limits", "workqueue"])
def test_messages_removed_before_the_first_contact_are_no_gap(pair: Pair, retention: str) -> None:
    pair.start(retention)
    pair.store(3)
    pair.ask(pair.site, "PURGE.O")
    pair.copy()
    pair.advance(2)
    pair.store(1)
    pair.advance(2)
    assert (pair.copies, _reported(pair)) == (pair.sent[3:], 0)


@pytest.mark.parametrize(
    "start", [{"opt_start_seq": 4}, {"opt_start_time": "2020-01-01T00:00:00Z"}]
)
def test_messages_that_may_precede_the_start_are_no_gap(pair: Pair, start: Any) -> None:
    pair.start(max_msgs=1)
    pair.copy(sources=[_SITE | start])
    pair.advance(2)
    pair.hub.crash()
    pair.store(4)
    pair.hub.start()
    pair.advance(8)
    assert (pair.copies, _reported(pair)) == (pair.sent[3:], 0)
