"""Limits the time that TLS handshakes take in one turn of the reactor.

The server needs up to 3 ms for one handshake, depending on key and curve. When hundreds of clients
connect at once, their handshakes are done in several turns, and other clients are served in
between. A handshake that has begun goes before new ones, and none begins for a peer that has gone.

Their time grows with that of the other work in a turn. Otherwise the requests of the first clients
would leave so little of it that the last clients time out.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, ClassVar, cast

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from pubsub.transport.admission import free_place, take_place
from pubsub.transport.tcp import peer_state
from pubsub.values.links import TURN

__all__ = ["HandshakePace"]

#: The least and the most seconds in one turn; between them, a multiple of the other work's time.
_LEAST, _MOST, _MULTIPLE = TURN / 2, 6 * TURN, 4
#: a transport, the function for its data, and these
_Message = tuple[Any, Callable[[bytes], None], bytes]


class HandshakePace:
    """Passes the messages of clients to TLS layers, in this turn or in later ones.

    :param clock: by default the global reactor.
    """

    _log = Logger()
    #: When the other work began. All ports share it: if one counted the handshakes of another as
    #: such work, each would take the most time.
    _yielded_at: ClassVar[float] = 0.0

    def __init__(self, clock: IReactorTime | None = None) -> None:
        if clock is None:
            from twisted.internet import reactor

            clock = cast("IReactorTime", reactor)
        self._clock = clock
        #: the time that handshakes may still take until a later turn renews it
        self._left = _LEAST
        #: what the next turns have to do, for new handshakes and for others
        self._new: deque[_Message] = deque()
        self._begun: deque[_Message] = deque()

    def receive(
        self, transport: Any, receive: Callable[[bytes], None], data: bytes, has_begun: bool = False
    ) -> None:
        """Call ``receive(data)`` when there is time. Until then, ``transport`` reads nothing."""
        if self._left <= 0:
            transport.pauseProducing()
            take_place(transport, is_handshake=True)
            (self._begun if has_begun else self._new).append((transport, receive, data))
            return
        began = self._clock.seconds()
        try:
            receive(data)
        finally:
            self._left -= self._clock.seconds() - began
            # A turn without many handshakes needs no delayed call.
            if self._left <= 0:
                self._yield()

    def _yield(self) -> None:
        self._left = 0.0
        HandshakePace._yielded_at = self._clock.seconds()
        self._clock.callLater(0, self._next_turn)

    def _next_turn(self) -> None:
        now = self._clock.seconds()
        end = now + min(max(_MULTIPLE * (now - self._yielded_at), _LEAST), _MOST)
        while (queue := self._begun or self._new) and self._clock.seconds() < end:
            transport, receive, data = queue.popleft()
            free_place(transport)
            if not transport.connected:
                continue
            if queue is self._new and peer_state(transport)[1]:
                transport.abortConnection()
                continue
            transport.resumeProducing()
            try:
                receive(data)
            except Exception:  # noqa: BLE001  the reactor does the same after an error in a protocol
                self._log.failure("A TLS handshake failed")
                transport.abortConnection()
        HandshakePace._yielded_at = now = self._clock.seconds()
        self._left = min(end - now, _LEAST)
        if self._begun or self._new or self._left <= 0:
            self._yield()
