"""The Raft log of a server: the states and entries of all groups, in a row of recycled files.

Each call adds a *record* to a queue. The work is done in *steps*, one at a time, each as one job of
a thread: a step writes and syncs the queue as far as it fits into the active file, begins the next
file, reads entries to copy, or erases bodies.
``log_format`` has the bytes, and ``replay`` relies on these rules:

- A write begins when the one before it is durable. If it fails, the same bytes are written again.
- The head names a file, durably, before the file gets a write.
- The head has the number of a write after its sync, and before anything depends on the write.
- A file is recycled, and a body erased, when the records that made it needless are durable.

This is one file because writing, recycling and erasing share that one sequence of steps.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.internet.defer import Deferred, fail, succeed
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

from pubsub.consensus import log_format as form
from pubsub.consensus.interfaces import IRaftLog, LogFailed, LoggedEntry
from pubsub.consensus.log_files import LogFile, LogSizes, StoredEntry, StoredGroup, make_file
from pubsub.consensus.log_format import HEADER_SIZE, ROOM, SECTOR, entry_record, state_record
from pubsub.consensus.log_interfaces import SYNC, WRITE
from pubsub.consensus.log_reader import BodyReader
from pubsub.consensus.replay import LogReplay
from pubsub.runtime.slots import Slotted
from pubsub.wire.crc32 import crc32

if TYPE_CHECKING:
    from random import Random

    from twisted.internet.interfaces import IDelayedCall, IReactorTime

    from pubsub.consensus.log_interfaces import LogCipher, LogDisk, LogThreads, Step

__all__ = ["LogSizes", "RaftLog"]

#: Seconds until the head is synced. Only if the power fails before that can a lost sector of the
#: last write pass for a torn one; syncing it each time would double the latency.
_HEAD_DELAY = 1.0
#: For the same reason, a slow disk waits for the time of this many syncs, up to as many seconds.
_HEAD_SYNCS = 10
#: The entries and bytes that one step copies or erases: each takes a few milliseconds.
_STEP_ENTRIES = 1000
_STEP_BYTES = 2 * 2**20
#: With writes of this size on average, the throughput of the disk counts more than its latency.
_BULK = 32 * 1024


@implementer(IRaftLog)
class RaftLog(metaclass=Slotted):
    """Opens or creates the log in a directory, which no other process may use. That waits for the
    disk, and may run in any thread; :meth:`start` follows in that of the reactor.

    :param threads: write and sync the files; the log stops them.
    :ivar lost: why the earlier log has ended at this start, or ``""``.
    :ivar problem: why the log cannot be written at present, or ``""``.
    :ivar syncs: the number of syncs that have ended.
    :ivar sync_seconds: the time that they took together.
    :raises LogFailed: the log has a newer format, or the disk fails.
    """

    _log = Logger()

    def __init__(
        self,
        disk: LogDisk,
        directory: str,
        clock: IReactorTime,
        in_thread: Callable[..., Deferred[Any]],
        threads: LogThreads,
        random: Random,
        sizes: LogSizes,
        cipher: LogCipher | None = None,
    ) -> None:
        self._disk, self._clock, self._in_thread = disk, clock, in_thread
        self._sizes, self._cipher, self._threads = sizes, cipher, threads
        self._reader = BodyReader(in_thread, cipher)
        found = LogReplay(disk, directory, sizes.file, random, cipher)
        self._directory, self._groups = found.directory, found.groups
        self._head, self._head_file = found.head, found.head_file
        self.identity, self.lost, self.problem = found.head.identity, found.lost, ""
        self.crowded: Callable[[Mapping[int, int]], object] = lambda groups: None
        self.recovered = {group: state.logged() for group, state in found.groups.items()}
        #: the files in the order of their writes: those without live records, and the others
        self._emptied: deque[LogFile] = deque()
        self._used = deque(found.used)
        self._free = found.free
        self._last_name = max(file.name for file in (*found.used, *found.free))
        self._queue: deque[bytes | tuple[int, int, StoredEntry]] = deque()
        #: the numbers of the last record that was queued, and of the last durable one
        self._queued = self._durable = found.records
        #: a write that has yet to succeed, with its entries
        self._unwritten: tuple[bytes, list[tuple[int, StoredEntry]]] | None = None
        #: who waits for which record; and for erasing what it ended in a group, or in all
        self._waiting: deque[tuple[int, Callable[[Failure | None], object]]] = deque()
        self._erasing: deque[tuple[int, int | None, Deferred[None]]] = deque()
        self._timer: IDelayedCall | None = None
        self.syncs, self.sync_seconds, self._began = 0, 0.0, 0.0
        #: the seconds that the last job took
        self._duration = 0.0
        self._is_running = self._is_syncing = self._is_making = self._is_head_due = False
        #: whether the last attempt to make a file has failed; whether the files near their limit
        self._is_short = self._is_pressed = False
        #: whether the writes to the last file were large
        self._is_bulk = False
        #: whether the last step was a write; whether entries were copied for the next write
        self._has_written = self._is_collected = False
        #: why no further sync can succeed
        self._ended = ""
        self._closing: list[Deferred[None]] = []
        if cipher is not None and not self._head.is_sealed:
            self._seal_all()

    def start(self) -> None:
        """Begin the work that the opening has found."""
        self._run()

    @property
    def size(self) -> int:
        """The bytes of all files."""
        return sum(file.size for file in (*self._emptied, *self._used, *self._free))

    # records

    def add(self, group: int, replica: int, index: int, term: int) -> None:
        """Begin a replica whose entries follow this one; forget an earlier one of the group."""
        state = StoredGroup(replica, (index, term))
        self._state(form.BEGIN, group, state)
        if group in self._groups:
            self._forget(self._groups[group], slice(None))
        self._groups[group] = state

    def write_state(
        self, group: int, term: int, vote: int, commit: int, restoring: bool = False
    ) -> None:
        """Record the term, the vote and the commit index."""
        state = self._groups[group]
        state.term, state.vote, state.commit, state.restoring = term, vote, commit, restoring
        self._state(form.STATE, group, state)

    def append(self, group: int, entry: LoggedEntry, body: bytes | memoryview) -> None:
        """Add an entry. It replaces the one with its index, and all later ones.

        :raises ValueError: it would leave a gap, or replace a released entry.
        """
        state = self._groups[group]
        entries, position = state.entries, entry.index - state.base[0] - 1
        if not 0 <= position <= len(entries):
            raise ValueError(f"entry {entry.index} does not connect to the log of {group:x}")
        stored = StoredEntry(entry, body)
        self._queue.append((form.ENTRY, group, stored))
        self._queued += 1
        if position < len(entries):
            self._forget(state, slice(position, None))
        entries.append(stored)

    def release(self, group: int, index: int, term: int) -> None:
        """Forget the entries up to this one, whose effects are durable elsewhere."""
        state = self._groups[group]
        count = index - state.base[0]
        if count > 0:
            state.base = index, term
            self._state(form.STATE, group, state)
            self._forget(state, slice(count))

    def reset(self, group: int, index: int, term: int) -> None:
        """Forget all entries: the next one follows this one. The term and the vote stay."""
        state = self._groups[group]
        state.base = index, term
        self._state(form.BEGIN, group, state)
        self._forget(state, slice(None))

    def remove(self, group: int) -> None:
        """Forget a replica."""
        state = self._groups.pop(group, None)
        if state is not None:
            self._state(form.REMOVE, group, state)
            self._forget(state, slice(None))

    def _state(self, kind: int, group: int, it: StoredGroup) -> None:
        fields = it.replica, it.term, it.vote, it.commit, *it.base, it.restoring
        self._queue.append(state_record.pack(kind, group, *fields))
        it.stated = self._queued = self._queued + 1

    def _forget(self, state: StoredGroup, part: slice) -> None:
        """Forget entries because of the last record."""
        for stored in state.entries[part]:
            stored.forget(self._queued)
        del state.entries[part]

    def body(self, group: int, index: int, term: int, wait: bool = True) -> bytes | None:
        """Read the body of an entry; ``None`` if the log does not have that entry.

        :raises BlockingIOError: it is not cached, and the call must not wait.
        :raises LogFailed: it is unreadable or damaged.
        """
        state = self._groups.get(group)
        if state is None or not 0 < index - state.base[0] <= len(state.entries):
            return None
        stored = state.entries[index - state.base[0] - 1]
        return self._reader.read(stored, wait=wait) if stored.entry.term == term else None

    def fetch(self, group: int, first: int, last: int, then: Callable[[], object]) -> None:
        """Read the bodies of entries in a thread, and keep them while ``then`` runs."""
        state = self._groups[group]
        entries = state.entries[first - state.base[0] - 1 : last - state.base[0]]
        self._reader.fetch(entries, then).addErrback(self._report)

    @property
    def reading(self) -> int | None:
        """The number of the read in flight, if there is one."""
        return self._reader.reads if self._reader.lock.locked else None

    # steps

    def sync(self) -> Deferred[None]:
        """Make all earlier calls durable. The Deferreds fire in order, or fail with LogFailed."""
        synced: Deferred[Any] = Deferred()
        self.sync_then(synced.callback)
        return synced

    def sync_then(self, ended: Callable[[Failure | None], object]) -> None:
        """The same without a Deferred."""
        if self._ended:
            ended(Failure(LogFailed(self._ended)))
        elif self._durable == self._queued and not self._waiting:
            ended(None)
        else:
            self._waiting.append((self._queued, ended))
            self._run()

    @property
    def is_busy(self) -> bool:
        """Whether it waits for the disk."""
        return self._is_syncing or bool(self._waiting)

    def probe(self) -> None:
        """Write and sync the head, only to measure the disk."""
        if not self._ended:
            self._is_head_due = True
            self._run()

    def _run(self) -> None:
        """Begin the next step. This loops, since a step can end at once."""
        if self._is_running:
            return
        self._is_running = True
        try:
            while not self._is_syncing and (self._waiting or self._erasing or self._is_head_due):
                if not self._step():
                    break
        finally:
            self._is_running = False
        if self._closing and not (self._is_syncing or self._is_making):
            self._is_syncing = True
            self._reader.lock.run(self._close)

    def _step(self) -> bool:
        """Begin a step; return false if it has to wait for a new file."""
        erasing = self._erasing
        must_write = self._waiting or (erasing and erasing[-1][0] > self._durable)
        # writing and erasing take turns
        if erasing and erasing[0][0] <= self._durable and (self._has_written or not must_write):
            self._erase_some()
        # Two slow syncs in one job would look like a disk that hangs.
        elif must_write and not (self._is_head_due and self._duration > _HEAD_DELAY):
            if self._unwritten is None:
                if len(self._used) > 1 and not self._is_collected and (cold := self._collect()):
                    # Writes wait for this, or they could take the last space from the copies.
                    self._is_syncing = True
                    self._reader.fetch(cold, self._collect_fetched).addErrback(self._broken)
                    return True
                self._is_collected, self._unwritten = False, self._encode()
            if self._unwritten is None:
                return self._roll_over()
            self._write(self._unwritten[0])
        else:
            # a head may be lost: an earlier one is true as well
            self._write_head(self._head, lambda done, error: None)
        return True

    def _encode(self) -> tuple[bytes, list[tuple[int, StoredEntry]]] | None:
        """Take the records that fit into the active file. An empty file grows for a large one."""
        file, queue, cipher = self._used[-1], self._queue, self._cipher
        number = self._head.synced + 1
        room = (file.size - file.end) // SECTOR * ROOM - HEADER_SIZE
        fixed = entry_record.size + (cipher.overhead if cipher else 0)
        records: list[bytes] = []
        bodies: list[bytes | memoryview] = []
        entries: list[tuple[int, StoredEntry]] = []
        size, most = 0, self._sizes.entries - file.count
        while queue and len(entries) < most:
            record = queue[0]
            if isinstance(record, bytes):
                room -= len(record)
            else:
                kind, group, stored = record
                index, term, entry_kind, data = stored.entry
                body = stored.body or b""
                room -= fixed + len(data) + len(body)
            if room < 0 and (records or file.end):
                break
            queue.popleft()
            if not isinstance(record, bytes):
                if cipher and body:
                    body = cipher.seal(number, body)
                    kind, stored.sealed = kind | form.SEALED, number
                # the copy of an unreadable body stays unreadable
                stored.checksum = checksum = crc32(body) + (stored.body is None)
                stored.at, stored.size = size, len(body)
                size += len(body)
                fields = kind, group, index, term, entry_kind, len(data), len(body), checksum
                record = entry_record.pack(*fields) + data
                bodies.append(body)
                entries.append((group, stored))
            records.append(record)
        if not records:
            return None
        file.last = self._queued - len(queue)
        joined = b"".join(records)
        start = file.end // SECTOR * ROOM + HEADER_SIZE + len(joined)
        for group, stored in entries:
            stored.place(group, file, start + stored.at)
        return form.encode_write(self.identity, number, joined, bodies, size), entries

    def _write(self, data: bytes) -> None:
        file, head = self._used[-1], self._head.after_write()
        steps: list[Step] = [
            (WRITE, file.descriptor, file.end, data),
            (SYNC, file.descriptor, 0, None),
            (WRITE, self._head_file, 0, head.encode()),
        ]
        if self._is_head_due:
            steps.append((SYNC, self._head_file, 0, None))
        self._has_written = True
        self._begin(steps, partial(self._written, head))

    def _write_head(self, head: form.LogHead, then: Callable[[int, OSError | None], None]) -> None:
        file = self._head_file
        self._begin([(WRITE, file, 0, head.encode()), (SYNC, file, 0, None)], then)

    def _begin(self, steps: list[Step], then: Callable[[int, OSError | None], None]) -> None:
        self._is_syncing, self._is_head_due = True, False
        self._began = self._clock.seconds()
        self._threads.run(steps, partial(self._job_ended, steps, then))

    def _job_ended(
        self,
        steps: list[Step],
        then: Callable[[int, OSError | None], None],
        done: int,
        error: OSError | None,
    ) -> None:
        self.syncs += 1
        self._duration = self._clock.seconds() - self._began
        # A busy reactor must not pass for a slow disk, which would move the leaderships away.
        self.sync_seconds += max(self._duration - self._threads.lateness, 0.0)
        try:
            if error is not None and (steps[done][0] == SYNC or not error.errno):
                self._sync_failed(error)
            else:
                then(done, error)
            self._is_syncing = False
            self._run()
        except BaseException:  # noqa: BLE001 - as for a failure in the thread, the log has to end
            self._broken(Failure())

    def _sync_failed(self, error: OSError) -> None:
        # the system may have dropped the data, and would report the next sync as a success
        self._end(f"cannot sync {self._directory}: {error.strerror}")

    def _write_failed(self, error: OSError) -> None:
        # the job may have had to sync the head, too
        self._is_head_due = self._timer is None
        self._fail(f"cannot write {self._directory}: {error.strerror}")

    def _report(self, failure: Failure) -> None:
        if failure.check(Exception):
            self._log.failure("The Raft log has failed", failure)
        self._end(f"cannot use {self._directory}: {failure.value!r}")

    def _broken(self, failure: Failure) -> None:
        self._report(failure)
        self._continue()

    def _continue(self, _: object = None) -> None:
        self._is_syncing = False
        self._run()

    def _written(self, head: form.LogHead, done: int, error: OSError | None) -> None:
        """The write of the head may have failed: an earlier one is true as well."""
        if error is not None and not done:
            self._write_failed(error)
            return
        assert self._unwritten is not None
        file, (data, entries), self._unwritten = self._used[-1], self._unwritten, None
        file.end += len(data)
        file.size = max(file.size, file.end)
        self._is_bulk = file.end >= _BULK * (head.synced + 1 - file.first)
        for _, stored in entries:
            stored.body = None
        self._durable, self._head = file.last, head
        if not (self._free or self._is_making or self._is_short):
            # the log was opened without a spare file, perhaps on a full disk
            self._make_file()
        if self._timer is None:
            delay = max(_HEAD_DELAY, _HEAD_SYNCS * min(self._duration, _HEAD_DELAY))
            self._timer = self._clock.callLater(delay, self._sync_head)
        if self.problem and not self._ended:
            self.problem = ""
            self._log.info("{path} can be written again", path=self._directory)
        waiting = self._waiting
        while waiting and waiting[0][0] <= self._durable:
            try:
                waiting.popleft()[1](None)
            except Exception:  # noqa: BLE001 - the log is intact
                self._log.failure("A call after a sync of the Raft log has failed")

    def _sync_head(self) -> None:
        self._timer, self._is_head_due = None, not self._ended
        self._run()

    def _fail(self, problem: str) -> None:
        """Fail all who wait. The records stay in the queue."""
        if problem != self.problem:
            self.problem = problem
            self._log.error("The Raft log has failed: {text}", text=problem)
        failed = [ended for _, ended in self._waiting]
        failed += [erased.errback for _, _, erased in self._erasing]
        self._waiting.clear()
        self._erasing.clear()
        for each in failed:
            try:
                each(Failure(LogFailed(problem)))
            except Exception:  # noqa: BLE001 - the others wait, too
                self._log.failure("A call after a failure of the Raft log has failed")

    def _end(self, problem: str) -> None:
        self._ended, self._is_head_due = problem, False
        self._fail(problem)

    # files

    def _roll_over(self) -> bool:
        """Begin the next file; return false if that is being made."""
        count = sum(file.needed_until <= self._durable for file in self._emptied)
        if not count and not self._free:
            if self._is_making:
                return False
            self._make_file()
            return True
        file = self._emptied[0] if count else self._free[0]
        head = self._head._replace(
            active_first=self._head.synced + 1,
            first=[*self._emptied, *self._used][count].first,
            active=file.name,
            active_size=file.size,
        )
        self._write_head(head, partial(self._activate, file, count, head))
        return True

    def _activate(
        self, file: LogFile, count: int, head: form.LogHead, _done: int, error: OSError | None
    ) -> None:
        """Recycle so many files, and use the one that the head names now."""
        if error is not None:
            self._write_failed(error)
            return
        self._head = head
        for _ in range(count):
            self._emptied[0].recycle()
            self._free.append(self._emptied.popleft())
        self._free.remove(file)
        self._used.append(file)
        file.first = head.active_first
        file.previous = file.last = self._durable
        self._rolled_over()

    def _rolled_over(self) -> None:
        """Keep a file ready, and the size of all within its limit."""
        while len(self._free) > 1 and self.size > self._sizes.total and not self._erasing:
            removed = self._reader.lock.run(self._in_thread, self._free.pop().remove)
            removed.addErrback(self._report)
        if not self._free and not self._is_making:
            self._make_file()
        self._review_size()

    def _review_size(self) -> None:
        """Ask the groups to release the entries of the oldest files, beyond half of the limit."""
        limit = min(self.size, self._sizes.total) if self._is_short else self._sizes.total
        used = sum(map(self._sizes.weight, self._used))
        self._is_pressed = 4 * used >= 3 * limit
        groups: dict[int, int] = {}
        for file in [*self._used][:-1]:
            if 2 * used < limit:
                break
            used -= self._sizes.weight(file)
            for group, entries in file.entries.items() if file.live else ():
                live = [stored.entry.index for stored in entries if not stored.forgotten]
                if live:
                    groups[group] = max(groups.get(group, 0), *live)
        if groups:
            self.crowded(groups)

    def _make_file(self) -> None:
        self._is_making = True
        self._last_name += 1
        arguments = self._disk, self._directory, self._last_name, self._sizes.file, self._is_bulk
        made = self._in_thread(make_file, *arguments)
        made.addCallbacks(self._made, self._not_made)

    def _made(self, file: LogFile) -> None:
        self._free.append(file)
        self._is_making = self._is_short = False
        self._run()

    def _not_made(self, failure: Failure) -> None:
        self._is_making, self._is_short = False, True
        # outside of a sync, those who wait can only wait for this file
        if not self._is_syncing and (self._waiting or self._erasing):
            reason = getattr(failure.value, "strerror", None) or failure.value
            self._fail(f"cannot add a file to {self._directory}: {reason}")
        # Releases are records too, so they have to be written before the active file is full.
        self._review_size()
        self._run()

    def _collect_fetched(self) -> None:
        self._collect()
        self._is_collected = True
        self._continue()

    def _collect(self) -> list[StoredEntry]:
        """Empty the oldest files, if that takes few records; return the entries to fetch for it."""
        cold: list[StoredEntry] = []
        budget = _STEP_ENTRIES
        while len(self._used) > 1:
            file = self._used[0]
            if file.live and not self._is_pressed:
                break
            written = sum(each.end for each in self._used)
            if 4 * len(self._groups) * state_record.size > written:
                break
            if file.live:
                # a full file is in the way of emptier ones only if there are such
                if 4 * file.live > file.end and 2 * sum(f.live for f in self._used) > written:
                    break
                budget = self._copy_live(file, budget, cold)
                if file.live:
                    break
            for group, state in self._groups.items():
                if state.stated <= file.last:
                    self._state(form.STATE, group, state)
            file.needed_until = self._queued
            self._emptied.append(self._used.popleft())
            self._is_pressed &= self._is_short or 4 * (written - file.end) >= 3 * self._sizes.total
        return cold

    def _copy_live(self, file: LogFile, budget: int, cold: list[StoredEntry]) -> int:
        """Copy entries of a file; return how many more this step may copy."""
        for group, entries in file.entries.items():
            for stored in entries:
                if budget <= 0:
                    return 0
                if not stored.forgotten:
                    try:
                        self._copy(group, stored, False)
                    except BlockingIOError:
                        cold.append(stored)
                    budget -= 1 + stored.size * _STEP_ENTRIES // _STEP_BYTES
        return budget

    def _copy(self, group: int, stored: StoredEntry, wait: bool) -> None:
        copy = StoredEntry(stored.entry, None)
        try:
            copy.body = self._reader.read(stored, wait=wait)
        except LogFailed as error:
            self._log.error(
                "The Raft log has lost an entry: {text}. Check the disk", text=str(error)
            )
        self._queue.append((form.COPY, group, copy))
        self._queued += 1
        stored.forget(self._queued)
        state = self._groups[group]
        state.entries[stored.entry.index - state.base[0] - 1] = copy

    # erasing

    def erase(self, group: int | None) -> Deferred[None]:
        """Overwrite the bodies of the forgotten entries of a group, or of all, on the disk."""
        if self._ended:
            return fail(LogFailed(self._ended))
        erased: Deferred[None] = Deferred()
        self._erasing.append((self._queued, group, erased))
        self._run()
        return erased

    def _erase_some(self) -> None:
        """Overwrite a part of one file for the first erasure, or end that if nothing is left."""
        record, group, _ = self._erasing[0]
        budget = _STEP_ENTRIES
        for file in (*self._free, *self._emptied, *self._used):
            start = file.stale_end
            if start > file.end and file.stale_since <= record:
                start = max(file.end, start - _STEP_BYTES)
            bodies = []
            kept: dict[int, list[StoredEntry]] = {}
            for each in file.entries if group is None else {group} & file.entries.keys():
                kept[each] = []
                for stored in file.entries[each]:
                    if not 0 < stored.forgotten <= record or budget <= 0:
                        kept[each].append(stored)
                    elif stored.size:
                        bodies.append(stored)
                        budget -= 1 + stored.size * _STEP_ENTRIES // _STEP_BYTES
            if bodies or start < file.stale_end:
                self._is_syncing, self._has_written = True, False
                self._began = self._clock.seconds()
                done = self._in_thread(file.erase, bodies, start)
                done.addCallbacks(partial(self._erased, file, kept, start), self._not_erased)
                done.addCallback(self._continue).addErrback(self._broken)
                return
        self._erasing.popleft()[2].callback(None)

    def _erased(
        self, file: LogFile, kept: dict[int, list[StoredEntry]], start: int, error: OSError | None
    ) -> None:
        self.syncs += 1
        self.sync_seconds += self._clock.seconds() - self._began
        if error is not None:
            self._sync_failed(error)
        else:
            file.entries.update(kept)
            file.stale_end = start

    def _not_erased(self, failure: Failure) -> None:
        failure.trap(OSError)
        reason = getattr(failure.value, "strerror", None) or failure.value
        text = f"cannot erase entries in {self._directory}: {reason}"
        self._log.error("The Raft log has failed: {text}", text=text)
        failed, self._erasing = self._erasing, deque()
        for _, _, erased in failed:
            erased.errback(LogFailed(text))

    def _seal_all(self) -> None:
        """Replace the bodies from before the log had a key."""
        for group, state in self._groups.items():
            for stored in state.entries:
                if stored.size and not stored.sealed:
                    self._copy(group, stored, True)

        def note(_: None) -> None:
            self._head, self._is_head_due = self._head._replace(is_sealed=True), True

        # a failure is logged, and the next start tries again
        erased: Deferred[None] = Deferred()
        self._erasing.append((self._queued, None, erased.addCallbacks(note, lambda _: None)))

    # the end

    def close(self) -> Deferred[None]:
        """Sync, and close the files. This succeeds also if the log cannot be written."""
        if not self._used:
            return succeed(None)
        closed: Deferred[None] = Deferred()

        def sync_head(_: object) -> None:
            if not self._used:
                closed.callback(None)
                return
            self._closing.append(closed)
            self._is_head_due = not self._ended
            self._ended = self._ended or f"{self._directory} is closed"
            self._run()

        self.sync().addBoth(sync_head)
        return closed

    def _close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        self._threads.stop()
        self._reader.is_closed, self._is_syncing = True, False
        for files in (self._emptied, self._used, self._free):
            while files:
                files.pop().close()
        self._disk.close(self._head_file)
        closing, self._closing = self._closing, []
        for closed in closing:
            closed.callback(None)
