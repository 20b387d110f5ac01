"""This server's share of the tables of a whole system, for ``$SYS.REQ.SERVER.PING.DASHBOARD``.

The page of a user of the system account sends that request to all servers, and merges the answers
as they arrive. So no server waits for another, and the permissions of that user apply.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from urllib.parse import urlencode

from pubsub.errors import BadMonitorQuery
from pubsub.monitor.dashboard.servers import own_server
from pubsub.monitor.dashboard.site import MAX_VIEWERS
from pubsub.monitor.dashboard.tables import Tables
from pubsub.monitor.query import Query

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall

    from pubsub.monitor.dashboard.session import View
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["TableShares"]

_SHARED = ("connections", "closed", "streams", "consumers", "sources", "mqtt")
#: Seconds after the last request until the counters are forgotten. Rates need two readings.
_KEPT = 30.0
#: The most bytes of a query, and the most rows of an answer.
_LONGEST, _MOST_ROWS = 4096, 5000


class TableShares:
    """Answers the requests of all pages."""

    def __init__(self, state: IServerState) -> None:
        self._state = state
        self._tables = Tables(state, state.clock, shared=True)
        #: by their queries, the latest last
        self._views: dict[str, View] = {}
        self._end: IDelayedCall | None = None

    def answer(self, text: str) -> Steps[dict[str, Any]]:
        """Return the rows that a query string selects, or the row of this server.

        :raises BadMonitorQuery: a parameter is invalid.
        """
        # the merged table shows the name of the server, so a search has to find it
        named = f"{urlencode({'server': self._state.info.server_name})}&{text[:_LONGEST]}"
        query = Query(named.encode(errors="replace"))
        if query.text("table") == "server":
            return (yield from own_server(self._state))
        if query.text("table") not in _SHARED:
            raise BadMonitorQuery(f"table must be one of server, {', '.join(_SHARED)}")
        if len(text) > _LONGEST or query.integer("rows") > _MOST_ROWS:
            raise BadMonitorQuery(f"only the first {_MOST_ROWS} rows are shown; search, or sort")
        self._views[text] = view = self._views.pop(text, None) or self._tables.view(query)
        if len(self._views) > MAX_VIEWERS:
            del self._views[next(iter(self._views))]
        if self._end is not None:
            self._end.cancel()
        self._end = self._state.clock.callLater(_KEPT, self.forget)
        return (yield from view())

    def forget(self) -> None:
        """Release everything, since nobody looks."""
        if self._end is not None and self._end.active():
            self._end.cancel()
        self._end = None
        self._views.clear()
        self._tables.stop()
