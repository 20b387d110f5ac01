"""The contracts between a server and the modules that control or display it.

Signal handlers, lame duck mode, monitoring pages and the system account use these.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from zope.interface import Attribute, Interface

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IProtocol, IReactorTime, ITransport

    from pubsub.client.registry import Registry
    from pubsub.cluster.interfaces import IGatewayLinks, ILeafLinks, IRouteLinks
    from pubsub.config.options import Options
    from pubsub.errors import ClosedState
    from pubsub.health.conditions import HealthProblem
    from pubsub.interfaces import IAccounts, IRouter, IServerIdentity
    from pubsub.jetstream.service import JetStream
    from pubsub.part_interfaces import IServerPart
    from pubsub.steps import Steps
    from pubsub.store_interfaces import StoreProblem
    from pubsub.wire.info import ServerInfo

__all__ = [
    "ILameDuckServer",
    "IListenerState",
    "IMqttState",
    "IServerControl",
    "IServerState",
    "IWorker",
    "PageRequest",
    "ProcessUsage",
]


@dataclass(frozen=True)
class ProcessUsage:
    """The resources that this process uses."""

    #: percent of one core
    cpu: float
    #: resident memory in bytes
    rss: int
    #: cores of the machine
    cores: int
    #: the bytes that the process may use; 0 if that is unknown
    memory_limit: int = 0

    def lowest_limit(self, option: int) -> int:
        """``memory_limit``, or the option of that name if it is lower; 0 if both are unknown."""
        return min((each for each in (self.memory_limit, option) if each > 0), default=0)


class IListenerState(Interface):
    """The state of one listener."""

    port: int = Attribute("int: the port; 0 without one")
    tls_not_after: float = Attribute(
        "float: when the certificate expires, in epoch seconds; 0.0 without TLS"
    )


class IMqttState(IListenerState):
    """The state of the listener for MQTT clients."""

    def unavailable() -> Mapping[str, str]:
        """By account, why its clients have been without their session store for a while."""


class IServerState(Interface):
    """The state of a running server. Times are epoch seconds.

    Only ``http_requests`` is written to.
    """

    clock: IReactorTime = Attribute("IReactorTime: the reactor, or a Clock in tests")
    options: Options = Attribute("Options: the current configuration")
    info: ServerInfo = Attribute("ServerInfo: the part of INFO that all clients share")
    registry: Registry = Attribute("Registry: the clients")
    router: IRouter = Attribute("IRouter: the router of the server")
    router_backend: str = Attribute("str: the name of the router's backend, such as native")
    accounts: IAccounts = Attribute("IAccounts: the accounts of the server")
    cluster: IRouteLinks = Attribute("IRouteLinks: the routes")
    gateways: IGatewayLinks = Attribute("IGatewayLinks: the connections to other clusters")
    leafs: ILeafLinks = Attribute("ILeafLinks: the connections to leaf nodes and hubs")
    websockets: IListenerState = Attribute("IListenerState: the listener for WebSocket")
    mqtt: IMqttState | None = Attribute("IMqttState | None: the listener for MQTT, if any")
    control: IServerControl = Attribute("IServerControl: the operations of the server")
    jetstream: JetStream | None = Attribute("JetStream | None: the streams, None without them")
    workers: IWorker | None = Attribute("IWorker | None: combines pages, None in a single process")
    system_account: str = Attribute("str: the name of the system account, as a rule $SYS")
    start: float = Attribute("float: when the server was started")
    config_time: float = Attribute(
        "float: when the configuration was read, at the start or by a reload"
    )
    tls_not_after: float = Attribute(
        "float: when the server's certificate expires; 0.0 without TLS"
    )
    ocsp_cache: Mapping[str, Any] = Attribute(
        "Mapping[str, Any]: statistics of the cache of OCSP responses; empty without one"
    )
    http_requests: dict[str, int] = Attribute(
        "dict[str, int]: requests by page (/varz), counted by the pages"
    )

    def account_statz(
        names: Sequence[str] | None,
        unused: bool,
    ) -> Steps[list[dict[str, Any]]]:
        """Return statistics of the given accounts (by default, all), without unused ones unless
        ``unused`` is True, in steps. The rows have the format of nats-server's ``AccountStat``;
        :mod:`pubsub.system` creates them."""

    def now() -> float:
        """Return the time in epoch seconds."""

    def usage() -> ProcessUsage:
        """Return the resources that the process currently uses."""

    def connect_in_process(client: IProtocol) -> ITransport:
        """Connect a client in this process, and return its transport.

        :raises pubsub.transport.inprocess.InProcessRefused: the server is not running.
        """

    def jetstream_problems(assigned: bool = True) -> Sequence[StoreProblem]:
        """What is lost or unavailable, also while JetStream cannot start.

        :param assigned: false to leave out what takes time for each stream of a cluster.
        """

    def client_problems() -> Sequence[HealthProblem]:
        """Why the running server does not take new clients, and its own warnings."""

    def collect_from_plugins(describe: Callable[[str, Any], Any]) -> Iterable[Any]:
        """``describe(plugin, family)`` for each metric of the plugins in this process."""

    def not_ready() -> str:
        """Return ``""`` if clients can connect, otherwise the name of the unavailable part:
        ``"server"``."""


@dataclass(frozen=True)
class PageRequest:
    """A monitoring page that also answers requests to the system account."""

    #: nats-server's name of the options, for the texts of errors
    struct: str
    #: creates the page from the options; raises PubSubError if this is not possible
    answer: Callable[[Mapping[str, Any]], Any]
    #: the Go type of each option by its name
    fields: Mapping[str, str] = field(default_factory=dict)
    #: returns whether the request is for another server, so that this one does not answer
    is_for_another_server: Callable[[Mapping[str, Any]], bool] = lambda request: False
    #: releases what it keeps between requests
    stop: Callable[[], None] = lambda: None


class IServerControl(Interface):
    """The operations of a server that signals trigger. None of these methods waits for the
    result."""

    lame_duck: bool = Attribute("bool: lame duck mode was entered")

    def shutdown() -> None:
        """Close everything, then end the process with exit code 0. Idempotent."""

    def reload() -> None:
        """Read the configuration again, and apply all changes.

        :raises pubsub.errors.PubSubError: the configuration is invalid; nothing has changed.
        """

    def reopen_log() -> None:
        """Open the log file again, after another program has moved it."""

    def enter_lame_duck() -> None:
        """Stop accepting clients, close the connected ones gradually, then shut down."""


class ILameDuckServer(Interface):
    """A server that can enter lame duck mode."""

    def stop_listening() -> Deferred[None] | None:
        """Accept no more clients."""

    def connections() -> Sequence[object]:
        """Return the connected clients."""

    def send_lame_duck_info() -> None:
        """Send INFO with ``ldm`` to the clients that accept it."""

    def close_connection(connection: object, reason: ClosedState) -> None:
        """Close one of these connections, if it is still open."""

    def shutdown() -> None:
        """Stop the server, after all connections were closed."""


class IWorker(Interface):
    """One of several processes that are one server: the differences between it and a process that
    is a server by itself. :mod:`pubsub.launch.workers` implements it."""

    index: int = Attribute("int: the number of this process, from 0")
    first: bool = Attribute(
        "bool: this process has what a server has once: streams, monitoring, leaf nodes, files"
    )
    pid: int = Attribute("int: the process that represents the server to operators")
    identity: IServerIdentity = Attribute("IServerIdentity: the keys that all workers share")
    is_clustered: bool = Attribute("bool: the first worker takes routes or gateways")

    def routes() -> Sequence[Any]:
        """The connections to the other workers."""

    def create_registry(context: Any, max_closed: int) -> Registry:
        """Create the registry of clients, whose ids are unique in all workers."""

    def create_links(options: Options, reactor: Any, access: Any, clients: Any) -> Any:
        """Create the links to the other workers, see :func:`pubsub.parts.standalone.make_links`."""

    def create_gate() -> IServerPart:
        """Create the part that starts before the clients: it waits until all workers are ready."""

    def problems() -> Sequence[HealthProblem]:
        """The other workers that do not accept connections."""

    def create_end() -> IServerPart:
        """Create the last part, whose start ends when all workers serve clients."""

    def leave(shutdown: Callable[[], None]) -> None:
        """Call ``shutdown`` when lame duck mode has closed the last client of all workers."""

    def request_reload() -> Steps[None]:
        """Reload the configuration in all workers.

        :raises pubsub.errors.PubSubError: one of them refuses it.
        """

    def combine(page: str, *options: Any) -> Steps[Any]:
        """Create a page about all workers, see :func:`pubsub.monitor.combined.combined`.

        :param page: the name of the function that creates the page of one worker.
        """
