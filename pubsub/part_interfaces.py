"""The interface of server parts, which :mod:`pubsub.server` calls."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

from zope.interface import Attribute, Interface

from pubsub.interfaces import IReportingPart

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IProtocol, ITransport

    from pubsub.config.options import Options, TlsOptions
    from pubsub.interfaces import IServerAccess

__all__ = [
    "IClientPort",
    "IReportingPart",
    "IServerPart",
    "IServerPartPlugin",
    "PortSettings",
    "Reload",
]


@dataclass(eq=False)
class Reload:
    """A reload that is being applied."""

    #: the options until now
    old: Options
    #: the options from now on
    new: Options
    #: functions to call in order after all parts have applied the reload
    afterwards: list[Callable[[], object]] = field(default_factory=list)


class IServerPart(Interface):
    """One part of a server. The server calls its parts in the order of one list::

        made ─▶ open() ─▶ start() ─▶ tick() … ─▶ enter_lame_duck() ─▶ stop() ─▶ close()
                                      │  ▲
                                      ▼  │ apply(), or discard()
                                    prepare()

    ``stop`` and ``close`` go through the list backwards. A server that cannot open is stopped and
    closed, so both may be called for a part that never opened.

    :class:`pubsub.parts.part.ServerPart` does nothing in each of these methods: derive from it, and
    write those that you need.
    """

    name = Attribute("str: its name in log lines about errors")

    def open() -> Deferred[Any] | None:
        """Open ports, files and connections. The server does not accept clients yet.

        A :class:`pubsub.errors.PubSubError`, raised or in the Deferred, ends the start: the
        operator sees its text.
        """

    def start() -> Deferred[Any] | None:
        """Start to serve, after all parts were opened. This may fail in the same way as
        ``open``."""

    def tick() -> None:
        """Called about once a second while the server runs."""

    def enter_lame_duck() -> None:
        """Prepare for the end of the server in a few minutes; its clients are gradually moved to
        other servers."""

    def prepare(options: Options) -> Any:
        """Check the options of a reload, and create the objects for them, without changing anything
        yet.

        :returns: the argument ``prepared`` of ``apply``.
        :raises pubsub.errors.PubSubError: the options are invalid. In this case, no part changes.
        """

    def apply(reload: Reload, prepared: Any) -> None:
        """Use ``reload.new``. This must not fail, so ``prepare`` has to perform all steps that
        can."""

    def discard(prepared: Any) -> None:
        """Release the result of ``prepare``, because another part refused the options."""

    def stop() -> Deferred[Any] | None:
        """Notify connected peers that the server is stopping, and accept no further connections.

        All clients are still connected until the Deferred fires, and receive what is published
        before.
        """

    def close() -> Deferred[Any] | None:
        """Release everything; the Deferred fires when nothing is left open. The clients are
        disconnected already."""


class PortSettings(NamedTuple):
    """The address and the TLS of an :class:`IClientPort`. A reload changes only certificates."""

    #: for the log, such as ``https``
    scheme: str
    #: the address to listen on
    host: str
    #: -1 for any free one
    port: int
    #: ``None`` for plain TCP
    tls: TlsOptions | None = None


class IClientPort(IServerPart):
    """A port for another protocol, from ``IServerAccess.client_port``. Its peers become ordinary
    clients, so authenticators, permissions, limits and hooks apply to them.

    The part that has it passes each call of :class:`IServerPart` on, and closes the connections.
    """

    def accepted(transport: ITransport) -> None:
        """Apply the limits of TLS; the factory's protocols call this in ``connectionMade``."""

    def connect(transport: ITransport, client: IProtocol) -> ITransport:
        """Connect a protocol that speaks NATS's client protocol to the server, in memory.

        The server sees the address and the certificate of the peer of ``transport``. If ``client``
        has a method ``temporarily_refused(fault)``, the server calls it before it rejects a login
        or drops a message because of overload or an unavailable dependency. An optional method
        ``served_as(client)`` gets the server's ``IClient``, whose identity is set by the login.
        """


class IServerPartPlugin(Interface):
    """Creates a server part from the configuration. Found with ``twisted.plugin.getPlugins`` and
    under the entry point group ``pubsub.parts``."""

    name = Attribute("str: its name in ``parts``")

    def create(options: Any, server: IServerAccess) -> IServerPart:
        """Create the part for its options; raise ConfigError if they are invalid.

        ``pubsub-server -t`` also calls this, with a server that never opens, followed by ``stop``
        and ``close`` of the part.
        """
