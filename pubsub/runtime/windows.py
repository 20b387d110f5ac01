"""What Windows lacks. For the rest of its differences, see
:mod:`pubsub.runtime.portable_files` and :mod:`pubsub.runtime.portable_sockets`."""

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
