"""Opens the listeners of the options: ``host`` and ``port``, and every entry of ``listen``.

An entry is either ``"host:port"``, which uses the transport that the router reads itself
(:mod:`pubsub.transport.tcp`), or a Twisted endpoint such as ``"unix:/run/pubsub.sock:mode=660"`` or
``"systemd:domain=UNIX:index=0"``, which uses Twisted's transport.

As in Go, ``0.0.0.0`` and ``::`` both mean every address of the machine, IPv4 and IPv6. A name means
its first IPv4 address, or its first address if it has no IPv4 address.
"""

from __future__ import annotations

import contextlib
import os
import re
import socket
import stat
import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from twisted.internet.address import IPv4Address, IPv6Address, UNIXAddress
from twisted.internet.defer import Deferred, DeferredList, ensureDeferred, maybeDeferred
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import (
    IListeningPort,
    IProtocolFactory,
    IStreamServerEndpoint,
)

from pubsub.config.options import Options
from pubsub.errors import InvalidOption, ListenError
from pubsub.runtime.portable_sockets import error_text
from pubsub.runtime.windows import IS_WINDOWS, missing_on_windows
from pubsub.transport.accepting import RestingPort
from pubsub.transport.admission import AdmissionTotals
from pubsub.transport.bound import NO_IPV6, WILDCARDS, address_of, bind
from pubsub.transport.tcp import BACKLOG, AcceptedConnection, ListeningPort, listen_tcp
from pubsub.values.addresses import host_port, split_host_port
from pubsub.values.places import concerning

__all__ = [
    "BoundAddress",
    "Listeners",
    "adopt_tcp",
    "bind_tcp",
    "check_entries",
    "tcp_address",
    "unmapped",
]

_MAPPED = "::ffff:"
#: endpoints whose first field is a port, which distinguishes them from host names
_PORT_ENDPOINTS = frozenset({"tcp", "tcp4", "tcp6", "ssl", "tls"})
_PORT = re.compile(r"-?[0-9]+")
_MAX_PORT = 65535


def tcp_address(entry: str) -> tuple[str, int] | None:
    """Return host and port of an entry of ``listen``; ``None`` if it must be a Twisted endpoint."""
    try:
        host, port = split_host_port(entry if ":" in entry else f":{entry}")
    except ValueError:
        return None
    if host in _PORT_ENDPOINTS or not _PORT.fullmatch(port):
        return None
    return host, int(port)


@dataclass(frozen=True)
class BoundAddress:
    """The address of a listener; ``str`` is the form for log lines and errors."""

    #: the option that requested it: ``"port"`` or ``"listen"``
    option: str
    #: as configured, so that a wildcard is kept; ``""`` if it is not a TCP address
    host: str = ""
    #: the actual port
    port: int = 0
    #: the path of a Unix socket
    path: str = ""

    def __str__(self) -> str:
        if self.path:
            return self.path
        return host_port(self.host, self.port) if self.host else self.option


def unmapped(address: Any) -> Any:
    """Convert an address such as ``::ffff:192.0.2.1``, which an IPv6 socket reports for an IPv4
    client."""
    if isinstance(address, IPv6Address) and address.host.startswith(_MAPPED):
        host = address.host[len(_MAPPED) :]
        if "." in host:
            return IPv4Address("TCP", host, address.port)
    return address


class DualStackConnection(AcceptedConnection):
    """A connection accepted by a socket for IPv6 and IPv4."""

    def getPeer(self) -> Any:
        """The client's address, in its own family."""
        return unmapped(super().getPeer())

    def getHost(self) -> Any:
        """The local address, in the same form."""
        host, port = self.socket.getsockname()[:2]
        return unmapped(IPv6Address("TCP", host, port))


class DualStackPort(ListeningPort):
    """A listening socket for IPv6 and IPv4."""

    transport = DualStackConnection

    def _buildAddr(self, address: Any) -> Any:
        if len(address) == 2:
            return IPv4Address("TCP", *address)
        return unmapped(super()._buildAddr(address))  # type: ignore[no-untyped-call]


def bind_tcp(
    reactor: Any,
    option: str,
    host: str,
    port: int,
    factory: IProtocolFactory,
    flush: Callable[[], None] | None = None,
) -> tuple[IListeningPort, BoundAddress]:
    """Listen on a TCP address in nats-server's notation.

    :param option: the option that errors name.
    :param host: an address, a name or a wildcard; ``""`` is ``0.0.0.0``.
    :param port: -1 (as in nats-server) or 0 (as for the kernel) for any free port.
    :param flush: see :func:`pubsub.transport.tcp.listen_tcp`.
    :raises ListenError: the address is in use, or not one of this machine.
    :raises InvalidOption: the port is out of range.
    """
    if port > _MAX_PORT:
        raise InvalidOption(f"{option}: {port} is out of range")
    host, number = host or "0.0.0.0", max(port, 0)
    try:
        if host in WILDCARDS:
            listening = _bind_wildcard(reactor, host, number, factory, flush)
        else:
            where = address_of(host)
            listening = listen_tcp(reactor, number, factory, where, flush=flush)
    except (CannotListenError, OSError) as error:
        raise ListenError(option, host_port(host, number), _reason(error)) from error
    bound: Any = listening.getHost()
    return listening, BoundAddress(option, host, bound.port)


