"""The server's log: a ``twisted.logger`` observer with the output of nats-server.

Everything in this package logs with ``twisted.logger``. This observer selects events
(:mod:`pubsub.logs.levels`), formats them (:mod:`pubsub.logs.formats`) and writes them
(:mod:`pubsub.logs.files`, :mod:`pubsub.logs.syslog`). The destination is the first that is
configured, as in nats-server: ``log_file``, ``remote_syslog``, ``syslog``, standard error.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Mapping
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple, TextIO

from twisted.logger import (
    ILogObserver,
    LogBeginner,
    Logger,
    LogLevel,
    globalLogBeginner,
)
from zope.interface import implementer

from pubsub.errors import InvalidOption
from pubsub.health.conditions import LOG_BEHIND, HealthProblem
from pubsub.logs.files import FileDestination, StreamDestination
from pubsub.logs.formats import BareFormat, JsonFormat, TextFormat
from pubsub.logs.interfaces import Destination, Format
from pubsub.logs.levels import Level, level_of
from pubsub.logs.syslog import LOCAL, SyslogDestination, parse_remote_syslog
from pubsub.logs.writer import LogWriter

__all__ = ["LogSettings", "OpenedLog", "ServerLog"]

#: Seconds for which a reload, and so each client, waits for the address of a syslog daemon.
_RELOAD_DNS_TIMEOUT = 0.1


@dataclass(frozen=True)
class LogSettings:
    """The logging options, under nats-server's names."""

    debug: bool = False
    trace: bool = False
    logtime: bool = True
    logtime_utc: bool = False
    log_file: str = ""
    #: ``text`` or ``json``
    log_format: str = "text"
    #: bytes, 0 for no rotation
    log_size_limit: int = 0
    #: files to keep, the current one included; 0 for all
    logfile_max_num: int = 0
    syslog: bool = False
    remote_syslog: str = ""

    @classmethod
    def from_options(cls, options: Any) -> LogSettings:
        """Return the logging options of :class:`pubsub.config.options.Options`."""
        names = cls.__dataclass_fields__
        return cls(**{name: getattr(options, name) for name in names})

    def unusable(self, error: OSError) -> InvalidOption:
        """Return the error message for a log that cannot be opened."""
        where = self.log_file or self.remote_syslog or "syslog"
        refusal = InvalidOption(f"error opening the log {where}: {error.strerror or error}")
        refusal.path = ("log_file" if self.log_file else "remote_syslog",)
        return refusal


class OpenedLog(NamedTuple):
    """The open files and formats of log settings."""

    settings: LogSettings
    destination: Destination
    style: Format


