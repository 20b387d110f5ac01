"""The reactor for macOS and the BSDs. Importing this module fails on systems without kqueue."""

from __future__ import annotations

import time
from typing import Any

from twisted.internet import kqreactor
from twisted.internet.main import installReactor

__all__ = ["PubSubKQueueReactor", "install"]


class PubSubKQueueReactor(kqreactor.KQueueReactor):
    """Twisted's kqueue reactor, which here reads the rest of a connection that was reset.

    A client that publishes and closes with unread input, such as a PING, resets its connection.
    Twisted would discard its last messages.
    """

    # Delays must not depend on the wall clock, which can be set back.
    seconds = staticmethod(time.monotonic)

    def _doWriteOrRead(self, selectable: Any, fd: int, event: Any) -> None:
        # ``fflags`` is the error of the socket, which a read returns after the last byte. The event
        # for writing has it, too, and may come first.
        if event.flags & kqreactor.KQ_EV_EOF and event.fflags and fd in self._reads:
            event = type(event)(fd, kqreactor.KQ_FILTER_READ)
        super()._doWriteOrRead(selectable, fd, event)  # type: ignore[no-untyped-call]


def install() -> None:
    """Install the reactor, before the first import of ``twisted.internet.reactor``."""
    installReactor(PubSubKQueueReactor())  # type: ignore[no-untyped-call]
