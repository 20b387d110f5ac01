"""The streams that the arguments of a command select."""

from __future__ import annotations

from collections.abc import Sequence
from fnmatch import fnmatchcase

__all__ = ["is_chosen"]


def is_chosen(name: str, patterns: Sequence[str]) -> bool:
    """Whether a stream matches one of the patterns, or there are none. A name with brackets does
    not match itself as a pattern."""
    return not patterns or name in patterns or any(fnmatchcase(name, each) for each in patterns)
