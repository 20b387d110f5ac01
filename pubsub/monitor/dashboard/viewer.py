"""Sends events to one browser, as server-sent events."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from twisted.internet.interfaces import IPushProducer
from zope.interface import implementer

if TYPE_CHECKING:
    from twisted.internet.interfaces import IReactorTime

__all__ = ["PATIENCE", "Viewer"]

#: Seconds after which a browser that reads nothing is disconnected. Its buffers are full by then.
PATIENCE = 15.0


@implementer(IPushProducer)
class Viewer:
    """One open dashboard.

    A browser that reads slowly misses events, so that they do not pile up.

    :param request: the HTTP request whose response has the events.
    """

    def __init__(self, request: Any, clock: IReactorTime) -> None:
        self._request = request
        self._clock = clock
        #: since when the browser accepts no more data; ``None`` while it does
        self._blocked_since: float | None = None
        request.registerProducer(self, True)

    def send(self, event: str, data: Any) -> bool:
        """Send an event, unless the browser is still busy with earlier ones; return whether it was
        sent."""
        if self._blocked_since is not None:
            if self._clock.seconds() - self._blocked_since > PATIENCE:
                self.abort()
            return False
        text = json.dumps(data, separators=(",", ":"), default=list)
        self._request.write(f"event: {event}\ndata: {text}\n\n".encode("ascii"))
        return True

    def abort(self) -> None:
        """Disconnect the browser. What was not sent yet is discarded."""
        channel = self._request.channel
        if channel is not None:
            channel.transport.abortConnection()

    def pauseProducing(self) -> None:
        """The buffers of the connection are full."""
        self._blocked_since = self._clock.seconds()

    def resumeProducing(self) -> None:
        """The browser has read what was sent."""
        self._blocked_since = None

    def stopProducing(self) -> None:
        """The connection is closed; the request reports it."""
