"""Measures the output that a peer has not taken yet, to tell a slow reader from a stalled one."""

from __future__ import annotations

import sys
from contextlib import suppress
from typing import Any

__all__ = ["unsent_bytes"]


def unsent_bytes(transport: Any) -> int:
    """Return the bytes in the buffer of a TCP transport, and on Linux those in the kernel's.

    The kernel may hold megabytes, and takes no more until a third of them are gone.
    """
    size: int = len(transport.dataBuffer) - transport.offset + transport._tempDataLen
    if sys.platform == "linux":
        from fcntl import ioctl
        from termios import TIOCOUTQ

        # the connection may be closed
        with suppress(OSError, ValueError):
            size += int.from_bytes(ioctl(transport.fileno(), TIOCOUTQ, bytes(4)), sys.byteorder)
    return size
