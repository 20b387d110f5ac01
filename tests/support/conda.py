"""conda-forge's CPython, for systems whose distribution has none that is new enough."""

from __future__ import annotations

import sys
from pathlib import Path

__all__ = ["VERSION", "python_command"]

#: That of the Python which runs the tests.
VERSION = "{}.{}".format(*sys.version_info)


def python_command(prefix: Path, *options: str, version: str = VERSION) -> list[str]:
    """Return the command that installs it into a new directory."""
    create = ["micromamba", "create", "--yes", "--quiet", "--channel=conda-forge"]
    return [*create, f"--prefix={prefix}", *options, f"python={version}"]
