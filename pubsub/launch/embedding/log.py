"""The log of an embedded server."""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Mapping
from typing import Any

from twisted.logger import formatEvent

from pubsub.logs.formats import BareFormat, traceback_of
from pubsub.logs.levels import Level, level_of
from pubsub.logs.server_log import LogSettings, ServerLog

__all__ = ["EmbeddedLog"]

_LEVELS = {
    Level.INF: logging.INFO,
    Level.WRN: logging.WARNING,
    Level.ERR: logging.ERROR,
    Level.FTL: logging.CRITICAL,
}
_UNSET = LogSettings()
#: Twisted keeps this many events until a program begins to log with it, which most never do.
_BUFFERED = 200
_PLAIN = (str, bytes, int, float)


class EmbeddedLog(ServerLog):
    """Writes to the standard library's logger ``pubsub``, unless an option of the log is set."""

    def __init__(self) -> None:
        super().__init__(_UNSET)
        self.use_thread()
        self._latest: deque[Any] = deque(maxlen=_BUFFERED)

    def close(self) -> None:
        """Close the log, and reduce its last events to their text.

        Through their objects, Twisted's buffer would keep the server and its messages in memory.
        """
        super().close()
        while self._latest:
            event = self._latest.popleft()
            event.update(log_format="{log_text}", log_text=formatEvent(event))
            for key in event.keys() - {"log_level", "log_failure"}:
                if not isinstance(event[key], _PLAIN):
                    del event[key]

    def __call__(self, event: Mapping[str, Any]) -> None:
        """Write one event, if its level is enabled."""
        self._latest.append(event)
        if self.settings != _UNSET:
            super().__call__(event)
            return
        logger, level = logging.getLogger("pubsub"), level_of(event)
        if level in _LEVELS and logger.isEnabledFor(_LEVELS[level]):
            # as text, since exc_info would show the secrets that these functions redact
            lines = [BareFormat().line(level, event, 0), *traceback_of(event)]
            logger.log(_LEVELS[level], "%s", "\n".join(lines))
