"""The times at which offline sessions publish their wills or expire.

Most devices return long before. So the sessions whose times are far away and similar share one
deadline, shortly before the first of them, at which they are planned again.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pubsub.connection.deadlines import Deadlines
    from pubsub.mqtt.store.state import StoredSession

__all__ = ["Expiries"]

#: Times are similar if they differ by at most this part of their distance, and by whole seconds.
_PARTS = 16
#: The sessions that are planned again in one call, of a fraction of a millisecond.
_AT_ONCE = 64


class Expiries:
    """Calls ``passed`` with each session at its time."""

    def __init__(self, deadlines: Deadlines, passed: Callable[[StoredSession], object]) -> None:
        self._deadlines = deadlines
        self._passed = passed
        #: by the time of their shared deadline
        self._far: dict[float, dict[StoredSession, None]] = {}

    def plan(self, session: StoredSession, delay: float) -> None:
        """Set the time of a session that has none."""
        now = self._deadlines.clock.seconds()
        session.due = now + delay
        self._place(session, now)

    def cancel(self, session: StoredSession) -> None:
        """Remove the time of a session, if it has one."""
        if isinstance(session.deadline, dict):
            del session.deadline[session]
        else:
            self._deadlines.cancel(session.deadline)
        session.deadline = None

    def _place(self, session: StoredSession, now: float) -> None:
        due = session.due
        if due - now < _PARTS:
            session.deadline = self._deadlines.add(max(due - now, 0.0), self._passed, session)
            return
        start = due - due % (1 << int((due - now) / _PARTS).bit_length() - 1)
        if start not in self._far:
            self._far[start] = {}
            self._deadlines.add(start - now, self._approach, start)
        session.deadline = self._far[start]
        session.deadline[session] = None

    def _approach(self, start: float) -> None:
        sessions, now = self._far[start], self._deadlines.clock.seconds()
        for _ in range(min(len(sessions), _AT_ONCE)):
            self._place(sessions.popitem()[0], now)
        if sessions:
            self._deadlines.add(0.0, self._approach, start)
        else:
            del self._far[start]
