"""The entries that ``pubsub-admin move`` and declared streams keep in metadata.

They are no part of what a client has configured: a repeated creation ignores them, and an update
keeps those that it does not name.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

__all__ = [
    "DECLARED_HEADER",
    "DECLARED_MARKS",
    "MOVE_MARK",
    "declared_metadata",
    "is_declared",
    "is_open_copy",
    "marks_of",
    "with_marks_of",
]

MOVE_MARK: Final = "pubsub-admin.move"
#: A request has this header if it applies a declaration. Like protection, it is no permission.
DECLARED_HEADER: Final = b"Pubsub-Declared"
#: a prefix
DECLARED_MARKS: Final = "pubsub-config."
#: a mark whose fourth item, ``CopyMark.configs``, is empty
_OPEN: Final = re.compile(r'\[(?:[^,]*, ){3}""')


def is_declared(metadata: Mapping[str, str]) -> bool:
    """Whether a server has applied an entry of its configuration to this stream or consumer."""
    return f"{DECLARED_MARKS}entries" in metadata


def declared_metadata(metadata: Mapping[str, str]) -> set[str]:
    """The keys of the metadata that the latest applied entry has set, quoted as in a URL."""
    fields = metadata.get(f"{DECLARED_MARKS}fields", "").partition("@")[0].split()
    return {each.removeprefix("metadata.") for each in fields if each.startswith("metadata.")}


def is_open_copy(metadata: Mapping[str, str]) -> bool:
    """Whether ``pubsub-admin move`` has announced an update of this stream's contents."""
    return bool(_OPEN.match(metadata.get(MOVE_MARK, "")))


def marks_of(metadata: Mapping[str, str]) -> dict[str, str]:
    """Only those entries."""
    return {k: v for k, v in metadata.items() if k == MOVE_MARK or k.startswith(DECLARED_MARKS)}


def with_marks_of(stored: Mapping[str, str], requested: Mapping[str, str]) -> dict[str, str]:
    """The requested metadata, with the stored marks in place of its own."""
    own = marks_of(requested)
    return {k: v for k, v in requested.items() if k not in own} | marks_of(stored)
