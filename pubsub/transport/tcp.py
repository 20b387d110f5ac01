"""TCP: Twisted's own transport, whose socket the router may read and write itself.

:class:`AcceptedConnection` is a complete ``twisted.internet.tcp.Server``: close, abort, half-close,
pause, addresses and ``startTLS`` work as usual. With :meth:`native_link`, a router backend that
supports ``ILink.bind`` takes over the descriptor; from then on, the router reads and writes the
socket without a Python call per message. ``startTLS`` returns the descriptor to Twisted.

After a handshake of :mod:`pubsub.transport.tls_protocol`, a router can take over as well. Output
then waits in the link as clear text. Twisted's buffer has the records that the socket has not
accepted, which are always sent first.

This is one file because the port and its connections share the handling of bare descriptors.
"""

from __future__ import annotations

import errno
import os
import socket
import struct
import sys
from contextlib import suppress
from math import ceil
from typing import TYPE_CHECKING, Any, cast

from twisted.internet import abstract, address, error, main, tcp
from twisted.internet.interfaces import IHalfCloseableProtocol
from twisted.internet.protocol import connectionDone

try:
    from pubsub.router.native.accepting import accept, count_waiting
    from pubsub.router.native.closing import hang_up
except ImportError:  # not compiled, or not on Linux
    accept = hang_up = None

from pubsub.runtime.portable_sockets import close_input
from pubsub.transport.accepting import RestingPort
from pubsub.transport.layer import TransportLayer

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable

    from twisted.internet.interfaces import IListeningPort, IProtocol, IProtocolFactory

    from pubsub.interfaces import ILink
    from pubsub.transport.tls_protocol import TlsProtocol
    from pubsub.transport.tls_records import TlsRecords

__all__ = [
    "AcceptedConnection",
    "ListeningPort",
    "input_silence",
    "input_total",
    "is_reset",
    "is_unreachable",
    "listen_tcp",
    "output_moves",
    "peer_state",
    "read_to_end",
    "round_trip",
    "watch",
]

#: Connections that may wait in the kernel between two accepts, so that thousands of clients can
#: reconnect at once after a restart (nats-server: the system's maximum).
BACKLOG = 4096

#: For a watched connection that is idle: the most seconds before the first probe, and between two.
_IDLE = 10
_BETWEEN_PROBES = 1
#: The most that Linux accepts.
_MAX_MILLISECONDS, _MAX_PROBES = 2**31 - 1, 127
#: macOS has another name for the option, and would otherwise wait for two hours.
_IDLE_OPTION = "TCP_KEEPIDLE" if hasattr(socket, "TCP_KEEPIDLE") else "TCP_KEEPALIVE"

#: the position of ``tcpi_rtt`` in Linux's ``struct tcp_info``
_RTT_AT = 68
#: the same for ``tcpi_last_data_recv``; and the value of ``tcpi_state``, its first byte
_LAST_DATA_AT, _ESTABLISHED = 52, 1
#: ``tcpi_retransmits`` and ``tcpi_probes``
_UNANSWERED = slice(2, 4)
#: ``tcpi_last_data_sent``, ``tcpi_last_ack_recv`` and ``tcpi_bytes_acked``
_OUTPUT = struct.Struct("=44xI8xI60xQ")
#: ``tcpi_bytes_received``
_RECEIVED = slice(128, 136)


