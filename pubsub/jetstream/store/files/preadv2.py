"""``RWF_NOWAIT`` through the C library, for a Python that was built with older headers."""

from __future__ import annotations

import ctypes
import errno
import os
import sys

__all__ = ["read_with_libc"]

_NOWAIT = 8
_library = ctypes.CDLL(None, use_errno=True) if sys.platform == "linux" else None
#: The offset has 64 bits under the first name in glibc, and under the second one in musl.
_preadv2 = getattr(_library, "preadv64v2", None) or getattr(_library, "preadv2", None)
if _preadv2 is not None:
    _preadv2.argtypes = ctypes.c_int, ctypes.c_void_p, ctypes.c_int, ctypes.c_int64, ctypes.c_int
    _preadv2.restype = ctypes.c_ssize_t
#: ``struct iovec``: an address and a length
_Vector = ctypes.c_size_t * 2


def read_with_libc(descriptor: int, size: int, offset: int) -> bytes:
    """Read as many of the bytes as are in the page cache."""
    if _preadv2 is None:
        raise OSError(errno.ENOSYS, os.strerror(errno.ENOSYS))
    # an array of ctypes would create a class for each size
    data = bytearray(size or 1)
    start = ctypes.c_char.from_buffer(data)
    count = _preadv2(descriptor, _Vector(ctypes.addressof(start), size), 1, offset, _NOWAIT)
    if count < 0 and (number := ctypes.get_errno()) not in (errno.EAGAIN, errno.EINTR):
        raise OSError(number, os.strerror(number))
    return bytes(memoryview(data)[: max(count, 0)])
