"""Reads what is not in the page cache, in a pool of threads that does nothing else.

A reader gets no data from here, only the signal to look again: its message may be deleted or moved
by then. The bytes are kept for that second look, as the page cache may drop them at any time.

Streams take turns for the threads, and the reads of one stream begin in their order.
"""

from __future__ import annotations

from bisect import bisect_right, insort
from collections import OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterable
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, TypeAlias, cast

from twisted.internet.interfaces import IReactorFromThreads
from twisted.logger import Logger

from pubsub.health.conditions import DISK_SLOW
from pubsub.health.overloads import OverloadLog
from pubsub.jetstream.store.threads import PatientThreads
from pubsub.runtime.descriptors import add_cache
from pubsub.steps import NOTICEABLE, Hurried, report_operation
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred
    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.jetstream.store.files.disk import OpenFiles
    from pubsub.store_interfaces import StoreProblem

__all__ = ["ColdReads"]

#: The number of threads, and of those for one stream. A cloud volume reaches its IOPS with 16; the
#: others keep a stream whose archive hangs from stopping the rest.
READERS, _PER_STREAM = 20, 16
#: The bytes that are kept for their readers. Those that read ahead share half of it equally.
_KEPT = 16 * 1024 * 1024
#: the memory that a kept range needs besides its bytes
_OVERHEAD = 256
#: Seconds between two checks, for reads that hang and for bytes that nothing has come back for.
_WATCH = 5.0
#: The bytes between two requested messages up to which one read costs less than two.
_GAP = 16 * 1024
#: The most bytes that are read for a sequential reader, and that one call prefetches.
_AHEAD, _PREFETCHED = 256 * 1024, 1024 * 1024
#: The smallest share of a reader: a page, which the disk reads anyway.
_SMALLEST_SHARE = 4096
#: The number of readers of one stream that may wait, with some kilobytes each: in a burst, which
#: arrives faster than threads can read even cached data, and while the reads are late.
_MOST_WAITING, _MOST_LATE = 65_536, 16_384
#: Seconds until a further one is refused, so that it does not retry in a loop.
_REFUSAL = 0.05

#: Seconds until a segment that the archive has not returned is read again.
_PROBE = 5.0

#: the start and the end of some bytes in a file
_Range: TypeAlias = tuple[int, int]


class _Read:
    """The job of a thread: some ranges of one file, or the time of the message ``seq``."""

    #: whether the file has changed, or was closed, since the job was added
    is_stale = False
    #: the descriptor from the cache, or the one that the thread has opened
    borrowed: int | None = None
    opened: int | None = None
    result: OSError | int | None = None
    size = 0
    #: when it began to wait for a thread
    queued = 0.0

    def __init__(self, path: str, ranges: list[_Range], seq: int = 0) -> None:
        self.path, self.ranges, self.seq = path, ranges, seq
        self.stream = path.rpartition("/")[0]
        for start, end in ranges:
            self.size += end - start
        self.waiting: list[tuple[_Range, Hurried[Any]]] = []
        self.parts: list[bytes] = []


