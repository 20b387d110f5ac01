"""Twisted's TLS layer, adapted to a server whose protocols combine their output themselves.

It differs from the layer of ``startTLS`` in these points:

* Output is encrypted and sent at once. Twisted would hold it for one turn of the reactor to combine
  small writes, and for another one until the socket is reported as writable.
* The protocol receives all records of one read together, so that it routes and flushes once.
* A :class:`~pubsub.transport.handshake_pace.HandshakePace` decides when a handshake proceeds.
* Closing waits for nobody, and a peer may close without ``close_notify``, as with nats-server.
* A port for HTTP answers a request without TLS with 400, as the servers of Go do.
* After the handshake, a router may read the socket itself: see :mod:`pubsub.transport.tcp`.
"""

from __future__ import annotations

import sys
from functools import cached_property
from time import monotonic
from typing import TYPE_CHECKING, Any

from OpenSSL.SSL import Error
from twisted.internet import tcp
from twisted.internet.abstract import FileDescriptor
from twisted.internet.interfaces import IHalfCloseableProtocol, ITransport
from twisted.internet.protocol import connectionDone
from twisted.logger import Logger
from twisted.protocols.tls import TLSMemoryBIOFactory, TLSMemoryBIOProtocol
from twisted.python.failure import Failure
from zope.interface import alsoProvides, implementer

from pubsub.connection.handshake_settings import loss_text
from pubsub.connection.rate_limited_log import RateLimitedLog
from pubsub.transport.compiled_tls import record_layer
from pubsub.transport.tcp import NativeConnection
from pubsub.transport.tls_records import PIECE, TlsRecords
from pubsub.values.addresses import host_port

if TYPE_CHECKING:
    from twisted.internet.interfaces import IProtocolFactory, IReactorTime

    from pubsub.transport.handshake_pace import HandshakePace

__all__ = ["TlsFactory", "TlsProtocol"]

#: The first byte of the methods of HTTP. No record of TLS begins with a letter.
_METHODS = (b"D", b"G", b"H", b"O", b"P")
_NEEDS_TLS = b"HTTP/1.0 400 Bad Request\r\n\r\nClient sent an HTTP request to an HTTPS server.\n"
#: Bytes of output that may wait for the rest of a key update, which is due within a round trip.
#: Several messages of the default ``max_payload`` fit.
_MOST_HELD = 8 * 1024 * 1024
_BLOCKED = "too much output waits for the rest of the peer's handshake message"


