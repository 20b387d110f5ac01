"""The file ``pubsub-store``: the format of a store, its state, and a lock against a second server.

Its lines are ``pubsub store 7``, ``open`` or ``closed``, possibly ``frames`` and ``encrypted``, and
the CRC-32 of these lines. Earlier versions of the server refuse later formats:

1. has plain files only;
2. may have files that consist of frames;
3. has a ``manifest``, the line ``frames`` and the checksum;
4. may have replicas of streams;
5. may have the marks of keys among pending messages, see ``consumers/key_progress.py``;
6. may have times that go back, with a record of where they do, see ``streams/timeline.py``;
7. may have epochs, which an earlier release would not keep up to date, see ``streams/epochs.py``;
   streams whose deletion or move is only marked, see ``directories``; and pending messages whose
   time says that they wait for a retry, see ``consumers/retries.py``.

Format 5 may have the records of both later ones: version 0.2.0 wrote them so, and members of a
cluster up to 0.6. A member keeps the format of the previous minor release, so that it can go back.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING
from zlib import crc32

from pubsub.jetstream.store.files.damage import Fault, FileFindings
from pubsub.jetstream.store.files.disk import lock_failed
from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import Disk

__all__ = ["Marker"]

VERSION = 7
#: What a store gets until :meth:`Marker.upgrade`: the format of the previous minor release.
_LEAST_WRITTEN = 7
_OPEN, _CLOSED = b"open  \n", b"closed\n"
_FRAMES, _ENCRYPTED = b"frames\n", b"encrypted\n"
_FORMAT = re.compile(rb"pubsub store ([0-9]+)\n")
_WITHOUT_CHECKSUM = re.compile(rb"pubsub store [12]\n(open  \n|closed\n)?(encrypted\n)?")
#: more bytes than any marker has
_SIZE = 100


class Marker:
    """The marker of a store, which is locked until it is closed.

    :ivar version: the format that the store had; 0 if it is new, or the marker is damaged.
    :ivar crashed: whether the last server ended without closing the store, or after a failed sync.
    :ivar framed: whether files may consist of frames.
    :ivar encrypted: whether files may be encrypted.
    :raises StoreFailed: another server uses the store, or it is of a newer version.
    """

    def __init__(self, disk: Disk, directory: str, findings: FileFindings | None = None) -> None:
        self._disk = disk
        path = f"{directory}/pubsub-store"
        try:
            self._file = disk.open(path)
        except FileNotFoundError:
            self._file = disk.open(path, create=True)
        try:
            disk.lock(self._file)
        except OSError as error:
            self.release()
            raise lock_failed(directory, error) from error
        try:
            self._read(path, disk.list(directory), findings or FileFindings())
        except OSError, StoreFailed:
            self.release()
            raise
        self._written = max(self.version, _LEAST_WRITTEN)

    def _read(self, path: str, names: list[str], findings: FileFindings) -> None:
        found = self._disk.read(self._file, _SIZE, 0)
        named = _FORMAT.match(found)
        self.version = int(named[1]) if named else 0
        if self.version > VERSION or (found and not named and "streams" not in names):
            findings.add(Fault.MARKER_NEWER, path)
        lines = found.splitlines(keepends=True)
        self.crashed = _OPEN in lines
        self.framed = self.version == 2 or _FRAMES in lines
        self.encrypted = _ENCRYPTED in lines
        if self.version > 2 and found == self._encode(self.version, closed=not self.crashed):
            return
        if _WITHOUT_CHECKSUM.fullmatch(found):
            # the end of the file may be missing
            self.encrypted |= self.framed and "keys" in names
        elif "streams" in names:
            findings.add(Fault.MARKER_DAMAGED, path)
            # each of these only costs time if it is not true
            self.version, self.crashed, self.framed = 0, True, True
            self.encrypted = "keys" in names

    def _encode(self, version: int, *, closed: bool) -> bytes:
        text = b"pubsub store %d\n" % version + (_CLOSED if closed else _OPEN)
        text += _FRAMES * self.framed + _ENCRYPTED * self.encrypted
        return text + b"%08x\n" % crc32(text)

    def write(self, *, closed: bool = False) -> None:
        """Write the format and the state. Except for ``closed``, return when they are on disk:
        recovery relies on it that a closed store has no interrupted writes."""
        text = self._encode(self._written, closed=closed)
        self._disk.write(self._file, text, 0)
        if self._disk.size(self._file) > len(text):
            self._disk.truncate(self._file, len(text))
        if not closed:
            self._disk.sync(self._file)

    def upgrade(self) -> None:
        """Give the store the newest format, and return when that is on disk."""
        if self._written < VERSION:
            self._written = VERSION
            self.write()

    def use_frames(self) -> None:
        """Record that files may consist of frames, and return when that is on disk."""
        self.framed = True
        self.write()

    def release(self) -> None:
        """Unlock the store."""
        self._disk.unlock(self._file)
        self._disk.close(self._file)
