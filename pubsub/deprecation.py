"""Warns of names that stay only so that existing programs keep working."""

from __future__ import annotations

import warnings

__all__ = ["deprecated"]


def deprecated(name: str, instead: str, *, compiled: bool = False) -> None:
    """Warn the caller of the function that calls this.

    :param compiled: that function is compiled, so it has no frame.
    """
    text = f"{name} is deprecated: use {instead}"
    warnings.warn(text, DeprecationWarning, stacklevel=2 if compiled else 3)