class ColdReads:
    """The cache misses of one store.

    :param in_thread: runs the jobs if the clock is no reactor.
    :ivar kept: the starts of the ranges in memory, sorted, by path.
    :ivar begun: the number of jobs so far.
    :ivar problems: has one while a read hangs.
    """

    _log = Logger()

    def __init__(
        self, files: OpenFiles, clock: IReactorTime, in_thread: Callable[..., Deferred[Any]]
    ) -> None:
        self._files, self._clock, self.in_thread = files, clock, in_thread
        self._threads: PatientThreads | None = None
        if IReactorFromThreads.providedBy(clock):
            self._threads = PatientThreads(clock, READERS, "pubsub read")
            self.in_thread = self._threads.run
        self.overload = OverloadLog(clock.seconds, "The file store")
        self.kept: dict[str, list[int]] = {}
        self._data: OrderedDict[tuple[str, int], bytes] = OrderedDict()
        self._size = self._requested = self.begun = 0
        #: the jobs that have not ended and are not stale, by path
        self.pending: dict[str, dict[_Read, None]] = {}
        #: those without a thread, by stream; the first stream is next
        self._queues: dict[str, deque[_Read]] = {}
        #: those with a thread, and since when
        self._running: dict[_Read, float] = {}
        self._busy: dict[str, int] = defaultdict(int)
        self._waiting: dict[str, int] = defaultdict(int)
        self._timer: IDelayedCall | None = None
        self._probes: set[IDelayedCall] = set()
        self._was_used = self._closed = False
        self.problems: list[StoreProblem] = []
        #: those that have read ahead since the last check, and their number before it
        self._readers: set[int | str] = set()
        self._earlier_readers = 0
        if self._threads is not None:
            add_cache(self, ColdReads._shrink_soon)

    def _shrink_soon(self) -> None:
        """Leave descriptors to connections. Called in any thread."""
        if not self._closed and self._files.has_spare:
            cast("IReactorFromThreads", self._clock).callFromThread(self._files.give_way)

    # bytes in memory

    def find(self, path: str, size: int, most: int, offset: int) -> bytes:
        """Between ``size`` and ``most`` bytes that were fetched; otherwise none."""
        starts = self.kept.get(path, ())
        if not (number := bisect_right(starts, offset)):
            return b""
        data, at = self._data[path, starts[number - 1]], offset - starts[number - 1]
        return data[at : at + most] if at + size <= len(data) else b""

    def _before(self, path: str, offset: int) -> tuple[int, bytes]:
        starts = self.kept.get(path, ())
        at = bisect_right(starts, offset)
        return (starts[at - 1], self._data[path, starts[at - 1]]) if at else (0, b"")

    def _keep(self, path: str, start: int, data: bytes) -> None:
        if (path, start) in self._data:
            data = max(data, self._drop(path, start), key=len)
        # a shorter range within this one would hide the rest of it
        while (inner := self._before(path, start + len(data) - 1))[0] > start:
            data += self._drop(path, inner[0])[start + len(data) - inner[0] :]
        # the new range does not count, so that a message of any size fits
        while self._size > _KEPT:
            self._drop(*next(iter(self._data)))
        insort(self.kept.setdefault(path, []), start)
        self._data[path, start] = data
        self._size += min(len(data), _KEPT) + _OVERHEAD

    def _drop(self, path: str, start: int) -> bytes:
        data, starts = self._data.pop((path, start)), self.kept[path]
        self._size -= min(len(data), _KEPT) + _OVERHEAD
        del starts[bisect_right(starts, start) - 1]
        if not starts:
            del self.kept[path]
        return data

    def discard(self, path: str) -> None:
        """Forget what was read of a file, and what is being read."""
        while path in self.kept:
            self._drop(path, self.kept[path][-1])
        for read in self.pending.pop(path, ()):
            read.is_stale = True

    def _share(self, reader: int | str) -> int:
        """The bytes that a reader may read ahead."""
        if len(self._readers) < _KEPT // 2 // _SMALLEST_SHARE:
            self._readers.add(reader)
        return _KEPT // 2 // max(len(self._readers), self._earlier_readers, 1)

    # requests

    def fetch(self, path: str, size: int, offset: int, end: int) -> Hurried[Any]:
        """Begin to read some bytes. The result is an ``OSError``, ``StoreFailed`` if too many
        readers wait, or ``None`` when it is worth looking again.

        :param end: up to where the file may be read ahead.
        """
        wanted = offset, offset + size
        descriptor = self._files.peek(path) if self._files.disk.distant else None
        ready: Hurried[Any] = Hurried(partial(self._read_here, path, [wanted]))
        if descriptor is not None and (far := self._files.disk.fetch(descriptor, size, offset)):
            far.addCallback(lambda failure: ready.end(failure and OSError(None, str(failure))))
            return ready
        start, data = self._before(path, offset)
        last = wanted[1]
        if data and offset < start + len(data) + size:
            # the window grows slowly, so that most of it is used wherever the reader stops
            window = min(len(data) * 5 // 4 + size, _AHEAD, self._share(path.rpartition("/")[0]))
            last = max(last, min(offset + window // size * size, end))
        read = self.reading(path, wanted) if path in self.pending else None
        self._wait(read or _Read(path, [(offset, last)]), wanted, ready)
        return ready

    def fetch_time(self, path: str, seq: int) -> Hurried[Any]:
        """The same for ``Disk.time_of``; here the result can also be the time."""
        ready: Hurried[Any] = Hurried(partial(self._read_here, path, [], seq))
        self._wait(_Read(path, [], seq), (0, 0), ready)
        return ready

    def prefetch(
        self, records: Iterable[tuple[str, int, int]], reader: int | str, wanted: int | None
    ) -> None:
        """Begin to read the first of some records, given by path, size and offset.

        :param wanted: the number of those that are certainly used; ``None`` for all.
        """
        found: dict[str, list[_Range]] = {}
        room = (
            0
            if self._closed
            else min(_PREFETCHED, self._share(reader), _KEPT // 2 - self._requested)
        )
        for number, (path, size, offset) in enumerate(records):
            if size > room or len(found) == _PER_STREAM:
                break
            end = offset + size
            if self.find(path, size, 1, offset) or self.reading(path, (offset, end)):
                continue
            ranges = found.setdefault(path, [])
            gap = _GAP if wanted is None or number < wanted else min(size // 4, _GAP)
            if ranges and 0 <= offset - ranges[-1][1] <= gap:
                room -= end - ranges[-1][1]
                ranges[-1] = ranges[-1][0], end
            else:
                room -= size + _OVERHEAD
                ranges.append((offset, end))
        for path, ranges in found.items():
            self._add(_Read(path, ranges))

    def reading(self, path: str, wanted: _Range) -> _Read | None:
        """One of the latest jobs that includes a range."""
        for read in islice(reversed(self.pending.get(path, ())), READERS):
            for start, end in read.ranges:
                if start <= wanted[0] and wanted[1] <= end:
                    return read
        return None

    def _wait(self, read: _Read, wanted: _Range, ready: Hurried[Any]) -> None:
        if self._closed:
            ready.end(StoreFailed("the store is closed"))
            return
        waiting = self._waiting[read.stream]
        if waiting >= _MOST_WAITING or (waiting >= _MOST_LATE and self._is_late(read.stream)):
            self.overload.add(
                "disk_reads", "it refuses reads, as too many are waiting for the disk"
            )
            refusal = StoreFailed("too many reads are waiting for the disk")
            self._clock.callLater(_REFUSAL, ready.end, refusal)
            return
        self._waiting[read.stream] += 1
        read.waiting.append((wanted, ready))
        if read not in self.pending.get(read.path, ()):
            self._add(read)

    def _is_late(self, stream: str) -> bool:
        """Whether a further reader would wait until its client has given up."""
        queue = self._queues.get(stream)
        return bool(self.problems or (queue and self._clock.seconds() - queue[0].queued >= _WATCH))

    # jobs

    def _add(self, read: _Read) -> None:
        self.begun += 1
        self._requested += read.size
        self.pending.setdefault(read.path, {})[read] = None
        if len(self._running) < READERS and self._busy[read.stream] < _PER_STREAM:
            self._start(read)
        else:
            read.queued = self._clock.seconds()
            self._queues.setdefault(read.stream, deque()).append(read)

    def _start_next(self) -> None:
        for stream in self._queues:
            if self._busy[stream] < _PER_STREAM:
                break
        else:
            return
        queue = self._queues.pop(stream)
        read = queue.popleft()
        if queue:
            self._queues[stream] = queue
        self._start(read)

    def _start(self, read: _Read) -> None:
        self._running[read] = self._clock.seconds()
        self._busy[read.stream] += 1
        if self._timer is None:
            self._timer = self._clock.callLater(_WATCH, self._watch)
        read.borrowed = self._files.lend(read.path)
        if self._threads is not None:
            self._threads.submit(self._ended, self._perform, read)
            return
        done = self.in_thread(self._perform, read)
        if done.called:
            # a program without threads: the reader is not listening yet
            self._clock.callLater(0, self._ended, read)
        else:
            done.addCallback(self._ended)

    def _perform(self, read: _Read, *, however_far: bool = False) -> _Read:
        """Do a job. Runs in a thread."""
        disk, descriptor = self._files.disk, read.borrowed
        if read.is_stale:
            return read
        try:
            if descriptor is None:
                self._files.close_surplus()
                descriptor = read.opened = disk.open(read.path)
            if read.seq:
                read.result = disk.time_of(descriptor, read.seq)
            elif however_far or read.opened is None or not disk.is_distant(descriptor):
                for start, end in read.ranges[1:]:
                    disk.announce(descriptor, end - start, start)
                for start, end in read.ranges:
                    # in a file that is too short, the reader has to find a corrupt record
                    data = disk.read(descriptor, end - start, start)
                    read.parts.append(data.ljust(end - start, b"\xff"))
        except OSError as error:
            read.result = error
        except Exception as error:  # noqa: BLE001  the archive of a plugin may raise anything
            read.result = OSError(None, f"{type(error).__name__}: {error}")
        return read

    def _read_here(self, path: str, ranges: list[_Range], seq: int = 0) -> OSError | int | None:
        read = _Read(path, ranges, seq)
        read.borrowed = self._files.lend(path)
        self._perform(read, however_far=True)
        return self._take(read)

    def _take(self, read: _Read) -> OSError | int | None:
        """Keep the descriptor and the bytes of a job; return the result for its readers."""
        files = self._files
        if read.borrowed is not None:
            files.take_back(read.borrowed)
        elif read.opened is not None and read.is_stale:
            files.close_later(read.opened)
        elif read.opened is not None:
            files.adopt(read.path, read.opened)
        elif isinstance(read.result, OSError) and files.is_worth_retrying(read.path, read.result):
            return None
        if read.is_stale:
            return None
        for (start, _), data in zip(read.ranges, read.parts, strict=False):
            self._keep(read.path, start, data)
        return read.result

    def _ended(self, read: _Read) -> None:
        if (seconds := self._clock.seconds() - self._running.pop(read)) >= NOTICEABLE:
            report_operation("read", seconds, path=read.path)
        self._requested -= read.size
        self._was_used = True
        for counts, count in (self._busy, 1), (self._waiting, len(read.waiting)):
            counts[read.stream] -= count
            if not counts[read.stream]:
                del counts[read.stream]
        if not read.is_stale:
            del self.pending[read.path][read]
            if not self.pending[read.path]:
                del self.pending[read.path]
        result = self._take(read)
        if self._queues:
            self._start_next()
        for wanted, ready in read.waiting:
            if result and read.ranges not in ([], [wanted]):
                # the bad sector may be that of another message
                self._wait(_Read(read.path, [wanted]), wanted, ready)
            else:
                ready.end(result)

    def _watch(self) -> None:
        self._timer, now = None, self._clock.seconds()
        self._earlier_readers, self._readers = len(self._readers), set()
        late = next((read for read, at in self._running.items() if now - at >= _WATCH), None)
        if late is None:
            self.problems = []
        elif not self.problems:
            text = f"a read of {late.path} has not ended after {_WATCH:.0f} s"
            self._log.warn("{text}", text=text)
            self.problems = [DISK_SLOW.problem(text)]
        if self._was_used or self._running:
            self._was_used = False
            self._timer = self._clock.callLater(_WATCH, self._watch)
        else:
            self.kept, self._data, self._size = {}, OrderedDict(), 0

    def probe_later(self, probe: Callable[[], object]) -> None:
        """Call a function that repeats a failed read, unless the store is closed by then."""

        def run() -> None:
            self._probes.remove(call)
            probe()

        if not self._closed:
            self._probes.add(call := self._clock.callLater(_PROBE, run))

    def close(self) -> None:
        """Begin no further job. Those in flight close their files when they end."""
        self._closed = True
        while self._probes:
            self._probes.pop().cancel()
        if self._threads is not None:
            self._threads.close()
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        for path in [*self.pending, *self.kept]:
            self.discard(path)
        while self._queues:
            for read in self._queues.popitem()[1]:
                for _, ready in read.waiting:
                    ready.end(None)
