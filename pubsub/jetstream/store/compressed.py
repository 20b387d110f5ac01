"""Keeps the columns of an index compressed in memory while they are not in use.

Each search reads the index in the reactor, so no part of it may be left on disk, or in a mapped
file whose pages the system can drop. Compressed, a message takes about five bytes if subjects and
sizes are random, and almost none if they follow a pattern.
"""

from __future__ import annotations

import struct
import threading
import weakref
import zlib
from array import array
from collections import deque
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.store.columns import differences, pack, running_sums, shift

if TYPE_CHECKING:
    from pubsub.jetstream.store.blocks import Block

__all__ = ["ColumnCache", "CompressedColumn", "limit_cache", "server_cache"]

#: The bytes of decoded columns without a memory limit: enough for 25 million messages.
MOST_DECODED = 256 * 1024 * 1024
#: The part of a memory limit that they may take, out of what the budget leaves free.
_SHARE = 16
#: The bytes that an index may decode while it is opened.
_OPENING = 4 * 1024 * 1024
#: The objects around a decoded column, in bytes.
_OBJECTS = 512
#: Stand for the width of numbers that are stored as differences, and as a base and offsets.
_ASCENDING, _BASED = "+", "^"

_base = struct.Struct("<Q")
_local = threading.local()


class CompressedColumn:
    """A column of a frozen block. On its first use, it puts its numbers in its own place.

    :param data: the result of :meth:`encode`.
    """

    __slots__ = ("__weakref__", "_count", "_data", "_home", "_numbers")

    def __init__(self, data: bytes, count: int) -> None:
        self._data, self._count = data, count
        self._numbers: memoryview | None = None
        self._home: tuple[ColumnCache, weakref.ref[Block], str] | None = None

    @staticmethod
    def encode(numbers: array[int], *, ascending: bool) -> bytes:
        """Compress numbers of 32 bits, or of 64 bits if they are not ``ascending``.

        :param ascending: whether their differences are likely to be smaller than they are.
        """
        if numbers.itemsize > 4 and (base := min(filter(None, numbers), default=1) - 1):
            offsets = CompressedColumn.encode(shift(numbers, -base), ascending=False)
            return _BASED.encode() + _base.pack(base) + offsets
        width, data = (_ASCENDING, bytes(differences(numbers))) if ascending else pack(numbers)
        size = len(data) // len(numbers)
        # the high bytes are much alike, and compress well if they are adjacent
        return width.encode() + zlib.compress(b"".join(data[at::size] for at in range(size)), 1)

    def decode(self) -> memoryview:
        """The numbers, for a single use."""
        if self._numbers is not None:
            return self._numbers
        if chr(self._data[0]) == _BASED:
            offsets = CompressedColumn(self._data[1 + _base.size :], self._count).decode().obj
            assert isinstance(offsets, array)
            return memoryview(shift(offsets, _base.unpack_from(self._data, 1)[0]))
        width, planes, count = chr(self._data[0]), zlib.decompress(self._data[1:]), self._count
        data, size = bytearray(len(planes)), len(planes) // count
        for at in range(size):
            data[at::size] = planes[at * count : (at + 1) * count]
        if width == _ASCENDING:
            return memoryview(running_sums(array("I", data)))
        return memoryview(array(width, data))

    def load(self) -> memoryview:
        """The numbers, which the block uses from now on."""
        numbers = self._numbers
        if numbers is None:
            numbers = self._numbers = self.decode()
            if self._home is not None:
                self._exchange(self, numbers)
                self._home[0].add(self, numbers.nbytes + _OBJECTS)
        return numbers

    def unload(self) -> None:
        """Free the decoded numbers."""
        self._exchange(self._numbers, self)
        self._numbers = None

    def _exchange(self, old: object, new: object) -> None:
        assert self._home is not None
        block, name = self._home[1](), self._home[2]
        # the block may have changed, and have other columns
        if block is not None and getattr(block, name) is old:
            setattr(block, name, new)

    @property
    def nbytes(self) -> int:
        """The bytes of the compressed numbers and their objects."""
        return len(self._data) + _OBJECTS // 2

    def __len__(self) -> int:
        return self._count

    def __getitem__(self, at: int | slice) -> Any:
        return self.load()[at]

    def __iter__(self) -> Iterator[int]:
        return iter(self.decode())

    def __reversed__(self) -> Iterator[int]:
        return iter(self.decode()[::-1])


class ColumnCache:
    """Limits decoded columns. It replaces them in their blocks, so only one thread may use both.

    An index has its own cache while some thread opens it, and then joins that of its server.

    :ivar most: their bytes. The latest column stays, even if it is larger.
    """

    __slots__ = ("_decoded", "_joined", "_size", "most")

    def __init__(self, most: int = _OPENING) -> None:
        self.most, self._size = most, 0
        self._joined: ColumnCache | None = None
        #: made on demand, since most streams are small; a deleted block frees its columns at once
        self._decoded: deque[tuple[weakref.ref[CompressedColumn], int]] | None = None

    def manage(self, block: Block) -> None:
        """Take care of the compressed columns of a block that has just been frozen."""
        for name in ("positions", "subject", "preceding", "size", "place"):
            if isinstance(column := getattr(block, name), CompressedColumn):
                column._home = self, weakref.ref(block), name
                block.compressed += (column,)

    def join(self, other: ColumnCache) -> None:
        """Free all columns, and leave later ones to another cache."""
        self._trim(0)
        self._decoded, self._joined = None, other

    def add(self, column: CompressedColumn, size: int) -> None:
        """Count a column that was decoded, and free the oldest ones to make room for it."""
        if self._joined is not None:
            self._joined.add(column, size)
            return
        self._trim(self.most - size)
        decoded = self._decoded = self._decoded or deque()
        decoded.append((weakref.ref(column), size))
        self._size += size

    def _trim(self, most: int) -> None:
        while self._decoded and self._size > most:
            reference, size = self._decoded.popleft()
            self._size -= size
            if (oldest := reference()) is not None:
                oldest.unload()


def server_cache() -> ColumnCache:
    """The cache of all stores in this thread. Servers that share it share a memory limit, too."""
    cache: ColumnCache | None = getattr(_local, "cache", None)
    if cache is None:
        cache = _local.cache = ColumnCache(MOST_DECODED)
    return cache


def limit_cache(limit: int) -> None:
    """Size that cache for a hard limit of memory, which is 0 if there is none."""
    cache = server_cache()
    cache.most = limit // _SHARE if limit else MOST_DECODED
    cache._trim(cache.most)
