"""A fake server with a real router, for code that sends messages in accounts."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any

from twisted.internet.task import Clock
from zope.interface import implementer

from pubsub.client.registry import Registry
from pubsub.config.options import Options
from pubsub.connection.info import ConnectionInfo
from pubsub.errors import ClosedState
from pubsub.interfaces import (
    IAccounts,
    Identity,
    InternalMessage,
    IServerAccess,
    LinkCounters,
    Permissions,
    RouterSettings,
)
from pubsub.jetstream.service import JetStream
from pubsub.process.identity import ServerIdentity
from pubsub.router.internal import InternalClient
from pubsub.router.python.backend import PythonBackend
from pubsub.steps import Steps
from pubsub.system.account_figures import AccountFigures
from pubsub.system.advisories import server_block
from pubsub.system.bus import SystemBus
from pubsub.values.accounts import AccountOptions
from pubsub.wire.connect import ConnectOptions
from pubsub.wire.info import ServerInfo
from tests.cluster.fakes import NoCluster, NoGateways, NoLeafs

#: 2026-08-21 14:50:11 UTC
NOW = 1787323811.0


@implementer(IAccounts)
class FakeAccounts:
    """Accounts with their numbers of clients."""

    def __init__(self, *names: str) -> None:
        self.options = {name: AccountOptions(name) for name in names}
        self.clients: dict[str, int] = {}
        self.check_activation: Any = None
        self.missing: Any = None
        self.appeared: Any = None
        self.refused_by_list = 0
        #: the reported numbers of other servers, ``None`` for one that has stopped
        self.remote_reports: list[Any] = []
        self.leafs: dict[str, int] = {}

    def find(self, name: str) -> AccountOptions | None:
        return self.options.get(name)

    def names(self) -> Sequence[str]:
        return list(self.options)

    def update(self, options: AccountOptions) -> None:
        self.options[options.name] = options

    def remove(self, name: str) -> None:
        del self.options[name]

    def connections(self, name: str) -> int:
        return self.clients.get(name, 0)

    def leafnodes(self, name: str) -> int:
        return self.leafs.get(name, 0)

    def connections_elsewhere(
        self, server_id: str, name: str, clients: int, leafnodes: int
    ) -> None:
        self.remote_reports.append((server_id, name, clients, leafnodes))

    def servers_elsewhere(self, name: str) -> int:
        return len({report[0] for report in self.remote_reports if report[1] == name})

    def server_gone(self, server_id: str) -> None:
        self.remote_reports.append((server_id, None))


@implementer(IServerAccess)
class FakeServer:
    """The parts of a server that authenticators and the system account use."""

    def __init__(self, system_account: str = "SYS") -> None:
        self.clock = Clock()
        self.clock.advance(1000.0)
        self.identity = ServerIdentity()
        self.server_id = self.identity.server_id
        self.server_name = "edge"
        self.system_account = system_account
        self.router: Any = PythonBackend().create(RouterSettings())
        self.router.system_account = system_account
        self.cluster = NoCluster()
        self.gateways = NoGateways()
        self.leafs = NoLeafs()
        self.jetstream: JetStream | None = None
        self.workers: Any = None
        self.accounts = FakeAccounts("$G", "A", system_account)
        self.users: Any = None
        self.options = Options(server_tags=("rack:1",))
        self.info = ServerInfo(
            self.server_id, "edge", "2.15.0", "CPython", "127.0.0.1", 4222, 1048576
        )
        self.registry = Registry(self, 10)  # type: ignore[arg-type]
        self.start = NOW - 60.0
        self.config_time = NOW - 60.0
        self.now = NOW
        self.linked = False

    def may_be_linked(self) -> bool:
        return self.linked

    def defer_to_thread(self, function: Any, *arguments: Any) -> Any:
        raise NotImplementedError

    def internal_client(self, account: str) -> InternalClient:
        return InternalClient(self.router, account, self.clock)

    def server_info(self) -> Mapping[str, Any]:
        return server_block(self.info, self.options)

    def usage(self) -> Any:
        return SimpleNamespace(cpu=12.5, rss=40960, cores=2)

    def wall(self) -> float:
        return self.now

    def bus(self) -> SystemBus:
        return SystemBus(self, self.wall)

    def account_statz(self, names: Sequence[str] | None, unused: bool) -> Steps[Any]:
        return self.figures().statz(names, unused)

    def figures(self) -> AccountFigures:
        return AccountFigures(self.router, self.accounts, self.system_account)


@dataclass
class Listener:
    """A client of an account that records its messages."""

    client: InternalClient
    received: list[InternalMessage] = field(default_factory=list)
    #: advanced by one turn for the answers to requests
    clock: Clock = field(default_factory=Clock)

    @classmethod
    def on(cls, server: FakeServer, *subjects: str, account: str = "SYS") -> Listener:
        listener = cls(server.internal_client(account), clock=server.clock)
        for subject in subjects:
            listener.client.subscribe(subject.encode(), listener.received.append)
        return listener

    def take(self) -> list[tuple[str, dict[str, Any]]]:
        """Return subject and JSON of the messages since the last call."""
        taken = [(each.subject.decode(), json.loads(each.payload)) for each in self.received]
        self.received.clear()
        return taken

    def request(self, subject: str, payload: bytes = b"", headers: bytes = b"") -> list[Any]:
        """Send a request, and return the answers as JSON."""
        return [json.loads(each.payload) for each in self.request_raw(subject, payload, headers)]

    def request_raw(
        self, subject: str, payload: bytes = b"", headers: bytes = b""
    ) -> list[InternalMessage]:
        """The answers to a request."""
        answers: list[InternalMessage] = []
        sid = self.client.subscribe(b"_INBOX.ask", answers.append)
        self.client.publish(subject.encode(), payload, b"_INBOX.ask", headers)
        # Requests are answered in the next turn.
        self.clock.advance(0)
        self.client.unsubscribe(sid)
        return answers


class FakeLink:
    """The attributes of a client's link that events use."""

    def __init__(self, account: str) -> None:
        self.account = account


