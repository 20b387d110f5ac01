"""Makes files durable, with the call that does so on this system.

On macOS, ``fsync`` returns while the data is in the cache of the drive.
"""

from __future__ import annotations

import errno
import fcntl
import os

__all__ = ["sync_data", "sync_file"]

#: the answers of file systems that have nothing better than ``fsync``
_UNSUPPORTED = (errno.ENOTSUP, errno.EINVAL, errno.ENOTTY)


def sync_file(descriptor: int) -> None:
    """Return when a file, or the names in a directory, are on the storage device."""
    full = getattr(fcntl, "F_FULLFSYNC", None)
    if full is not None:
        try:
            fcntl.fcntl(descriptor, full)
        except OSError as error:
            if error.errno not in _UNSUPPORTED:
                raise
        else:
            return
    os.fsync(descriptor)


def sync_data(descriptor: int) -> None:
    """Like :func:`sync_file`, but the times of the file may be left out."""
    if hasattr(os, "fdatasync") and not hasattr(fcntl, "F_FULLFSYNC"):
        os.fdatasync(descriptor)
    else:
        sync_file(descriptor)
