"""``--signal``: find a running server and send it a signal.

Texts and order of checks are those of nats-server's ``signal.go``.
"""

from __future__ import annotations

import errno
import os
import re
import signal
from collections.abc import Callable, Sequence

from pubsub.config.tokens import ReadFile
from pubsub.errors import SignalNotSent

__all__ = ["find_processes", "send_signal"]

#: Signals by name, since not every system has all of them.
_SIGNALS = {
    "stop": "SIGKILL",
    "quit": "SIGINT",
    "term": "SIGTERM",
    "reopen": "SIGUSR1",
    "reload": "SIGHUP",
    "ldm": "SIGUSR2",
}

#: The modules that ``python -m`` can run in place of the console script.
_MODULES = ("pubsub", "pubsub.main")

#: The second name of the program in the image. nats-server itself is not run by an interpreter.
_ALIAS = "nats-server"

_PID = re.compile(r"[+-]?[0-9]{1,18}")


def send_signal(
    command: str,
    expression: str,
    program: str,
    *,
    read_file: ReadFile,
    find: Callable[[], Sequence[int]],
    kill: Callable[[int, int], object] = os.kill,
) -> None:
    """Send the signal for ``command``.

    :param expression: a PID, the path of a PID file, the start of PIDs followed by ``*``, ``*`` for
        all, ``""`` for the only running server.
    :param find: returns the PIDs of the servers on this machine, except this process.
    :raises SignalNotSent: one of the processes, or all, did not get the signal.
    """
    expression = _read_pid_file(expression, read_file)
    prefix = expression.removesuffix("*")
    is_glob = expression.endswith("*")
    if prefix and not _PID.fullmatch(prefix):
        raise SignalNotSent(f"invalid pid: {prefix}")
    pids = list(find()) if not prefix or is_glob else [int(prefix)]
    if len(pids) > 1 and not is_glob:
        listed = "".join(f"\n{pid}" for pid in pids)
        raise SignalNotSent(f"multiple {program} processes running:{listed}")
    if not pids:
        raise SignalNotSent(f"no {program} processes running")
    number = getattr(signal, _SIGNALS.get(command, ""), None)
    if number is None:
        raise SignalNotSent(f'unknown signal "{command}"')
    failures = []
    for pid in pids:
        if is_glob and not str(pid).startswith(prefix):
            continue
        try:
            kill(pid, number)
        except OSError as error:
            failures.append(f'signal "{command}" {pid}: {_reason(error)}')
    if failures:
        raise SignalNotSent("\n".join(failures))


def _reason(error: OSError) -> str:
    if error.errno == errno.EPERM:
        return "operation not permitted"
    return (error.strerror or str(error)).lower()


def _read_pid_file(expression: str, read_file: ReadFile) -> str:
    """Return the content of the file named ``expression``, or the text itself if there is none."""
    if not expression or expression == "*":
        return expression
    try:
        return read_file(expression).decode("ascii", "replace").strip()
    except OSError:
        return expression


def find_processes(program: str, proc: str = "/proc") -> list[int]:
    """The PIDs of the processes that run ``program``, without our own and without the workers of a
    server, which get its signals.

    :param program: the name of the console script.
    :raises SignalNotSent: this system has no ``/proc``.
    """
    try:
        entries = os.listdir(proc)
    except OSError:
        raise SignalNotSent("unable to resolve pid, try providing one") from None
    pids = sorted(int(entry) for entry in entries if entry.isdigit())
    found = [
        pid
        for pid in pids
        if pid != os.getpid() and _runs(program, _arguments(f"{proc}/{pid}/cmdline"))
    ]
    return [pid for pid in found if _parent(f"{proc}/{pid}/stat") not in found]


def _parent(path: str) -> int:
    """Return the parent of a process, 0 if it has ended."""
    try:
        with open(path, encoding="utf-8", errors="replace") as file:
            # the name, in brackets, may contain spaces; after it come the state and the parent
            return int(file.read().rpartition(")")[2].split()[1])
    except OSError, IndexError:
        return 0


def _arguments(path: str) -> Sequence[str]:
    try:
        with open(path, "rb") as file:
            return file.read().decode("utf-8", "replace").split("\0")
    except OSError:
        # the process has ended, or this user may not inspect it
        return ()


def _runs(program: str, arguments: Sequence[str]) -> bool:
    """Whether a command line runs the program, directly or through an interpreter."""
    for position, argument in enumerate(arguments):
        if os.path.basename(argument) == program:
            return True
        if os.path.basename(argument) == _ALIAS:
            return os.path.basename(arguments[0]).startswith(("python", "pypy"))
        if argument in _MODULES and arguments[position - 1] == "-m":
            return True
        # an interpreter and its own switches may precede the script
        if position and not argument.startswith("-"):
            return False
    return False
