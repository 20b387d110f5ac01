"""Keeps the columns of an index compressed in memory while they are not in use.

Each search reads the index in the reactor, so no part of it may be left on disk, or in a mapped
file whose pages the system can drop. Compressed, a message takes about five bytes if subjects and
sizes are random, and almost none if they follow a pattern.
"""

from __future__ import annotations

import weakref
import zlib
from array import array
from collections import deque
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from pubsub.jetstream.store.columns import differences, pack, running_sums

if TYPE_CHECKING:
    from pubsub.jetstream.store.blocks import Block

__all__ = ["ColumnCache", "CompressedColumn"]

#: The decoded columns of one index: all that reading five million messages needs, about 40 MB.
MOST_DECODED = 4096
#: Stands for the width of numbers that are stored as differences.
_ASCENDING = "+"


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
        """Compress numbers of 32 bits.

        :param ascending: whether their differences are likely to be smaller than they are.
        """
        width, data = (_ASCENDING, bytes(differences(numbers))) if ascending else pack(numbers)
        size = len(data) // len(numbers)
        # the high bytes are much alike, and compress well if they are adjacent
        return width.encode() + zlib.compress(b"".join(data[at::size] for at in range(size)), 1)

    def decode(self) -> memoryview:
        """The numbers, for a single use."""
        if self._numbers is not None:
            return self._numbers
        width, planes, count = chr(self._data[0]), zlib.decompress(self._data[1:]), self._count
        data, size = bytearray(len(planes)), len(planes) // count
        for at in range(size):
            data[at::size] = planes[at * count : (at + 1) * count]
        if width == _ASCENDING:
            return memoryview(running_sums(array("I", data)))
        return memoryview(array(width, data))

    def load(self) -> memoryview:
        """The numbers, which the block uses from now on."""
        if self._numbers is None:
            self._numbers = self.decode()
            if self._home is not None:
                self._exchange(self, self._numbers)
                self._home[0].add(self)
        return self._numbers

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

    def __len__(self) -> int:
        return self._count

    def __getitem__(self, at: int | slice) -> Any:
        return self.load()[at]

    def __iter__(self) -> Iterator[int]:
        return iter(self.decode())

    def __reversed__(self) -> Iterator[int]:
        return iter(self.decode()[::-1])


class ColumnCache:
    """Limits the decoded columns of one index.

    :ivar is_scanning: whether each column is used only once at present, so that none is kept.
    """

    __slots__ = ("_decoded", "is_scanning")

    def __init__(self) -> None:
        self.is_scanning = False
        #: made on demand, since most streams are small; a deleted block frees its columns at once
        self._decoded: deque[weakref.ref[CompressedColumn]] | None = None

    def manage(self, block: Block) -> None:
        """Take care of the compressed columns of a block that has just been frozen."""
        for name in ("subject", "preceding", "size", "place"):
            if isinstance(column := getattr(block, name), CompressedColumn):
                column._home = self, weakref.ref(block), name
                block.compressed += (column,)

    def add(self, column: CompressedColumn) -> None:
        """Count a column that was decoded, and free the oldest one if there are too many."""
        decoded = self._decoded = self._decoded or deque()
        is_full = len(decoded) >= (1 if self.is_scanning else MOST_DECODED)
        if is_full and (oldest := decoded.popleft()()) is not None:
            oldest.unload()
        decoded.append(weakref.ref(column))
