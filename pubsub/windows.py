"""Refuses to start on Windows, before a missing module or signal causes an obscure error."""

from __future__ import annotations

import sys
from collections.abc import Callable

__all__ = ["refuse_windows"]


def refuse_windows(error: Callable[[str], BaseException]) -> None:
    """Raise ``error`` with the remedy if this is Windows."""
    if sys.platform == "win32":
        raise error(
            "this server does not run on Windows itself; install and run it in WSL, the Windows "
            "Subsystem for Linux (wsl --install)"
        )
