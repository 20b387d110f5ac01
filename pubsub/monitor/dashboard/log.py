"""The latest lines of the log."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from twisted.logger import ILogObserver, LogPublisher, globalLogPublisher
from zope.interface import implementer

from pubsub.logs.formats import message_of
from pubsub.logs.levels import Level, level_of
from pubsub.runtime.threads import current_owner

if TYPE_CHECKING:
    from pubsub.steps import Steps

__all__ = ["KEPT_LINES", "LogTail", "NewLines"]

#: Maximum number of lines.
KEPT_LINES = 500
#: Maximum length of a line.
_LENGTH = 1000


@implementer(ILogObserver)
class LogTail:
    """Keeps log lines while there are viewers.

    Debug and trace lines are left out, even if the log has them: traces contain messages.

    :param publisher: has the events.
    """

    def __init__(self, publisher: LogPublisher = globalLogPublisher) -> None:
        self._publisher = publisher
        self._owner = current_owner()
        self._started = False
        #: the number of lines so far
        self.number = 0
        self.lines: deque[dict[str, Any]] = deque(maxlen=KEPT_LINES)

    def start(self) -> None:
        """Keep the lines from now on."""
        if not self._started:
            self._started = True
            self._publisher.addObserver(self)

    def stop(self) -> None:
        """Forget the lines."""
        if self._started:
            self._started = False
            self._publisher.removeObserver(self)
            self.lines.clear()

    def __call__(self, event: Mapping[str, Any]) -> None:
        """Keep a line."""
        level = level_of(event)
        if level >= Level.INF and current_owner() is self._owner:
            self.number += 1
            self.lines.append(
                {
                    "number": self.number,
                    "time": round(event.get("log_time", 0.0) * 1000),
                    "level": level.name,
                    "text": message_of(event)[:_LENGTH],
                }
            )


class NewLines:
    """The lines that a viewer does not have yet."""

    def __init__(self, tail: LogTail) -> None:
        self._tail = tail
        self._sent = 0

    def update(self) -> Steps[dict[str, Any]]:
        """The new lines."""
        yield
        lines = [line for line in self._tail.lines if line["number"] > self._sent]
        self._sent = self._tail.number
        return {"lines": lines}
