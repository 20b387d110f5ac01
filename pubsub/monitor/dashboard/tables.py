"""All tables of the dashboard by name."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from pubsub.monitor.dashboard.accounts import AccountRates, AccountTable
from pubsub.monitor.dashboard.connections import ConnectionTables
from pubsub.monitor.dashboard.links import LinkRates, Links
from pubsub.monitor.dashboard.log import LogTail, NewLines
from pubsub.monitor.dashboard.mqtt import SessionRates, SessionTable
from pubsub.monitor.dashboard.overview import Overview
from pubsub.monitor.dashboard.public import TABLES, reduced_view, withheld_table
from pubsub.monitor.dashboard.sources import source_table
from pubsub.monitor.dashboard.streams import ConsumerTable, StreamRates, StreamTable
from pubsub.monitor.dashboard.subjects import SubjectTree
from pubsub.monitor.dashboard.workers import WorkerConnections
from pubsub.monitor.query import Query

if TYPE_CHECKING:
    from collections.abc import Callable

    from twisted.internet.interfaces import IReactorTime

    from pubsub.monitor.dashboard.rates import RateMeter
    from pubsub.monitor.dashboard.session import View
    from pubsub.state.interfaces import IServerState

__all__ = ["Tables"]


class Tables:
    """The tables of one server.

    :param clock: the reactor.
    :param shared: other servers add their rows, so each stream is in the table of only one.
    """

    def __init__(self, state: IServerState, clock: IReactorTime, *, shared: bool = False) -> None:
        self._tail = LogTail()
        streams, accounts = StreamRates(state, clock, shared=shared), AccountRates(state, clock)
        links, self._connections = LinkRates(state, clock), ConnectionTables(state, clock)
        lags = StreamRates(state, clock, lags=True, shared=shared)
        sessions = SessionRates(state, clock)
        self._meters: tuple[RateMeter[Any, Any], ...] = (streams, lags, accounts, links, sessions)

        def connections(name: str) -> Callable[[Query], View]:
            if state.workers is None:
                return lambda query: self._connections.view(name, query)
            return lambda query: WorkerConnections(state, name, query).update

        busiest = connections("connections")
        self._views: dict[str, Callable[[Query], View]] = {
            "overview": lambda query: (
                Overview(
                    busiest(Query(b"public=true" * query.is_public)),
                    StreamTable(state, streams, Query()),
                ).update
            ),
            "connections": busiest,
            "closed": connections("closed"),
            "streams": lambda query: (
                StreamTable(state, lags if query.text("sort") == "lag" else streams, query).update
            ),
            "consumers": lambda query: ConsumerTable(state, clock, query).update,
            "sources": lambda query: lambda: source_table(state, query),
            "accounts": lambda query: AccountTable(state, accounts, query).update,
            "subjects": lambda query: SubjectTree(state, clock, query).update,
            "mqtt": lambda query: SessionTable(state, sessions, query).update,
            "topology": lambda query: Links(state, links).update,
            "log": lambda query: NewLines(self._tail).update,
        }

    def view(self, query: Query) -> View:
        """Return the table with the name ``table``, by default the overview.

        :raises pubsub.errors.BadMonitorQuery: a parameter is invalid.
        """
        name = query.text("table") if query.text("table") in self._views else "overview"
        view = self._views[name](query)
        if not query.is_public:
            return view
        return reduced_view(view, TABLES[name]) if name in TABLES else withheld_table

    def start(self) -> None:
        """Keep log lines from now on."""
        self._tail.start()

    def stop(self) -> None:
        """Forget everything, since there are no viewers."""
        self._tail.stop()
        self._connections.stop()
        for meter in self._meters:
            meter.clear()
