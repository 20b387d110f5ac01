"""Opens the Raft log, and decides whether it has all that the server may have confirmed.

Only one write is ever unsynced, and the head names its file beforehand. So a crash can tear only
the last write of the active file. A write that is not whole counts as *torn*, and is dropped, if

- one of its sectors lacks its stamp,
- no sector has the stamp of a later write, and
- the head does not say that it was synced.

A crash leaves no other state, so it never ends an identity. Anything else is *damage*: the files
are put aside, and an empty log begins. Damage in the body of a forgotten entry does not matter.
"""

from __future__ import annotations

import contextlib
import errno
import re
from collections.abc import Iterator
from typing import TYPE_CHECKING

from twisted.logger import Logger

from pubsub.consensus import log_format as form
from pubsub.consensus.interfaces import LogFailed, LoggedEntry
from pubsub.consensus.log_files import LogFile, StoredEntry, StoredGroup, make_file
from pubsub.consensus.log_format import HEADER_SIZE, SECTOR, LogHead
from pubsub.wire.crc32 import crc32

if TYPE_CHECKING:
    from random import Random

    from pubsub.consensus.log_interfaces import LogCipher, LogDisk

_FILE = re.compile(r"[0-9a-f]{8,16}\.raft")

#: the group, the type and the fields of a state; or the group, the type and an entry
_Record = tuple[int, int, "tuple[int, ...] | StoredEntry"]


class _Damage(Exception):
    """Something that may have been confirmed is gone."""


class _Entries:
    """The entries of a group so far. Copies come in any order, and its state may come last."""

    def __init__(self) -> None:
        self.by_index: dict[int, StoredEntry] = {}
        self._last = 0

    def add(self, stored: StoredEntry, *, is_copy: bool) -> None:
        index = stored.entry.index
        if not is_copy:
            for later in range(index + 1, self._last + 1):
                self.by_index.pop(later, None)
        self._last = max(self._last, index) if is_copy else index
        self.by_index[index] = stored


