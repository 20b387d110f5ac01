"""Limits of the operating system for this process."""

from __future__ import annotations

import contextlib
import os
import sys

from pubsub.container import _groups, _numbers

__all__ = [
    "claim_memory",
    "grow_descriptor_table",
    "hard_limit",
    "raise_descriptor_limit",
    "release_free_memory",
]

#: Used if the hard limit is unlimited, since the kernel refuses values above a limit of its own.
_ENOUGH = 1 << 20
#: The descriptors to make room for: half a megabyte of the kernel's memory.
_USUAL = 1 << 16


class _Memory:
    """Whether the memory of this process belongs to a server, and not to a program around it."""

    is_claimed = False


def claim_memory() -> None:
    """Declare that this process runs only a server, so that the limit of its cgroup applies."""
    _Memory.is_claimed = True


def hard_limit(option: int) -> int:
    """The bytes of memory that the server must stay below; 0 for no limit.

    :param option: the value of ``memory_limit``.
    """
    if option:
        return max(option, 0)
    names = "memory.max", "memory.limit_in_bytes"
    groups = _groups("memory") if _Memory.is_claimed else ()
    limits = [each for group in groups for each in _numbers(group, *names)]
    return min((each for each in limits if each < 2**62), default=0)


def release_free_memory() -> None:
    """Let glibc return the free parts of its heap to the system. It keeps them otherwise, and they
    count for the limit, although Python takes the memory for small objects from elsewhere."""
    if sys.platform == "linux":
        import ctypes

        # musl has no such function, and needs none.
        if (trim := getattr(ctypes.CDLL(None), "malloc_trim", None)) is not None:
            trim(ctypes.c_size_t(0))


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
    # Only a process that runs nothing but a server changes its limits.
    claim_memory()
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
