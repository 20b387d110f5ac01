"""Lets the caches of open files give descriptors back when connections need them.

The limit belongs to the process, which may have several servers in different threads.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from threading import Lock
from typing import Any
from weakref import WeakKeyDictionary

__all__ = ["add_cache", "descriptor_limit", "is_scarce", "shrink_caches"]

_caches: WeakKeyDictionary[Any, Callable[[Any], object]] = WeakKeyDictionary()
_lock = Lock()
#: The C library of Windows has so many descriptors for files. Sockets need none.
_WINDOWS_LIMIT = 8192


def descriptor_limit() -> int:
    """The number of descriptors that this process may have."""
    if sys.platform == "win32":
        return _WINDOWS_LIMIT
    import resource

    limit = resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    return sys.maxsize if limit < 0 else limit


def is_scarce(descriptor: int, limit: int) -> bool:
    """Whether a new descriptor shows that three quarters are in use: the system always assigns the
    lowest free number."""
    return descriptor >= limit - limit // 4


def add_cache(cache: object, shrink: Callable[[Any], object]) -> None:
    """Let :func:`shrink_caches` call ``shrink(cache)``, in any thread, while the cache exists."""
    with _lock:
        _caches[cache] = shrink


def shrink_caches() -> None:
    """Ask all caches for descriptors, which become free a little later."""
    with _lock:
        caches = [*_caches.items()]
    for cache, shrink in caches:
        shrink(cache)
