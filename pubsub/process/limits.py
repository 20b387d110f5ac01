"""Limits of the operating system for this process."""

from __future__ import annotations

import contextlib
import os
import sys

from pubsub.runtime.container import hard_memory_limit

__all__ = [
    "claim_memory",
    "grow_descriptor_table",
    "hard_limit",
    "raise_descriptor_limit",
    "release_free_memory",
    "use_one_heap",
]

#: Used if the hard limit is unlimited, since the kernel refuses values above a limit of its own.
_ENOUGH = 1 << 20
#: The descriptors to make room for: half a megabyte of the kernel's memory.
_USUAL = 1 << 16
#: From glibc's ``malloc.h``.
_M_ARENA_MAX = -8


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
    return hard_memory_limit() if _Memory.is_claimed else 0


def release_free_memory() -> None:
    """Let glibc return the free parts of its heap to the system. It keeps them otherwise, and they
    count for the limit, although Python takes the memory for small objects from elsewhere."""
    if sys.platform == "linux":
        import ctypes

        # musl has no such function, and needs none.
        if (trim := getattr(ctypes.CDLL(None), "malloc_trim", None)) is not None:
            trim(ctypes.c_size_t(0))


def use_one_heap() -> None:
    """Let new threads share glibc's main heap. Call this before the first one starts.

    A heap of its own keeps a thread's largest buffers, even after :func:`release_free_memory`. It
    saves little waiting here, since most allocations hold the interpreter's lock.
    """
    if sys.platform == "linux" and "MALLOC_ARENA_MAX" not in os.environ:
        import ctypes

        if (set_option := getattr(ctypes.CDLL(None), "mallopt", None)) is not None:
            set_option(_M_ARENA_MAX, 1)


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
        except OSError, ValueError:
            # macOS has a lower limit than the hard one that it reports
            number //= 2
        else:
            return number
    return soft
