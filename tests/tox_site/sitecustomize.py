"""Makes each process of a tox environment import the installed wheel, not the checkout.

``python -c`` and ``python -m`` search the working directory first. That is the checkout, whose
compiled modules are missing or out of date. tox.ini puts this directory on ``PYTHONPATH``.
"""

import os
import sys
from importlib.machinery import PathFinder

_CHECKOUT = os.path.realpath(os.path.join(os.path.dirname(__file__), "..", ".."))


class _OutsideCheckout:
    @staticmethod
    def find_spec(name, path=None, target=None):
        if name not in ("pubsub", "pytest_txpubsub"):
            return None
        others = [entry for entry in sys.path if os.path.realpath(entry) != _CHECKOUT]
        # An editable installation has no other copy: the usual finders then find the checkout.
        spec = PathFinder.find_spec(name, others)
        return spec if spec is not None and spec.has_location else None


sys.meta_path.insert(0, _OutsideCheckout)
