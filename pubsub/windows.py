"""What Windows lacks, and what it knows of the process. For the rest of its differences, see
:mod:`pubsub.portable_files` and :mod:`pubsub.portable_sockets`."""

from __future__ import annotations

import sys

__all__ = ["IS_WINDOWS", "missing_on_windows"]

IS_WINDOWS = sys.platform == "win32"


def missing_on_windows(feature: str) -> str:
    """The text that refuses a feature."""
    return (
        f"{feature} is not available on Windows; for that, run the server in WSL, the Windows "
        "Subsystem for Linux (wsl --install)"
    )


if sys.platform == "win32":
    import ctypes
    import struct

    def physical_memory() -> int:
        """The bytes of memory of this machine."""
        # MEMORYSTATUSEX, which begins with its size
        status = ctypes.create_string_buffer(struct.pack("I", 64), 64)
        if not ctypes.windll.kernel32.GlobalMemoryStatusEx(status):
            raise ctypes.WinError()
        return int(struct.unpack_from("IIQ", status)[2])

    def working_set() -> int:
        """The resident bytes of this process; 0 if they are unknown."""
        # PROCESS_MEMORY_COUNTERS
        counters, this = ctypes.create_string_buffer(struct.calcsize("II8P")), ctypes.c_void_p(-1)
        ctypes.windll.kernel32.K32GetProcessMemoryInfo(this, counters, len(counters))
        return int(struct.unpack_from("IIPP", counters)[3])
