"""Clients inside this process: connections without a network (nats-server: ``InProcessConn``).

There are two ways to connect, both for a factory with the connection type IN_PROCESS:

* :func:`connect_in_process` connects a Twisted protocol in the same reactor through a pair of
  :class:`PipeTransport` in memory;
* :func:`connect_in_process_socket` returns a connected ``socket.socket`` for a client that
  lives in another thread or event loop.

In both cases, the peer is called ``pipe`` and has no address.
"""

from __future__ import annotations

import socket
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any

from twisted.internet import tcp
from twisted.internet.error import ConnectionAborted, ConnectionDone, ConnectionLost
from twisted.internet.interfaces import (
    IAddress,
    IConsumer,
    IProtocol,
    IProtocolFactory,
    IPushProducer,
    IReactorTime,
    ITransport,
)
from twisted.python.failure import Failure
from zope.interface import implementer

__all__ = [
    "InProcessRefused",
    "PipeAddress",
    "PipeTransport",
    "connect_in_process",
    "connect_in_process_socket",
]

#: Bytes in one direction at which the writer's producer is paused: the same value as for Twisted's
#: sockets (``FileDescriptor.bufferSize``), so that protocols behave the same on both.
BUFFER_SIZE = 64 * 1024


class InProcessRefused(ConnectionLost):
    """The server's factory refused to create a protocol."""


@implementer(IAddress)
class PipeAddress:
    """The address of both ends of an in-process connection."""

    def __repr__(self) -> str:
        return "pipe"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, PipeAddress)

    def __hash__(self) -> int:
        return hash("pipe")


@implementer(ITransport, IConsumer, IPushProducer)
class PipeTransport:
    """One end of an in-memory connection; :func:`connect_in_process` creates both.

    The protocol of the other end receives data in a later turn of the reactor, never inside
    ``write``, so no protocol is called during its own call.

    :ivar protocol: receives the data; TLS replaces it with its own layer.
    :ivar pending_bytes: number of written bytes that were not delivered yet.
    """

    disconnecting = False
    connected = True

    def __init__(self, clock: IReactorTime, buffer_size: int = BUFFER_SIZE) -> None:
        self._clock = clock
        self._buffer_size = buffer_size
        self.protocol: Any = None
        self._peer: PipeTransport = self
        self._queue: deque[bytes] = deque()
        self.pending_bytes = 0
        self._scheduled = False
        self._aborted = False
        #: this end's protocol has paused its input
        self._paused = False
        self._producer: Any = None
        self._streaming = False
        self._producer_paused = False

    def join(self, peer: PipeTransport) -> None:
        """Connect this end to ``peer``."""
        self._peer, peer._peer = peer, self

    # ITransport

    def write(self, data: bytes) -> None:
        """Send ``data`` to the other end."""
        if not self.connected or self._aborted or not data:
            return
        if self.disconnecting and self._producer is None:
            return
        self._queue.append(bytes(data))
        self.pending_bytes += len(data)
        full = self.pending_bytes > self._buffer_size
        if full and self._producer is not None and self._streaming and not self._producer_paused:
            self._producer_paused = True
            self._producer.pauseProducing()
        self._schedule()

    def writeSequence(self, data: Iterable[bytes]) -> None:
        """Send several pieces."""
        self.write(b"".join(data))

    def loseConnection(self) -> None:
        """Close after all written data is delivered and no producer is left."""
        if self.connected and not self.disconnecting:
            self.disconnecting = True
            self._schedule()

    def abortConnection(self) -> None:
        """Close now; undelivered data in both directions is dropped."""
        if not self.connected or self._aborted:
            return
        for end, reason in ((self, ConnectionAborted()), (self._peer, ConnectionLost())):
            end.disconnecting = end._aborted = True
            end._drop()
            self._later(end._lost, Failure(reason))

    def getPeer(self) -> PipeAddress:
        """The other end."""
        return PipeAddress()

    def getHost(self) -> PipeAddress:
        """This end."""
        return PipeAddress()

    # IConsumer: producers can be paused

    def registerProducer(self, producer: Any, streaming: bool) -> None:
        """Pause ``producer`` while the other end does not read.

        :raises RuntimeError: there is already a producer.
        """
        if self._producer is not None:
            raise RuntimeError(f"{self._producer!r} is already registered")
        if not self.connected:
            producer.stopProducing()
            return
        self._producer, self._streaming, self._producer_paused = producer, streaming, False
        if not streaming:
            producer.resumeProducing()

    def unregisterProducer(self) -> None:
        """Remove the producer; a waiting close continues."""
        self._producer = None
        self._schedule()

    # IPushProducer: this end's protocol can pause the other end

    def pauseProducing(self) -> None:
        """Pause the deliveries to this end."""
        self._paused = True

    def resumeProducing(self) -> None:
        """Continue the deliveries to this end."""
        self._paused = False
        self._peer._schedule()

    def stopProducing(self) -> None:
        """Close the connection."""
        self.loseConnection()

    # moving data

    def _later(self, call: Callable[..., None], *arguments: object) -> None:
        self._clock.callLater(0, call, *arguments)

    def _schedule(self) -> None:
        if not self._scheduled and self.connected:
            self._scheduled = True
            self._later(self._deliver)

    def _deliver(self) -> None:
        """Deliver the data written so far; data written during this call waits for the next
        turn."""
        self._scheduled = False
        peer = self._peer
        if not self.connected or self._aborted or (peer._paused and self._queue):
            return
        data = b"".join(self._queue)
        self._drop()
        # like a socket, an end that is closing receives no further data
        if data and peer.connected and not peer.disconnecting:
            try:
                peer.protocol.dataReceived(data)
            except Exception:
                # The reactor closes a socket in this case. The error may be that of a login.
                peer.abortConnection()
                raise
        if self.connected and not self._queue and not self._aborted:
            self._drained()

    def _drained(self) -> None:
        """Resume the producer when the buffer has room again."""
        producer = self._producer
        if producer is not None:
            if self._producer_paused or not self._streaming:
                self._producer_paused = False
                producer.resumeProducing()
        elif self.disconnecting:
            peer = self._peer
            self._lost(Failure(ConnectionDone()))
            peer._drop()
            self._later(peer._lost, Failure(ConnectionDone()))

    def _drop(self) -> None:
        self._queue.clear()
        self.pending_bytes = 0

    def _lost(self, reason: Failure) -> None:
        if not self.connected:
            return
        self.connected = False
        self.disconnecting = True
        self._drop()
        producer, self._producer = self._producer, None
        if producer is not None:
            producer.stopProducing()
        protocol, self.protocol = self.protocol, None
        protocol.connectionLost(reason)


