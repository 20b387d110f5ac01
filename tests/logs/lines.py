"""A server's log, and the lines that it has written."""

from __future__ import annotations

import io
import re

from twisted.logger import Logger

from pubsub.logs.server_log import LogSettings, ServerLog


def logging_to(stderr: io.StringIO, **settings: object) -> tuple[ServerLog, Logger]:
    log = ServerLog(LogSettings(**settings), stderr=stderr)  # type: ignore[arg-type]
    return log, Logger("pubsub.test", observer=log)


def shown(text: str) -> list[str]:
    """The lines, each without pid and time."""
    return [re.sub(r"^\[\d+\] (?:\S+ \S+ )?(?=\[)", "", line) for line in text.splitlines()]
