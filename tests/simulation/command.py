"""``python -m tests.simulation`` on the installed package, which the checkout would hide."""

import sys
from pathlib import Path

_PROGRAM = (
    f"import runpy, sys; del sys.path[0]; sys.path.append({str(Path(__file__).parents[2])!r});"
    " runpy.run_module('tests.simulation', run_name='__main__')"
)
COMMAND = (sys.executable, "-c", _PROGRAM)
