"""Makes files durable, with the call that does so on this system.

On macOS, ``fsync`` returns while the data is in the cache of the drive.
"""

from __future__ import annotations

import contextlib
import errno
import os
import sys

from pubsub.runtime.portable_files import DIRECTORY, files

if sys.platform != "win32":
    import fcntl
else:
    fcntl = None

__all__ = ["sync_data", "sync_file", "sync_file_system"]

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
    files.fsync(descriptor)


def sync_data(descriptor: int) -> None:
    """Like :func:`sync_file`, but the times of the file may be left out."""
    if hasattr(os, "fdatasync") and not hasattr(fcntl, "F_FULLFSYNC"):
        os.fdatasync(descriptor)
    else:
        sync_file(descriptor)


def sync_file_system(path: str | os.PathLike[str]) -> None:
    """Return when the file system that contains ``path`` has written all its data.

    Only a system without ``syncfs`` gets ``sync``, which waits for all file systems of the host,
    even from a container, and even for a network volume that hangs. Windows has neither call,
    so there this syncs only what is below the directory ``path``.
    """
    if sys.platform == "win32":
        _sync_tree(os.fspath(path))
        return
    descriptor = os.open(path, os.O_RDONLY)
    try:
        error = _syncfs(descriptor)
        # A seccomp filter may answer with either.
        if error in (errno.ENOSYS, errno.EPERM):
            os.sync()
            sync_file(descriptor)
        elif error:
            raise OSError(error, os.strerror(error), os.fspath(path))
    finally:
        os.close(descriptor)


def _sync_tree(path: str) -> None:
    is_directory = files.path.isdir(path)
    for name in files.listdir(path) if is_directory else ():
        with contextlib.suppress(FileNotFoundError):
            _sync_tree(f"{path}/{name}")
    descriptor = files.open(path, DIRECTORY if is_directory else os.O_WRONLY)
    try:
        sync_file(descriptor)
    finally:
        os.close(descriptor)


def _syncfs(descriptor: int) -> int:
    """Return 0 or an errno."""
    try:
        import ctypes

        call = ctypes.CDLL(None, use_errno=True).syncfs
    except ImportError, OSError, AttributeError:
        return errno.ENOSYS
    return ctypes.get_errno() if call(descriptor) else 0
