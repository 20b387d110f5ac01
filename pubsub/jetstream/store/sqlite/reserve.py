"""A file that occupies space, and gives it up when the disk is full.

SQLite needs space for whatever it does: to open a database, to delete rows, and to copy its log
into the database.
"""

from __future__ import annotations

import errno
import os
from contextlib import suppress

__all__ = ["RESERVE", "ReserveFile"]

#: The bytes that new messages have to leave. Half of them are for the progress of consumers, and
#: the rest is enough for a step of a removal.
RESERVE = 1024 * 1024
#: The file grows by multiples of this.
_STEP = 64 * 1024


class ReserveFile:
    """The reserve of one database. Its methods raise ``OSError``.

    :ivar size: the bytes that it occupies.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._descriptor = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        self.size = os.fstat(self._descriptor).st_size
        if os.fstat(self._descriptor).st_blocks * 512 < self.size:
            # a copy of the file may be sparse
            self.release()

    def free_bytes(self) -> int:
        """The free space in the file system."""
        found = os.statvfs(self._path)
        return found.f_bavail * found.f_frsize

    def hold(self, size: int) -> None:
        """Occupy at least so many bytes, or change nothing."""
        if size <= self.size:
            return
        size += -size % _STEP
        try:
            self._allocate(size)
        except OSError:
            os.ftruncate(self._descriptor, self.size)
            raise
        self.size = size

    def _allocate(self, size: int) -> None:
        try:
            if hasattr(os, "posix_fallocate"):
                os.posix_fallocate(self._descriptor, self.size, size - self.size)
                return
        except OSError as error:
            if error.errno not in (errno.EINVAL, errno.EOPNOTSUPP):
                raise
        at = self.size
        while at < size:
            # zeros would take no space in a file system that compresses
            at += os.pwrite(self._descriptor, os.urandom(min(_STEP, size - at)), at)

    def refill(self) -> None:
        """Occupy :data:`RESERVE`, or as much of it as is free."""
        self.release(RESERVE)
        with suppress(OSError):
            self.hold(min(RESERVE, (self.size + self.free_bytes()) // _STEP * _STEP))

    def release(self, keep: int = 0) -> None:
        """Give up all but so many bytes."""
        if keep < self.size:
            os.ftruncate(self._descriptor, keep)
            self.size = keep

    def close(self) -> None:
        """Close the file, which keeps its space for the next start."""
        os.close(self._descriptor)
