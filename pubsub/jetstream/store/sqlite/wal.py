"""Finds damage in the write-ahead log that a crash has left, before SQLite reads it.

The checksum of each frame continues that of the frame before. SQLite takes the first wrong one for
the end of the log, and silently drops all later transactions. That is right for a write that was
interrupted. But if a later transaction continues the checksums, the one with the wrong frame was
complete, and bytes have changed since. Then the checksums are computed again, so that SQLite reads
everything; those of the rows show what was hit.

The format is described in https://www.sqlite.org/fileformat.html#the_write_ahead_log.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterator
from typing import BinaryIO, TypeAlias

__all__ = ["check_log"]

#: the bytes of the header of the file, and of that of a frame
_HEAD, _FRAME = 32, 24
#: with the lowest bit set, the checksums read big-endian numbers
_MAGIC = 0x377F0682
_VERSION = 3007000
_MASK = 0xFFFFFFFF

_Sum: TypeAlias = tuple[int, int]
_pair = struct.Struct(">II")


class _Log:
    """A log with at least one frame.

    :param page: the bytes of a page.
    :ivar damaged: the number of places with damage.
    """

    def __init__(self, file: BinaryIO, page: int) -> None:
        self._file = file
        self._size = _FRAME + page
        self._count = (os.fstat(file.fileno()).st_size - _HEAD) // self._size
        self._head = head = file.read(_HEAD)
        self._order = ">" if head[3] & 1 else "<"
        self._first: _Sum = _pair.unpack(head[24:])
        self._salts = head[16:24]
        #: the right first 8 bytes of frames: the page, and the mark of a commit
        self._corrected: dict[int, bytes] = {}
        self.damaged = 0
        if self._sum(head[:24], (0, 0)) != self._first and self._count > 1:
            self._salts = self._frame(0)[8:16]
            self._order = "<" if struct.pack("=H", 1)[0] else ">"
            magic = _MAGIC | (self._order == ">")
            self._head = struct.pack(">III", magic, _VERSION, page) + head[12:16] + self._salts
            self.damaged = int(self._continues(1, self._stored(0)))

    def _sum(self, data: bytes, start: _Sum) -> _Sum:
        one, two = start
        for first, second in struct.iter_unpack(f"{self._order}II", data):
            one = (one + first + two) & _MASK
            two = (two + second + one) & _MASK
        return one, two

    def _frame(self, at: int) -> bytes:
        self._file.seek(_HEAD + at * self._size)
        return self._file.read(self._size)

    def _stored(self, at: int) -> _Sum:
        return _pair.unpack(self._frame(at)[16:_FRAME]) if at >= 0 else self._first

    def _computed(self, at: int, before: _Sum, start: bytes = b"") -> _Sum:
        frame = self._frame(at)
        return self._sum((start or frame[:8]) + frame[_FRAME:], before)

    def _continues(self, at: int, before: _Sum) -> bool:
        """Whether a frame is intact, and follows one with this checksum."""
        if at >= self._count or self._frame(at)[8:16] != self._salts:
            return False
        return self._computed(at, before) == self._stored(at)

    def _run(self, at: int, before: _Sum) -> int:
        """The first frame from one on that does not continue those before."""
        while self._continues(at, before):
            at, before = at + 1, self._stored(at)
        return at

    def _is_commit(self, at: int) -> bool:
        return any(self._corrected.get(at, self._frame(at))[4:8])

    def end(self) -> int:
        """Count the damage, and return the number of frames up to the true end."""
        at = self._run(1, self._stored(0)) if self.damaged else self._run(0, self._first)
        while at < self._count:
            before = self._stored(at - 1)
            # either the frame has changed, or its checksum
            after = max(
                self._run(at + 1, self._stored(at)), self._run(at + 1, self._computed(at, before))
            )
            if after > at + 1:
                self._correct(at, before)
            if not any(map(self._is_commit, range(at, after - 1))):
                break
            self.damaged += 1
            at = after
        return at

    def _correct(self, at: int, before: _Sum) -> None:
        """Undo the change of a byte at the start of a frame, which would damage another page."""
        stored = self._stored(at)
        for start in _variants(self._frame(at)[:8]):
            if self._computed(at, before, start) == stored:
                self._corrected[at] = start
                return

    def mend(self, end: int) -> None:
        """Write right checksums for the frames before one."""
        checksum = self._sum(self._head[:24], (0, 0))
        self._file.seek(0)
        self._file.write(self._head[:24] + _pair.pack(*checksum))
        for at in range(end):
            start = self._corrected.get(at) or self._frame(at)[:8]
            checksum = self._computed(at, checksum, start)
            self._file.seek(_HEAD + at * self._size)
            self._file.write(start + self._salts + _pair.pack(*checksum))
        self._file.flush()
        os.fsync(self._file.fileno())


def _variants(data: bytes) -> Iterator[bytes]:
    """The data with any one byte replaced."""
    for at in range(len(data)):
        for byte in range(256):
            yield data[:at] + bytes([byte]) + data[at + 1 :]


def check_log(path: str, page: int, *, mend: bool) -> int:
    """Return the number of damaged places in a log that no program has open.

    :param page: the bytes of a page of its database.
    :param mend: let SQLite read behind them. Only if each transaction was synced: otherwise a power
        failure leaves holes, too.
    :raises OSError: the file cannot be read, or written.
    """
    if not os.path.exists(path) or os.path.getsize(path) < _HEAD + _FRAME + page:
        return 0
    with open(path, "r+b") if mend else open(path, "rb") as file:
        log = _Log(file, page)
        end = log.end()
        if log.damaged and mend:
            log.mend(end)
    return log.damaged
