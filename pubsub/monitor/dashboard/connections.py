"""The tables of open and closed connections."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from pubsub.connection.info import NO_COUNTERS
from pubsub.monitor.dashboard.rates import RateMeter
from pubsub.monitor.dashboard.table import ROWS, Row, Table, account_label, contains, search_of
from pubsub.steps import for_each

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.client.interfaces import ClosedConnection
    from pubsub.connection.info import ConnectionInfo
    from pubsub.interfaces import LinkCounters
    from pubsub.monitor.dashboard.session import View
    from pubsub.monitor.query import Query
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["ClosedConnections", "ConnectionRates", "ConnectionTables", "OpenConnections"]


class ConnectionRates(RateMeter[int, "LinkCounters"]):
    """The counters of all clients by connection id."""

    def __init__(self, state: IServerState, clock: IReactorTime) -> None:
        def read() -> Iterator[tuple[int, LinkCounters]]:
            for cid, client in list(state.registry.open.items()):
                link = client.link
                yield cid, link.counters() if link is not None else NO_COUNTERS

        super().__init__(clock, read, columns=4)


class OpenConnections(Table[int]):
    """One page of the open connections."""

    sorted_by = {
        "rate": lambda key, rates, counters: rates[0] + rates[2],
        "in": lambda key, rates, counters: rates[0],
        "out": lambda key, rates, counters: rates[2],
        "bytes": lambda key, rates, counters: rates[1] + rates[3],
        "pending": lambda key, rates, counters: counters.pending_bytes,
        "subscriptions": lambda key, rates, counters: counters.subscriptions,
    }
    no_rates = (0.0, 0.0, 0.0, 0.0)

    def __init__(self, state: IServerState, rates: ConnectionRates, query: Query) -> None:
        super().__init__(rates, query)
        self._state, self._describe = state, _describer(query)
        self._server = query.text("server")
        if query.text("sort") == "age":
            self._value = lambda key, rates, counters: -self._start(key)

    def _start(self, key: int) -> float:
        """Unlike ids, times can be compared among servers."""
        client = self._state.registry.open.get(key)
        return self._state.now() if client is None else client.start

    def matches(self, key: int, search: str) -> bool:
        """Whether a text of the row contains it."""
        client = self._state.registry.open.get(key)
        return client is not None and _found(search, self._describe(client), self._server)

    def row(self, key: int, rates: Sequence[float], counts: LinkCounters) -> Row:
        """Describe a connection."""
        client = self._state.registry.open.get(key)
        if client is None:
            return None
        info = self._describe(client)
        return {
            **_described(info),
            "in": rates[0],
            "out": rates[2],
            "bytes": rates[1] + rates[3],
            "age": self._state.now() - info.start,
        }


class ClosedConnections:
    """One page of the connections that were closed, the latest first."""

    def __init__(self, state: IServerState, query: Query) -> None:
        self._state, self._describe = state, _describer(query)
        self._search, self._server = search_of(query), query.text("server")
        self._offset = max(query.integer("offset"), 0)
        self._rows = max(query.integer("rows"), 0) or ROWS

    def update(self) -> Steps[dict[str, Any]]:
        """The current page."""
        closed: list[ClosedConnection] = []

        def add(each: ClosedConnection) -> None:
            if not self._search or _found(self._search, self._describe(each), self._server):
                closed.append(each)

        yield from for_each(list(reversed(self._state.registry.closed)), add)
        page = closed[self._offset : self._offset + self._rows]
        now = self._state.now()
        rows = []
        for each in page:
            info = self._describe(each)
            rows.append(
                {
                    **_described(info),
                    "age": info.stop - info.start,
                    "closed": now - info.stop,
                    "order": -info.stop,
                    "reason": info.reason.value if info.reason is not None else "",
                }
            )
            yield
        return {"total": len(closed), "offset": self._offset, "rows": rows}


class ConnectionTables:
    """Both tables of one process."""

    def __init__(self, state: IServerState, clock: IReactorTime) -> None:
        self._state = state
        self._rates = ConnectionRates(state, clock)

    def view(self, name: str, query: Query) -> View:
        """Return the table ``connections`` or ``closed``.

        :raises pubsub.errors.BadMonitorQuery: a parameter is invalid.
        """
        if name == "closed":
            return ClosedConnections(self._state, query).update
        return OpenConnections(self._state, self._rates, query).update

    def stop(self) -> None:
        """Forget the counters, since there are no viewers."""
        self._rates.clear()


def _describer(query: Query) -> Callable[[Any], ConnectionInfo]:
    """A stranger must not find a connection by its user or its MQTT client id, either."""
    if query.is_public:
        return lambda connection: connection.describe()._replace(user="", mqtt_client="")
    return lambda connection: connection.describe()


def _found(search: str, info: ConnectionInfo, server: str) -> bool:
    """Whether a connection matches the text in lower case.

    :param server: the name of this server, if the table shows it.
    """
    row = _described(info)
    return contains(
        search,
        *(server, info.name, info.mqtt_client, f"#{info.cid}", row["library"], row["address"]),
        *(info.account, f"{account_label(info.account)} / {info.user}"),
        info.type if info.type != "nats" else "",
        info.tls.version and f"TLS {info.tls.version}",
        info.reason.value if info.reason is not None else "",
    )


def _described(info: ConnectionInfo) -> dict[str, Any]:
    """The fields that open and closed connections have."""
    counters = info.counters
    return {
        "cid": info.cid,
        "start": info.start,
        "name": info.name or info.mqtt_client,
        "library": " ".join(filter(None, (info.lang, info.version))),
        "address": f"{info.ip}:{info.port}" if info.port else info.ip,
        "account": info.account,
        "user": info.user,
        "type": info.type,
        "tls": info.tls.version,
        "rtt": info.rtt,
        "total": counters.in_msgs + counters.out_msgs,
        "pending": counters.pending_bytes,
        "subscriptions": counters.subscriptions,
        "stalls": counters.stalls,
    }
