"""The parts of the server that authenticators and system services can use."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, TypeVar
from weakref import WeakSet

from twisted.internet.defer import gatherResults
from twisted.internet.threads import deferToThreadPool
from zope.interface import directlyProvides, implementer

from pubsub.errors import UnfitPlugin
from pubsub.health.conditions import PLUGIN_FAILED, RecentProblems
from pubsub.health.overloads import Overloads
from pubsub.interfaces import IServerAccess
from pubsub.plugin_support.threads import PluginThreads
from pubsub.router.internal import InternalClient
from pubsub.router.subjects import has_line_break

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IProtocolFactory

    from pubsub.accounts.registry import Accounts
    from pubsub.accounts.users import Users
    from pubsub.config.options import Options
    from pubsub.interfaces import IAccountMember, IClient, ILink, IRouter, IServerIdentity
    from pubsub.part_interfaces import IClientPort, PortSettings

__all__ = ["PluginAccess", "ServerAccess"]

_T = TypeVar("_T")


@implementer(IServerAccess)
class ServerAccess:
    """The interface of the server for its parts and plugins.

    :param reactor: the source of time and threads.
    :param identity: the keys of the server, from which its id is derived.
    :param name: returns the name of the server.
    :param info: returns nats-server's ServerInfo, without number and time.
    :param linked: returns whether other servers may receive messages of the system account.
    """

    def __init__(
        self,
        reactor: Any,
        router: IRouter,
        accounts: Accounts,
        users: Users,
        identity: IServerIdentity,
        system_account: str,
        name: Callable[[], str],
        info: Callable[[], Mapping[str, Any]],
        linked: Callable[[], bool] = bool,
    ) -> None:
        self.clock = reactor
        self.router = router
        self.overloads = Overloads(reactor.seconds)
        self.plugin_failures = RecentProblems(reactor.seconds)
        self.accounts = accounts
        self.users = users
        self.identity = identity
        self.server_id: str = identity.server_id
        self.system_account = system_account
        self._name = name
        self._info = info
        self._linked = linked
        #: sends messages through gateways; replaced if there are any
        self.gateways: Callable[[str, bytes, bytes, bytes, bytes], bool] = lambda *message: False
        #: implements :meth:`client_port`; set when the server has its authenticators
        self.create_port: Callable[..., IClientPort] | None = None
        #: returns the clients and leaf nodes; set when the server has their tables
        self.connections: Callable[[], Iterable[Any]] = tuple
        #: without those that were closed and forgotten; a router keeps the others
        self._clients: WeakSet[InternalClient] = WeakSet()
        self._plugins: dict[str, PluginAccess] = {}

    @property
    def server_name(self) -> str:
        """``server_name``, or the id."""
        return self._name()

    def defer_to_thread(self, function: Callable[..., _T], *arguments: object) -> Deferred[_T]:
        """Run a function in the reactor's thread pool."""
        return deferToThreadPool(self.clock, self.clock.getThreadPool(), function, *arguments)

    def for_plugin(self, name: str) -> PluginAccess:
        """Return the view of one plugin, which is the same after a reload."""
        if name not in self._plugins:
            self._plugins[name] = PluginAccess(self, name)
        return self._plugins[name]

    def show_failure(self, text: str) -> None:
        """Warn in ``/healthz`` that a plugin has failed; the text has no input of a client."""
        self.plugin_failures.add(PLUGIN_FAILED.problem(text))

    def end_threads(self) -> Deferred[Any]:
        """Close the threads of all plugins."""
        return gatherResults([each.threads.close() for each in self._plugins.values()])

    def may_be_linked(self) -> bool:
        """Whether other servers may receive messages of the system account."""
        return self._linked()

    def internal_client(self, account: str) -> InternalClient:
        """Create an internal client in an account; the caller closes it."""
        client = InternalClient(self.router, account, self.clock)
        self._clients.add(client)
        return client

    def send_to_cluster(
        self, account: str, subject: bytes, queue: bytes, reply: bytes, payload: bytes
    ) -> bool:
        """Send a message to a queue group in another cluster; return False if there is none."""
        if has_line_break(subject + queue + reply):
            raise ValueError("CR or LF in a subject or a queue group")
        return self.gateways(account, subject, queue, reply, payload)

    def client_of(self, link: ILink) -> IClient | None:
        """Return the client of a link, ``None`` if there is none."""
        return self.accounts.client_of(link)

    def sessions(self, user: str | None = None) -> list[IAccountMember]:
        """Return the logged-in clients and leaf nodes: all, or those of a user."""
        return [
            each
            for each in self.connections()
            if (user is None or each.identity.user == user)
            and each.announced
            and each.closed_state is None
        ]

    def client_port(
        self, name: str, settings: Callable[[Options], PortSettings], factory: IProtocolFactory
    ) -> IClientPort:
        """Create a port whose peers become clients."""
        if self.create_port is None:
            raise UnfitPlugin("only a server part can have a port for clients")
        return self.create_port(name, settings, factory)

    def server_info(self) -> Mapping[str, Any]:
        """nats-server's ServerInfo, without number and time."""
        return self._info()

    def close(self) -> None:
        """Close the remaining internal clients."""
        for client in list(self._clients):
            client.close()
        self._clients.clear()


class PluginAccess:
    """The server as one plugin sees it: with threads of its own."""

    def __init__(self, server: ServerAccess, name: str) -> None:
        self._server = server
        # not the class, which lacks the members that it passes on
        directlyProvides(self, IServerAccess)
        self.threads = PluginThreads(server.clock, name, server.show_failure)
        self.defer_to_thread = self.threads.run
        # a hook may call this for each message
        self.client_of = server.client_of

    def __getattr__(self, name: str) -> Any:
        return getattr(self._server, name)
