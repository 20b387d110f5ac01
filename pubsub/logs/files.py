"""Destinations of log lines: a stream, or a file that is rotated by size.

Rotation works as in nats-server: a file larger than ``log_size_limit`` is renamed to
``<name>.YYYY.MM.DD.hh.mm.ss.nnnnnnnnn`` (local time), and a new one is created. ``logfile_max_num``
is the maximum number of files including the current one; the oldest are removed. Unlike in
nats-server, the new file is opened before the old one is closed.

No line is lost when the disk is full or read-only: lines that cannot be written to the file go to
standard error, after one line with the reason. When the file can be written again, it says how many
lines are missing.
"""

from __future__ import annotations

import contextlib
import os
import re
import time
from collections.abc import Callable
from datetime import datetime
from typing import TextIO

from pubsub.errors import go_quote
from pubsub.logs.interfaces import Destination
from pubsub.logs.levels import Level
from pubsub.runtime.planted import refuse_planted
from pubsub.runtime.portable_files import files

__all__ = ["FileDestination", "StreamDestination"]

#: nats-server's permissions for new log files
_PERMISSIONS = 0o640
_FLAGS = os.O_WRONLY | os.O_APPEND | os.O_CREAT | getattr(os, "O_CLOEXEC", 0)
_STAMP = re.compile(r"\d{4}\.\d\d\.\d\d\.\d\d\.\d\d\.\d\d(?:\.\d{1,9})?\Z")

#: Formats a line about the log itself, such as "Rotated log, backup saved as …".
Render = Callable[[Level, str], str]