class LogReplay:
    """The open files of a log, and their contents.

    :param directory: contains ``raft``, ``raft-head`` and ``lost+found``.
    :ivar used: the files with writes, in order; the last one is active.
    :ivar free: the other files.
    :ivar records: the number of the last record.
    :ivar lost: why an earlier log has ended, or ``""``.
    :raises LogFailed: the log has a newer format, or the disk fails.
    """

    _log = Logger()

    def __init__(
        self, disk: LogDisk, directory: str, size: int, random: Random, cipher: LogCipher | None
    ) -> None:
        self._disk, self._parent, self._cipher = disk, directory, cipher
        self.directory = f"{directory}/raft"
        self.head_path = f"{directory}/raft-head"
        self.lost = ""
        self._clear()
        try:
            try:
                exists = self._open()
            except _Damage as damage:
                self.close()
                self._put_aside(str(damage))
                exists = False
            if not exists:
                self._create(size, random.getrandbits(63) or 1)
            for file in [file for file in self.free if file.size < size]:
                # a crash has interrupted its creation
                self.free.remove(file)
                file.remove()
        except LogFailed:
            self.close()
            raise
        except OSError as error:
            self.close()
            text = f"cannot open the Raft log in {self.directory}: {error.strerror or error}"
            raise LogFailed(text) from error

    def _clear(self) -> None:
        self.head_file = -1
        self.used: list[LogFile] = []
        self.free: list[LogFile] = []
        self.groups: dict[int, StoredGroup] = {}
        self.records = 1
        self._entries: dict[int, _Entries] = {}
        self._damaged: set[StoredEntry] = set()

    def close(self) -> None:
        """Close the files."""
        for file in (*self.used, *self.free):
            file.close()
        if self.head_file >= 0:
            self._disk.close(self.head_file)
        self._clear()

    # an existing log

    def _open(self) -> bool:
        """Read the log, and make what was read durable; return whether there is one."""
        disk, head = self._disk, None
        with contextlib.suppress(FileNotFoundError):
            self.head_file = disk.open(self.head_path)
            head = form.parse_head(disk.read(self.head_file, form.HEAD_SIZE, 0), self.head_path)
        if disk.is_directory(self.directory):
            for name in filter(_FILE.fullmatch, disk.list(self.directory)):
                self.free.append(LogFile(disk, self.directory, int(name.removesuffix(".raft"), 16)))
        starts = {file: disk.read(file.descriptor, HEADER_SIZE, 0) for file in self.free}
        if head is None:
            if self.head_file >= 0 or any(map(any, starts.values())):
                raise _Damage(f"{self.head_path} is damaged or missing")
            # a crash has interrupted the creation
            while self.free:
                self.free.pop().remove()
            return False
        self.head = head
        active = next((file for file in self.free if file.name == head.active), None)
        if active is None:
            raise _Damage(f"{self.directory}/{head.active:08x}.raft is missing")
        if active.size < head.active_size:
            raise _Damage(f"{active.path} is too short")
        del starts[active]
        self._read_earlier(starts)
        self._read_active(active)
        return True

    def _read_earlier(self, starts: dict[LogFile, bytes]) -> None:
        head = self.head
        headers = {file: form.parse_header(head.identity, data) for file, data in starts.items()}
        by_first = {header.number: file for file, header in headers.items() if header}
        if max(by_first, default=0) >= head.active_first:
            raise _Damage(f"{self.head_path} is older than the files in {self.directory}")
        number = head.first
        while number < head.active_first:
            file = by_first.pop(number, None)
            if file is None:
                place = f"in or after {self.used[-1].path}" if self.used else f"in {self.directory}"
                raise _Damage(f"write {number} {place} is damaged or missing")
            number = self._read(file, self._use(file, number), number)

    def _read_active(self, file: LogFile) -> None:
        disk, head = self._disk, self.head
        data = self._use(file, head.active_first)
        number = self._read(file, data, head.active_first)
        if not self._is_torn(data, file.end, number):
            raise _Damage(f"write {number} in {file.path} is damaged or missing")
        self._complete_groups()
        # The next write gets the same stamp, so its sectors must not be mixed with these.
        remains = form.arrived(head.identity, number, data[file.end :])
        if any(remains):
            size = (len(remains) - remains[::-1].index(True)) * SECTOR
            disk.write(file.descriptor, bytes(size), file.end)
        if number - 1 > head.synced:
            # after a failed sync, data is readable although no later sync would write it
            disk.write(file.descriptor, data[: file.end], 0)
        for each in (*self.used, *self.free):
            disk.sync(each.descriptor)
        disk.sync_directory(self.directory)
        is_sealed = head.is_sealed and self._cipher is not None
        self.head = head._replace(synced=number - 1, is_sealed=is_sealed)
        disk.write(self.head_file, self.head.encode(), 0)
        disk.sync(self.head_file)
        disk.sync_directory(self._parent)

    def _use(self, file: LogFile, first: int) -> bytes:
        self.free.remove(file)
        self.used.append(file)
        file.first, file.previous = first, self.records
        return self._disk.read(file.descriptor, file.size, 0)

    def _is_torn(self, data: bytes, at: int, number: int) -> bool:
        """Whether a crash explains that a write of the active file is not whole, or absent."""
        identity = self.head.identity
        if number <= self.head.synced:
            return False
        header = form.parse_header(identity, data, at)
        length = header.length if header and header.number == number else SECTOR
        if sum(form.arrived(identity, number, data[at : at + length])) == length // SECTOR:
            return False
        return not form.has_later(identity, number, data[at:])

    def _read(self, file: LogFile, data: bytes, number: int) -> int:
        """Apply the writes of a file; return the number of the first one that it does not have."""
        identity, view = self.head.identity, memoryview(data)
        while (header := form.parse_header(identity, data, file.end)) and header.number == number:
            end = file.end + header.length
            contents = memoryview(form.without_stamps(view[file.end : end]))
            bodies = HEADER_SIZE + header.records_size
            if end > len(data) or crc32(contents[HEADER_SIZE:bodies]) != header.checksum:
                break
            records = [*_parse(contents, bodies, number)]
            damaged = [
                each
                for _, _, each in records
                if isinstance(each, StoredEntry)
                and crc32(contents[each.at : each.at + each.size]) != each.checksum
            ]
            if damaged and self._is_torn(data, file.end, number):
                break
            self._damaged.update(damaged)
            for record in records:
                self._apply(file, *record)
            file.end, number = end, number + 1
        file.last = self.records
        return number

    def _apply(
        self, file: LogFile, group: int, kind: int, value: tuple[int, ...] | StoredEntry
    ) -> None:
        self.records += 1
        if isinstance(value, StoredEntry):
            value.place(group, file, file.end // SECTOR * form.ROOM + value.at)
            if group not in self._entries:
                self._entries[group] = _Entries()
            self._entries[group].add(value, is_copy=kind == form.COPY)
            return
        if kind != form.STATE:
            self._entries.pop(group, None)
        if kind == form.REMOVE:
            self.groups.pop(group, None)
            return
        state = self.groups[group] = StoredGroup(value[0], (value[4], value[5]))
        state.term, state.vote, state.commit = value[1:4]
        state.restoring = bool(value[6])
        state.stated = self.records

    def _complete_groups(self) -> None:
        """Give the groups their live entries, and forget all others."""
        for group, found in self._entries.items():
            state = self.groups.get(group)
            base = state.base[0] if state else 0
            indexes = sorted(index for index in found.by_index if index > base)
            if state is None or (indexes and indexes[-1] != base + len(indexes)):
                raise _Damage(f"records of group {group:x} are missing in {self.directory}")
            state.entries = [found.by_index[index] for index in indexes]
        live = {stored for state in self.groups.values() for stored in state.entries}
        is_key_right = False
        for file in self.used:
            for stored in (each for entries in file.entries.values() for each in entries):
                if stored not in live:
                    stored.forget(1)
                elif stored in self._damaged:
                    raise _Damage(f"an entry in {file.path} is damaged")
                elif stored.sealed and not is_key_right:
                    self._check_key(file, stored)
                    is_key_right = True

    def _check_key(self, file: LogFile, stored: StoredEntry) -> None:
        if self._cipher is None:
            raise LogFailed(f"{file.path} is encrypted; set encryption_key")
        if self._cipher.unseal(stored.sealed, file.read(stored) or b"") is None:
            raise _Damage(f"{file.path} was encrypted for another store")

    # a new log

    def _put_aside(self, reason: str) -> None:
        disk, lost = self._disk, f"{self._parent}/lost+found"
        for path in (lost, self.directory):
            if not disk.is_directory(path):
                disk.make_directory(path)
        names, number = disk.list(lost), 1
        while f"raft-{number}" in names:
            number += 1
        aside = f"{lost}/raft-{number}"
        self.lost = f"the Raft log is lost, since {reason}; its files are in {aside}"
        self._log.error(
            "{text}. This server will rejoin its Raft groups as a new member; check the disk",
            text=self.lost,
        )
        # The head goes first, or a crash could leave it beside the empty files of the next log.
        with contextlib.suppress(FileNotFoundError):
            disk.rename(self.head_path, f"{self.directory}/raft-head")
        disk.sync_directory(self._parent)
        try:
            disk.rename(self.directory, aside)
        except OSError as error:
            if error.errno != errno.EXDEV:
                raise
            # Overlayfs cannot rename a directory of a lower layer. If a crash leaves some of the
            # files, these have no head, so the next start puts them aside, too.
            disk.make_directory(aside)
            for name in disk.list(self.directory):
                disk.rename(f"{self.directory}/{name}", f"{aside}/{name}")
            disk.sync_directory(aside)
            disk.sync_directory(self.directory)
        disk.sync_directory(lost)
        disk.sync_directory(self._parent)

    def _create(self, size: int, identity: int) -> None:
        disk = self._disk
        if not disk.is_directory(self.directory):
            disk.make_directory(self.directory)
        disk.sync_directory(self._parent)
        self.used.append(make_file(disk, self.directory, 1, size))
        self.free.append(make_file(disk, self.directory, 2, size))
        self.used[0].first = 1
        self.head = LogHead(identity, 1, 0, 1, 1, size, self._cipher is not None)
        new = f"{self.head_path}.new"
        with contextlib.suppress(FileNotFoundError):
            disk.remove(new)
        self.head_file = disk.open(new, create=True)
        disk.write(self.head_file, self.head.encode(), 0)
        disk.sync(self.head_file)
        disk.rename(new, self.head_path)
        disk.sync_directory(self._parent)


def _parse(contents: memoryview, end: int, write: int) -> Iterator[_Record]:
    """The records of a write, which end where its bodies begin."""
    at, body = HEADER_SIZE, end
    while at < end:
        if contents[at] < form.ENTRY:
            kind, group, *fields = form.state_record.unpack_from(contents, at)
            at += form.state_record.size
            yield group, kind, tuple(fields)
            continue
        kind, group, index, term, entry_kind, length, size, checksum = (
            form.entry_record.unpack_from(contents, at)
        )
        at += form.entry_record.size + length
        entry = LoggedEntry(index, term, entry_kind, bytes(contents[at - length : at]))
        stored = StoredEntry(entry, None)
        stored.at, stored.size, stored.checksum = body, size, checksum
        stored.sealed = write if kind & form.SEALED else 0
        body += size
        yield group, kind & ~form.SEALED, stored
