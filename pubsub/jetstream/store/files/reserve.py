"""Space that a store sets aside, so that a full disk can be emptied.

A log frees space only by writing: a removal is an entry, a segment can go only when the next one
exists, and a segment with few messages has to be copied. The file ``reserve`` occupies the space
for this, so that neither publishers nor other programs can take it. Its contents mean nothing.

When a write finds the disk full, the file is shortened by what the write needs. From then on the
reserve is *short*, and the store refuses messages. Space that becomes free goes to the reserve
first; when that is whole again, so is the store.

The file changes in a thread, one change at a time.
"""

from __future__ import annotations

import contextlib
import math
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, DeferredLock, succeed
from twisted.logger import Logger

from pubsub.jetstream.store.files.disk import is_full

if TYPE_CHECKING:
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.store.files.disk import Disk

__all__ = ["LEAST_GAIN", "Reserve", "give_up_half"]

#: The bytes for entries and new segments. The least that the largest stream adds is the same, so
#: that the file keeps its size while streams are small.
BASE = 256 * 1024
#: More bytes for each stream, but only for so many: two blocks of a file system.
_EACH, _MOST_STREAMS = 8 * 1024, 512
#: More bytes for each full set of so many replicas, up to a limit. They hold as much back from
#: their files, so that each write has many entries.
_HELD, _REPLICAS, _MOST_HELD = 512 * 1024, 8, 4 * 1024 * 1024
#: The free bytes that a disk must have for that.
_ROOMY = 16 * _MOST_HELD
#: The bytes that only removals may use, whatever else clients have asked for before. While a job
#: has borrowed the rest, only a quarter of them is kept from other writes.
_LAST = 64 * 1024
#: A write can begin a block of the file system, and need one more to refer to it.
_SLACK = 8 * 1024
#: The most bytes that replicas apply between two looks at the free space.
_BETWEEN_LOOKS = 8 * 1024 * 1024
#: Compaction gets tighter when the disk has less than so many free bytes for each one that it could
#: free, and at most so tight that it copies seven bytes to free one.
_HEADROOM, LEAST_GAIN = 3, 1 / 7
#: Seconds between two looks for free space while the disk is full.
_AGAIN = 1.0


