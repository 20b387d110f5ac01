"""Where the frames of one file are."""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from threading import Lock
from typing import TYPE_CHECKING

from pubsub.jetstream.store.files import frames

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.frames import Framing
    from pubsub.jetstream.store.files.references import Reference

__all__ = ["FramedFile"]


class FramedFile:
    """The frames of one file.

    :ivar offsets: the offset of each frame's contents, and the size of all contents.
    :ivar places: the offset of each frame in the file, and the end of the last one.
    :ivar kind: the kind of the frames.
    :ivar cipher: their cipher.
    :ivar indexed: whether the file ends in an index.
    :ivar archived: refers to the file in the archive, ``None`` if it is not there.
    :ivar zeroed: the end of zeros that were written ahead.
    """

    __slots__ = (
        "archived",
        "cipher",
        "framing",
        "indexed",
        "kind",
        "lock",
        "offsets",
        "path",
        "places",
        "unfinished",
        "zeroed",
    )

    def __init__(self, path: str, framing: Framing) -> None:
        self.path = path
        self.framing = framing
        self.kind = frames.GROWING
        self.cipher = framing.cipher
        self.indexed = False
        self.archived: Reference | None = None
        self.offsets = array("I", (0,))
        self.places = array("I", (0,))
        self.zeroed = 0
        #: The place and the bytes of frames that replace others, until they are on disk. A failed
        #: write may have torn the old ones.
        self.unfinished: tuple[int, bytes] | None = None
        #: held while a frame is being replaced
        self.lock = Lock()

    @property
    def size(self) -> int:
        """The size of all contents."""
        return self.offsets[-1]

    @property
    def end(self) -> int:
        """The end of the last frame in the file."""
        return self.places[-1]

    def add(self, offset: int, place: int, size: int, length: int) -> None:
        """Add a frame behind all others."""
        if offset > self.size or place > self.end:
            # something between the frames is damaged
            self._extend(offset, place)
        self._extend(offset + size, place + length)

    def _extend(self, size: int, end: int) -> None:
        # other threads may read at the same time, and begin with the offsets
        self.places.append(end)
        self.offsets.append(size)

    def find(self, start: int, end: int) -> tuple[int, int]:
        """The numbers of the frames with some contents: the first one, and the one after them."""
        first = bisect_right(self.offsets, start) - 1
        return first, bisect_left(self.offsets, end, first + 1)

    def cut(self, number: int) -> None:
        """Forget a frame and all behind it."""
        del self.offsets[number + 1 :]
        del self.places[number + 1 :]
        self.zeroed = 0
