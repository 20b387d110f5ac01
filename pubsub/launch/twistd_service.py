"""Runs :class:`~pubsub.launch.standalone.ServerProcess` in the steps of twistd.

1. twistd creates the service. Certificates are read and the log is opened, with the rights and in
   the directory of the caller. No thread may start yet, and so the Raft library must not load.
2. It starts its log, changes the directory, forks a daemon, and changes the user.
3. It starts the service, and runs the reactor, in which the server opens.
4. It removes its pid file and exits, always with 0. An exit function corrects that.
"""

from __future__ import annotations

import atexit
import os
import sys
from collections.abc import MutableMapping
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import twisted.internet
from twisted.application.reactors import installReactor
from twisted.application.service import Service
from twisted.internet.defer import Deferred, ensureDeferred
from twisted.logger import ILogObserver, Logger

from pubsub.errors import PubSubError
from pubsub.launch.configured import read_again
from pubsub.launch.readiness import wait_until_open
from pubsub.launch.standalone import ServerProcess, open_log
from pubsub.logs.server_log import LogSettings, ServerLog
from pubsub.runtime.text_files import read_file

if TYPE_CHECKING:
    from pubsub.config.flags import CommandLine
    from pubsub.config.options import Options
    from pubsub.launch.workers.place import WorkerPlace
    from pubsub.process.early import EarlySignals

__all__ = ["TwistdService"]

#: twistd reads no more of a daemon's status.
_STATUS_BYTES = 100


