"""The log of an embedded server."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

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


class EmbeddedLog(ServerLog):
    """Writes to the standard library's logger ``pubsub``, unless an option of the log is set."""

    def __call__(self, event: Mapping[str, Any]) -> None:
        """Write one event, if its level is enabled."""
        if self.settings != _UNSET:
            super().__call__(event)
            return
        logger, level = logging.getLogger("pubsub"), level_of(event)
        if level in _LEVELS and logger.isEnabledFor(_LEVELS[level]):
            # as text, since exc_info would show the secrets that these functions redact
            lines = [BareFormat().line(level, event, 0), *traceback_of(event)]
            logger.log(_LEVELS[level], "%s", "\n".join(lines))
