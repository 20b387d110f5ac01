"""The table of accounts."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.monitor.dashboard.rates import RateMeter
from pubsub.monitor.dashboard.table import Row, Table, account_label, contains
from pubsub.monitor.subsz import account_tag

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

    from pubsub.monitor.query import Query
    from pubsub.state.interfaces import IServerState
    from pubsub.steps import Steps

__all__ = ["AccountRates", "AccountTable"]


class _AccountCounts(NamedTuple):
    in_msgs: int
    in_bytes: int
    out_msgs: int
    out_bytes: int
    connections: int
    subscriptions: int
    slow_consumers: int


class AccountRates(RateMeter[str, _AccountCounts]):
    """The traffic of each account's clients, and the numbers of them and of subscriptions."""

    def __init__(self, state: IServerState, clock: IReactorTime) -> None:
        super().__init__(clock, lambda: map(_counts, self._statistics), columns=4)
        self._state = state
        self._statistics: list[dict[str, Any]] = []

    def update(self) -> Steps[None]:
        """Read the statistics in steps."""
        if self.is_due():
            self._statistics = yield from self._state.account_statz(None, True)
            yield from super().update()


def _of_clients(traffic: Mapping[str, Any], unit: str) -> int:
    linked = (traffic[kind][unit] for kind in ("gateways", "routes", "leafs") if kind in traffic)
    return int(traffic[unit] - sum(linked))


def _counts(row: Mapping[str, Any]) -> tuple[str, _AccountCounts]:
    return row["acc"], _AccountCounts(
        _of_clients(row["received"], "msgs"),
        _of_clients(row["received"], "bytes"),
        _of_clients(row["sent"], "msgs"),
        _of_clients(row["sent"], "bytes"),
        row["conns"],
        row["num_subscriptions"],
        row["slow_consumers"],
    )


class AccountTable(Table[str]):
    """One page of the accounts."""

    sorted_by = {
        "rate": lambda key, rates, counts: rates[0] + rates[2],
        "in": lambda key, rates, counts: rates[0],
        "out": lambda key, rates, counts: rates[2],
        "bytes": lambda key, rates, counts: rates[1] + rates[3],
        "connections": lambda key, rates, counts: counts.connections,
        "subscriptions": lambda key, rates, counts: counts.subscriptions,
    }
    no_rates = (0.0, 0.0, 0.0, 0.0)

    def __init__(self, state: IServerState, rates: AccountRates, query: Query) -> None:
        super().__init__(rates, query)
        self._state = state

    def matches(self, key: str, search: str) -> bool:
        """Whether one of the names contains the text."""
        return contains(search, key, account_label(account_tag(self._state, key)))

    def row(self, key: str, rates: Sequence[float], counts: _AccountCounts) -> Row:
        """Describe an account."""
        service = self._state.jetstream
        account = service.accounts.get(key) if service is not None else None
        return {
            "account": key,
            "name": account_tag(self._state, key),
            "system": key == self._state.system_account,
            "in": rates[0],
            "out": rates[2],
            "bytes": rates[1] + rates[3],
            "connections": counts.connections,
            "subscriptions": counts.subscriptions,
            "slow_consumers": counts.slow_consumers,
            "streams": len(account.streams) if account is not None else 0,
            "stored": sum(account.usage.stored.values()) if account is not None else 0,
        }
