"""The amount of testing: less in the usual run, more with ``PUBSUB_THOROUGH``.

The usual run is for each change during development. It skips the tests marked ``slow``, and those
marked ``thorough`` use only a part of their cases. ``tox -e py313-native`` sets the variable.
"""

from __future__ import annotations

import os

__all__ = ["THOROUGH", "rounds"]

THOROUGH = bool(os.environ.get("PUBSUB_THOROUGH"))


def rounds(usual: int, thorough: int) -> int:
    """Return the number of rounds for a random test."""
    return thorough if THOROUGH else usual