@implementer(ILogObserver)
class ServerLog:
    """The observer. It starts with :meth:`begin`, or when it is added to another log.

    :param settings: the levels, formats and destinations.
    :param stderr: used when nothing else is configured, and for errors of the log itself.
    :param program: the tag in syslog lines.
    :raises OSError: the file or syslog cannot be opened.
    :raises pubsub.errors.InvalidOption: ``remote_syslog`` is invalid.
    """

    _log = Logger()
    _destination: Destination

    def __init__(
        self, settings: LogSettings, *, stderr: TextIO | None = None, program: str = ""
    ) -> None:
        self._stderr = StreamDestination(sys.stderr if stderr is None else stderr)
        self._colours = _is_terminal(sys.stderr if stderr is None else stderr)
        self._program = program or os.path.basename(sys.argv[0]) or "pubsub-server"
        self._closed = False
        self._writer: LogWriter | None = None
        self._use(settings, *self._open(settings))

    @property
    def settings(self) -> LogSettings:
        """The current settings; change them with :meth:`reconfigure`."""
        return self._settings

    def __call__(self, event: Mapping[str, Any]) -> None:
        """Write one event, if its level is enabled."""
        # The cheapest check comes first, since there are many debug events, which are usually
        # disabled.
        if self._quiet and event.get("log_level") is LogLevel.debug:
            return
        level = level_of(event)
        if level in self._hidden:
            return
        pid = os.getpid()  # Not cached, since daemonizing changes it.
        self._write(level, self._format.line(level, event, pid))
        if "log_failure" in event and Level.DBG not in self._hidden:
            for line in self._format.traceback(Level.DBG, event, pid):
                self._write(Level.DBG, line)

    def _write(self, level: Level, line: str) -> None:
        if self._writer is None:
            self._destination.write(level, line)
        else:
            write = partial(self._destination.write, level, line)
            self._writer.call(write, len(line), is_trace=level is Level.TRC)

    def use_thread(self) -> None:
        """Write in a thread from now on. The process must not fork afterwards."""
        self._writer = self._writer or LogWriter(self._report_dropped)

    def problems(self) -> list[HealthProblem]:
        """The loss that the log cannot report itself at present."""
        count = self._writer.dropped if self._writer else 0
        return [LOG_BEHIND.problem(f"{count} lines of the log were dropped")] if count else []

    def _report_dropped(self, count: int) -> None:
        text = f"Dropped {count} lines before this one, as writing the log took too long"
        line = self._format.render(Level.ERR, text, time.time(), os.getpid())
        self._destination.write(Level.ERR, line)

    def begin(self, beginner: LogBeginner = globalLogBeginner) -> None:
        """Write everything that this process logs, from its start on.

        For this package's programs. ``twistd`` and other applications add the observer to their own
        log.
        """
        beginner.beginLoggingTo([self], redirectStandardIO=False)

    def reconfigure(self, settings: LogSettings) -> None:
        """Use other settings (after a reload). If that fails, the old ones stay in use.

        :raises OSError: the new file or syslog cannot be opened.
        :raises pubsub.errors.InvalidOption: ``remote_syslog`` is invalid.
        """
        self.use(OpenedLog(settings, *self._open(settings)))

    def open(self, settings: LogSettings) -> OpenedLog:
        """Open the files or sockets for these settings; pass the result to :meth:`use` or
        :meth:`discard`.

        :raises OSError: the file or syslog cannot be opened.
        :raises pubsub.errors.InvalidOption: ``remote_syslog`` is invalid.
        """
        return OpenedLog(settings, *self._open(settings, _RELOAD_DNS_TIMEOUT))

    def use(self, opened: OpenedLog) -> None:
        """Write to an opened log from now on."""
        old = self._destination
        self._use(*opened)
        if old is opened.destination:
            return
        if self._writer is None:
            old.close()
        else:
            self._writer.call(old.close)

    def discard(self, opened: OpenedLog) -> None:
        """Close the result of :meth:`open` without using it."""
        if opened.destination is not self._destination:
            opened.destination.close()

    def reopen(self) -> None:
        """Open a new log file after the old one was moved (SIGUSR1)."""
        if not self._settings.log_file:
            self._log.info("File log re-open ignored, not a file logger")
            return
        try:
            self.reconfigure(self._settings)
        except OSError as error:
            self._log.error(
                "Unable to re-open the logfile: {reason}", reason=error.strerror or error
            )
            return
        self._log.info("File log re-opened")

    def close(self) -> None:
        """Close the file or socket; later lines go to standard error."""
        if not self._closed:
            self._closed = True
            if self._writer is not None:
                self._writer.close()
            old = self._destination
            self._destination = self._stderr
            self._format = self._plain(self._settings)
            old.close()

    def _use(self, settings: LogSettings, destination: Destination, style: Format) -> None:
        self._settings = settings
        self._destination = destination
        self._format = style
        off = {Level.DBG: not settings.debug, Level.TRC: not settings.trace}
        self._hidden = frozenset(level for level, is_off in off.items() if is_off)
        self._quiet = not (settings.debug or settings.trace)

    def _open(
        self, settings: LogSettings, dns_timeout: float | None = None
    ) -> tuple[Destination, Format]:
        plain = self._plain(settings)
        if settings.log_file:
            file = FileDestination(
                settings.log_file,
                lambda level, message: plain.render(level, message, time.time(), os.getpid()),
                self._stderr,
                size_limit=settings.log_size_limit,
                max_files=settings.logfile_max_num,
            )
            return file, plain
        if settings.remote_syslog or settings.syslog:
            remote = settings.remote_syslog
            address = parse_remote_syslog(remote) if remote else LOCAL
            destination = SyslogDestination(
                address, self._program, self._stderr, dns_timeout=dns_timeout
            )
            return destination, plain if settings.log_format == "json" else BareFormat()
        return self._stderr, self._plain(settings, colours=self._colours)

    def _plain(self, settings: LogSettings, *, colours: bool = False) -> Format:
        if settings.log_format == "json":
            return JsonFormat(logtime=settings.logtime, utc=settings.logtime_utc)
        return TextFormat(logtime=settings.logtime, utc=settings.logtime_utc, colours=colours)


def _is_terminal(stream: TextIO) -> bool:
    try:
        return stream.isatty()
    except ValueError:  # closed
        return False
