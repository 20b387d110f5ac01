"""Unix sockets: ports that pause when the process is out of file descriptors, as TCP ports do, and
connected pairs."""

from __future__ import annotations

import os
import socket
from typing import TYPE_CHECKING, Any

from twisted.internet import unix
from twisted.internet.address import UNIXAddress

from pubsub.transport.accepting import RestingPort
from pubsub.transport.tcp import AcceptedConnection

if TYPE_CHECKING:
    from collections.abc import Callable

    from twisted.internet.interfaces import IProtocol

__all__ = ["PairedConnection", "RestingUnixPort", "UnixListener", "connect_pair"]


class RestingUnixPort(RestingPort, unix.Port):
    """See :class:`pubsub.transport.accepting.RestingPort`."""

    transport = unix.Server
    # Twisted's own transports require the prefix.
    has_log_prefix = True

    def place(self) -> str:
        """The path of the socket, for the log."""
        return os.fsdecode(self.socket.getsockname())


class UnixListener:
    """The part of a reactor that Twisted's endpoint for Unix sockets uses, with ports that pause.

    :param reactor: the real one.
    """

    def __init__(self, reactor: Any) -> None:
        self._reactor = reactor

    def listenUNIX(
        self, address: Any, factory: Any, backlog: int, mode: int, wantPID: int
    ) -> RestingUnixPort:
        """Listen at a path (``IReactorUNIX``)."""
        port = RestingUnixPort(address, factory, backlog, mode, self._reactor, wantPID)
        port.startListening()
        return port


class _Pairs:
    """Replaces the listening port of connections that were never accepted."""

    addressFamily = socket.AF_UNIX

    def __init__(self, flush: Callable[[], None]) -> None:
        self.flush = flush


class PairedConnection(AcceptedConnection):
    """One end of a socket pair, which the router can read and write itself."""

    def getPeer(self) -> UNIXAddress:
        """The other end, which has no name."""
        return UNIXAddress(None)

    getHost = getPeer


def connect_pair(
    reactor: Any, descriptor: int, protocol: IProtocol, flush: Callable[[], None]
) -> PairedConnection:
    """Connect a protocol to one end of a connected pair of Unix sockets.

    :param descriptor: of the socket, which is closed with the connection.
    :param flush: the router's function, see :func:`pubsub.transport.tcp.listen_tcp`.
    """
    os.set_blocking(descriptor, False)
    pairs: Any = _Pairs(flush)
    transport = PairedConnection(descriptor, protocol, ("", 0), pairs, 0, reactor)
    protocol.makeConnection(transport)
    return transport
