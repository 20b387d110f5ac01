"""The TCP ports of a server with workers.

The supervisor binds them before the first worker starts, and keeps them until the end. So a port
that the kernel has chosen stays the same, and no other program takes it while a worker starts
again. A socket that never listens receives no connections.
"""

from __future__ import annotations

import socket
from typing import TYPE_CHECKING

from pubsub.errors import ListenError
from pubsub.transport.bound import bind
from pubsub.values.addresses import host_port

if TYPE_CHECKING:
    from pubsub.config.options import Options

__all__ = ["WorkerPorts"]

#: the options whose port all workers share
_SHARED = ("port", "websocket", "mqtt", "http_gateway")


class WorkerPorts:
    """The ports for clients, which all workers share, and for monitoring, which the first one has.

    If leaf nodes can use the port for WebSocket, only the first worker has it.

    :raises ListenError: an address is in use, or not one of this machine.
    """

    def __init__(self, options: Options) -> None:
        host, http_host = options.host, options.http_host or options.host
        websocket = options.websocket
        ports = {
            "port": (host, options.port or -1),
            "http_port": (http_host, options.http_port),
            "https_port": (http_host, options.https_port),
            "websocket": (websocket.host, 0 if options.leafnodes.port else websocket.port),
            "mqtt": (options.mqtt.host, options.mqtt.port),
            "http_gateway": (options.http_gateway.host, options.http_gateway.port),
        }
        #: the sockets that systemd has opened: all workers accept connections from the same one
        self._opened = {
            option: socket.socket(fileno=descriptor)
            for option, descriptor in options.inherited.items()
        }
        self._held = {
            option: (host, _reserve(option, host, max(port, 0)))
            for option, (host, port) in ports.items()
            if port and option not in self._opened
        }
        for option in set(_SHARED).intersection(self._held):
            # Another server must not share the port by mistake, so this is set after the address
            # was found to be free.
            self._held[option][1].setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)

    def bind(self, index: int) -> dict[str, socket.socket]:
        """Return new sockets for a worker by their options, see ``Options.inherited``."""
        opened = {
            option: held.dup()
            for option, held in self._opened.items()
            if option in _SHARED or not index
        }
        bound = {
            option: bind(host, held.getsockname()[1], shared=option in _SHARED)
            for option, (host, held) in self._held.items()
            if option in _SHARED or not index
        }
        return {**bound, **opened}


def _reserve(option: str, host: str, port: int) -> socket.socket:
    try:
        return bind(host, port)
    except OSError as error:
        reason = error.strerror or str(error)
        raise ListenError(option, host_port(host or "0.0.0.0", port), reason) from error