def _bind_wildcard(
    reactor: Any,
    host: str,
    port: int,
    factory: IProtocolFactory,
    flush: Callable[[], None] | None,
) -> IListeningPort:
    both = DualStackPort(port, factory, BACKLOG, "::", reactor)
    if flush is not None:
        both.flush = flush  # type: ignore[method-assign]
    try:
        both.startListening()
    except CannotListenError as error:
        if host == "::" or getattr(error.socketError, "errno", 0) not in NO_IPV6:
            raise
        return listen_tcp(reactor, port, factory, "0.0.0.0", flush=flush)
    return both


def adopt_tcp(
    reactor: Any,
    option: str,
    host: str,
    descriptor: int,
    factory: IProtocolFactory,
    flush: Callable[[], None] | None = None,
    *,
    shared: bool = False,
) -> tuple[IListeningPort, BoundAddress]:
    """Accept connections from a TCP socket that another process has opened.

    :param option: the option that has its address.
    :param host: the address as in the options.
    :param descriptor: the socket, which is closed with the port.
    :param flush: see :func:`pubsub.transport.tcp.listen_tcp`.
    :param shared: if the socket listens already, other workers accept connections from it, too.
    """
    opened = socket.socket(fileno=descriptor)
    address, port = opened.getsockname()[:2]
    kind = DualStackPort if opened.family == socket.AF_INET6 else ListeningPort
    listening = kind(port, factory, BACKLOG, address, reactor)
    if flush is not None:
        listening.flush = flush  # type: ignore[method-assign]
    try:
        is_listening = opened.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN)
    except OSError:
        # macOS cannot tell, and a second ``listen`` does no harm.
        is_listening = False
    if not is_listening:
        # a worker begins to listen when all are ready
        opened.listen(BACKLOG)
    else:
        listening.shared = shared
    listening.adopt(opened)
    listening.startListening()
    return listening, BoundAddress(option, host, port)


class Listeners:
    """All client listeners of one server.

    The server connects to other servers before it accepts clients, and sends them its client port.
    So :meth:`reserve` determines the port, and :meth:`open` opens it later.

    :param factory: creates the protocols.
    :param flush: see :func:`pubsub.transport.tcp.listen_tcp`.
    :param option: the option with the main address, for errors.
    :param totals: counts the connections that wait at the TCP ports.
    """

    def __init__(
        self,
        options: Options,
        reactor: Any,
        factory: IProtocolFactory,
        flush: Callable[[], None] | None = None,
        option: str = "port",
        totals: AdmissionTotals | None = None,
    ) -> None:
        self._totals = totals or AdmissionTotals()
        self._options = options
        self._option = option
        self._reactor = reactor
        self._factory = factory
        self._flush = flush
        self._ports: list[IListeningPort] = []
        self._held: socket.socket | None = None
        #: the main address first, then those of ``listen`` in order; empty when closed
        self.addresses: list[BoundAddress] = []

    @property
    def port(self) -> int:
        """The main port, reserved or open; 0 when closed."""
        if self._held is not None:
            return int(self._held.getsockname()[1])
        return self.addresses[0].port if self.addresses else 0

    @property
    def is_paused(self) -> bool:
        """Whether a port lacks the resources to accept a connection."""
        return any(isinstance(port, RestingPort) and port.is_paused for port in self._ports)

    def tcp_addresses(self) -> list[tuple[str, int]]:
        """Host, as configured, and port of each TCP listener."""
        return [(address.host, address.port) for address in self.addresses if address.host]

    def bound_hosts(self) -> list[str]:
        """The IP address of each TCP listener. The options do not have that of a name, or of an
        inherited socket."""
        return [host for port in self._ports if (host := getattr(port.getHost(), "host", ""))]

    def reserve(self) -> None:
        """Occupy the main address; connections to it are refused until :meth:`open`, or wait if
        systemd has opened it.

        :raises ListenError: the address is in use, or not one of this machine.
        :raises InvalidOption: the port is out of range.
        """
        options = self._options
        if options.dont_listen:
            return
        if "port" in options.inherited:
            self._held = socket.socket(fileno=options.inherited["port"])
            return
        if options.port > _MAX_PORT:
            raise InvalidOption(f"{self._option}: {options.port} is out of range")
        host, port = options.host or "0.0.0.0", max(options.port, 0)
        try:
            self._held = bind(host, port)
        except OSError as error:
            raise ListenError(self._option, host_port(host, port), _reason(error)) from error

    def open(self) -> Deferred[None]:
        """Open all configured listeners; :attr:`addresses` contains the result.

        Fails with :class:`ListenError` for an unavailable address and :class:`InvalidOption` for an
        invalid entry; in both cases, no listener remains open.
        """
        return ensureDeferred(self._open())

    async def _open(self) -> None:
        options = self._options
        try:
            if "port" in options.inherited:
                self._adopt(options.inherited["port"])
            elif not options.dont_listen:
                port = self.port or options.port
                if sys.platform != "linux":
                    self._release()
                # Linux allows two sockets on an address as long as only one listens. So no other
                # process can take the port in between.
                self._listen_tcp(self._option, options.host, port)
                self._release()
            for entry in options.listen:
                target = tcp_address(entry)
                if target is None:
                    await self._listen_endpoint(entry)
                else:
                    self._listen_tcp("listen", *target)
        except BaseException:
            await self.close()
            raise

    def close(self) -> Deferred[None]:
        """Stop listening; connections stay open. The Deferred fires when all listeners are
        closed."""
        self._release()
        ports, self._ports = self._ports, []
        self.addresses = []
        closing = DeferredList(
            [maybeDeferred(port.stopListening) for port in ports], consumeErrors=True
        )
        return closing.addCallback(lambda results: None)

    def _release(self) -> None:
        held, self._held = self._held, None
        if held is not None:
            held.close()

    def _adopt(self, descriptor: int) -> None:
        held, self._held = self._held, None
        if held is not None:
            held.detach()
        listening, address = adopt_tcp(
            self._reactor,
            "port",
            self._options.host,
            descriptor,
            self._factory,
            self._flush,
            shared=self._options.workers != 1,
        )
        self._add_tcp(listening, address)

    def _listen_tcp(self, option: str, host: str, port: int) -> None:
        self._add_tcp(*bind_tcp(self._reactor, option, host, port, self._factory, self._flush))

    def _add_tcp(self, listening: Any, address: BoundAddress) -> None:
        listening.admission.totals = self._totals
        self._ports.append(listening)
        self.addresses.append(address)

    async def _listen_endpoint(self, entry: str) -> None:
        kind, _, rest = entry.partition(":")
        endpoint = _endpoint(self._reactor, entry)
        if kind == "unix":
            remove_stale_socket(rest.split(":")[0])
        try:
            listening = await endpoint.listen(self._factory)
        except (CannotListenError, OSError) as error:
            raise ListenError("listen", entry, _reason(error)) from error
        self._ports.append(listening)
        self.addresses.append(_bound_address(listening.getHost(), entry))


