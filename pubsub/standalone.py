"""A server in its own process, for ``pubsub-server``."""

from __future__ import annotations

import signal
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.logger import Logger

from pubsub.configured import make_notifier, make_server, read_again
from pubsub.errors import PubSubError
from pubsub.logs.server_log import LogSettings, ServerLog
from pubsub.process.collector import settle
from pubsub.process.early import EarlySignals
from pubsub.process.outcome import Outcome
from pubsub.process.signals import Signals

if TYPE_CHECKING:
    from collections.abc import Callable

    from pubsub.config.flags import CommandLine
    from pubsub.config.options import Options
    from pubsub.server import PubSubServer
    from pubsub.workers.place import WorkerPlace

__all__ = ["run"]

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
    from pubsub.process.limits import grow_descriptor_table, raise_descriptor_limit
    from pubsub.transport.reactor import install_if_possible

    worker = None
    read_options: Callable[[], Options] = partial(read_again, command_line)
    if place is not None:
        from pubsub.workers.worker import Worker

        worker = Worker(place)
        options, read_options = worker.options(options), worker.reader(read_options)
    install_if_possible(compiled=options.router in ("auto", "native"))
    # For mypy, the type is only IReactorCore.
    from twisted.internet import reactor as installed

    reactor: Any = installed
    settings = LogSettings.from_options(options)
    try:
        server_log = ServerLog(settings)
    except (OSError, PubSubError) as error:
        refusal = settings.unusable(error) if isinstance(error, OSError) else error
        raise options.places.located(refusal) from error
    grow_descriptor_table(raise_descriptor_limit())
    server_log.begin()
    if early.ending_signal():
        _log.info("{signal} received during startup: exiting", signal=early.ending_signal())
        server_log.close()
        return 0
    outcome = Outcome(reactor)
    create_notifier = make_notifier if worker is None else worker.create_notifier
    try:
        server = make_server(
            options,
            reactor,
            read_options=read_options,
            log=server_log,
            on_stopped=outcome.stop,
            notifier=create_notifier(options, reactor),
            worker=worker,
        )
    except Exception as error:  # noqa: BLE001  whatever it is, the operator reads one line
        _log.critical("{reason}", reason=error)
        server_log.close()
        return 1
    server_log.use_thread()
    if worker is None:
        _run_until_stopped(server, reactor, outcome, early)
    else:
        worker.run(server, reactor, outcome)
    server_log.close()
    return outcome.code


def _run_until_stopped(
    server: PubSubServer, reactor: Any, outcome: Outcome, early: EarlySignals
) -> None:
    signals = Signals(server, reactor.callFromThread)

    def begin() -> None:
        signals.install()
        _hold_signals(False)
        for number in early.pop_signals():
            signal.raise_signal(number)
        server.open(lambda: settle(reactor)).addErrback(outcome.fail)

    reactor.callWhenRunning(begin)
    # Twisted installs its own handlers for some signals when the reactor starts.
    _hold_signals(True)
    reactor.run()


def _hold_signals(hold: bool) -> None:
    """Block the signals that end the process, or unblock them."""
    if hasattr(signal, "pthread_sigmask"):
        how = signal.SIG_BLOCK if hold else signal.SIG_UNBLOCK
        signal.pthread_sigmask(how, {signal.SIGINT, signal.SIGTERM})
