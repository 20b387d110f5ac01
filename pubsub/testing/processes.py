"""Starts a server as a new program, and controls it as the system allows.

Windows has no signals between processes. There, the names of signals travel over the server's
standard input, see :mod:`pubsub.process.piped_signals`.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import IO, Any

__all__ = [
    "HAS_SIGNALS",
    "PipedServer",
    "import_path",
    "send_signal",
    "start_guard",
    "start_program",
]

HAS_SIGNALS = sys.platform != "win32"

#: A shell script that ends the server $1 at the end of standard input, that is, when this process
#: has ended for any reason. (PR_SET_PDEATHSIG would end the server with the *thread* that started
#: it.)
_GUARD = """
read -r _
kill "$1" || exit
kill -CONT "$1"
for _ in 1 2 3 4 5; do sleep 1; kill -0 "$1" || exit; done
kill -KILL "$1"
"""
#: The same for Windows, where ``os.kill`` ends even a suspended process.
_PYTHON_GUARD = "import os, sys; os.read(0, 1); os.kill(int(sys.argv[1]), 9)"
#: the access right PROCESS_SUSPEND_RESUME
_SUSPEND_RESUME = 0x0800


def import_path() -> str:
    """The ``PYTHONPATH`` of a child: the import path of the tests, and what they have added to the
    variable since they began."""
    own = [entry or os.getcwd() for entry in sys.path]
    added = filter(None, os.environ.get("PYTHONPATH", "").split(os.pathsep))
    return os.pathsep.join(dict.fromkeys([*own, *map(os.path.abspath, added)]))


class PipedServer(subprocess.Popen[bytes]):
    """This package's server, which takes its signals from a pipe."""

    def __init__(
        self, command: Sequence[str], log: IO[bytes], environment: Mapping[str, str], cwd: str
    ) -> None:
        variables = {
            **environment,
            "PUBSUB_PIPED_SIGNALS": "1",
            # The default is the code page of the system.
            "PYTHONIOENCODING": "utf-8",
        }
        if (program := _interpreter()) != sys.executable:
            variables["__PYVENV_LAUNCHER__"] = sys.executable
        super().__init__(
            [program, *command[1:]],
            bufsize=0,
            stdin=subprocess.PIPE,
            stdout=log,
            stderr=log,
            env=variables,
            cwd=cwd,
        )

    def send(self, name: str) -> None:
        """Let the server act as on this signal. No effect if it has ended."""
        assert self.stdin is not None
        with suppress(OSError, ValueError):
            self.stdin.write(f"{name}\n".encode())

    def terminate(self) -> None:
        """Let the server stop cleanly."""
        self.send("SIGTERM")

    def poll(self) -> int | None:
        """Return the exit code, or ``None`` while the process is running."""
        if (code := super().poll()) is not None:
            self._close_pipe()
        return code

    def wait(self, timeout: float | None = None) -> int:
        """Wait for the end of the process, and return its exit code."""
        code = super().wait(timeout)
        self._close_pipe()
        return code

    def _close_pipe(self) -> None:
        assert self.stdin is not None
        self.stdin.close()


def _interpreter() -> str:
    """Return Python itself. In a virtual environment on Windows, ``sys.executable`` only starts it
    as another process, whose id we would not know."""
    if sys.platform == "win32":
        return getattr(sys, "_base_executable", sys.executable)
    return sys.executable


def start_program(
    command: Sequence[str],
    log: IO[bytes],
    environment: Mapping[str, str],
    cwd: str,
    *,
    is_own: bool,
) -> subprocess.Popen[bytes]:
    """Start a server.

    :param is_own: whether ``command`` begins with ``OWN_COMMAND``.
    :raises OSError: the program cannot be run.
    """
    if is_own and not HAS_SIGNALS:
        return PipedServer(command, log, environment, cwd)
    return subprocess.Popen(
        command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=environment, cwd=cwd
    )


def start_guard(pid: int) -> subprocess.Popen[bytes]:
    """Start a process that ends a server when this process has ended."""
    if HAS_SIGNALS:
        command = ["/bin/sh", "-c", _GUARD, "sh"]
    else:
        command = [_interpreter(), "-I", "-S", "-c", _PYTHON_GUARD]
    return subprocess.Popen(
        [*command, str(pid)],
        stdin=subprocess.PIPE,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        # a signal or Ctrl+C for the process group of the tests must not end the guard first
        start_new_session=HAS_SIGNALS,
        creationflags=getattr(subprocess, "CREATE_NEW_PROCESS_GROUP", 0),
    )


def send_signal(process: Any, name: str) -> None:
    """Send a signal, such as ``"SIGHUP"``, to a running process.

    :raises OSError: that is not possible.
    """
    if sys.platform == "win32" and name in ("SIGSTOP", "SIGCONT"):
        _call_kernel("NtSuspendProcess" if name == "SIGSTOP" else "NtResumeProcess", process.pid)
    elif HAS_SIGNALS or name in ("SIGSTOP", "SIGCONT"):
        os.kill(process.pid, getattr(signal, name))
    elif isinstance(process, PipedServer):
        process.send(name)
    else:
        raise OSError(f"on Windows, only this package's server can receive {name}; use WSL")


def _call_kernel(function: str, pid: int) -> None:
    if sys.platform == "win32":
        import _winapi
        import ctypes

        handle = _winapi.OpenProcess(_SUSPEND_RESUME, False, pid)
        try:
            status = getattr(ctypes.WinDLL("ntdll"), function)(ctypes.c_void_p(handle))
        finally:
            _winapi.CloseHandle(handle)
        if status:
            raise OSError(f"{function} failed with status {status & 0xFFFFFFFF:#x}")
