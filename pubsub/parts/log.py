"""The server's log as a server part, which applies reloads to it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.logs.server_log import LogSettings, ServerLog
from pubsub.parts.part import ServerPart

if TYPE_CHECKING:
    from pubsub.config.options import Options
    from pubsub.health.conditions import HealthProblem
    from pubsub.logs.server_log import OpenedLog
    from pubsub.part_interfaces import Reload

__all__ = ["ReloadedLog"]


class ReloadedLog(ServerPart):
    """The log, whose file and levels a reload can change.

    :param log: the log; ``None`` if the application has one of its own.
    """

    name = "log"

    def __init__(self, log: ServerLog | None) -> None:
        self._log = log

    def warnings(self) -> list[HealthProblem]:
        """Return what the log has lost."""
        return [] if self._log is None else self._log.problems()

    def prepare(self, options: Options) -> OpenedLog | None:
        """Open the new file, if its path has changed.

        :raises pubsub.errors.InvalidOption: it cannot be opened.
        """
        settings = LogSettings.from_options(options)
        if self._log is None or settings == self._log.settings:
            return None
        try:
            return self._log.open(settings)
        except OSError as error:
            raise settings.unusable(error) from error

    def apply(self, reload: Reload, prepared: OpenedLog | None) -> None:
        """Write to the new file from now on."""
        if self._log is not None and prepared is not None:
            self._log.use(prepared)

    def discard(self, prepared: OpenedLog | None) -> None:
        """Close the new file again."""
        if self._log is not None and prepared is not None:
            self._log.discard(prepared)

    def reopen(self) -> None:
        """Open a new log file after the old one was moved."""
        if self._log is not None:
            self._log.reopen()
