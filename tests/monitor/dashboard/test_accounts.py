"""Accounts with their traffic."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.monitor.dashboard.accounts import AccountRates, AccountTable
from pubsub.monitor.query import Query
from pubsub.steps import Steps
from tests.monitor.fakes import FakeServer
from tests.support.finished import finished


@pytest.fixture
def shop(server: FakeServer, monkeypatch: pytest.MonkeyPatch) -> FakeServer:
    """A server whose global account receives two messages per second."""
    server.clock.advance(1)

    def statistics(account: str, messages: int) -> dict[str, Any]:
        linked = {"msgs": messages * 3, "bytes": messages * 30}
        received = {"msgs": messages * 7, "bytes": messages * 70, "routes": linked, "leafs": linked}
        return {
            "acc": account, "received": received, "sent": {"msgs": 0, "bytes": 0},
            "conns": 2, "total_conns": 3, "num_subscriptions": 7, "slow_consumers": 3,
        }  # fmt: skip

    def statz(names: Any, unused: bool) -> Steps[list[dict[str, Any]]]:
        yield
        assert (names, unused) == (None, True)
        number = int(server.clock.seconds()) * 2
        return [statistics("$G", number), statistics("$SYS", 0)]

    monkeypatch.setattr(server, "account_statz", statz)
    return server


def test_account_has_rates_and_numbers(shop: FakeServer) -> None:
    view = AccountTable(shop, AccountRates(shop, shop.clock), Query())
    finished(view.update())
    shop.clock.advance(2)
    first, second = finished(view.update())["rows"]
    assert first == {
        "account": "$G", "name": "$G", "system": False, "in": 2.0, "out": 0.0, "bytes": 20.0,
        "connections": 2, "subscriptions": 7, "slow_consumers": 3, "streams": 0, "stored": 0,
        "order": -2.0,
    }  # fmt: skip
    assert (second["account"], second["system"], second["in"]) == ("$SYS", True, 0.0)


@pytest.mark.parametrize("search", [b"sys", b"default+account"])
def test_accounts_are_searched(shop: FakeServer, search: bytes) -> None:
    found = AccountTable(shop, AccountRates(shop, shop.clock), Query(b"search=" + search))
    assert finished(found.update())["total"] == 1
