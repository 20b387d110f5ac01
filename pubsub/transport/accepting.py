"""Accepts connections, and pauses when the process is out of file descriptors.

An attacker can open more connections than the process may have descriptors. In this case, Twisted
accepts and closes each connection at once, with a log line for each. Here, the port pauses for
increasing times, with one log line for each pause. New connections wait in the kernel, and are
accepted when others have ended. nats-server does the same.

An eighth of the descriptors, at most :data:`MOST_SPARED`, is not used for accepted connections. The
server needs them for the files of streams, of the log and of a reload, and for links that it opens.
The store caches more files than that, and closes them before connections reach this limit.
"""

from __future__ import annotations

import errno
import os
import socket
from functools import cached_property
from math import inf
from typing import Any

from twisted.internet import tcp
from twisted.logger import Logger

from pubsub.runtime.descriptors import is_scarce, shrink_caches
from pubsub.runtime.portable_sockets import MOST_SOCKETS, SelectRoom
from pubsub.runtime.windows import missing_on_windows
from pubsub.transport.admission import Accepted, Admission, close

try:
    import resource
except ImportError:  # pragma: no cover  (not on Windows)
    resource = None  # type: ignore[assignment]

__all__ = ["FIRST_REST", "LONGEST_REST", "MOST_SPARED", "RestingPort"]

#: The store keeps up to 256 files open however many connections there are.
MOST_SPARED = 512

#: Seconds of the first pause and of the longest one, as in nats-server; each is twice as long as
#: the previous one. The first is short, because usually a descriptor is free again very soon.
FIRST_REST = 0.01
LONGEST_REST = 1.0
#: Maximum number of connections accepted in one turn. It is far above those that begin in a turn,
#: so that too many wait in :class:`Admission`, which chooses among them, and not in the kernel.
_MOST = 512
#: The same if several workers accept connections from one socket: so each gets some of many.
_MOST_SHARED = 1
#: errors that concern only one connection: the peer closed it while it waited, or a firewall
#: forbids it
_OF_ONE = frozenset({errno.ECONNABORTED, errno.ECONNRESET, errno.EPERM, errno.EPROTO, errno.EINTR})


