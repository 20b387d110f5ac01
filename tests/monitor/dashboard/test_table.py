"""Sorting, searching and pages."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest
from twisted.internet.task import Clock

from pubsub.errors import BadMonitorQuery
from pubsub.monitor.dashboard.rates import RateMeter
from pubsub.monitor.dashboard.table import ROWS, Row, Table
from pubsub.monitor.query import Query
from pubsub.steps import Steps
from tests.support.finished import finished


class Letters(Table[str]):
    """A table of words. Those with a question mark disappear before they are described."""

    sorted_by = {
        "size": lambda key, rates, counts: counts[0],
        "rate": lambda key, rates, counts: rates[0],
    }
    no_rates = (0.0,)

    def matches(self, key: str, search: str) -> bool:
        return search in key

    def row(self, key: str, rates: Sequence[float], counts: Any) -> Steps[Row]:
        yield
        return None if "?" in key else {"key": key, "rate": rates[0]}


def shown(words: dict[str, tuple[int]], query: bytes) -> dict[str, Any]:
    clock = Clock()
    clock.advance(1)
    return finished(Letters(RateMeter(clock, words.items, columns=1), Query(query)).update())


WORDS = {"b": (2,), "a": (2,), "long": (4,), "gone?": (1,)}


@pytest.mark.parametrize(
    ("query", "keys"),
    [
        (b"", ["long", "a", "b"]),
        (b"ascending=1", ["a", "b", "long"]),
        (b"sort=rate", ["a", "b", "long"]),
        (b"sort=unknown&search=LO", ["long"]),
        (b"offset=2", ["b"]),
        (b"offset=9", []),
        (b"offset=-1", ["long", "a", "b"]),
    ],
)
def test_rows_are_sorted_and_selected(query: bytes, keys: list[str]) -> None:
    assert [row["key"] for row in shown(WORDS, query)["rows"]] == keys


def test_long_table_has_pages() -> None:
    page = shown({f"{number:05}": (0,) for number in range(10_000)}, b"offset=9900")
    assert (page["total"], page["offset"], len(page["rows"])) == (10_000, 9900, ROWS)
    assert page["rows"][0]["key"] == "09900"


def test_invalid_offset_is_refused() -> None:
    with pytest.raises(BadMonitorQuery):
        shown(WORDS, b"offset=x")
