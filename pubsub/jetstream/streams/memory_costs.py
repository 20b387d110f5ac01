"""The memory that a stream takes, from the numbers of its keys, ids and messages.

The resident size of the process cannot tell that: it hardly falls after a purge. The constants are
bytes in 64-bit CPython, each without the text itself. The test of this module compares them with
what is allocated.

Keys and messages that are removed from between others leave gaps, which only similar ones can fill.
A gap counts two thirds. So a filtered purge makes room for all streams, but not so much that
another one could take the whole budget again, on top of the gaps.

The size of a gap is a guess from what has stayed, which may be much larger. So gaps count at most
three quarters of what the stream has lost since its peak, or of what it leaves of the budget.
Otherwise a purge could raise the count, or leave a stream with few keys above the budget.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.blocks import BLOCK
from pubsub.jetstream.store.indexed import IndexedStream
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.jetstream.streams.duplicates import ID_BYTES

if TYPE_CHECKING:
    from pubsub.jetstream.streams.duplicates import Duplicates
    from pubsub.jetstream.streams.notes import MessageTtls
    from pubsub.store_interfaces import IStreamStore

__all__ = ["ID", "KEY", "MESSAGE", "TTL", "Holdings"]

#: A subject in the index, and a node of its tree: ``devices.ID.state`` takes one for each id.
KEY, _BRANCH = (126, 40) if COMPILED else (450, 400)
#: A ``Nats-Msg-Id`` in the duplicate window.
ID = ID_BYTES
#: The expiry time of a message with ``Nats-TTL``.
TTL = 160
#: A row in a block of the index. Only a store in memory cannot freeze its blocks.
_ROW = 20
#: The objects of a packed block, which a single message can keep.
_BLOCK = 720
#: A message of a stream in memory, besides the bytes that the stream counts for it.
MESSAGE = 52 + _ROW
#: Python keeps objects up to this size in pools, each for one size.
_POOLED = 512


class Holdings(NamedTuple):
    """What a stream or a replica keeps in memory."""

    store: IStreamStore
    ids: Duplicates | None = None
    ttls: MessageTtls | None = None

    def cost(self, budget: int = -1) -> int:
        """Their bytes. The index of a plugin's own store is unknown, and does not count.

        :param budget: that of the server; -1 if it has none.
        """
        store, ids, ttls = self
        size = _store_cost(store, budget) if isinstance(store, IndexedStream) else 0
        if ids is not None:
            size += ids.nbytes
        if ttls is not None:
            size += TTL * (len(ttls.ends) + len(ttls.kept))
        return size


def _store_cost(store: IndexedStream, budget: int) -> int:
    index = store.message_index
    table = index.table
    size = KEY * len(table) + table.text_size + _BRANCH * table.branches
    size += _BLOCK * (index.gaps // BLOCK)
    gaps = table.vacant * (KEY + _ROW + min(table.text_size // max(len(table), 1), _POOLED))
    if isinstance(store, MemoryStream):
        size += index.size + MESSAGE * index.messages + _ROW * index.vacant_rows
        gaps += store.holes * min(index.size // max(index.messages, 1) + MESSAGE - _ROW, _POOLED)
    store.peak_memory = max(store.peak_memory, size) if gaps else size
    peak = store.peak_memory if budget < 0 else min(store.peak_memory, budget)
    return size + min(gaps * 2 // 3, max(peak - size, 0) * 3 // 4)