class _ReserveFile:
    """The file. Its methods run in a thread, and the reactor only reads its numbers.

    :ivar free: the free bytes of the disk at the last look.
    """

    def __init__(self, disk: Disk, directory: str) -> None:
        self._disk, self._directory = disk, directory
        self._descriptor = -1
        self.size = self.free = self._lent = 0

    def close(self) -> None:
        if self._descriptor >= 0:
            self._disk.close(self._descriptor)
            self._descriptor = -1

    def release(self, size: int, kept: int) -> bool:
        # what jobs have borrowed comes back, so the commits beside them count it as kept
        kept = max(kept - self._lent, min(kept, _LAST // 4))
        return self.size - size >= kept and self.shorten(max(self.size - size - _SLACK, kept))

    def lend(self, size: int) -> bool:
        """Free what the disk lacks of a size; return whether it lacks any."""
        before, missing = self.size, size + _SLACK - self.look()
        self.shorten(max(self.size - missing, _LAST))
        self._lent += before - self.size
        return missing > 0

    def fill(self, wanted: int, refused: int) -> OSError | None:
        """Grow to a size, and check that ``refused`` more bytes fit; or take what there is."""
        self._lent = 0
        try:
            # a quota does not show in the free bytes, so only an attempt tells what fits
            self._lengthen(max(wanted, self.size) + refused)
        except OSError as error:
            if is_full(error):
                with contextlib.suppress(OSError):
                    self._lengthen(min(wanted, self.size + self.look()))
            self.look()
            return error
        self.shorten(self.size - refused)
        return None

    def look(self) -> int:
        try:
            self.free = self._disk.free_bytes(self._directory)
        except OSError:
            self.free = 0
        return self.free

    def shorten(self, size: int) -> bool:
        """Reduce the file to a size; return whether it was larger."""
        before = self.size
        if size < before:
            with contextlib.suppress(OSError):
                self._disk.truncate(self._descriptor, size)
                self.size = size
        self.look()
        return self.size < before

    def _lengthen(self, size: int) -> None:
        if self._descriptor < 0:
            self._open()
        if size > self.size:
            try:
                self._disk.allocate(self._descriptor, size)
            except OSError:
                self._disk.truncate(self._descriptor, self.size)
                raise
            self.size = size

    def _open(self) -> None:
        disk, path = self._disk, f"{self._directory}/reserve"
        try:
            self._descriptor = disk.open(path)
        except FileNotFoundError:
            self._descriptor = disk.open(path, create=True)
        if size := disk.size(self._descriptor):
            with contextlib.suppress(OSError):
                # a copy of the store may have a hole in its place
                disk.allocate(self._descriptor, size)
                self.size = size


def give_up_half(disk: Disk, directory: str) -> bool:
    """Free space for the promised writes in a journal, at a start; false if there is none."""
    try:
        descriptor = disk.open(f"{directory}/reserve")
    except FileNotFoundError:
        return False
    try:
        size = disk.size(descriptor)
        disk.truncate(descriptor, size // 2)
    finally:
        disk.close(descriptor)
    return size > _SLACK


class Reserve:
    """The reserve of one store. Without :meth:`open`, it does nothing.

    :param became_short: called when the disk has become full.
    :ivar is_short: whether the disk is full.
    :ivar waiting: functions to call once when there may be more space.
    """

    _log = Logger()

    def __init__(
        self,
        disk: Disk,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[Any]],
        became_short: Callable[[], object],
    ) -> None:
        self._in_thread = in_thread
        self._disk = disk
        self._clock = clock
        self._became_short = became_short
        self.is_short = self._is_logged = False
        self.waiting: dict[Callable[[], object], None] = {}
        #: the bytes that only a Raft log or a journal has: these cannot be refused any more
        self.promised = 0
        #: The replicas that have had to write early, and the bytes that the file has for them.
        self._replicas: set[object] = set()
        self._held = 0
        #: All bytes that replicas have ever applied; and the value of that at which to look at the
        #: free space again.
        self.applied = self.next_look = 0
        #: the same for the value at which the disk is full, as of the last look
        self._full_at = math.inf
        self._directory = ""
        self._file = _ReserveFile(disk, "")
        self._changing = DeferredLock()
        self._is_fill_planned = False
        #: the bytes that each stream needs to reclaim space, and those above ``BASE`` once more
        self._needs: dict[object, int] = {}
        self._large: dict[object, int] = {}
        #: the arguments of :meth:`wasted` for each stream, and the sum of the sizes
        self._wastes: dict[object, tuple[int, Callable[[], object]]] = {}
        self.waste = 0
        #: the size of the last write of messages that did not fit: so much has to be free again
        self._refused = 0
        #: the number of jobs that have borrowed space; it is not taken back before they have ended
        self._loans = 0
        self._timer: IDelayedCall | None = None

    def open(self, directory: str) -> None:
        """Keep the reserve in the directory of a store, if its disk allows that."""
        if self._disk.can_reserve:
            self._directory, self._file = directory, _ReserveFile(self._disk, directory)

    def close(self) -> Deferred[None]:
        """Leave the file for the next start, which may find the disk full."""
        self._directory, self.is_short = "", False
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        return self._changing.run(self._file.close)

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
        if need is None:
            self.wasted(stream, 0, tuple)
        else:
            self._needs[stream] = need
            if need > BASE:
                self._large[stream] = need
        wanted = self._wanted
        # not at the start, when the large streams may not be open yet
        if shrinks and 2 * self._file.size > 3 * wanted:
            self._change(self._file.shorten, wanted)
        if shrinks or self._file.size < wanted or self.is_short:
            self.fill()

    def add_replica(self, replica: object) -> None:
        """Make room for the held writes of a replica, or the delayed ones of a stream, if the disk
        has plenty."""
        if replica not in self._replicas and self._file.free > _ROOMY:
            self._replicas.add(replica)
            if self._wanted_held > self._held:
                self.fill()

    def remove_replica(self, replica: object) -> None:
        """Forget a replica that holds no writes any more."""
        self._replicas.discard(replica)
        self._held = min(self._held, self._wanted_held)

    @property
    def most_promised(self) -> int:
        """The limit of ``promised``."""
        return BASE // 2 + self._held

    @property
    def unpromised(self) -> int:
        """The bytes that may be promised to delayed writes; the other half is for replicas. None
        on a tight disk, as a reserve does not hold on every file system."""
        is_safe = not self.is_short and self._file.size > BASE and self._file.free > _ROOMY
        return self.most_promised // 2 - self.promised if is_safe else 0

    @property
    def _wanted_held(self) -> int:
        return min(len(self._replicas) // _REPLICAS * _HELD, _MOST_HELD)

    @property
    def _wanted(self) -> int:
        streams = min(len(self._needs), _MOST_STREAMS) * _EACH // BASE * BASE
        return BASE + streams + self._wanted_held + max(self._large.values(), default=BASE)

    # the rest of the disk

    @property
    def free(self) -> int:
        """The free bytes of the disk at the last look; 0 before the first."""
        return self._file.free

    def look(self) -> None:
        """Begin to update :attr:`free`."""
        if self._directory and not self._changing.waiting:
            self._changing.run(self._in_thread, self._file.look)

    def wasted(self, stream: object, size: int, compact: Callable[[], object]) -> None:
        """Set the bytes of a stream that compaction could free.

        :param compact: called when the disk has become full, as the stream may be idle.
        """
        if stream in self._wastes:
            self.waste -= self._wastes.pop(stream)[0]
        if size and stream in self._needs:
            self.waste += size
            self._wastes[stream] = size, compact

    @property
    def least_gain(self) -> float:
        """The bytes that compaction has to free for each one that it copies. That falls as removed
        messages take the free space, so that it need not begin with a full disk."""
        if self.is_short:
            return LEAST_GAIN
        share = self.free / (_HEADROOM * self.waste) if self.waste and self.free else 1
        return min(max(share, LEAST_GAIN), 1)

    # using it

    @property
    def available(self) -> int:
        """The bytes that a job can count on, as of the last look; 0 before the first."""
        return max(self._file.size - _LAST, 0) + self._file.free

    def kept_from(self, *, messages: bool, removal: bool) -> int:
        """The bytes of the reserve that a write must leave.

        The messages that find the disk full get a small part. They were admitted already, and
        would take the acknowledgements and removals of their commit down with them.
        """
        if messages:
            return self._wanted - BASE // 2 - self._wanted // 16
        return 0 if removal else _LAST

    @contextlib.contextmanager
    def loan(self) -> Iterator[None]:
        """Do not take back the space that is released meanwhile."""
        self._loans += 1
        try:
            yield
        finally:
            self._loans -= 1

    def release(self, size: int, kept: int) -> Deferred[bool]:
        """Free the space for a write that found the disk full; false if that is not possible.

        :param kept: see :meth:`kept_from`.
        """
        if not self._directory:
            return succeed(False)
        self._be_short()
        return self._change(self._file.release, size, kept)

    def watch(self, pending: int) -> None:
        """Foresee a full disk, at ``next_look``. When a thread finds it full, replicas may have
        applied more than the reserve can take, and no removal could follow.

        :param pending: the bytes that wait for their files, beside the ``promised`` ones.
        """
        unwritten = pending + self.promised
        if self.applied > self._full_at:
            self.refused(unwritten)
        if not self._directory:
            self.next_look += _BETWEEN_LOOKS
        elif not self._changing.waiting:
            written = self.applied - unwritten
            self._changing.run(self._in_thread, self._file.look).addCallback(self._looked, written)

    def _looked(self, free: int, written: int) -> None:
        # the Raft log may take as much again
        self._full_at = written + free // 2
        self.next_look = written + min(free // 4, _BETWEEN_LOOKS)

    def refused(self, size: int) -> None:
        """Refuse messages until a write of this size fits, which did not."""
        if self._directory:
            self._refused = size
            self._be_short()

    def lend(self, size: int) -> Deferred[bool]:
        """Free space for a job if the disk lacks it; true if :meth:`repay` has to follow."""

        def lent(lacks: bool) -> bool:
            if lacks or self.is_short:
                self._loans += 1
                self._be_short()
                return True
            return False

        if not self._directory or not size:
            return succeed(False)
        return self._changing.run(lambda: self._in_thread(self._file.lend, size).addCallback(lent))

    def repay(self) -> None:
        """End a loan."""
        self._loans -= 1
        self.fill()

    # the file

    def _change(self, function: Callable[..., bool], *arguments: int) -> Deferred[bool]:
        return self._changing.run(self._in_thread, function, *arguments)

    def fill(self) -> None:
        """Begin to make the reserve whole, or to take as much as there is."""
        if not self._is_fill_planned:
            self._is_fill_planned = True
            self._changing.run(self._fill)

    def changed(self) -> Deferred[None]:
        """Fires when the changes of the file that have begun are over."""
        return self._changing.run(lambda: None)

    def _fill(self) -> Deferred[None]:
        self._is_fill_planned = False
        if self._loans or not self._directory:
            return succeed(None)
        before = self._refused, self.available
        filled = self._in_thread(self._file.fill, self._wanted, self._refused)
        return filled.addCallback(self._ended_filling, *before)

    def _ended_filling(self, error: OSError | None, refused: int, available: int) -> None:
        if error is not None and is_full(error):
            self._be_short()
        elif not self._loans and refused == self._refused:
            if error is not None:
                # nothing says that the disk is full, and the streams report their own errors
                text = "cannot reserve space in {path} for recovery from a full disk: {error}"
                self._log.warn(text, path=self._directory, error=error.strerror)
            if self._file.size >= self._wanted:
                self._held = self._wanted_held
            if self.is_short:
                self._looked(self._file.free, self.applied)
            self._refused, self.is_short = 0, False
        if self.available > available or not self.is_short:
            self._wake()

    def _wake(self) -> None:
        waiting, self.waiting = self.waiting, {}
        for wake in waiting:
            wake()

    def _be_short(self) -> None:
        if not self._directory:
            return
        if self._timer is None:
            self._timer = self._clock.callLater(_AGAIN, self._look_again)
        if not self.is_short:
            self.is_short = True
            self.waiting.update((compact, None) for _, compact in self._wastes.values())
            # a disk that is almost full can change its state with each message
            if not self._is_logged:
                self._is_logged = True
                self._log.error("{text}", text=self.problem)
            self._became_short()

    def _look_again(self) -> None:
        self._timer = None
        self._wake()
        if self.is_short:
            self._be_short()
            self.fill()
        elif self._is_logged:
            self._is_logged = False
            self._log.info("The disk of {path} has space again", path=self._directory)