class RestingPort(tcp.Port):
    """A listening TCP socket that pauses when connections cannot be accepted."""

    #: Twisted's old log puts a prefix before lines that are logged while a port is served, which
    #: takes ten calls each time. Our reactor skips that if this is False.
    has_log_prefix = False
    #: Twisted's stub is incomplete
    reactor: Any
    factory: Any
    transport: Any = tcp.Server
    _log = Logger()
    #: whether other workers accept connections from the same socket
    shared = False
    _rest = FIRST_REST
    _resting: Any = None
    #: end of the pause, by the reactor's clock
    _rested_until = 0.0
    #: accepted connections may use the descriptors below this number; 0 for no limit
    _usable = 0
    #: the last connection got one of the spared descriptors
    _scarce = False
    #: on Windows: the room in the reactor, and the time of the last log line about a lack of it
    _room: SelectRoom | None = None
    _complained = -inf

    def startListening(self) -> None:
        """Open the port."""
        self._usable = _usable_descriptors()
        self._room = SelectRoom(self.reactor) if MOST_SOCKETS else None
        super().startListening()

    def use_spared_descriptors(self) -> None:
        """Go on accepting when other ports pause, with a quarter of the spared descriptors."""
        self._usable = _usable_descriptors(0.75)
        self._room = SelectRoom(self.reactor, 0.75) if MOST_SOCKETS else None

    @property
    def is_paused(self) -> bool:
        """Whether the next connection would have to wait for a descriptor."""
        if self._room is not None and self._room.is_full:
            return True
        return self._resting is not None or (self._scarce and self._is_scarce())

    @cached_property
    def admission(self) -> Admission:
        """Decides when accepted connections begin."""
        return Admission(self.reactor, self._begin, self.place)

    def doRead(self) -> None:
        """Accept the connections that wait in the kernel, and begin those that have places."""
        self._accept_waiting()
        self.admission.admit()

    def _accept_waiting(self) -> None:
        if self._scarce and self._is_scarce():
            self.rest(OSError(errno.EMFILE, os.strerror(errno.EMFILE)))
            return
        most = _MOST_SHARED if self.shared else _MOST
        add, now = self.admission.add, self.reactor.seconds()
        for _ in range(min(most, self._count_waiting() or 1)):
            try:
                waiting = self._accept()
            except OSError as error:
                if error.errno in _OF_ONE:
                    continue
                self.rest(error)
                return
            if waiting is None:
                return
            if self._room is not None and not self._room.take(waiting[0]):
                self._refuse(waiting[0], now)
                continue
            add(Accepted(*waiting, self.sessionno, now))
            self.sessionno += 1
            number = _number(waiting[0]) if self._usable else -1
            if is_scarce(number, self._usable):
                shrink_caches()
            if number >= self._usable:
                self._scarce = True
                return

    def _refuse(self, accepted: socket.socket | int, now: float) -> None:
        """Close a connection for which the reactor has no room; log that once a second."""
        close(accepted)
        if now - self._complained >= LONGEST_REST:
            self._complained = now
            text = missing_on_windows(f"serving more than {MOST_SOCKETS} sockets")
            self._log.error("Connection refused ({place}): {text}", place=self.place(), text=text)

    def _is_scarce(self) -> bool:
        """Whether the next connection would get one of the spared descriptors.

        The system always assigns the lowest free number.
        """
        try:
            probe = os.dup(self.fileno())  # type: ignore[no-untyped-call]
        except OSError:
            return True
        os.close(probe)
        self._scarce = probe >= self._usable
        return self._scarce

    def _count_waiting(self) -> int:
        """Return how many connections wait in the kernel; a number that is too high does no
        harm."""
        return _MOST

    def _accept(self) -> tuple[socket.socket | int, Any] | None:
        """Accept the next waiting connection, and return it with the address of its peer.

        :returns: a socket, or a descriptor if the transport accepts these.
        :raises OSError: the error from the operating system.
        """
        listening: socket.socket = self.socket
        try:
            return listening.accept()
        except BlockingIOError:
            return None

    def rest(self, error: OSError) -> None:
        """Pause accepting after ``error``."""
        shrink_caches()
        now = self.reactor.seconds()
        if now - self._rested_until > LONGEST_REST:
            self._rest = FIRST_REST
        self._log.error(
            "Temporary Accept Error({place}: {reason}), sleeping {rest:.0f}ms",
            place=self.place(),
            reason=error.strerror or error,
            rest=self._rest * 1000,
        )
        self.stopReading()  # type: ignore[no-untyped-call]
        self._rested_until = now + self._rest
        self._resting = self.reactor.callLater(self._rest, self._go_on)
        self._rest = min(2 * self._rest, LONGEST_REST)

    def place(self) -> str:
        """The address of the port for the log."""
        return f"port {self._realPortNumber}"

    def _go_on(self) -> None:
        self._resting = None
        self.startReading()  # type: ignore[no-untyped-call]

    def connectionLost(self, reason: Any) -> None:
        """Cancel the pause, and close the connections that wait, after the port was closed."""
        self._cancel_rest()
        self.admission.close()
        super().connectionLost(reason)  # type: ignore[no-untyped-call]

    def _cancel_rest(self) -> None:
        resting, self._resting = self._resting, None
        if resting is not None:
            resting.cancel()

    def _begin(self, waiting: Accepted, is_overtaken: bool) -> None:
        """Create the protocol and the transport of a new connection, as Twisted does."""
        accepted, peer, number, _ = waiting
        transport: Any = None
        try:
            if isinstance(peer, tuple) and len(peer) == 4:
                # IPv6 addresses include the name of the scope, if any
                name = socket.getnameinfo(peer, socket.NI_NUMERICHOST | socket.NI_NUMERICSERV)
                peer = (name[0], *peer[1:])
            address = self._buildAddr(peer)  # type: ignore[no-untyped-call]
            protocol = self.factory.buildProtocol(address)
            if protocol is None:
                close(accepted)
                return
            transport = self.transport(accepted, protocol, peer, self, number, self.reactor)
            if is_overtaken:
                transport.is_overtaken = True
            protocol.makeConnection(transport)
        except Exception:  # noqa: BLE001  a failure of one connection must not end the port
            self._log.failure("Error accepting a connection")
            if transport is None:
                close(accepted)
            else:
                transport.abortConnection()


def _usable_descriptors(share_spared: float = 1.0) -> int:
    """The number of descriptors that accepted connections may use, 0 for no limit."""
    if resource is None:
        return 0
    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    spared = int(min(limit // 8, MOST_SPARED) * share_spared)
    return 0 if limit == resource.RLIM_INFINITY else limit - spared


def _number(accepted: socket.socket | int) -> int:
    return accepted if isinstance(accepted, int) else accepted.fileno()