def connect_in_process(
    factory: IProtocolFactory,
    client: IProtocol,
    clock: IReactorTime,
    buffer_size: int = BUFFER_SIZE,
) -> PipeTransport:
    """Connect ``client`` to a new protocol of the server's ``factory``.

    ``makeConnection`` is called on both before this function returns; on the client first, because
    the server sends the first line.

    :param clock: the reactor, or a test's clock.
    :param buffer_size: pending bytes in one direction at which the writer's producer is paused.
    :returns: the client's transport.
    :raises InProcessRefused: the factory refused the connection.
    """
    server = factory.buildProtocol(PipeAddress())
    if server is None:
        raise InProcessRefused("the server accepts no connections")
    near, far = PipeTransport(clock, buffer_size), PipeTransport(clock, buffer_size)
    near.join(far)
    near.protocol, far.protocol = client, server
    client.makeConnection(near)
    server.makeConnection(far)
    return near


class PipeConnection(tcp.Server):
    """The server's end of a socket pair, which differs from a TCP connection only in its
    addresses."""

    repstr = "<server's end of an in-process socket>"

    def getPeer(self) -> Any:
        """The other end."""
        return PipeAddress()

    def getHost(self) -> Any:
        """This end."""
        return PipeAddress()


def connect_in_process_socket(factory: IProtocolFactory, reactor: Any) -> socket.socket:
    """Connect a new protocol of ``factory`` to a socket pair, and return the other end.

    Call it in the reactor's thread (``blockingCallFromThread`` from others). The result is a
    blocking socket, which can be used in any thread. The caller must close it.

    :raises InProcessRefused: the factory refused the connection.
    """
    ours, theirs = socket.socketpair()
    try:
        ours.setblocking(False)
        protocol = factory.buildProtocol(PipeAddress())
        if protocol is None:
            raise InProcessRefused("the server accepts no connections")
        no_address: Any = (None, None)
        no_port: Any = None
        connection = PipeConnection(ours, protocol, no_address, no_port, 0, reactor)
        protocol.makeConnection(connection)
    except BaseException:
        ours.close()
        theirs.close()
        raise
    return theirs
