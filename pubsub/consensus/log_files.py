"""The files of the Raft log, and where its entries are in them."""

from __future__ import annotations

import contextlib
import errno
import os
from typing import TYPE_CHECKING, NamedTuple

from pubsub.consensus.interfaces import LoggedGroup
from pubsub.consensus.log_format import ROOM, SECTOR, blank, entry_record, span, without_stamps
from pubsub.wire.crc32 import crc32

if TYPE_CHECKING:
    from pubsub.consensus.interfaces import LoggedEntry
    from pubsub.consensus.log_interfaces import LogDisk


class LogSizes(NamedTuple):
    """The size of each file, a multiple of 512 bytes, and that of all of them.

    A file is read and overwritten in a few milliseconds. Half of the total lets a follower miss
    seconds at the full rate, and is replayed in less than a second.

    :ivar entries: the most in one file. Each takes memory until the file is recycled, even if it is
        released, so a file with that many counts for a sixteenth of the total.
    """

    file: int = 4 * 2**20
    total: int = 256 * 2**20
    entries: int = 4096

    def weight(self, file: LogFile) -> int:
        """The bytes of the total that a file counts for."""
        return max(file.size, self.total * file.count // (16 * self.entries))


class StoredEntry:
    """An entry and the place of its body.

    :ivar body: the body, until it is written.
    :ivar at: the offset of the body in the contents of ``file``.
    :ivar sealed: the number of its write if the body is encrypted, otherwise 0.
    :ivar forgotten: the number of the record that has ended it; 0 while it is live.
    """

    __slots__ = ("at", "body", "checksum", "entry", "file", "forgotten", "sealed", "size")

    def __init__(self, entry: LoggedEntry, body: bytes | memoryview | None) -> None:
        self.entry = entry
        self.body = body
        self.file: LogFile | None = None
        self.at = self.size = self.checksum = self.sealed = self.forgotten = 0

    def place(self, group: int, file: LogFile, at: int) -> None:
        """Record where the body is."""
        self.file, self.at = file, at
        file.count += 1
        file.entries.setdefault(group, []).append(self)
        if not self.forgotten:
            file.live += entry_record.size + self.size

    def forget(self, record: int) -> None:
        """End the entry."""
        self.forgotten = record
        if self.file is not None:
            self.file.live -= entry_record.size + self.size


class StoredGroup:
    """One replica.

    :ivar base: the index and term before ``entries``, which have no gap.
    :ivar stated: the number of the last record with its state.
    """

    __slots__ = ("base", "commit", "entries", "replica", "restoring", "stated", "term", "vote")

    def __init__(self, replica: int, base: tuple[int, int]) -> None:
        self.replica = replica
        self.base = base
        self.term = self.vote = self.commit = self.stated = 0
        self.restoring = False
        self.entries: list[StoredEntry] = []

    def logged(self) -> LoggedGroup:
        """The replica without the places of its bodies."""
        entries = [stored.entry for stored in self.entries]
        return LoggedGroup(
            self.replica, self.term, self.vote, self.commit, self.base, entries, self.restoring
        )


class LogFile:
    """An open file. Records are numbered from the start of the process.

    :ivar first: the number of its first write.
    :ivar end: the end of its last write.
    :ivar entries: by group, those that are live or not yet erased.
    :ivar count: the number of entries that it has got.
    :ivar live: the bytes of the live entries.
    :ivar previous: the number of the record before its first one.
    :ivar last: the number of its last record.
    :ivar needed_until: once nothing in it is live, the record that must be durable before it is
        recycled.
    :ivar stale_end: between ``end`` and this offset, it may have bodies from earlier uses.
    :ivar stale_since: these are from later records than this one.
    """

    def __init__(self, disk: LogDisk, directory: str, name: int, create: bool = False) -> None:
        self._disk = disk
        self.name = name
        self.path = f"{directory}/{name:08x}.raft"
        self.descriptor = disk.open(self.path, create)
        disk.keep_access_time(self.descriptor)
        self.stale_end = self.size = disk.size(self.descriptor) // SECTOR * SECTOR
        self.first = self.end = self.live = self.previous = self.last = 0
        self.needed_until = self.stale_since = self.count = 0
        self.entries: dict[int, list[StoredEntry]] = {}

    def recycle(self) -> None:
        """Forget the contents."""
        if self.stale_end <= self.end:
            self.stale_end, self.stale_since = self.end, self.previous
        self.end, self.count, self.entries = 0, 0, {}

    def read(self, stored: StoredEntry, *, wait: bool = True) -> bytes | None:
        """The bytes of a body; ``None`` if they are damaged.

        :raises BlockingIOError: they are not cached, and it must not wait.
        """
        start, end = span(stored.at, stored.size)
        at = stored.at % ROOM
        if wait:
            found = self._disk.read(self.descriptor, end - start, start)
        else:
            found = b""
            # Not every system can tell; a thread finds any other error again.
            with contextlib.suppress(OSError):
                found = self._disk.read_cached(self.descriptor, end - start, start)
            if stored.size and len(found) < end - start:
                raise BlockingIOError
        data = without_stamps(found)[at : at + stored.size]
        return data if crc32(data) == stored.checksum else None

    def erase(self, entries: list[StoredEntry], stale_start: int) -> OSError | None:
        """Overwrite bodies, and the stale bytes from an offset on; return the error of the sync.
        The other bytes of their sectors stay, so a crash spares them. Runs in a thread."""
        disk = self._disk
        if stale_start < self.stale_end:
            disk.write(self.descriptor, bytes(self.stale_end - stale_start), stale_start)
        for stored in entries:
            start, end = span(stored.at, stored.size)
            data = bytearray(disk.read(self.descriptor, end - start, start))
            blank(data, stored.at % ROOM, stored.size)
            disk.write(self.descriptor, data, start)
        try:
            disk.sync(self.descriptor)
        except OSError as error:
            return error
        return None

    def close(self) -> None:
        """Close the file."""
        self._disk.close(self.descriptor)

    def remove(self) -> None:
        """Close and remove a file that is not needed. If it stays, the next start finds it."""
        self.close()
        with contextlib.suppress(OSError):
            self._disk.remove(self.path)


def make_file(
    disk: LogDisk, directory: str, name: int, size: int, is_bulk: bool = False
) -> LogFile:
    """Create a durable file of zeros: writes to it need no space, and their syncs no metadata.

    :param is_bulk: only reserve the space, as writing it twice would cost more than the metadata.
    """
    if disk.free_bytes(directory) < size:
        # an attempt would take the last space from the streams
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    file = LogFile(disk, directory, name, create=True)
    try:
        if is_bulk and disk.can_reserve:
            disk.allocate(file.descriptor, size)
        else:
            disk.write(file.descriptor, bytes(size), 0)
        disk.sync(file.descriptor)
        disk.sync_directory(directory)
    except OSError:
        file.remove()
        raise
    file.size = size
    return file
