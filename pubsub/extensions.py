"""The optional parts of an installation: the compiled modules, and the libraries of extras."""

from __future__ import annotations

import os
import shlex
import sys

__all__ = ["advice_for_extra", "are_enabled"]


def are_enabled() -> bool:
    """Return False if ``PUBSUB_NO_EXTENSIONS`` is set."""
    return os.environ.get("PUBSUB_NO_EXTENSIONS", "") in ("", "0")


def advice_for_extra(extra: str) -> str:
    """Return the command that installs the libraries of an extra for the running Python.

    It names the libraries. This package is on no index, so its name would find nothing there, or
    a stranger's package.
    """
    # imported here, because it would slow down each start
    from importlib.metadata import PackageNotFoundError, requires

    try:
        parts = [line.partition(";") for line in requires("txpubsub") or ()]
    except PackageNotFoundError:
        parts = []
    libraries = [name.strip() for name, _, marker in parts if f'extra == "{extra}"' in marker]
    if not libraries:
        return f"run pip install '.[{extra}]' in the source of pubsub, and start that installation"
    return shlex.join([sys.executable, "-m", "pip", "install", *libraries])
