"""Executes nats-server's command line. pubsub.__main__, the console script, calls this module."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence

from pubsub._release import NATS_VERSION, VERSION
from pubsub.config.flags import PROGRAM, Action, CommandLine, parse_command_line
from pubsub.config.help import usage
from pubsub.config.signaling import find_processes, send_signal
from pubsub.errors import PubSubError, UsageError
from pubsub.process.early import EarlySignals
from pubsub.process.lean import import_twisted
from pubsub.runtime.extensions import build_report
from pubsub.runtime.text_files import read_file
from pubsub.runtime.windows import IS_WINDOWS, missing_on_windows

__all__ = ["main", "read_file"]


def main(argv: Sequence[str] | None = None, early: EarlySignals | None = None) -> int:
    """Run the command line, and return the exit code.

    :param argv: the arguments, by default those of the process.
    :param early: the signals that arrived so far, if they are caught.
    """
    early = early or EarlySignals()
    try:
        command_line = parse_command_line(
            sys.argv[1:] if argv is None else argv, os.environ, read_file
        )
        return _execute(command_line, early)
    except UsageError as error:
        sys.stderr.write(f"{error}\n{usage(PROGRAM)}")
    except PubSubError as error:
        sys.stderr.write(f"{PROGRAM}: {error}\n")
    return 1


def _execute(command_line: CommandLine, early: EarlySignals) -> int:
    if command_line.action is Action.SIGNAL and IS_WINDOWS:
        raise PubSubError(missing_on_windows("--signal"))
    if command_line.action is Action.RUN:
        return _run(command_line, early)
    early.release()
    if command_line.action is Action.SIGNAL:
        send_signal(
            command_line.signal,
            command_line.pid,
            PROGRAM,
            read_file=read_file,
            find=lambda: find_processes(PROGRAM),
        )
    elif command_line.action is Action.TEST:
        # Imported here, because commands that only print need no server.
        from pubsub.launch.configured import try_out

        assert command_line.options is not None
        if command_line.options.workers != 1:
            from pubsub.launch.workers.check import check_workers

            check_workers(command_line.options)
        try_out(command_line.options)
        if command_line.options.streams or command_line.options.buckets:
            from pubsub.declared.cautions import unknown_metadata, unstored_dead_letters
            from pubsub.jetstream.declarations import read_declared

            streams = read_declared(command_line.options)
            for label, text in (*unknown_metadata(streams), *unstored_dead_letters(streams)):
                sys.stderr.write(f"{command_line.config_file}: warning: {label} {text}\n")
        sys.stderr.write(command_line.text)
    else:
        sys.stdout.write(command_line.text)
        sys.stdout.flush()
    if command_line.action is Action.VERSION:
        # Test harnesses compare standard output with that of nats-server.
        sys.stderr.write(f"{PROGRAM}: v{VERSION}, behaves as nats-server {NATS_VERSION}\n")
        sys.stderr.write(build_report())
    return 0


def _run(command_line: CommandLine, early: EarlySignals) -> int:
    for warning in command_line.warnings:
        sys.stderr.write(f"{warning}\n")
    if os.environ.get("LISTEN_FDS"):
        from pubsub.process.activation import with_inherited_sockets

        command_line = with_inherited_sockets(command_line, os.environ)
    options, place = command_line.options, None
    assert options is not None
    if options.workers != 1:
        # only for several processes
        from pubsub.launch.workers.supervisor import supervise

        place, code = supervise(command_line, early)
        if place is None:
            return code
        options = place.options
    # Imported here, because help, version and signals need no reactor and no server.
    import_twisted()
    from pubsub.launch.standalone import run

    return run(options, command_line, early, place)


if __name__ == "__main__":
    sys.exit(main())
