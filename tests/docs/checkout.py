"""A copy of the tracked files, in which a documented command may install, compile and write."""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import TextIO

__all__ = ["SWITCH", "Checkout", "fingerprint", "readers_environment"]

#: the environment variable that enables the long commands
SWITCH = "PUBSUB_LONG_COMMANDS"
#: Beginnings of the variables that belong to this run of the tests. With the switch, a documented
#: pytest would start the long commands again; with TOX_WORK_DIR, tox would use the real checkout.
_OF_THIS_RUN = (
    *(SWITCH, "PUBSUB_EXPECT", "PUBSUB_THOROUGH", "PYTEST_", "TOX_"),
    *("PYTHONPATH", "PYTHONHASHSEED", "VIRTUAL_ENV"),
)
#: seconds for a command to stop its servers, which have sessions of their own
_STOPPING = 20
#: characters of the output that an error shows; the log has all of it
_SHOWN = 4000


def _tracked(root: Path) -> list[str]:
    listed = subprocess.check_output(["git", "ls-files", "-z"], cwd=root, text=True)
    return [name for name in listed.split("\0") if name and os.path.lexists(root / name)]


def fingerprint(root: Path, command: str) -> str:
    """Return a short text that changes with the command and with each tracked file."""
    digest = hashlib.sha256(command.encode())
    for name in _tracked(root):
        path = root / name
        content = os.readlink(path).encode() if path.is_symlink() else path.read_bytes()
        digest.update(f"{name}\0{len(content)}\0".encode() + content)
    return digest.hexdigest()[:8]


def readers_environment() -> dict[str, str]:
    """Return the environment variables without those of pytest, tox and their virtual environment,
    whose programs could hide that a documented installation lacks one."""
    found = {name: value for name, value in os.environ.items() if not name.startswith(_OF_THIS_RUN)}
    own = str(Path(sys.executable).parent) if sys.prefix != sys.base_prefix else None
    path = [entry for entry in found["PATH"].split(os.pathsep) if entry != own]
    return {**found, "PATH": os.pathsep.join(path), "PYTHONUNBUFFERED": "1"}


class Checkout:
    """A directory in which commands run, with the network of the machine.

    :param log: the file to which the output of the commands is appended while they run.
    :ivar environment: the environment variables of the commands.
    """

    def __init__(self, directory: Path, log: Path) -> None:
        self.directory = directory
        self.log = log
        self.environment = readers_environment()

    def copy(self, root: Path) -> None:
        """Fill the directory like a clone of ``root``, but with its uncommitted changes."""
        clone = ["git", "clone", "--quiet", "--shared", "--no-checkout", root, self.directory]
        subprocess.run(clone, check=True)
        subprocess.run(["git", "read-tree", "HEAD"], cwd=self.directory, check=True)
        for name in _tracked(root):
            (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(root / name, self.directory / name, follow_symlinks=False)

    def prefer(self, programs: Path) -> None:
        """Put a directory first on ``PATH``."""
        self.environment["PATH"] = f"{programs}{os.pathsep}{self.environment['PATH']}"

    def run(self, command: str) -> str:
        """Run shell commands; print their output while they run, and return it.

        :raises AssertionError: the exit status is not 0.
        """
        with self.log.open("ab", buffering=0) as log:
            self._note(f"\n$ {command}\n[in {self.directory}, log: {self.log}]")
            started = time.monotonic()
            with self.log.open(encoding="utf-8", errors="replace") as reader:
                reader.seek(0, os.SEEK_END)
                # not a pipe, which a process that outlives the command would keep open
                process = subprocess.Popen(
                    ["sh", "-ec", command], cwd=self.directory, env=self.environment,
                    stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True,
                )  # fmt: skip
                try:
                    output = _follow(process, reader)
                finally:
                    _end(process)
        self._note(f"[exit status {process.returncode} after {time.monotonic() - started:.0f} s]")
        assert process.returncode == 0, (
            f"exit status {process.returncode}, see {self.log}:\n{output[-_SHOWN:]}"
        )
        return output

    def _note(self, text: str) -> None:
        with self.log.open("a", encoding="utf-8") as log:
            log.write(f"{text}\n")
        _show(f"{text}\n")


def _show(text: str) -> None:
    sys.stdout.write(text)
    sys.stdout.flush()


def _follow(process: subprocess.Popen[bytes], log: TextIO) -> str:
    """Print what is appended to a log until the process has ended; return it."""
    parts = []
    while process.returncode is None:
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(1)
        parts.append(log.read())
        _show(parts[-1])
    return "".join(parts)


def _end(process: subprocess.Popen[bytes]) -> None:
    """End the processes of a command that are left, first as Ctrl-C would."""
    # a background job ignores SIGINT
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGKILL):
        end = time.monotonic() + _STOPPING
        try:
            os.killpg(process.pid, number)
            # the shell ends at once, so this waits for the whole group
            while time.monotonic() < end:
                process.poll()
                os.killpg(process.pid, 0)
                time.sleep(0.1)
        except ProcessLookupError:
            break
    process.wait()
