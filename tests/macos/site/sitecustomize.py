"""Lets each Python process with this directory on its path imitate macOS."""

import os
import sys
from importlib.machinery import PathFinder
from importlib.util import module_from_spec

_HERE = os.path.dirname(os.path.realpath(__file__))


def _load(name, directories):
    """Run a module without a trace in ``sys.path``: the process may have a ``tests`` of its own."""
    if spec := PathFinder.find_spec(name, directories):
        module = module_from_spec(spec)
        spec.loader.exec_module(module)
        return module
    return None


# This file hides the one of tox, or of the distribution.
_load("sitecustomize", [each for each in sys.path if os.path.realpath(each) != _HERE])
if sys.platform == "linux":
    for _name in "kqueue", "system":
        _load(_name, [os.path.dirname(_HERE)]).install()
