"""Tar files: the archives of nats-server before 2.15.

They are written and read in pieces.
"""

from __future__ import annotations

import re
import tarfile
from collections.abc import Iterator

from pubsub.jetstream.backups.bounds import Bounds, check_size
from pubsub.jetstream.backups.contents import InvalidArchive

__all__ = ["TAR_END", "TarReader", "pack_file"]

_BLOCK = 512
#: The maximum size of additional fields, such as the time with nanoseconds.
_LONGEST_FIELDS = 64 * 1024
#: the additional field with the path, after its length
_PATH = re.compile(rb"^\d{1,5} path=(.*)$", re.MULTILINE)

#: the end of an archive
TAR_END = bytes(2 * _BLOCK)
#: The size of the pieces of a file.
_PIECE = 16384


def pack_file(path: str, data: bytes | bytearray, time: int) -> Iterator[bytes]:
    """Encode a file in small pieces.

    :param time: seconds since 1970.
    """
    file = tarfile.TarInfo(path)
    file.size, file.mtime, file.mode = len(data), time, 0o600
    yield file.tobuf(tarfile.PAX_FORMAT)
    for at in range(0, len(data), _PIECE):
        yield bytes(data[at : at + _PIECE])
    yield bytes(-len(data) % _BLOCK)


class TarReader:
    """Returns the files of an archive.

    :ivar is_complete: whether the end of the archive has been read.
    """

    def __init__(self, bounds: Bounds | None = None) -> None:
        self._bounds = bounds or Bounds()
        self.is_complete = False
        self._buffer = bytearray()
        #: the path of the next file, if its header has no room for it
        self._path: re.Match[bytes] | None = None
        #: the file whose content comes next, ``None`` before its header
        self._file: tarfile.TarInfo | None = None
        #: the number of bytes until something can be done
        self._needed = _BLOCK

    def feed(self, data: bytes) -> Iterator[tuple[str, bytes]]:
        """Add data, and yield the path and the content of each file that is complete.

        :raises InvalidArchive: the data is damaged, or is not such an archive.
        """
        self._buffer += data
        while not self.is_complete and len(self._buffer) >= self._needed:
            if self._file is None:
                self._begin(bytes(self._buffer[:_BLOCK]))
                del self._buffer[:_BLOCK]
                continue
            file, self._file = self._file, None
            with memoryview(self._buffer) as view:
                content = bytes(view[: file.size])
            del self._buffer[: self._needed]
            self._needed = _BLOCK
            if file.type == tarfile.XHDTYPE:
                self._path = _PATH.search(content)
            else:
                path, self._path = self._path, None
                yield file.name if path is None else path[1].decode(errors="replace"), content

    def _begin(self, head: bytes) -> None:
        """Read the header of a file, or the end of the archive."""
        if head.strip(b"\0"):
            self._file = self._parse(head)
            # the content is padded to whole blocks
            self._needed = self._file.size + -self._file.size % _BLOCK
        else:
            self.is_complete = True

    def _parse(self, head: bytes) -> tarfile.TarInfo:
        """Decode the header of a file."""
        try:
            file = tarfile.TarInfo.frombuf(head, "utf-8", "replace")
        except tarfile.HeaderError:
            raise InvalidArchive("the data is damaged or is not a backup") from None
        extra = file.type == tarfile.XHDTYPE
        if not extra and file.type not in (tarfile.REGTYPE, tarfile.AREGTYPE):
            raise InvalidArchive("the backup contains an entry that is not a regular file")
        if file.size < 0:
            raise InvalidArchive("the data is damaged or is not a backup")
        check_size(
            "a file in the backup", file.size, _LONGEST_FIELDS if extra else self._bounds.file
        )
        self._bounds.skip()
        self._bounds.expand(_BLOCK + file.size)
        return file
