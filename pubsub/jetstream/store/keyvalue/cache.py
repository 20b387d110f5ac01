"""The messages that were last written or fetched, of all streams of a database."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pubsub.store_interfaces import StoredMessage

__all__ = ["MessageCache", "heap_size"]

#: The bytes of one generation, which the reactor frees in about a millisecond.
GENERATION = 4 * 1024 * 1024
#: The bytes of the objects of one message, besides its text.
_OBJECTS = 320


def heap_size(count: int, size: int) -> int:
    """The bytes in memory of so many messages, which add ``size`` bytes to their stream."""
    return size + _OBJECTS * count


class MessageCache:
    """Two generations, of which the older one is dropped as a whole.

    The last two additions always stay, however large: a reader may need two messages at once.
    Removed messages stay, too; the index of their stream hides them.
    """

    def __init__(self) -> None:
        self._young: dict[bytes, dict[int, StoredMessage]] = {}
        self._old: dict[bytes, dict[int, StoredMessage]] = {}
        self._size = 0

    def add(self, stream_id: bytes, messages: Sequence[StoredMessage], size: int) -> None:
        """Add durable messages, which add ``size`` bytes to their stream."""
        if self._size >= GENERATION:
            self._old, self._young, self._size = self._young, {}, 0
        self._young.setdefault(stream_id, {}).update({each[0]: each for each in messages})
        self._size += heap_size(len(messages), size)

    def get(self, stream_id: bytes, seq: int) -> StoredMessage | None:
        """Return a message if it is cached."""
        for generation in (self._young, self._old):
            if (own := generation.get(stream_id)) and (message := own.get(seq)):
                return message
        return None
