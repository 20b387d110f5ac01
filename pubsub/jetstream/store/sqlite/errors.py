"""The kinds of errors of SQLite."""

from __future__ import annotations

import errno
import sqlite3

from pubsub.store_interfaces import StoreFailed

__all__ = ["is_damage", "is_full", "is_io_error", "store_failed"]


def is_full(error: BaseException | None) -> bool:
    """Whether the disk has no space left."""
    if isinstance(error, OSError):
        return error.errno in (errno.ENOSPC, errno.EDQUOT)
    return isinstance(error, sqlite3.OperationalError) and "disk is full" in str(error)


def is_io_error(error: BaseException | None) -> bool:
    """Whether the system has failed to read, write or sync a file. SQLite does not say which."""
    is_reported = isinstance(error, sqlite3.OperationalError) and "I/O" in str(error)
    return is_reported or (isinstance(error, OSError) and error.errno == errno.EIO)


def is_damage(error: BaseException | None) -> bool:
    """Whether SQLite has found that its own structures are damaged."""
    return type(error) is sqlite3.DatabaseError


def store_failed(action: str, error: BaseException | None) -> StoreFailed:
    """Convert an error of SQLite, or of the operating system."""
    return StoreFailed(f"cannot {action}: {error}", full=is_full(error))
