"""Space that a store sets aside, so that a full disk can be emptied.

A log frees space only by writing: a removal is an entry, a segment can go only when the next one
exists, and a segment with few messages has to be copied. The file ``reserve`` occupies the space
for this, so that neither publishers nor other programs can take it. Its contents mean nothing.

When a write finds the disk full, the file is shortened by what the write needs. From then on the
reserve is *short*, and the store refuses messages. Space that becomes free goes to the reserve
first; when that is whole again, so is the store.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.jetstream.store.files.disk import is_full

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.store.files.disk import Disk

__all__ = ["Reserve"]

#: The bytes for entries and new segments. The least that the largest stream adds is the same, so
#: that the file keeps its size while streams are small.
BASE = 256 * 1024
#: More bytes for each stream, but only for so many: two blocks of a file system.
_EACH, _MOST_STREAMS = 8 * 1024, 512
#: The bytes that only removals may use, whatever else clients have asked for before.
_LAST = 64 * 1024
#: A write can begin a block of the file system, and need one more to refer to it.
_SLACK = 8 * 1024
#: Seconds between two looks for free space while the disk is full.
_AGAIN = 1.0


class Reserve:
    """The reserve of one store. Without :meth:`open`, it does nothing.

    :param became_short: called when the disk has become full.
    :ivar is_short: whether the disk is full.
    :ivar waiting: functions to call once when there may be more space.
    """

    _log = Logger()

    def __init__(self, disk: Disk, clock: IReactorTime, became_short: Callable[[], object]) -> None:
        self._disk = disk
        self._clock = clock
        self._became_short = became_short
        self.is_short = self._is_logged = False
        self.waiting: dict[Callable[[], object], None] = {}
        #: the bytes that replicas have applied but not written: these cannot be refused any more
        self.promised = 0
        self._directory = ""
        self._descriptor = -1
        #: the size of the file
        self._size = 0
        #: the bytes that each stream needs to reclaim space, and those above ``BASE`` once more
        self._needs: dict[object, int] = {}
        self._large: dict[object, int] = {}
        #: the size of the last write of messages that did not fit: so much has to be free again
        self._refused = 0
        #: the number of jobs that have borrowed space; it is not taken back before they have ended
        self._loans = 0
        #: the free bytes after the last attempt to fill the reserve
        self._free = -1
        self._timer: IDelayedCall | None = None

    def open(self, directory: str) -> None:
        """Keep the reserve in the directory of a store, if its disk allows that."""
        if self._disk.can_reserve:
            self._directory = directory

    def close(self) -> None:
        """Leave the file for the next start, which may find the disk full."""
        self._directory, self.is_short = "", False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._descriptor >= 0:
            self._disk.close(self._descriptor)
            self._descriptor = -1

    @property
    def problem(self) -> str:
        """What the operator has to know while the reserve is short."""
        return (
            f"the disk of {self._directory} is full, so messages are refused;"
            " purge or delete streams, consume work queues, or free other space"
        )

    # how large it has to be

    def cover(self, stream: object, need: int | None) -> None:
        """Set the bytes that a stream needs to reclaim its space; ``None`` when it is deleted."""
        if not self._directory:
            return
        shrinks = need is None or need < self._large.get(stream, 0)
        self._needs.pop(stream, None)
        self._large.pop(stream, None)
        if need is not None:
            self._needs[stream] = need
            if need > BASE:
                self._large[stream] = need
        wanted = self._wanted
        # not at the start, when the large streams may not be open yet
        if shrinks and 2 * self._size > 3 * wanted:
            self._shorten(wanted)
        if self._size < wanted or self.is_short:
            self._fill()

    @property
    def _wanted(self) -> int:
        streams = min(len(self._needs), _MOST_STREAMS) * _EACH // BASE * BASE
        return BASE + streams + max(self._large.values(), default=BASE)

    # using it

    @property
    def available(self) -> int:
        """The bytes that a job can count on."""
        return max(self._size - _LAST, 0) + self._free_bytes()

    def kept_from(self, *, messages: bool, removal: bool) -> int:
        """The bytes of the reserve that a write must leave.

        The messages that find the disk full get a small part. They were admitted already, and
        would take the acknowledgements and removals of their commit down with them.
        """
        if messages:
            return self._wanted - BASE // 2 - self._wanted // 16
        return 0 if removal else _LAST

    def release(self, size: int, kept: int) -> bool:
        """Free the space for a write that found the disk full; return whether that was possible.

        :param kept: see :meth:`kept_from`.
        """
        if not self._directory:
            return False
        self._be_short()
        return self._size - size >= kept and self._shorten(max(self._size - size - _SLACK, kept))

    def refused(self, size: int) -> None:
        """Refuse messages until a write of this size fits, which did not."""
        if self._directory:
            self._refused = size
            self._be_short()

    def lend(self, size: int) -> bool:
        """Free space for a job if the disk lacks it; return whether :meth:`repay` has to follow."""
        if not self._directory or not size:
            return False
        missing = size + _SLACK - self._free_bytes()
        if missing <= 0 and not self.is_short:
            return False
        self._loans += 1
        self._be_short()
        self._shorten(max(self._size - max(missing, 0), _LAST))
        return True

    def repay(self) -> None:
        """End a loan."""
        self._loans -= 1
        self._fill()

    def is_full(self) -> bool:
        """Whether messages have to be refused. This notices at once when space was freed."""
        if self.is_short and self._free_bytes() != self._free:
            self._fill()
        return self.is_short

    # the file

    def _free_bytes(self) -> int:
        try:
            return self._disk.free_bytes(self._directory)
        except OSError:
            return 0

    def _shorten(self, size: int) -> bool:
        """Reduce the file to a size; return whether it was larger."""
        if size >= self._size:
            return False
        try:
            self._disk.truncate(self._descriptor, size)
        except OSError:
            return False
        self._size = size
        return True

    def _fill(self) -> None:
        """Make the reserve whole, or take as much as there is."""
        if self._loans or not self._directory:
            return
        wanted = self._wanted
        try:
            # a quota does not show in the free bytes, so only an attempt tells what fits
            self._lengthen(max(wanted, self._size) + self._refused)
        except OSError as error:
            if is_full(error):
                self._be_short()
                with contextlib.suppress(OSError):
                    self._lengthen(min(wanted, self._size + self._free_bytes()))
                self._free = self._free_bytes()
                return
            # nothing says that the disk is full, and the streams report their own errors
            self._log.warn(
                "cannot set space aside in {path}: {error}",
                path=self._directory,
                error=error.strerror,
            )
        else:
            self._shorten(self._size - self._refused)
        self._refused = 0
        self.is_short = False

    def _lengthen(self, size: int) -> None:
        if self._descriptor < 0:
            self._open_file()
        if size > self._size:
            try:
                self._disk.allocate(self._descriptor, size)
            except OSError:
                self._disk.truncate(self._descriptor, self._size)
                raise
            self._size = size

    def _open_file(self) -> None:
        disk, path = self._disk, f"{self._directory}/reserve"
        try:
            self._descriptor = disk.open(path)
        except FileNotFoundError:
            self._descriptor = disk.open(path, create=True)
        size = disk.size(self._descriptor)
        if size:
            try:
                # a copy of the store may have a hole in its place
                disk.allocate(self._descriptor, size)
            except OSError:
                return
            self._size = size

    def _be_short(self) -> None:
        if self._timer is None:
            self._timer = self._clock.callLater(_AGAIN, self._look_again)
        if not self.is_short:
            self.is_short, self._free = True, -1
            # a disk that is almost full can change its state with each message
            if not self._is_logged:
                self._is_logged = True
                self._log.error("{text}", text=self.problem)
            self._became_short()

    def _look_again(self) -> None:
        self._timer = None
        if self.is_short:
            self._fill()
        waiting, self.waiting = self.waiting, {}
        for wake in waiting:
            wake()
        if self.is_short:
            self._be_short()
        elif self._is_logged:
            self._is_logged = False
            self._log.info("The disk of {path} has space again", path=self._directory)
