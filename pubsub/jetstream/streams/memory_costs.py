"""The memory that a stream takes, from the numbers of its keys, ids and messages.

The resident size of the process cannot tell that: it hardly falls after a purge. The constants are
bytes in 64-bit CPython, each without the text itself. The test of this module compares them with
what is allocated.

Keys and messages that are removed from between others leave gaps, which only similar ones can fill.
A gap counts two thirds. So a filtered purge makes room for all streams, but not so much that
another one could take the whole budget again, on top of the gaps.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.indexed import IndexedStream
from pubsub.jetstream.store.memory import MemoryStream

if TYPE_CHECKING:
    from pubsub.jetstream.streams.duplicates import Duplicates
    from pubsub.jetstream.streams.notes import MessageTtls
    from pubsub.store_interfaces import IStreamStore

__all__ = ["ID", "KEY", "MESSAGE", "TTL", "Holdings"]

#: A subject in the index, and a node of its tree: ``devices.ID.state`` takes one for each id.
KEY, _BRANCH = (122, 40) if COMPILED else (450, 400)
#: A ``Nats-Msg-Id`` in the duplicate window.
ID = 210
#: The expiry time of a message with ``Nats-TTL``.
TTL = 160
#: A sequence in a block of the index. Only a store in memory cannot freeze its blocks.
_ROW = 20
#: A message of a stream in memory, besides the bytes that the stream counts for it.
MESSAGE = 52 + _ROW
#: Python keeps objects up to this size in pools, each for one size.
_POOLED = 512


class Holdings(NamedTuple):
    """What a stream or a replica keeps in memory."""

    store: IStreamStore
    ids: Duplicates | None = None
    ttls: MessageTtls | None = None

    def cost(self) -> int:
        """Their bytes. The index of a plugin's own store is unknown, and does not count."""
        store, ids, ttls = self
        size = 0
        if isinstance(store, IndexedStream):
            index = store.message_index
            table = index.table
            size = KEY * len(table) + table.text_size + _BRANCH * table.branches
            if table.vacant:
                usual = KEY + _ROW + min(table.text_size // max(len(table), 1), _POOLED)
                size += usual * table.vacant * 2 // 3
            if isinstance(store, MemoryStream):
                size += index.size + MESSAGE * index.messages + _ROW * index.vacant_rows
                usual = min(index.size // max(index.messages, 1) + MESSAGE - _ROW, _POOLED)
                size += usual * store.holes * 2 // 3
        if ids is not None:
            count, text_size = ids.measure()
            size += ID * count + text_size
        if ttls is not None:
            size += TTL * (len(ttls.ends) + len(ttls.kept))
        return size
