"""Limits of accounts that apply to all workers."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest_twisted
from twisted.internet.protocol import Protocol
from twisted.internet.task import Clock
from zope.interface.verify import verifyObject

from pubsub.interfaces import IClientObserver, RouterSettings
from pubsub.launch.workers.accounts import AccountReports
from pubsub.launch.workers.place import ACCOUNT
from pubsub.router.internal import InternalClient
from pubsub.router.python.backend import PythonBackend
from pubsub.values.accounts import AccountLimits
from tests.client.fakes import Watching
from tests.launch.workers.pair import Pair
from tests.support.patience import until
from tests.system.fakes import FakeAccounts


class World:
    """Two workers; account A has a limit."""

    def __init__(self) -> None:
        self.clock = Clock()
        self.router = PythonBackend().create(RouterSettings())
        self.observer: Any = Watching()
        self.accounts = [FakeAccounts("A", "B") for _ in range(2)]
        for accounts in self.accounts:
            limits = AccountLimits(max_connections=2)
            accounts.options["A"] = replace(accounts.options["A"], limits=limits)
        self.clients: dict[int, InternalClient] = {}
        self.workers = [self.start(index) for index in range(2)]

    def start(self, index: int) -> AccountReports:
        """Start a worker, perhaps again."""
        if index in self.clients:
            self.clients[index].close()
        client = self.clients[index] = InternalClient(self.router, ACCOUNT, self.clock)
        reports = AccountReports(index, client, self.clock, self.accounts[index], self.observer)
        reports.start()
        return reports

    def connect(self, worker: int, account: str, clients: int = 1) -> None:
        """Connect a client."""
        self.accounts[worker].clients[account] = clients
        client: Any = SimpleNamespace(
            identity=SimpleNamespace(account=account), cid=1, link=None, closed_state=None
        )
        self.workers[worker]._count(client)
        self.clock.advance(1)

    def received(self, worker: int) -> list[Any]:
        """Return the reports that a worker has received since the last call."""
        reports = self.accounts[worker].remote_reports
        taken = reports[:]
        reports.clear()
        return taken


def test_clients_are_reported_to_the_other_workers() -> None:
    world = World()
    assert verifyObject(IClientObserver, world.workers[0])
    world.received(1)
    world.connect(0, "A")
    assert world.received(1) == [("worker 0", "A", 1, 0)]
    assert world.received(0) == [("worker 1", None)]
    # without a limit, nobody needs the number
    world.connect(0, "B")
    assert world.received(1) == []


def test_worker_that_starts_again_is_informed_and_has_no_clients() -> None:
    world = World()
    world.connect(0, "A")
    world.connect(1, "A", 2)
    world.received(0)
    world.received(1)
    world.start(1)
    assert world.received(0) == [("worker 1", None)]
    assert world.received(1) == [("worker 0", "A", 1, 0)]


class Seen(Protocol):
    """A client that stores what it receives."""

    def __init__(self) -> None:
        self.received = b""

    def connectionMade(self) -> None:
        """Log in."""
        self.transport.write(b'CONNECT {"user":"a","pass":"a"}\r\nPING\r\n')

    def dataReceived(self, data: bytes) -> None:
        """Store the answer."""
        self.received += data


@pytest_twisted.inlineCallbacks
def test_limit_of_an_account_applies_to_all_workers_together() -> Any:
    pair = Pair("accounts { A { users: [{user: a, password: a}] } }")
    yield pair.open()
    for server in pair.servers:
        account = server.accounts.find("A")
        assert account is not None
        server.live.set_account(replace(account, limits=AccountLimits(max_connections=1)))
    clients = [Seen(), Seen()]
    pair.servers[0].connect_in_process(clients[0])
    yield until(lambda: b"PONG" in clients[0].received)
    yield until(lambda: pair.servers[1].accounts.servers_elsewhere("A"))
    pair.servers[1].connect_in_process(clients[1])
    yield until(lambda: b"maximum account active connections exceeded" in clients[1].received)
    yield pair.close()
