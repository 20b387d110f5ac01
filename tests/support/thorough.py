"""The number of seeds and rounds of randomized tests: ``PUBSUB_THOROUGH`` raises it.

``make soak`` sets the variable. The slow tests do not need it: see ``tests/support/tiers.py``.
"""

from __future__ import annotations

import os

__all__ = ["THOROUGH", "rounds"]

THOROUGH = bool(os.environ.get("PUBSUB_THOROUGH"))


def rounds(usual: int, thorough: int) -> int:
    """Return the number of rounds for a random test."""
    return thorough if THOROUGH else usual
