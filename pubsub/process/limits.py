"""Limits of the operating system for this process."""

from __future__ import annotations

import sys

__all__ = ["raise_descriptor_limit"]

#: Used if the hard limit is unlimited, since the kernel refuses values above a limit of its own.
_ENOUGH = 1 << 20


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
