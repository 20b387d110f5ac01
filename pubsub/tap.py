"""``twistd pubsub``: its options, and its service.

The flags are those of ``pubsub-server``. twistd's own flags (for the reactor, the log, and daemons)
come before ``pubsub``.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from functools import partial

from twisted.application.app import ServerOptions
from twisted.application.service import IService
from twisted.logger import Logger
from twisted.python import usage

from pubsub.config.flags import Action, CommandLine, parse_command_line
from pubsub.config.help import usage as flags_help
from pubsub.errors import PubSubError, UsageError
from pubsub.process.early import EarlySignals
from pubsub.runtime.extensions import build_report
from pubsub.runtime.text_files import read_file

__all__ = ["Options", "TwistdOptions", "makeService"]

PROGRAM = "twistd pubsub"

_log = Logger()


class TwistdOptions(usage.Options):
    """The command line after ``twistd pubsub``.

    :ivar command_line: the result, after :meth:`parseOptions` was called.
    """

    command_line: CommandLine

    def parseOptions(self, options: Sequence[str] | None = None) -> None:
        """Read the flags. Flags such as ``--help`` print text and exit.

        :raises twisted.python.usage.UsageError: they are invalid.
        :raises SystemExit: under twistd, the configuration is invalid.
        """
        try:
            self.command_line = parse_command_line(
                sys.argv[1:] if options is None else options, os.environ, read_file
            )
            if (parsed := self.command_line.options) is not None and parsed.workers != 1:
                from pubsub.launch.workers.check import check_workers

                check_workers(parsed)
        except PubSubError as error:
            raise self._refusal(error) from error
        action = self.command_line.action
        if action is Action.SIGNAL:
            raise usage.UsageError("twistd cannot send signals: use pubsub-server --signal")
        if action is Action.TEST:
            self._try_out()
        if action is not Action.RUN:
            sys.stdout.write(self.command_line.text)
            if action is Action.VERSION:
                sys.stderr.write(build_report())
            raise SystemExit(0)

    def _try_out(self) -> None:
        # this import selects a reactor, which does no harm because twistd ends afterwards
        from pubsub.launch.configured import try_out

        assert self.command_line.options is not None
        try:
            try_out(self.command_line.options)
        except PubSubError as error:
            raise self._refusal(error) from error

    def _refusal(self, error: PubSubError) -> BaseException:
        # twistd prints a usage error to standard output, below all flags.
        if isinstance(self.parent, ServerOptions) and not isinstance(error, UsageError):
            return SystemExit(f"{PROGRAM}: {error}")
        return usage.UsageError(str(error))

    def getUsage(self, width: int | None = None) -> str:
        """Return the text that twistd shows after a usage error."""
        return flags_help(PROGRAM)

    __str__ = getUsage


#: the name that twistd requires
Options = TwistdOptions


def makeService(options: TwistdOptions) -> IService:
    """Create the service for the command line; it handles SIGHUP and SIGUSR1/2.

    :raises SystemExit: the configuration is invalid; the text contains the reason.
    """
    for warning in options.command_line.warnings:
        _log.warn("{warning}", warning=warning)
    try:
        if isinstance(options.parent, ServerOptions):
            return _for_twistd(options.command_line, options.parent)
        return _for_application(options.command_line)
    except PubSubError as error:
        # prints one line in place of twistd's traceback
        raise SystemExit(f"{PROGRAM}: {error}") from error


def _for_twistd(command_line: CommandLine, twistd: ServerOptions) -> IService:
    early = EarlySignals()
    early.install()
    # Imported here, because a signal may arrive while the server's modules load.
    from pubsub.launch.twistd_service import TwistdService
    from pubsub.process.activation import with_inherited_sockets

    if os.environ.get("LISTEN_FDS"):
        command_line = with_inherited_sockets(command_line, os.environ)
    return TwistdService(command_line, twistd, early)


def _for_application(command_line: CommandLine) -> IService:
    """Create a service for another program, which keeps its log, limits and exit status."""
    from pubsub.launch.configured import read_again
    from pubsub.service import PubSubService

    assert command_line.options is not None
    service = PubSubService(
        command_line.options, read_options=partial(read_again, command_line), notify_systemd=True
    )
    service.handle_signals()
    return service
