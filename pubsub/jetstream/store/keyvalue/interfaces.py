"""What the store needs from a database."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TypeAlias

from zope.interface import Interface

__all__ = ["Changes", "IOrderedDatabase"]

#: New values by key; ``None`` deletes a key.
Changes: TypeAlias = dict[bytes, bytes | None]


class IOrderedDatabase(Interface):
    """The methods of :class:`pubsub.key_value.KeyValueBackend` that a plugin defines."""

    def connect(directory: str) -> None:
        """Open the database."""

    def get(key: bytes) -> bytes | None:
        """Return the value of a key."""

    def scan(start: bytes, end: bytes) -> Iterable[tuple[bytes, bytes]]:
        """Return the keys and values of a range."""

    def write(changes: Iterable[tuple[bytes, bytes | None]]) -> None:
        """Make all of these changes durable, or none."""

    def close() -> None:
        """Close the database."""