class TwistdService(Service):
    """The server as the only service of a twistd process.

    :param twistd: twistd's own options.
    :raises pubsub.errors.PubSubError: the configuration is invalid.
    """

    _log = Logger()

    def __init__(
        self, command_line: CommandLine, twistd: MutableMapping[str, Any], early: EarlySignals
    ) -> None:
        assert command_line.options is not None
        self.setName("pubsub")  # type: ignore[no-untyped-call]
        if sys.platform == "win32":
            # There, twistd has no daemons, and lacks their flags.
            twistd.update(nodaemon=True, syslog=False, chroot=None, pidfile="", uid=None)
        self._twistd, self._early, self._directory = twistd, early, os.getcwd()
        self._status: int | None = None
        self._process: ServerProcess | None = None
        self._failure = ""
        self._overrides_log = any(twistd[flag] for flag in ("logfile", "syslog", "logger"))
        self._command_line = command_line
        if command_line.config_file and twistd["rundir"] != "." and not twistd["chroot"]:
            path = os.path.abspath(command_line.config_file)
            self._command_line = replace(command_line, config_file=path)
        self._server_log = self._open_log(command_line.options)
        self._options = self._with_flags(command_line.options)
        # This comes before the exit functions of plugins, so that it runs after them.
        atexit.register(self._exit)
        if self._options.workers == 1:
            self._process = ServerProcess(self._options, self._read_options, self._server_log)

    def _read_options(self) -> Options:
        return self._with_flags(read_again(self._command_line))

    def _with_flags(self, options: Options) -> Options:
        """Override options with twistd's explicit flags, and give a daemon a log."""
        twistd = self._twistd
        if twistd["pidfile"] not in ("", os.path.join(self._directory, "twistd.pid")):
            options = replace(options, pid_file="")
        if self._overrides_log:
            options = replace(options, log_file="", syslog=False, remote_syslog="")
        if options.log_file:
            path = os.path.join(twistd["rundir"], options.log_file)
        elif options.syslog or options.remote_syslog:
            return options
        else:
            path = twistd["logfile"] or ("-" if twistd["nodaemon"] else "twistd.log")
        if path == "-":
            return options
        return replace(options, log_file=os.path.normpath(os.path.join(self._directory, path)))

    def _open_log(self, given: Options) -> ServerLog | None:
        """Open the log, unless an observer of twistd replaces it."""
        twistd, options = self._twistd, self._with_flags(given)
        if twistd["logger"] or twistd["syslog"]:
            return None
        if twistd["logfile"] == "-" and not twistd["nodaemon"]:
            raise PubSubError("a daemon cannot log to standard output; add -n")
        is_new = options.log_file and not os.path.lexists(options.log_file)
        log = open_log(options, sys.stdout)
        if is_new and twistd["uid"] is not None and os.geteuid() == 0:
            # That user opens the file again, after a reload or SIGUSR1.
            with suppress(OSError):
                os.lchown(options.log_file, twistd["uid"], -1)
        return log

    def setServiceParent(self, parent: Any) -> None:
        """Join twistd's application, whose log becomes that of the server."""
        super().setServiceParent(parent)  # type: ignore[no-untyped-call]
        if self._server_log is not None:
            parent.setComponent(ILogObserver, self._server_log)

    def startService(self) -> None:
        """Let the server open when the reactor runs. With workers, this never returns."""
        super().startService()  # type: ignore[no-untyped-call]
        # twistd would report a daemon's success as soon as this method returns.
        self._status = self._twistd.pop("statusPipe", None)
        try:
            if self._process is None:
                self._run_workers()
            else:
                self._process.start(self._early)
                self._report_when_open(self._process)
        except Exception as error:  # noqa: BLE001  whatever it is, the operator reads one line
            self._log.critical("{reason}", reason=error)
            self._failure = str(error) or type(error).__name__
        if self._failure or self._options.workers != 1:
            with suppress(OSError):
                os.remove(self._twistd["pidfile"])
            raise SystemExit

    def stopService(self) -> Deferred[None] | None:
        """Close the server, if something else has stopped the reactor."""
        super().stopService()  # type: ignore[no-untyped-call]
        return None if self._process is None else self._process.server.close()

    def _run_workers(self) -> None:
        """Be the supervisor, or in its forks a worker, until the server has stopped."""
        from pubsub.launch.workers.check import count_workers
        from pubsub.launch.workers.ports import WorkerPorts
        from pubsub.launch.workers.supervisor import Supervisor

        supervisor = Supervisor(
            self._options,
            count_workers(self._options),
            WorkerPorts(self._options).bind,
            lambda: self._with_flags(self._command_line.load(read_file, os.environ).options),
        )
        if (place := supervisor.run(self._early)) is not None:
            self._run_worker(place)
        elif supervisor.code:
            self._failure = "a worker has failed"

    def _run_worker(self, place: WorkerPlace) -> None:
        self._twistd["pidfile"] = ""
        if not place.announces:
            self._status = None
        # faulthandler needs a descriptor, which twistd's replacement lacks.
        sys.stderr = sys.__stderr__
        # All forks share the epoll descriptor of the reactor that twistd has installed.
        del sys.modules["twisted.internet.reactor"], vars(twisted.internet)["reactor"]
        if self._twistd.get("reactor"):
            installReactor(self._twistd["reactor"])
        if self._server_log is not None:
            # A reload or a rotation may have replaced the file that the supervisor has.
            try:
                self._server_log.reconfigure(LogSettings.from_options(place.options))
            except OSError as error:
                self._log.error("Unable to re-open the logfile: {reason}", reason=error)
        self._process = ServerProcess(place.options, self._read_options, self._server_log, place)
        self._report_when_open(self._process)
        self._process.run(self._early)

    def _report_when_open(self, process: ServerProcess) -> None:
        if self._status is not None:
            ensureDeferred(wait_until_open(process.server)).addCallback(lambda _: self._report("0"))

    def _report(self, status: str) -> None:
        """Let the command that has started the daemon exit."""
        pipe, self._status = self._status, None
        if pipe is not None:
            with suppress(BrokenPipeError):
                os.write(pipe, status.encode("ascii", "replace")[:_STATUS_BYTES])
            os.close(pipe)

    def _exit(self) -> None:
        if self._server_log is not None:
            self._server_log.close()
        if self._process is not None and self._process.outcome.code:
            self._failure = self._process.failure or "the server has not started"
        self._report(f"1 {self._failure or 'the server was stopped during its start'}")
        if self._failure:
            os._exit(1)