class TlsProtocol(TLSMemoryBIOProtocol):
    """One side of a TLS connection."""

    factory: TlsFactory
    transport: Any

    _input_closed = _has_begun = False
    #: Clear text that OpenSSL has not taken. The read that lets it go on has to send this first.
    held: bytearray | None = None

    def __init__(self, factory: TlsFactory, wrapped: Any, connects: bool = True) -> None:
        super().__init__(factory, wrapped, connects)  # type: ignore[no-untyped-call]
        #: a protocol, or the factory of a listener, declares it with an attribute of this name
        self.speaks_http: bool = getattr(factory.wrappedFactory or wrapped, "speaks_http", False)

    @cached_property
    def records(self) -> TlsRecords:
        """The records of the connection."""
        return record_layer().create(self._tlsConnection)

    @property
    def is_paced(self) -> bool:
        """Whether input waits for the pace of handshakes."""
        return not self._handshakeDone and self.factory.pace is not None

    def dataReceived(self, data: bytes) -> None:
        """Process encrypted bytes: those of the handshake perhaps in a later turn."""
        if self._handshakeDone:
            records = self.records
            clear = records.decrypt(data)
            if self.held:
                self._send_held()
            if clear:
                self.wrappedProtocol.dataReceived(clear)
            if not clear or records.ended is not None:
                self.attend()
        elif self.factory.pace is None:
            self.receive(data)
        else:
            self.factory.pace.receive(self.transport, self.receive, data, self._has_begun)

    def receive(self, data: bytes) -> None:
        """Process a message of the handshake, and what follows it, at once."""
        if not self._has_begun and data.startswith(_METHODS) and self.speaks_http:
            self.transport.write(_NEEDS_TLS)
            self.loseConnection()
            return
        self._has_begun = True
        self.records.count(data)
        super().dataReceived(data)  # type: ignore[no-untyped-call]

    def _flushReceiveBIO(self) -> None:
        """Process the records that have arrived together with the end of the handshake."""
        records = self.records
        if records.is_open and (clear := records.read(sys.maxsize)):
            self.wrappedProtocol.dataReceived(clear)
        self.attend()

    def attend(self) -> None:
        """Act on what was no clear text: send OpenSSL's own records, such as the refusal of a
        renegotiation, and close if TLS has ended."""
        records = self.records
        if not records.is_open:
            return
        self._flushSendBIO()
        self._send_held()
        if records.ended is None:
            return
        if records.ended is not connectionDone:
            self._tlsShutdownFinished(records.ended)
        elif self._input_closed or not hasattr(self.transport, "close_input"):
            self.loseConnection()
        else:
            # The protocol may need further turns for its input, and reads nothing until then. So
            # the next read closes the connection, whether it finds the end or further bytes.
            self._input_closed = True
            self.transport.close_input()

    def write(self, data: bytes) -> None:
        """Encrypt and send data, as soon as the handshake is complete."""
        if not self.records.is_open:
            return
        if not self._handshakeDone:
            self._appSendBuffer.append(bytes(data))
            return
        if self._appSendBuffer:
            # Twisted calls handshakeCompleted before it sends what was written until then.
            data, self._appSendBuffer = b"".join([*self._appSendBuffer, data]), []
        for start in range(0, len(data), PIECE):
            if encrypted := self.records.encrypt(data[start : start + PIECE]):
                self.transport.write(encrypted)
            else:
                self.hold(data[start : start + PIECE])

    # Without this, the method of the transport below would be found, which does not encrypt.
    write_now = write

    def hold(self, clear: bytes) -> None:
        """Keep output for which there were no records, or close if TLS has ended."""
        records = self.records
        if records.is_open and records.ended is None:
            self.held = self.held or bytearray()
            self.held += clear
            if len(self.held) <= _MOST_HELD:
                return
            # Twisted expects an entry of OpenSSL's error queue.
            records.ended = Failure(Error([("SSL routines", "", _BLOCKED)]))
        self.held = None
        self.attend()

    def _send_held(self) -> None:
        while self.held and (encrypted := self.records.encrypt(bytes(self.held[:PIECE]))):
            del self.held[:PIECE]
            self.transport.write(encrypted)

    def _flushSendBIO(self) -> None:
        """Send all that OpenSSL has produced. Twisted sends 32 KiB, which is less than a long chain
        of certificates."""
        if self.connected and (encrypted := self.records.pop_output()):
            self.transport.write(encrypted)

    def registerProducer(self, producer: Any, streaming: bool) -> None:
        """Register the producer with the transport, whose buffer has all output."""
        self.transport.registerProducer(producer, streaming)

    def unregisterProducer(self) -> None:
        """Remove the producer."""
        self.transport.unregisterProducer()

    def loseConnection(self) -> None:
        """End TLS, and close the transport when all output is sent.

        Twisted would wait for the peer's ``close_notify``, which a peer that has stopped reading
        never sends. During the handshake, it would reset the connection, which may drop an alert.
        """
        if self.disconnecting or not self.connected:
            return
        if self._handshakeDone:
            # sends what was written during the handshake
            self.write(b"")
            super().loseConnection()  # type: ignore[no-untyped-call]
        self.disconnecting, self.records.is_open = True, False
        self.transport.loseConnection()

    @property
    def can_half_close(self) -> bool:
        """Whether the protocol sends its pending output after the end of input, and closes."""
        is_open = self._handshakeDone and self.records.is_open
        return bool(is_open and IHalfCloseableProtocol.providedBy(self.wrappedProtocol))

    def readConnectionLost(self) -> None:
        """Pass on the end of input (IHalfCloseableProtocol)."""
        if self.can_half_close:
            IHalfCloseableProtocol(self.wrappedProtocol).readConnectionLost()
        else:
            self.transport.connectionLost(connectionDone)

    def writeConnectionLost(self) -> None:
        """Do nothing: the server never closes only its own side (IHalfCloseableProtocol)."""

    def abortConnection(self) -> None:
        """Close at once."""
        self.records.is_open = False
        super().abortConnection()  # type: ignore[no-untyped-call]

    def _tlsShutdownFinished(self, reason: Failure | None) -> None:
        """Close after an error of TLS."""
        if reason is not None and self.records.is_open and not self._handshakeDone:
            self.factory.report(self, reason)
        self.records.is_open = False
        super()._tlsShutdownFinished(reason)  # type: ignore[no-untyped-call]

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Pass on the reason of the transport, unless TLS has failed.

        Twisted would report an end without ``close_notify`` as an error. Many clients close like
        that, and all our protocols have their own framing, so nothing can be cut off unnoticed.
        """
        self._lostTLSConnection = True
        self.records.release()
        super().connectionLost(reason)  # type: ignore[no-untyped-call]


class TlsFactory(TLSMemoryBIOFactory):
    """Creates the TLS layers of a listener, or the one of an outgoing connection.

    :param creator: creates OpenSSL's connections.
    :param pace: of the handshakes, for the server's side; ``None`` for the client's side.
    :param wrapped: for a listener whose connections are TLS from their first byte.
    """

    protocol = TlsProtocol
    _log = Logger()

    def __init__(
        self,
        creator: Any,
        pace: HandshakePace | None,
        wrapped: IProtocolFactory | None = None,
        clock: IReactorTime | None = None,
    ) -> None:
        super().__init__(creator, pace is None, wrapped, clock)  # type: ignore[arg-type]
        self.pace = pace
        self._failures = RateLimitedLog(clock.seconds if clock else monotonic, "TLS handshakes")

    def report(self, layer: TlsProtocol, reason: Failure) -> None:
        """Log a failed handshake, unless the protocol is one of NATS or MQTT, which do that."""
        if layer.speaks_http or self.wrappedFactory is not None:
            address = layer.transport.getPeer()
            peer = host_port(getattr(address, "host", ""), getattr(address, "port", 0))
            if self._failures.admits(peer, once=True):
                text = "{peer} - TLS handshake error: {reason}"
                self._log.error(text, peer=peer, reason=loss_text(reason))

    def insert(self, transport: Any, protocol: Any) -> tuple[TlsProtocol, bytes]:
        """Insert a layer between a connected transport and its protocol.

        :returns: the layer, and input that the router has read already, which belongs to it.
        """
        rest = transport.release_link() if isinstance(transport, NativeConnection) else b""
        is_tcp = isinstance(transport, tcp.Connection)
        above = transport.protocol if is_tcp else protocol
        layer = TlsProtocol(self, above, False)
        transport.protocol = layer
        if is_tcp:
            # As after startTLS, which cannot be given another class: the protocol keeps its
            # transport, which passes its calls to the layer.
            transport.TLS = True
        else:
            protocol.transport = layer
        below = _Encrypted(transport) if is_tcp else transport
        layer.makeConnection(below)  # type: ignore[no-untyped-call]
        if isinstance(transport, NativeConnection):
            transport.records = layer.records
        elif is_tcp:
            alsoProvides(layer, IHalfCloseableProtocol)
        return layer, rest


@implementer(ITransport)
class _Encrypted:
    """A TCP connection as its TLS layer uses it: without the detour through that layer."""

    __slots__ = ("_connection",)

    def __init__(self, connection: tcp.Connection) -> None:
        self._connection = connection

    def __getattr__(self, name: str) -> Any:
        return getattr(self._connection, name)

    def write(self, data: bytes) -> None:
        if isinstance(self._connection, NativeConnection):
            self._connection.send(data)
        else:
            FileDescriptor.write(self._connection, data)

    def loseConnection(self) -> None:
        if isinstance(self._connection, NativeConnection):
            self._connection.close_tcp()
        else:
            FileDescriptor.loseConnection(self._connection)

    def registerProducer(self, producer: Any, streaming: bool) -> None:
        FileDescriptor.registerProducer(self._connection, producer, streaming)

    def unregisterProducer(self) -> None:
        FileDescriptor.unregisterProducer(self._connection)
