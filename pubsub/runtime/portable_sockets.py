"""The differences of sockets on Windows.

Its reactor uses ``select``, for which Python has room for 512 sockets. With one more, each call
fails, and the reactor serves nobody.
"""

from __future__ import annotations

import errno
import socket
import sys
from contextlib import suppress
from typing import Any
from weakref import WeakKeyDictionary, WeakSet

__all__ = [
    "MOST_CLIENTS",
    "MOST_SOCKETS",
    "SelectRoom",
    "allow_restart",
    "close_input",
    "error_text",
]

#: The sockets that one reactor can serve; 0 for no limit.
MOST_SOCKETS = 512 if sys.platform == "win32" else 0
#: The highest ``max_connections``; 0 for no limit. It leaves room to tell further clients why they
#: are refused.
MOST_CLIENTS = 400 if MOST_SOCKETS else 0
#: Accepted connections leave so many for monitoring, and for those that the process opens.
_SPARED = 64

#: Seconds between two looks at a connection that is paused.
_GLANCE = 0.01

#: by reactor; several servers may share one
_accepted: WeakKeyDictionary[Any, WeakSet[Any]] = WeakKeyDictionary()


def allow_restart(listening: socket.socket) -> None:
    """Let a socket have an address at which connections of an earlier server are still closing."""
    # Windows allows that anyway. There, the option would take the port of a running server.
    if sys.platform != "win32":
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)


def close_input(connection: Any) -> None:
    """End the input of a :class:`~pubsub.transport.tcp.NativeConnection` when it reads next."""
    if sys.platform != "win32":
        # after an error, the next read fails
        with suppress(OSError):
            connection.socket.shutdown(socket.SHUT_RD)
        return

    # On Windows, that call wakes no reader, and lets further input reset the connection.
    def look() -> None:
        if connection in connection.reactor.getReaders():
            connection.input_ended()
        elif connection.connected and not connection.disconnecting:
            connection.reactor.callLater(_GLANCE, look)

    connection.reactor.callLater(0, look)


def error_text(error: BaseException) -> str:
    """The reason of an error, without the text that Python adds."""
    # Windows has "Only one usage of each socket address is normally permitted", and Wine a number.
    if sys.platform == "win32" and getattr(error, "errno", 0) == errno.EADDRINUSE:
        return "Address already in use"
    return str(getattr(error, "strerror", "") or error)


class SelectRoom:
    """The room for further sockets in a reactor that has :data:`MOST_SOCKETS`.

    :param share_spared: the part of the spared sockets that must stay free.
    """

    def __init__(self, reactor: Any, share_spared: float = 1.0) -> None:
        self._reactor = reactor
        self._most = MOST_SOCKETS - int(_SPARED * share_spared)
        self._accepted = _accepted.setdefault(reactor, WeakSet())

    @property
    def is_full(self) -> bool:
        """Whether there is none."""
        # A connection that waits, or is paused, is not in the reactor at present.
        known = (*self._accepted, *self._reactor.getReaders(), *self._reactor.getWriters())
        return len(known) >= self._most and len({s.fileno() for s in known} - {-1}) >= self._most

    def take(self, accepted: Any) -> bool:
        """Count a socket until it is closed; return false if there is no room for it."""
        if self.is_full:
            return False
        self._accepted.add(accepted)
        return True