def check_entries(reactor: Any, entries: Iterable[str]) -> None:
    """Check that these entries of ``listen`` are valid, without opening them.

    :raises InvalidOption: one is not.
    """
    for entry in entries:
        if tcp_address(entry) is None:
            _endpoint(reactor, entry)


def _endpoint(reactor: Any, entry: str) -> IStreamServerEndpoint:
    """Return the Twisted endpoint that an entry of ``listen`` describes.

    :raises InvalidOption: the entry is not an endpoint, or one that NATS clients cannot use.
    """
    with concerning("listen"):
        if entry.startswith(("ssl:", "tls:")):
            raise InvalidOption(
                f"listen: {entry!r}: Twisted's TLS endpoints do not work with NATS clients: "
                "configure tls { … } and listen on host:port"
            )
        if IS_WINDOWS and entry.startswith("unix:"):
            raise InvalidOption(f"listen: {entry!r}: {missing_on_windows('a Unix socket')}")
        # imported here, because this also loads OpenSSL, which is slow
        from twisted.internet.endpoints import serverFromString

        if entry.startswith("unix:"):
            from pubsub.transport.unix import UnixListener

            reactor = UnixListener(reactor)
        try:
            endpoint: IStreamServerEndpoint = serverFromString(reactor, entry)
        except (ValueError, TypeError, KeyError, LookupError) as error:
            raise InvalidOption(
                f"listen: {entry!r} is neither host:port nor a Twisted endpoint: {error}"
            ) from error
        if IS_WINDOWS:
            # Twisted's own ports would accept more connections than the reactor can serve.
            raise InvalidOption(f"listen: {entry!r}: {missing_on_windows('a Twisted endpoint')}")
        return endpoint


def _bound_address(address: Any, entry: str) -> BoundAddress:
    if isinstance(address, UNIXAddress):
        return BoundAddress("listen", path=os.fsdecode(address.name or b""))
    host = getattr(address, "host", "")
    return BoundAddress("listen" if host else entry, host, getattr(address, "port", 0))


def _reason(error: Exception) -> str:
    """Return a reason such as ``Address already in use``, without the text that Twisted and Python
    add."""
    return error_text(getattr(error, "socketError", error))


def remove_stale_socket(path: str) -> None:
    """Remove a Unix socket whose server has ended, so that its path can be used again.

    Twisted removes only sockets with a lock file, which is missing after a crash of another program
    or with ``lockfile=0``.
    """
    try:
        if not stat.S_ISSOCK(os.stat(path).st_mode):
            return
    except OSError:
        return
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as probe:
        probe.setblocking(False)
        try:
            probe.connect(path)
        except ConnectionRefusedError:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path)
        except OSError:
            # the socket is in use, or belongs to another user: listening will report the error
            return