class StreamDestination:
    """Writes lines to a text stream, usually ``sys.stderr``, and never closes it."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream

    def write(self, level: Level, line: str) -> None:
        """Write one line; a closed stream is ignored."""
        encoding = getattr(self._stream, "encoding", None) or "utf-8"
        try:
            self._stream.write(line.encode(encoding, "backslashreplace").decode(encoding) + "\n")
            self._stream.flush()
        except OSError, ValueError:
            # A closed pipe or terminal: the error cannot be reported.
            return

    def close(self) -> None:
        """Do nothing: the caller owns the stream."""


class FileDestination:
    """Writes lines to a file, which is opened by the constructor.

    :param size_limit: bytes after which the file is rotated, 0 for never.
    :param max_files: files to keep, the current one included; 0 for all.
    :param fallback: receives the lines that cannot be written to the file.
    :param now_ns: returns nanoseconds since the epoch, for the names of backups.
    :raises OSError: the file cannot be opened.
    """

    def __init__(
        self,
        path: str,
        render: Render,
        fallback: Destination,
        *,
        size_limit: int = 0,
        max_files: int = 0,
        now_ns: Callable[[], int] = time.time_ns,
    ) -> None:
        self._path = path
        self._render = render
        self._fallback = fallback
        self._size_limit = self._limit = size_limit
        self._max_files = max_files
        self._now_ns = now_ns
        #: the number of lines since the last one that was written to the file, and the reason
        self._missing = 0
        self._reason = ""
        #: the file ends with a part of a line
        self._torn = False
        self._fd, self._size = _open(path)
        if size_limit and self._size > size_limit:
            self.write(Level.INF, render(Level.INF, "Rotating logfile..."))

    def write(self, level: Level, line: str) -> None:
        """Append one line, and rotate the file if it exceeds its limit."""
        self._append(level, line)
        if self._fd >= 0 and self._limit:
            # Other workers of the server write to the same file.
            with contextlib.suppress(OSError):
                self._size = os.lseek(self._fd, 0, os.SEEK_CUR)
            if self._size > self._limit:
                self._rotate()

    def close(self) -> None:
        """Close the file; further lines go to the fallback. Idempotent."""
        fd, self._fd = self._fd, -1
        if fd >= 0:
            os.close(fd)

    def _append(self, level: Level, line: str) -> None:
        left = f"{self._gap()}{line}\n".encode("utf-8", "backslashreplace")
        try:
            while left:
                written = os.write(self._fd, left)
                self._size += written
                self._torn = left[written - 1 : written] != b"\n"
                left = left[written:]
        except OSError as error:
            self._fallback_for(level, line, error)
        else:
            self._missing = 0

    def _gap(self) -> str:
        """Describe the missing lines in front of the next one."""
        if not self._missing:
            return ""
        message = f"Unable to write {self._missing} lines before this one ({self._reason})"
        return ("\n" if self._torn else "") + self._render(Level.ERR, message) + "\n"

    def _fallback_for(self, level: Level, line: str, error: OSError) -> None:
        self._reason = error.strerror or str(error)
        if not self._missing:  # One message per failure, not per line.
            message = f"Unable to write to logfile {_quote(self._path)} ({self._reason})"
            self._fallback.write(Level.ERR, self._render(Level.ERR, message))
        self._missing += 1
        self._fallback.write(level, line)

    def _swap(self, fd: int, size: int) -> None:
        old, self._fd, self._size = self._fd, fd, size
        self._limit = self._size_limit
        os.close(old)

    def _rotate(self) -> None:
        backup = f"{self._path}.{_stamp(self._now_ns())}"
        try:
            if not os.path.samestat(os.stat(self._path), os.fstat(self._fd)):
                # Another worker has rotated the file already.
                self._swap(*_open(self._path))
                return
            files.rename(self._path, backup)
        except FileNotFoundError:
            # Another program moved the file: create a new one, without a backup.
            backup = ""
        except OSError as error:
            self._postpone(error)
            return
        try:
            fd, size = _open(self._path)
        except OSError as error:
            if backup:
                files.rename(backup, self._path)
            self._postpone(error)
            return
        self._swap(fd, size)
        if backup:
            self._append_line(Level.INF, f"Rotated log, backup saved as {_quote(backup)}")
        if self._max_files:
            self._purge()

    def _postpone(self, error: OSError) -> None:
        """Continue with the current file, and try again at twice its size."""
        self._limit = self._size * 2
        self._append_line(
            Level.ERR,
            f"Unable to rotate logfile ({error.strerror or error}), "
            f"will attempt next rotation at size {self._limit}",
        )

    def _append_line(self, level: Level, message: str) -> None:
        self._append(level, self._render(level, message))

    def _purge(self) -> None:
        folder, base = os.path.split(self._path)
        try:
            names = os.listdir(folder or ".")
        except OSError as error:
            self._append_line(
                Level.ERR,
                f"Unable to read directory {_quote(folder or '.')} for log purge "
                f"({error.strerror}), will attempt next rotation",
            )
            return
        # The names contain the time, so sorting puts the oldest first.
        backups = sorted(name for name in names if _is_backup(name, base))
        for name in backups[: max(len(backups) - (self._max_files - 1), 0)]:
            try:
                os.remove(os.path.join(folder, name))
            except OSError as error:
                self._append_line(
                    Level.ERR,
                    f"Unable to remove backup log file {_quote(name)} ({error.strerror}), "
                    "will attempt next rotation",
                )
                return
            self._append_line(Level.INF, f"Purged log file {_quote(name)}")


def _open(path: str) -> tuple[int, int]:
    refuse_planted(path)
    fd = files.open(path, _FLAGS, _PERMISSIONS)
    return fd, os.fstat(fd).st_size


def _quote(text: str) -> str:
    return go_quote(os.fsencode(text))


def _stamp(now_ns: int) -> str:
    seconds, nanos = divmod(now_ns, 1_000_000_000)
    return f"{time.strftime('%Y.%m.%d.%H.%M.%S', time.localtime(seconds))}.{nanos:09d}"


def _is_backup(name: str, base: str) -> bool:
    stamp = name[len(base) + 1 :]
    if not name.startswith(base + ".") or not _STAMP.match(stamp):
        return False
    try:
        datetime.strptime(stamp[:19], "%Y.%m.%d.%H.%M.%S")
    except ValueError:
        return False
    return True
