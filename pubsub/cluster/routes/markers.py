"""Markers, which divide the messages of each server into the same two parts for all receivers.

A server that sees a token for the first time writes it to all its routes at once, as in the
snapshot algorithm of Chandy and Lamport. So two receivers agree on which messages it sent before.

A marker is an ``RS-`` for an invalid subject. No client can cause such a line, and a server that
does not know markers ignores it.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from pubsub.cluster.routes.protocol import RouteProtocol

__all__ = ["MARKER", "RouteMarkers"]

#: The token follows.
MARKER: Final = b"$NRG..MARK."
#: Tokens to remember: more than a cluster has streams. Each is in flight for one round trip.
_REMEMBERED: Final = 1 << 15
#: The bytes of a token that count, which bounds their memory.
_LONGEST: Final = 32


class RouteMarkers:
    """Sends and receives the markers of one server.

    :param prepare: called before this server writes a marker.
    :ivar watchers: by token; called with the route of each marker, and ``None`` for this server's.
    """

    def __init__(
        self, routes: Callable[[], Iterable[RouteProtocol]], prepare: Callable[[], object]
    ) -> None:
        self.watchers: dict[bytes, Callable[[object], object]] = {}
        self._routes, self._prepare = routes, prepare
        self._sent: OrderedDict[bytes, None] = OrderedDict()

    def send(self, token: bytes) -> None:
        """Write this server's marker, unless that is done."""
        if token in self._sent:
            return
        self._sent[token] = None
        if len(self._sent) > _REMEMBERED:
            self._sent.popitem(last=False)
        self._prepare()
        for route in self._routes():
            route.send(b"RS- %b%b%b\r\n" % (b"" if route.account else b"$G ", MARKER, token))
        if token in self.watchers:
            self.watchers[token](None)

    def received(self, route: RouteProtocol, subject: bytes) -> None:
        """Handle the marker of another server."""
        token = subject.removeprefix(MARKER)[:_LONGEST]
        self.send(token)
        if token in self.watchers:
            self.watchers[token](route)
