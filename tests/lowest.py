"""Installs the oldest version that setup.py allows of each library that the server uses.

``tox -e lowest`` calls this, and then runs the tests.
"""

from __future__ import annotations

import re
import subprocess
import sys
from importlib.metadata import requires

#: They have tools, which the server does not import.
_TOOLS = re.compile(r'extra == "(compile|dev|docs|quick|test)"')


def pins() -> list[str]:
    """The requirements of the installed package, with ``==`` in place of ``>=``."""
    needed = [line for line in requires("txpubsub") if not _TOOLS.search(line)]
    return [line.partition(";")[0].replace(">=", "==") for line in needed]


if __name__ == "__main__":
    sys.exit(subprocess.call([sys.executable, "-m", "pip", "install", "--quiet", *pins()]))
