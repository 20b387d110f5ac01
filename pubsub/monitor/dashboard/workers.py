"""The tables of connections of a server that consists of several workers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pubsub.monitor.dashboard.table import ROWS

if TYPE_CHECKING:
    from pubsub.monitor.query import Query
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["WorkerConnections", "merged"]


class WorkerConnections:
    """One page of the connections of all workers.

    :param name: ``connections`` for the open ones, or ``closed``.
    """

    def __init__(self, state: IServerState, name: str, query: Query) -> None:
        self._state = state
        self._name = name
        self._offset = max(query.integer("offset"), 0)
        self._rows = max(query.integer("rows"), 0) or ROWS
        names = ("sort", "ascending", "search", "public", "server")
        self._options = {each: query.text(each) for each in names}
        query.boolean("ascending")

    def update(self) -> Steps[dict[str, Any]]:
        """The current page."""
        workers = self._state.workers
        assert workers is not None
        # each worker may have all connections up to the end of the page
        options = {**self._options, "rows": str(self._offset + self._rows)}
        tables = yield from workers.combine("connection_table", self._name, options)
        return merged(tables, self._offset, self._rows)


def merged(tables: list[dict[str, Any]], offset: int, length: int = ROWS) -> dict[str, Any]:
    """Merge the first rows of several tables into one page."""
    rows = [row for table in tables for row in table["rows"]]
    rows.sort(key=lambda row: (row["order"], row["cid"]))
    return {
        "total": sum(table["total"] for table in tables),
        "offset": offset,
        "rows": rows[offset : offset + length],
    }
