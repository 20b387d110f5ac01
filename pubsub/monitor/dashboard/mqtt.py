"""The table of the persistent MQTT sessions that this server stores."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING

from pubsub.monitor.dashboard.rates import RateMeter
from pubsub.monitor.dashboard.table import Row, Table, account_label, contains
from pubsub.monitor.mqtt import account_figures, session_service
from pubsub.monitor.subsz import account_tag

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.monitor.query import Query
    from pubsub.state.interfaces import IServerState

__all__ = ["SessionRates", "SessionTable"]

#: account and client id
_Key = tuple[str, bytes]
#: queued, in flight, dropped, filters; offline since, in milliseconds, or 0
_Counts = tuple[int, int, int, int, int]


def _sessions(state: IServerState) -> Iterator[tuple[_Key, _Counts]]:
    for account in [each["account"] for each in account_figures(state)]:
        service = session_service(state, account)
        for each in [*service.state.named.values()] if service and service.state else ():
            if not each.is_persistent:
                continue
            filters = len(each.read_filters())
            counts = len(each.waiting or ()), len(each.flights), each.dropped, filters
            yield (account, each.client_id), (*counts, each.offline_since)


class SessionRates(RateMeter[_Key, _Counts]):
    """The queue of each session, and its growth."""

    def __init__(self, state: IServerState, clock: IReactorTime) -> None:
        super().__init__(clock, lambda: _sessions(state), columns=1)


class SessionTable(Table[_Key]):
    """One page of the sessions."""

    sorted_by = {
        "queued": lambda key, rates, counts: counts[0],
        "growth": lambda key, rates, counts: rates[0],
        "in_flight": lambda key, rates, counts: counts[1],
        "dropped": lambda key, rates, counts: counts[2],
        # the earliest first, and connected ones last
        "offline": lambda key, rates, counts: counts[4] and 1 / counts[4],
    }
    no_rates = (0.0,)

    def __init__(self, state: IServerState, rates: SessionRates, query: Query) -> None:
        super().__init__(rates, query)
        self._state = state

    def matches(self, key: _Key, search: str) -> bool:
        """Whether the client id or the account contains the text."""
        account = account_tag(self._state, key[0])
        return contains(search, key[1].decode(errors="replace"), account, account_label(account))

    def row(self, key: _Key, rates: Sequence[float], counts: _Counts) -> Row:
        """Describe a session."""
        queued, in_flight, dropped, filters, since = counts
        return {
            "account": account_tag(self._state, key[0]),
            "client_id": key[1][:256].decode(errors="replace"),
            "queued": queued,
            "growth": rates[0],
            "in_flight": in_flight,
            "dropped": dropped,
            "filters": filters,
            "offline": max(self._state.now() - since / 1000, 0) if since else None,
        }