class FakeClient:
    """The attributes of a client that events and requests use."""

    def __init__(self, cid: int, account: str, identity: Identity | None = None) -> None:
        self.cid = cid
        self.host = "127.0.0.1"
        self.link: Any = FakeLink(account)
        self.identity = identity or Identity(user="ann", account=account)
        self.connect = ConnectOptions()
        self.closed_state: ClosedState | None = None
        self.announced = False
        self.context = SimpleNamespace(accounts=FakeAccounts(account))
        self.lame_duck_infos: list[bool] = []
        self.understands = True
        self.info = ConnectionInfo(
            cid=cid, ip="127.0.0.1", port=50000, start=NOW - 5, last_activity=NOW - 1,
            rtt=0.000467, counters=LinkCounters(3, 30, 2, 20, 0, 1, 0), name="app",
            lang="python3", version="2.11.0", user=self.identity.user, account=account,
        )  # fmt: skip

    def describe(self) -> ConnectionInfo:
        return self.info._replace(reason=self.closed_state)

    def permissions(self) -> Permissions | None:
        account = self.context.accounts.find(self.identity.account)
        default: Permissions | None = account.default_permissions if account is not None else None
        return self.identity.permissions or default

    def close(self, state: ClosedState) -> None:
        self.closed_state = state

    def debug(self, text: str) -> None:
        """Ignore the line."""

    def send_async_info(self, ldm: bool = False) -> bool:
        self.lame_duck_infos.append(ldm)
        return self.understands


class FakePage:
    """A page that shows the options of the request."""

    struct = "ConnzEventOptions"
    fields: Mapping[str, str] = {"limit": "int"}

    def __init__(self, answer: Callable[[Mapping[str, Any]], Any] = dict) -> None:
        self.answer = answer

    def is_for_another_server(self, options: Mapping[str, Any]) -> bool:
        """``{"limit": 99}`` is for another server."""
        return options.get("limit") == 99

    def stop(self) -> None:
        """It keeps nothing."""
