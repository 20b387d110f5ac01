"""The clients of a server: their port, their INFO, and lame duck mode."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, succeed
from twisted.logger import Logger
from zope.interface import implementer

from pubsub.auth.chain import AuthenticatorChain
from pubsub.client.context import ClientContext
from pubsub.client.control import announce_info, announce_lame_duck
from pubsub.client.factory import ClientFactory
from pubsub.client.registry import Registry
from pubsub.client.reload import apply_reload, user_changed
from pubsub.parts.part import ServerPart
from pubsub.process import announcements, startup
from pubsub.process.lame_duck import LameDuck
from pubsub.state.interfaces import ILameDuckServer
from pubsub.transport.inprocess import InProcessRefused
from pubsub.transport.listen import Listeners
from pubsub.values.connection_type import ConnectionType
from pubsub.wire.info import InfoRenderer, ServerInfo, new_nonce

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.errors import ClosedState
    from pubsub.health.conditions import HealthProblem
    from pubsub.interfaces import IRouter
    from pubsub.part_interfaces import Reload
    from pubsub.parts.links import ServerLinks
    from pubsub.parts.security import Security
    from pubsub.parts.standalone import NoLinks

__all__ = ["Clients", "make_context"]


def make_context(
    options: Options,
    reactor: Any,
    router: IRouter,
    security: Security,
    other_clusters: Callable[[], Sequence[str]] = tuple,
    create_registry: Callable[[Any, int], Registry] = Registry,
) -> ClientContext:
    """Create the context that all client connections share.

    At first, it refuses all clients: its authenticators and its INFO are created later, after the
    links to other servers.

    :param other_clusters: returns the names of the connected clusters, the nearest first.
    :param create_registry: see :class:`~pubsub.client.context.ClientContext`.
    """
    context = ClientContext(
        options=options,
        router=router,
        clock=reactor,
        authenticator=AuthenticatorChain((), reactor, 0.0),
        alternates=other_clusters,
        info=InfoRenderer(ServerInfo("", "", "", "", "", 0, 0)),
        nonce=lambda: new_nonce() if context.policy().needs_nonce else "",
        system_account=security.system_account,
        accounts=security.accounts,
        users=security.users,
        create_registry=create_registry,
    )
    return context


@implementer(ILameDuckServer)
class Clients(ServerPart):
    """The clients of one server.

    :param context: shared by their connections; it already has authenticators.
    :param links: the links to other servers, whose addresses clients receive.
    :param create_info: creates INFO for a client port, without the fields of the cluster.
    :param shutdown: stops the server after the last client has left in lame duck mode.
    """

    name = "clients"
    _log = Logger()

    def __init__(
        self,
        reactor: Any,
        context: ClientContext,
        links: ServerLinks | NoLinks,
        create_info: Callable[[Options, int], ServerInfo],
        shutdown: Callable[[], None],
    ) -> None:
        self._reactor = reactor
        self._context = context
        self._links = links
        self._create_info = create_info
        self._shutdown = shutdown
        self._stopped: Deferred[None] | None = None
        self._is_closed = False
        self._lame_duck = LameDuck(self, reactor)
        self.listeners: Listeners | None = None
        self.factory = ClientFactory(context)
        # Authenticators are notified of a changed user first, because this listener then uses them
        # to check its clients.
        context.users.listen(lambda key, user: user_changed(context, key, user))

    @property
    def port(self) -> int:
        """The client port; 0 before it is reserved, or if there is none."""
        return self.listeners.port if self.listeners is not None else 0

    @property
    def lame_duck(self) -> bool:
        """Whether the server is in lame duck mode."""
        return self._lame_duck.active

    def problems(self) -> Iterator[HealthProblem]:
        """Why this process does not take new clients, or cannot check its present ones."""
        from pubsub.health import conditions as health

        limit = self._context.options.max_connections
        if self._is_closed:
            yield health.NOT_LISTENING.problem("server")
        if self._context.registry.is_full(limit):
            yield health.CONNECTION_LIMIT.problem(f"max_connections of {max(limit, 0)} is reached")
        if self.listeners is not None and self.listeners.is_paused:
            yield health.NOT_ACCEPTING.problem("no file descriptors are left for new connections")
        if count := self._context.reauthentication.overdue():
            yield health.LOGINS_UNCHECKED.problem(f"{count} logins could not be checked again")
        for probe in self._context.grant_probes.values():
            if text := probe.problem:
                yield health.GRANTS_UNSUPPORTED.problem(text)

    def in_process_factory(self) -> ClientFactory:
        """Create the factory for clients inside this process.

        :raises pubsub.transport.inprocess.InProcessRefused: the server is not running.
        """
        if self.listeners is None or self._context.registry.closing:
            raise InProcessRefused("the server is not running")
        return ClientFactory(self._context, ConnectionType.IN_PROCESS)

    # start and end

    def open(self) -> None:
        """Reserve the port, which INFO contains, but refuse connections to it until :meth:`start`.

        :raises pubsub.errors.ListenError: the address is not available.
        """
        context = self._context
        totals = context.registry.totals.admission
        self.listeners = Listeners(
            context.options, self._reactor, self.factory, context.router.flush, totals=totals
        )
        context.listening_hosts = self.listeners.bound_hosts
        self.listeners.reserve()
        self._renew_info()

    def start(self) -> Deferred[None]:
        """Accept clients. From now on, each receives its INFO at once."""
        assert self.listeners is not None
        return self.listeners.open().addCallback(lambda _: self._log_addresses())

    def _log_addresses(self) -> None:
        assert self.listeners is not None
        addresses = self.listeners.addresses
        startup.log_lines(self._log, *announcements.opened_lines(self._context.options, addresses))

    def _renew_info(self) -> None:
        context = self._context
        info = self._links.cluster.add_cluster_info(self._create_info(context.options, self.port))
        context.info = InfoRenderer(info)
        context.accounts.in_cluster(info.cluster)

    def prepare(self, options: Options) -> None:
        """Check the address that is announced to clients.

        :raises pubsub.errors.InvalidOption: ``client_advertise`` is invalid.
        """
        self._create_info(options, self.port)

    def apply(self, reload: Reload, prepared: None) -> None:
        """Close clients that the new options would refuse; apply the options to the others."""
        context = self._context
        self._renew_info()
        context.reloading = False
        apply_reload(context, reload.old)
        if reload.new.client_advertise != reload.old.client_advertise:
            reload.afterwards.append(lambda: announce_info(context))

    def stop(self) -> None:
        """Close all clients, and stop accepting new ones."""
        self._lame_duck.cancel()
        self._context.reauthentication.stop()
        self._context.registry.close_all()
        self._context.router.flush()
        self._stopped = self.stop_listening()

    def close(self) -> Deferred[None]:
        """Wait until all clients are closed."""
        stopped = self._stopped or succeed(None)
        self._context.slices.stop()
        stopped.addCallback(lambda _: self._context.registry.when_all_lost())
        return stopped.addCallback(lambda _: self._context.deadlines.stop())

    # lame duck mode (ILameDuckServer)

    def enter_lame_duck(self) -> None:
        """Start lame duck mode, which moves clients gradually to other servers."""
        options = self._context.options
        self._lame_duck.enter(options.lame_duck_duration, options.lame_duck_grace_period)

    def stop_listening(self) -> Deferred[None] | None:
        """Stop accepting clients."""
        self._is_closed = True
        return self.listeners.close() if self.listeners is not None else None

    def connections(self) -> Sequence[Any]:
        """Return the connected clients."""
        return list(self._context.registry.open.values())

    def send_lame_duck_info(self) -> None:
        """Announce lame duck mode to clients and other servers."""
        announce_lame_duck(self._context, *self._links.announce_lame_duck())

    def close_connection(self, connection: Any, reason: ClosedState) -> None:
        """Close one client."""
        connection.close(reason)

    def shutdown(self) -> None:
        """Stop the server after the last client has left."""
        self._shutdown()
