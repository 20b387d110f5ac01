"""The topics below ``$SYS/broker/`` that health checks read, with mosquitto's names.

They describe the client's account on this server. So they are written to its subscribers, and are
never published.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub._release import VERSION
from pubsub.wire.mqtt.packets import RETAIN

if TYPE_CHECKING:
    from pubsub.client.context import ClientContext
    from pubsub.mqtt.clients.session import ClientSession
    from pubsub.wire.mqtt.topics import Filter

__all__ = ["Statistics"]

#: seconds between two updates, as mosquitto's ``sys_interval``
_INTERVAL = 10
_PREFIX = b"$SYS.broker."


class Statistics:
    """The statistics of one account, and the clients that may have subscribed to them.

    :param sessions: those of the account.
    :param started: when the server has started, on the reactor's clock.
    """

    def __init__(
        self, context: ClientContext, sessions: dict[int, ClientSession], started: float
    ) -> None:
        self._context, self._sessions, self._started = context, sessions, started
        self._readers: set[ClientSession] = set()
        self._seconds = 0

    def _values(self) -> dict[bytes, bytes]:
        clients = b"%d" % len(self._sessions)
        return {
            _PREFIX + b"version": b"pubsub version " + VERSION.encode(),
            _PREFIX + b"uptime": b"%d seconds" % (self._context.clock.seconds() - self._started),
            _PREFIX + b"clients.connected": clients,
            # the earlier name
            _PREFIX + b"clients.active": clients,
        }

    def watch(self, session: ClientSession, wanted: Filter) -> list[bytes]:
        """Send updates for a new filter that begins with ``$SYS``; return its subjects."""
        subjects = [each for each in self._values() if not wanted.queue and wanted.matches(each)]
        if subjects:
            self._readers.add(session)
        return subjects

    def send(self, session: ClientSession, subjects: list[bytes] | None = None) -> None:
        """Send the present values: those of ``subjects`` as retained messages, or all."""
        for subject, value in self._values().items():
            is_wanted = not session.is_closed and (subjects is None or subject in subjects)
            if is_wanted and (grant := session.mqtt.granted(subject)) is not None:
                session.mqtt.send(subject, b"", value, RETAIN if subjects else 0, grant.identifiers)
        self._context.registry.flush_soon()

    def remove(self, session: ClientSession) -> None:
        """Forget a client that was closed."""
        self._readers.discard(session)

    def tick(self) -> None:
        """Do the work of each second."""
        self._seconds += 1
        if self._readers and self._seconds % _INTERVAL == 0:
            self._context.deadlines.spread(self.send, [*self._readers])
