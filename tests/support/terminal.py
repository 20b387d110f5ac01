"""A shell for documented commands, in a network namespace of its own, where port 4222 is free."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path
from types import TracebackType

import pytest

from tests.support.patience import wait_for

__all__ = ["Terminal", "need"]

#: Moves the process to a network with only 127.0.0.1 (Linux), then executes the program.
_ISOLATED = """
import ctypes, fcntl, os, socket, struct, sys
NEW_USER, NEW_NETWORK, SET_FLAGS, UP = 0x10000000, 0x40000000, 0x8914, 1
libc = ctypes.CDLL(None, use_errno=True)
if libc.unshare(NEW_NETWORK | (NEW_USER if os.getuid() else 0)):
    sys.exit(f"no network: {os.strerror(ctypes.get_errno())}")
fcntl.ioctl(socket.socket(socket.AF_INET, socket.SOCK_DGRAM), SET_FLAGS,
            struct.pack("16sh14x", b"lo", UP))
os.execvp(sys.argv[1], sys.argv[1:])
"""
#: Executes a program that can see and signal only its own descendants. The first process of a PID
#: namespace ignores SIGTERM, so that process is a shell which ends with the program.
_ALONE = [
    *["unshare", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc"],
    *["sh", "-c", '"$@"; exit', "sh"],
]
#: The first is about the tests that run here, not those that the commands run. The others would
#: send the ``nats`` tool to the reader's own server.
_NOT_PASSED = ("PUBSUB_EXPECT", "NATS_URL", "NATS_CONTEXT")
#: the directory in which ``go install`` creates programs
_GO = Path.home() / "go" / "bin"


class Terminal:
    """A shell in ``directory``; all its processes end with it.

    The test is skipped if a process cannot have a network namespace of its own.

    :param alone: the shell also has a PID namespace, which hides the other servers of the machine.
    """

    def __init__(self, directory: Path, alone: bool = False, /, **environment: str) -> None:
        if alone:
            _need_pid_namespace()
        self.directory = directory
        own = Path(sys.executable).parent
        others = {name: value for name, value in os.environ.items() if name not in _NOT_PASSED}
        path = os.pathsep.join([str(own), os.environ["PATH"], str(_GO)])
        self._shell = subprocess.Popen(
            [*(_ALONE if alone else []), sys.executable, "-c", _ISOLATED, "sh", "-e"],
            cwd=directory,
            env={**others, "PYTHONUNBUFFERED": "1", "PATH": path, **environment},
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )
        self._shown = ""
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()
        self.type("echo ready")
        wait_for(lambda: self._shown or not self._reader.is_alive(), "the shell")
        if "no network" in self._shown:
            self.close()
            pytest.skip(f"{self._shown.strip()}: run as root, or allow user namespaces")

    def _read(self) -> None:
        assert self._shell.stdout is not None
        for line in self._shell.stdout:
            self._shown += line

    def write(self, name: str, text: str) -> None:
        """Write a file to the directory."""
        (self.directory / name).write_text(text, encoding="utf-8")

    def type(self, text: str) -> None:
        """Enter text."""
        assert self._shell.stdin is not None
        self._shell.stdin.write(f"{text}\n")
        self._shell.stdin.flush()

    def see(self, text: str, takes: float = 0) -> None:
        """Wait until the output contains ``text``.

        :param takes: seconds that are allowed in addition to the usual patience.
        :raises AssertionError: the text does not appear; the error contains the whole output.
        """

        def appeared() -> bool:
            return text in self._shown or not self._reader.is_alive()

        end = time.monotonic() + takes
        while not appeared() and self._shell.poll() is None and time.monotonic() < end:
            self._reader.join(0.1)
        with contextlib.suppress(AssertionError):
            wait_for(appeared, text)
        assert text in self._shown, self._shown

    def run(self, command: str, takes: float = 0) -> None:
        """Run a command, which must succeed; ``takes`` is as for ``see``."""
        number = self._shown.count("finished")
        self.type(f"{command}\necho finished {number}")
        self.see(f"finished {number}", takes)

    def close(self) -> None:
        """End the shell and all its processes."""
        for number in (signal.SIGTERM, signal.SIGKILL):
            try:
                os.killpg(self._shell.pid, number)
            except ProcessLookupError:
                break
            self._reader.join(5)
        self._shell.communicate()

    def __enter__(self) -> Terminal:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self.close()


def _need_pid_namespace() -> None:
    need("unshare", "apt-get install util-linux")
    tried = subprocess.run([*_ALONE, "true"], capture_output=True, text=True, check=False)
    if tried.returncode:
        pytest.skip(f"{tried.stderr.strip()}: allow user and PID namespaces, and mounting /proc")


def need(program: str, how: str) -> None:
    """Skip the test if a program is missing, with the way to install it as the reason."""
    if shutil.which(program) is None and not (_GO / program).exists():
        pytest.skip(f"{program} was not found: {how}")