def watch(transport: Any, timeout: float, *, probes: bool) -> None:
    """Let the kernel close a connection whose peer is unreachable.

    By default, the delay until TCP sends again grows with the length of an outage, up to two
    minutes.

    :param timeout: seconds that the peer may leave data or probes unacknowledged.
    :param probes: send keepalive probes while the connection is idle.
    """
    while isinstance(transport, TransportLayer):
        transport = transport.below
    for level, name, value in (
        (socket.IPPROTO_TCP, "TCP_USER_TIMEOUT", min(timeout * 1000, _MAX_MILLISECONDS)),
        # The idle time counts towards the timeout.
        (socket.IPPROTO_TCP, _IDLE_OPTION, max(min(timeout // 3, _IDLE), 1)),
        (socket.IPPROTO_TCP, "TCP_KEEPINTVL", _BETWEEN_PROBES),
        # This takes the place of the timeout on other systems than Linux.
        (socket.IPPROTO_TCP, "TCP_KEEPCNT", min(timeout / _BETWEEN_PROBES, _MAX_PROBES)),
        (socket.SOL_SOCKET, "SO_KEEPALIVE", probes),
    ):
        # Some systems lack an option, and some transports a socket.
        with suppress(AttributeError, OSError):
            transport.getHandle().setsockopt(level, getattr(socket, name), ceil(value))


def is_unreachable(transport: Any) -> bool:
    """Whether the kernel's last retransmission or probe has no answer. The kernel of a peer that
    only fails to read does answer."""
    return any(_tcp_info(transport)[_UNANSWERED])


def peer_state(transport: Any) -> tuple[float, bool]:
    """Return the seconds since data has arrived, and whether the peer has closed since, even if
    neither was read yet. If the kernel does not tell, that is 0.0 and False."""
    info = _tcp_info(transport)
    milliseconds = int.from_bytes(info[_LAST_DATA_AT : _LAST_DATA_AT + 4], sys.byteorder)
    return milliseconds / 1000, bool(info) and info[0] != _ESTABLISHED


def input_silence(transport: Any) -> float | None:
    """Return the seconds since data has arrived; ``None`` if the kernel does not tell."""
    return peer_state(transport)[0] if _tcp_info(transport) else None


def input_total(transport: Any) -> int:
    """Return how many bytes have arrived, read or not; the peer's close counts as one. The result
    is 0 if the kernel does not tell, or for a layer, whose input may be compressed."""
    if not isinstance(transport, AcceptedConnection):
        return 0
    return int.from_bytes(_tcp_info(transport, _RECEIVED.stop)[_RECEIVED], sys.byteorder)


def output_moves(transport: Any, seconds: float) -> bool:
    """Whether the kernel has both sent data and received an acknowledgement within some seconds."""
    info = _tcp_info(transport, _OUTPUT.size)
    sent, acknowledged, total = _OUTPUT.unpack(info.ljust(_OUTPUT.size, b"\0"))
    return bool(total and max(sent, acknowledged) < seconds * 1000)


def round_trip(transport: Any) -> float:
    """Return the round trip that the kernel has measured, in seconds; 0.0 if it is unknown.

    The kernel measures it when the connection is made, so it is known before any data.
    """
    return int.from_bytes(_tcp_info(transport)[_RTT_AT:], sys.byteorder) / 1e6


def read_to_end(transport: Any) -> None:
    """Let the protocol of an accepted connection get all input that has arrived, even if the peer
    resets the connection while the protocol is paused."""
    while isinstance(transport, TransportLayer):
        transport = transport.below
    if isinstance(transport, AcceptedConnection):
        transport.reads_to_end = True


def is_reset(transport: Any) -> bool:
    """Whether the peer has gone, and only :func:`read_to_end` keeps its connection."""
    while isinstance(transport, TransportLayer):
        transport = transport.below
    return isinstance(transport, AcceptedConnection) and transport._failure is not None


def _tcp_info(transport: Any, size: int = _RTT_AT + 4) -> bytes:
    option = getattr(socket, "TCP_INFO", None)
    while isinstance(transport, TransportLayer):
        transport = transport.below
    handle = getattr(transport, "getHandle", None)
    if option is None or handle is None or not sys.platform.startswith("linux"):
        return b""
    try:
        return bytes(handle().getsockopt(socket.IPPROTO_TCP, option, size))
    except AttributeError, OSError:
        # it is closed, or is no TCP socket
        return b""


class NativeConnection(tcp.Connection):
    """A connection whose socket the router may read and write itself."""

    #: see :class:`pubsub.transport.accepting.RestingPort`
    has_log_prefix = False
    _link: ILink | None = None
    #: ``None`` without TLS, and after Twisted's ``startTLS``
    records: TlsRecords | None = None
    #: the protocol processes input, or its end; the connection is not closed before that is done
    _notifying = False

    def flush_router(self) -> None:
        """Flush the router's output; called after each read of a socket that the router reads
        itself."""
        raise NotImplementedError

    def native_link(self, link: ILink) -> bool:
        """Let ``link`` read and write the socket from now on; return False if it cannot."""
        if not self.connected or self.disconnecting:
            return False
        if self.TLS:
            if self.records is not None and link.bind_tls(self.fileno(), self):
                # sends what was written during the handshake
                self._layer.write(b"")
                self._link = link
            return self._link is link
        leftover = self._pop_buffered() if self._tempDataLen or self.dataBuffer else b""
        if not link.bind(self.fileno(), self):
            if leftover:
                self.write(leftover)
            return False
        self._link = link
        if leftover:
            link.write(leftover)
            link.flush()
        return True

    def _pop_buffered(self) -> bytes:
        """Remove and return the data that Twisted has buffered but not sent yet."""
        pending = self.dataBuffer[self.offset :] + b"".join(self._tempDataBuffer)
        self.dataBuffer = b""
        self.offset = 0
        self._tempDataBuffer = []
        self._tempDataLen = 0
        return pending

    def doRead(self) -> Any:
        """Read from the socket; called by the reactor."""
        link = self._link
        if link is None:
            return super().doRead()
        outcome = link.read_ready()
        # This is also needed at the end of input, to deliver the messages that were published
        # before it.
        self.flush_router()
        if outcome == 0:
            return None
        return main.CONNECTION_DONE if outcome == 1 else main.CONNECTION_LOST

    def input_ended(self) -> None:
        """Handle the end of input; called by our own reactor. Other reactors call
        :meth:`doRead`."""
        reactor: Any = self.reactor
        reactor._disconnectSelectable(self, main.CONNECTION_DONE, True)

    def decrypt(self, data: bytes) -> bytes:
        """Return the clear text of input that the router has read."""
        records = self.records
        assert records is not None
        clear = records.decrypt(data)
        if not clear or records.ended is not None or self._layer.held:
            self._layer.attend()
        return clear

    def encrypt(self, clear: bytes) -> bytes:
        """Return the bytes that the router has to write for its output. It passes those that the
        socket does not take to :meth:`send`."""
        records = self.records
        assert records is not None
        data = records.encrypt(clear)
        if not data:
            self.hold(clear)
        records.has_unsent = False
        return self._pop_buffered() + data if self._tempDataLen or self.dataBuffer else data

    def attend(self) -> None:
        """Act on what was no clear text, for a router that calls :attr:`records` itself."""
        self._layer.attend()

    def hold(self, clear: bytes) -> None:
        """Take back output for which :attr:`records` had no records."""
        self._layer.hold(clear)

    @property
    def _layer(self) -> TlsProtocol:
        """The protocol of a connection that has :attr:`records`."""
        return cast("TlsProtocol", self.protocol)

    def close_input(self) -> None:
        """Let the next read find the end of input, as if the peer had closed its side."""
        close_input(self)

    def readConnectionLost(self, reason: Any) -> None:
        """Handle the end of input."""
        if not self.TLS:
            super().readConnectionLost(reason)
        elif self.records is not None and self._has_output() and self._layer.can_half_close:
            self._layer.readConnectionLost()
        elif self.records is None or self.records.ended is None:
            self.connectionLost(reason)
        else:
            # The peer may wait for the answer to its close_notify.
            if self._link is not None:
                self._link.flush()
            self._layer.loseConnection()

    def _has_output(self) -> bool:
        link = self._link
        return bool(
            self._tempDataLen or self.dataBuffer or (link is not None and link.pending_bytes)
        )

    def doWrite(self) -> Any:
        """Write to the socket; called by the reactor."""
        link = self._link
        if link is None:
            return super().doWrite()  # type: ignore[no-untyped-call]
        outcome = self._write_records(link) if self.TLS else link.write_ready()
        if outcome < 0:
            return main.CONNECTION_LOST
        if outcome == 0:
            self.stopWriting()  # type: ignore[no-untyped-call]
            if self.disconnecting:
                return self._postLoseConnection()  # type: ignore[no-untyped-call]
            if self._writeDisconnecting:
                self._writeDisconnected = True
                return self._closeWriteConnection()
        return None

    def _write_records(self, link: ILink) -> int:
        """Like ``link.write_ready``, after the waiting records and before ``close_notify``."""
        if self._tempDataLen or self.dataBuffer:
            self.send(self._pop_buffered())
        outcome = 1 if self._tempDataLen else link.write_ready()
        if outcome == 0 and self.disconnecting:
            self._layer.loseConnection()
            return 1 if self._tempDataLen else 0
        return outcome

    def write(self, data: bytes) -> None:
        """Send protocol bytes, in the correct order with the router's output."""
        if self._link is None:
            super().write(data)  # type: ignore[no-untyped-call]
        elif data and self.connected and not self._writeDisconnected:
            self._link.write(data)
            self._link.flush()

    def write_now(self, data: bytes) -> None:
        """Send the output of a turn at once.

        Twisted's ``write`` leaves it to the next turn of the reactor, which takes two more system
        calls.
        """
        if self.TLS:
            if self.connected:
                self.protocol.write(data)  # type: ignore[attr-defined]
        elif data and not self._writeDisconnected:
            self.send(data)

    def send(self, data: bytes) -> None:
        """Send bytes to the socket, at once if none are waiting."""
        if self.connected and not self._tempDataLen and not self.dataBuffer:
            sent = self.writeSomeData(data)
            # Errors are ignored here: the reactor finds them again and closes the connection.
            if isinstance(sent, int):
                data = data[sent:]
            elif self._notifying or self._link is not None:
                # It will do so when it has read the rest of the input.
                return
        if data:
            if self.records is not None:
                self.records.has_unsent = True
            self._write_later(data)

    def _write_later(self, data: bytes) -> None:
        """Let the reactor send bytes when the socket takes them."""
        abstract.FileDescriptor.write(self, data)

    def writeSequence(self, iovec: Iterable[bytes]) -> None:
        """Send several pieces of protocol bytes."""
        self.write(b"".join(iovec))

    def startTLS(self, *args: Any, **kwargs: Any) -> None:
        """Begin TLS, after the router has released the descriptor."""
        rest = self.release_link()
        super().startTLS(*args, **kwargs)  # type: ignore[no-untyped-call]
        if rest:
            # this input was already read, and is the start of the handshake
            self.protocol.dataReceived(rest)

    def release_link(self) -> bytes:
        """Take the socket back from the router; from now on Twisted reads and writes it.

        The unsent output of the router is moved to the transport's buffer, before any later data.

        :returns: the data that the router has read and not parsed.
        """
        link, self._link = self._link, None
        if link is None:
            return b""
        rest = link.unbind()
        link.flush()
        return rest

    def loseConnection(self) -> None:
        """Close the connection after all output is written, and after the end of TLS."""
        if self.TLS and (self._link is None or not self._link.pending_bytes):
            super().loseConnection()  # type: ignore[no-untyped-call]
        else:
            self.close_tcp()

    def close_tcp(self) -> None:
        """Close the connection after all output is written, regardless of TLS."""
        if self._notifying:
            self.disconnecting = 1
        else:
            abstract.FileDescriptor.loseConnection(self)

    def connectionLost(self, reason: Any) -> None:
        """Release the descriptor before its number is reused."""
        link = self._link
        if link is not None:
            self._link = None
            link.unbind()
        super().connectionLost(reason)


class AcceptedConnection(NativeConnection, tcp.Server):
    """An accepted TCP connection.

    Twisted makes a socket object, buffers and texts for the log of each connection. Here they are
    created on demand, and are not needed while the router reads and writes the descriptor. This
    saves memory with ten thousand idle clients, and time when as many reconnect at once.
    """

    #: the socket object, if there is one already
    _socket: socket.socket | None = None
    # Replaces the empty list that Twisted creates for each connection: see write().
    _tempDataBuffer: Any = ()
    _tempDataLen = 0
    #: see :func:`read_to_end`; and the error after which the connection only reads
    reads_to_end = _is_paused = False
    _failure: Any = None
    #: for :mod:`pubsub.transport.admission`
    is_overtaken, time_lost = False, 0.0

    def __init__(
        self,
        sock: socket.socket | int,
        protocol: IProtocol,
        client: tuple[Any, ...],
        server: ListeningPort,
        sessionno: int,
        reactor: Any,
    ) -> None:
        """Like Twisted's, but ``sock`` may also be a file descriptor, which must be
        non-blocking."""
        self.reactor = reactor
        self.protocol = protocol
        self.client = client
        self.server: ListeningPort = server
        self.sessionno = sessionno
        if isinstance(sock, int):
            self._descriptor = sock
        else:
            sock.setblocking(False)
            # Without this, small answers would wait for the peer's delayed acknowledgement.
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.socket = sock
        reactor.addReader(self)
        self.connected = 1

    @property
    def socket(self) -> socket.socket:
        """The socket. The attribute does not exist after the connection is lost, as in Twisted."""
        made = self._socket
        if made is None:
            if self._descriptor < 0:
                raise AttributeError("socket")
            family = self.server.addressFamily
            made = self._socket = socket.socket(family, socket.SOCK_STREAM, 0, self._descriptor)
        return made

    @socket.setter
    def socket(self, made: socket.socket) -> None:
        self._socket = made
        self._descriptor = made.fileno()

    @socket.deleter
    def socket(self) -> None:
        self._socket = None
        self._descriptor = -1

    @property
    def accepted(self) -> AcceptedConnection:
        """This connection, also through the wrappers that pass on attributes."""
        return self

    def fileno(self) -> int:
        """The descriptor, -1 when the connection is lost."""
        return self._descriptor

    @property
    def _addressType(self) -> Any:  # type: ignore[override]
        return address.IPv4Address if len(self.client) == 2 else address.IPv6Address

    @property
    def hostname(self) -> Any:  # type: ignore[override]
        """The peer's address, under Twisted's name for it."""
        return self.client[0]

    def getPeer(self) -> Any:
        """The peer's address."""
        return self._addressType("TCP", *self.client)

    def doRead(self) -> Any:
        """Read from the socket; called by the reactor."""
        if self._link is not None:
            return super().doRead()
        made = self._socket
        try:
            if made is None:
                data = os.read(self._descriptor, self.bufferSize)
            else:
                data = made.recv(self.bufferSize)
        except BlockingIOError:
            return None
        except OSError:
            return main.CONNECTION_LOST
        if not data and self.TLS:
            # The reactor would need a dozen calls to get there.
            self.input_ended()
            return None
        if not data:
            return main.CONNECTION_DONE
        self._notifying = not self.disconnecting
        try:
            self.protocol.dataReceived(data)
        finally:
            self._notifying = False
        if self.disconnecting and self.connected and not self._aborting:
            self._close_if_written()
        return None

    def _close_if_written(self) -> None:
        """Close the connection, now if no output is waiting."""
        if self._has_output() or self.producer is not None:
            self.disconnecting = 0
            abstract.FileDescriptor.loseConnection(self)
        else:
            self.connectionLost(connectionDone)

    def writeSomeData(self, data: bytes) -> Any:
        """Write as much as the socket takes, and return the number of bytes, or an error."""
        if self._socket is not None:
            return super().writeSomeData(data)
        try:
            return os.write(self._descriptor, data)
        except OSError as caught:
            full = caught.errno in (errno.EAGAIN, errno.ENOBUFS)
            return 0 if full else main.CONNECTION_LOST

    def flush_router(self) -> None:
        """Flush the router's output through the port, which has the function."""
        self.server.flush()

    def write(self, data: bytes) -> None:
        """Send protocol bytes, in the correct order with the router's output."""
        if self._link is None and not self._tempDataBuffer:
            self._tempDataBuffer = []
        super().write(data)

    def startTLS(self, *args: Any, **kwargs: Any) -> None:
        """Begin TLS, after the router has released the descriptor."""
        # TLS bypasses our write().
        self._tempDataBuffer = list(self._tempDataBuffer)
        super().startTLS(*args, **kwargs)

    def _write_later(self, data: bytes) -> None:
        """Let the reactor send bytes, with a list for them."""
        if not self._tempDataBuffer:
            self._tempDataBuffer = []
        super()._write_later(data)

    def pauseProducing(self) -> None:
        """Stop reading."""
        self._is_paused = True
        self.reactor.removeReader(self)

    def resumeProducing(self) -> None:
        """Read again."""
        self._is_paused = False
        if self.connected and not self.disconnecting:
            self.reactor.addReader(self)

    def startWriting(self) -> None:
        """Wait until the socket takes output, unless it never will."""
        if self._failure is None:
            self.reactor.addWriter(self)

    def close_tcp(self) -> None:
        """Close the connection; after an error, without waiting for its output."""
        if self._failure is None:
            super().close_tcp()
        else:
            self.abortConnection()  # type: ignore[no-untyped-call]

    def readConnectionLost(self, reason: Any) -> None:
        """Handle the end of input, which is also the time for an earlier error."""
        if self._failure is None:
            super().readConnectionLost(reason)
        else:
            self.connectionLost(reason)

    def input_ended(self) -> None:
        """Handle the end of input: close the connection in this turn if no output is pending."""
        protocol, link = self.protocol, self._link
        if self._failure is not None:
            self.connectionLost(self._failure)
            return
        if not self.TLS and (
            link is None or link.pending_bytes or not IHalfCloseableProtocol.providedBy(protocol)
        ):
            super().input_ended()
            return
        self._notifying = True
        try:
            if self.TLS:
                self.readConnectionLost(connectionDone)
            else:
                protocol.readConnectionLost()  # type: ignore[attr-defined]
        finally:
            self._notifying = False
        if not self.connected:
            return
        if not self.disconnecting:
            self.stopReading()  # type: ignore[no-untyped-call]
        else:
            self._close_if_written()

    def connectionLost(self, reason: Any) -> None:
        """Like Twisted's method, but works without a socket object."""
        descriptor = self._descriptor
        if descriptor < 0:
            return
        if self._failure is not None:
            reason = self._failure
        elif (
            self.reads_to_end
            and type(reason.value) is error.ConnectionLost
            and not (self.disconnecting or self._aborting)
        ):
            # The reactor has removed the descriptor. The kernel keeps its input, and then the end.
            self._failure = reason
            if not self._is_paused:
                self.reactor.addReader(self)
            return
        link, self._link = self._link, None
        if link is not None:
            # before the system reuses the number of the descriptor
            link.unbind()
        forget = getattr(self.reactor, "forget", None)
        if forget is None:
            abstract.FileDescriptor.connectionLost(self, reason)
        else:
            # The same as Twisted's method, but in fewer calls, since thousands of connections end
            # when a network fails.
            self.connected, self.disconnected = 0, 1
            producer, self.producer = self.producer, None
            if producer is not None:
                producer.stopProducing()
            forget(descriptor)
        orderly = not isinstance(reason.value, error.ConnectionAborted)
        if self._socket is None and orderly and hang_up is not None:
            hang_up(descriptor)
        else:
            self._closeSocket(orderly)  # type: ignore[no-untyped-call]
            self._socket = None
        self._descriptor = -1
        protocol = self.protocol
        del self.protocol
        protocol.connectionLost(reason)

    def __repr__(self) -> str:
        """The address of the other end."""
        return f"<AcceptedConnection #{self.sessionno} from {self.client[0]}:{self.client[1]}>"

    def logPrefix(self) -> str:
        """The name of this connection in Twisted's log."""
        return f"client,{self.sessionno},{self.hostname}"


class ListeningPort(RestingPort):
    """A listening TCP socket whose connections are :class:`AcceptedConnection`."""

    # Twisted's stub allows any port here; our class requires this one
    transport = AcceptedConnection

    #: the descriptor of the listening socket
    _descriptor = -1

    def flush(self) -> None:
        """Flush the router's output; called after each read of a connection that the router reads
        itself."""

    def createInternetSocket(self) -> socket.socket:
        """Like Twisted's method, but "::" also accepts IPv4, as in nats-server."""
        made: socket.socket = super().createInternetSocket()  # type: ignore[no-untyped-call]
        if self.addressFamily == socket.AF_INET6:
            made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        self._prepare(made)
        return made

    def adopt(self, listening: socket.socket) -> None:
        """Use a socket that listens already, instead of a new one. Call this before
        ``startListening``.

        The port closes the socket at its end. Another process that has it, too, can still accept
        connections.
        """
        listening.setblocking(False)
        self._prepare(listening)
        self._preexistingSocket = listening

    def _prepare(self, listening: socket.socket) -> None:
        if accept is not None:
            # On Linux, accepted connections inherit this option.
            listening.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._descriptor = listening.fileno()

    def _count_waiting(self) -> int:
        """Return how many connections wait in the kernel."""
        if accept is None:
            return super()._count_waiting()
        waiting: int = count_waiting(self._descriptor)
        return waiting

    def _accept(self) -> tuple[socket.socket | int, Any] | None:
        """Accept a waiting connection; as a file descriptor if the extension is compiled."""
        if accept is None:
            return super()._accept()
        waiting: tuple[int, Any] | None = accept(self._descriptor)
        return waiting


def listen_tcp(
    reactor: Any,
    port: int,
    factory: IProtocolFactory,
    interface: str = "",
    backlog: int = BACKLOG,
    flush: Callable[[], None] | None = None,
) -> IListeningPort:
    """Listen on ``interface``:``port`` (0 for any free port).

    :param flush: the router's function, called after each read of a connection that the router
        reads. (Our own reactor calls it once per turn instead.)
    :raises twisted.internet.error.CannotListenError: the address is in use, or not one of this
        machine.
    """
    listening = ListeningPort(port, factory, backlog, interface, reactor)
    if flush is not None:
        listening.flush = flush  # type: ignore[method-assign]
    listening.startListening()
    return listening
