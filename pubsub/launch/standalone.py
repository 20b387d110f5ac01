"""A server in its own process: the start-up path of ``pubsub-server`` and ``twistd pubsub``."""

from __future__ import annotations

import os
import signal
from functools import partial
from typing import TYPE_CHECKING, Any, TextIO

from twisted.logger import Logger

from pubsub.errors import PubSubError
from pubsub.launch.configured import make_notifier, make_server, read_again
from pubsub.logs.server_log import LogSettings, ServerLog
from pubsub.process.collector import settle
from pubsub.process.early import EarlySignals
from pubsub.process.outcome import Outcome
from pubsub.process.signals import Signals

if TYPE_CHECKING:
    from collections.abc import Callable

    from twisted.python.failure import Failure

    from pubsub.config.flags import CommandLine
    from pubsub.config.options import Options
    from pubsub.launch.workers.place import WorkerPlace

__all__ = ["ServerProcess", "open_log", "run"]

_log = Logger()


def run(
    options: Options,
    command_line: CommandLine,
    early: EarlySignals,
    place: WorkerPlace | None = None,
) -> int:
    """Run the process ``pubsub-server``, and return its exit code when the server has stopped.

    :param command_line: reads the configuration again on reload.
    :param early: the signals that arrived so far.
    :param place: if the server consists of several processes, the place of this one.
    :raises pubsub.errors.PubSubError: the log cannot be opened, so the caller must print the error.
    """
    server_log = open_log(options)
    server_log.begin()
    if early.ending_signal():
        _log.info("{signal} received during startup: exiting", signal=early.ending_signal())
        server_log.close()
        return 0
    try:
        process = ServerProcess(options, partial(read_again, command_line), server_log, place)
    except Exception as error:  # noqa: BLE001  whatever it is, the operator reads one line
        _log.critical("{reason}", reason=error)
        server_log.close()
        return 1
    process.run(early)
    server_log.close()
    return process.outcome.code


def open_log(options: Options, console: TextIO | None = None) -> ServerLog:
    """Open the log of the options; without one, ``console`` or standard error.

    :raises pubsub.errors.PubSubError: it cannot be opened.
    """
    settings = LogSettings.from_options(options)
    try:
        return ServerLog(settings, stderr=console)
    except (OSError, PubSubError) as error:
        refusal = settings.unusable(error) if isinstance(error, OSError) else error
        raise options.places.located(refusal) from error


class ServerProcess:
    """A server with the reactor, the limits and the signals of its process.

    Creating it starts no thread, so the process can still become a daemon.

    :param place: if the server consists of several processes, the place of this one.
    :ivar failure: why :meth:`start` has failed.
    :raises pubsub.errors.PubSubError: the configuration is invalid.
    """

    def __init__(
        self,
        options: Options,
        read_options: Callable[[], Options],
        log: ServerLog | None,
        place: WorkerPlace | None = None,
    ) -> None:
        from pubsub.process.limits import claim_memory, raise_descriptor_limit, use_one_heap
        from pubsub.transport.reactor import install_if_possible

        worker = None
        if place is not None:
            from pubsub.launch.workers.worker import Worker

            worker = Worker(place)
            options, read_options = worker.options(options), worker.reader(read_options)
        install_if_possible(compiled=options.router in ("auto", "native"))
        from twisted.internet import reactor

        # For mypy, the type is only IReactorCore.
        self._reactor: Any = reactor
        self._worker, self._server_log = worker, log
        self._descriptors = raise_descriptor_limit()
        claim_memory()
        if options.jetstream.enabled:
            use_one_heap()
        self.outcome, self.failure = Outcome(reactor), ""
        create_notifier = make_notifier if worker is None else worker.create_notifier
        self.server = make_server(
            options,
            reactor,
            read_options=read_options,
            log=log,
            on_stopped=self.outcome.stop,
            notifier=create_notifier(options, reactor),
            worker=worker,
        )

    def run(self, early: EarlySignals) -> None:
        """Start the server, and run the reactor until it has stopped."""
        if self._worker is None:
            self.start(early)
            self._reactor.run()
        else:
            self._after_last_fork()
            self._worker.run(self.server, self._reactor, self.outcome)

    def start(self, early: EarlySignals) -> None:
        """Let a server without workers open when the caller runs the reactor."""
        self._after_last_fork()
        self._reactor.callWhenRunning(self._open, early)
        # Twisted installs its own handlers for some signals when the reactor starts.
        _hold_signals(True)

    def _after_last_fork(self) -> None:
        from pubsub.process.limits import grow_descriptor_table

        grow_descriptor_table(self._descriptors)
        if self._server_log is not None:
            self._server_log.use_thread()
        # pubsub.testing.child sets this variable.
        options, name = self.server.options, os.environ.get("PUBSUB_STREAMS_REPORT")
        if name and options.ports_file_dir and (options.streams or options.buckets):
            from pubsub.launch.readiness import report_parts

            report_parts(self.server, name)

    def _open(self, early: EarlySignals) -> None:
        signals = Signals(self.server, self._reactor.callFromThread)
        signals.install()
        # pubsub.testing.processes sets this variable.
        if os.environ.pop("PUBSUB_PIPED_SIGNALS", ""):
            from pubsub.process.piped_signals import read_signals

            read_signals(partial(self._reactor.callFromThread, signals.received))
        _hold_signals(False)
        for number in early.pop_signals():
            signal.raise_signal(number)
        self.server.open(lambda: settle(self._reactor)).addErrback(self._failed)

    def _failed(self, failure: Failure) -> None:
        self.failure = failure.getErrorMessage()
        self.outcome.fail(failure)


def _hold_signals(hold: bool) -> None:
    """Block the signals that end the process, or unblock them."""
    if hasattr(signal, "pthread_sigmask"):
        how = signal.SIG_BLOCK if hold else signal.SIG_UNBLOCK
        signal.pthread_sigmask(how, {signal.SIGINT, signal.SIGTERM})
