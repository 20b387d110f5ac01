"""Limits of the operating system for this process."""

from __future__ import annotations

import contextlib
import os
import sys

__all__ = ["grow_descriptor_table", "raise_descriptor_limit"]

#: Used if the hard limit is unlimited, since the kernel refuses values above a limit of its own.
_ENOUGH = 1 << 20
#: The descriptors to make room for: half a megabyte of the kernel's memory.
_USUAL = 1 << 16


def grow_descriptor_table(limit: int) -> None:
    """Let Linux enlarge its table now. Once the process has threads, each doubling of the table
    stops the reactor for tens of milliseconds."""
    if sys.platform == "linux":
        import fcntl

        with contextlib.suppress(OSError):
            os.close(fcntl.fcntl(2, fcntl.F_DUPFD_CLOEXEC, min(limit, _USUAL) - 1))


def raise_descriptor_limit() -> int:
    """Raise the soft limit of open files to the hard limit, as Go programs do when they start.

    Each connection needs a descriptor, and the soft limit is 1024 on many systems. Returns the
    resulting limit, 0 if it is unknown. A limit that cannot be raised is not an error.
    """
    if sys.platform == "win32":
        return 0
    import resource

    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    number = _ENOUGH if hard == resource.RLIM_INFINITY else hard
    while soft != resource.RLIM_INFINITY and soft < number:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (number, hard))
        except (OSError, ValueError):
            # macOS has a lower limit than the hard one that it reports
            number //= 2
        else:
            return number
    return soft
