"""One page of a long table: sorted by a column, and searched."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Generic, TypeAlias, TypeVar

from pubsub.steps import for_each, result_of
from pubsub.values.identity import GLOBAL_ACCOUNT

if TYPE_CHECKING:
    from pubsub.monitor.dashboard.rates import RateMeter
    from pubsub.monitor.query import Query
    from pubsub.steps import Steps

__all__ = ["ROWS", "Row", "Table", "account_label", "contains", "search_of"]

#: The number of rows of a page.
ROWS = 50
#: The number of objects that are sorted at once, which takes a fraction of a millisecond.
_SORTED = 1024

Key = TypeVar("Key")
#: The fields of a row; ``None`` if its object has disappeared.
Row: TypeAlias = "dict[str, Any] | None"


def search_of(query: Query) -> str:
    """The text to search for, in lower case. A copied name often ends with a space."""
    return query.text("search").strip().lower()


def contains(search: str, *texts: str) -> bool:
    """Whether one of the texts of a row has the result of :func:`search_of`."""
    return any(search in text.lower() for text in texts)


def account_label(account: str) -> str:
    """The name of an account as the page shows it, and a user therefore searches for it."""
    return "default account" if account == GLOBAL_ACCOUNT else account


class Table(Generic[Key]):
    """One page of a table.

    :param meter: has the objects in the table, with their counters.
    :param query: ``sort`` has the name of a column, ``search`` a text, ``offset`` the number of
        rows before the page, and ``rows`` that of the page. The largest values are first unless
        ``ascending`` is true.
    """

    #: For each column, a function of the key, the rates and the counters of an object. The first is
    #: the default. Objects with equal values are in the order of their keys.
    sorted_by: Mapping[str, Callable[[Any, Sequence[float], Any], float]]
    #: the rates of an object that is new or has not changed
    no_rates: Sequence[float]

    def __init__(self, meter: RateMeter[Key, Any], query: Query) -> None:
        self._meter = meter
        standard = next(iter(self.sorted_by.values()))
        self._value = self.sorted_by.get(query.text("sort"), standard)
        self._sign = 1 if query.boolean("ascending") else -1
        self._search = search_of(query)
        self._offset = max(query.integer("offset"), 0)
        self._rows = max(query.integer("rows"), 0) or ROWS

    def matches(self, key: Key, search: str) -> bool:
        """Whether an object has this text, which is in lower case."""
        raise NotImplementedError

    def row(self, key: Key, rates: Sequence[float], counts: Any) -> Row | Steps[Row]:
        """Describe an object."""
        raise NotImplementedError

    def update(self) -> Steps[dict[str, Any]]:
        """The current page."""
        meter = self._meter
        yield from meter.update()
        counts, per_second = meter.counts, meter.per_second
        found: list[tuple[float, Key]] = []

        def add(item: tuple[Key, Any]) -> None:
            key, each = item
            if not self._search or self.matches(key, self._search):
                value = self._value(key, per_second.get(key, self.no_rates), each)
                found.append((self._sign * value, key))

        yield from for_each(counts.items(), add)
        rows = []
        for order, key in (yield from self._page(found)):
            rates = per_second.get(key, self.no_rates)
            row = yield from result_of(self.row(key, rates, counts[key]))
            if row is not None:
                rows.append({**row, "order": order})
            yield
        return {"total": len(found), "offset": self._offset, "rows": rows}

    def _page(self, found: list[tuple[float, Key]]) -> Steps[list[tuple[float, Key]]]:
        """Select the objects on the page, in steps."""
        end = self._offset + self._rows
        first: list[tuple[float, Key]] = []
        for start in range(0, len(found), _SORTED):
            first = sorted([*first, *found[start : start + _SORTED]])[:end]
            yield
        return first[self._offset :]
