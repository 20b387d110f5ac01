"""Lets a connection finish its message before another one of this process takes its session.

Subscribers without a stored session get a message with QoS 2 at once, but the store gets its packet
id only after a stream or the retained messages have committed it. If the connection ended in
between, the repetition would be published to these subscribers again.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pubsub.connection.deadlines import Deadlines
    from pubsub.mqtt.clients.session import ClientSession

__all__ = ["Takeovers"]

#: The most seconds that a new connection waits: its client may give up after a few.
_LONGEST = 2.0


class Takeovers:
    """The connections of one account that wait.

    :param sessions: the connected clients by their ids.
    """

    def __init__(self, deadlines: Deadlines, sessions: Mapping[bytes, ClientSession]) -> None:
        self._deadlines, self._sessions = deadlines, sessions
        #: by client id, how the new connections go on, in their order
        self._waiting: dict[bytes, list[Callable[[], object]]] = {}

    def begin(self, client_id: bytes, then: Callable[[], object]) -> None:
        """Call a function when a client id may be taken, which is usually now."""
        earlier = self._sessions.get(client_id)
        if client_id in self._waiting:
            self._waiting[client_id].append(then)
        elif earlier and earlier.name and earlier.client.paused & earlier.client.CONGESTED:
            earlier.client.pause_input(earlier.client.WAITING)
            self._waiting[client_id] = [then]
            self._deadlines.add(_LONGEST, self._end, earlier)
        else:
            then()

    def finished(self, session: ClientSession) -> None:
        """A connection waits for no commit any more. The router may be the caller."""
        if session.client_id in self._waiting:
            self._deadlines.add(0.0, self._end, session)

    def _end(self, earlier: ClientSession) -> None:
        client_id = earlier.client_id
        if client_id in self._waiting and self._sessions.get(client_id, earlier) is earlier:
            for then in self._waiting.pop(client_id):
                then()
            if not earlier.is_closed:
                # the new connections have ended meanwhile
                earlier.go_on()
