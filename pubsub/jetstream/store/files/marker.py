"""The file ``pubsub-store``: the format of a store, its state, and a lock against a second server.

Its lines are ``pubsub store 1`` or ``2``, ``open`` or ``closed``, and possibly ``encrypted``. In
format 2, files may consist of frames; earlier versions of the server refuse it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.store_interfaces import StoreFailed

if TYPE_CHECKING:
    from pubsub.jetstream.store.files.disk import Disk

__all__ = ["Marker"]

_FORMATS = (b"pubsub store 1\n", b"pubsub store 2\n")
_OPEN, _CLOSED = b"open  \n", b"closed\n"
_ENCRYPTED = b"encrypted\n"
_SIZE = len(_FORMATS[0]) + len(_OPEN) + len(_ENCRYPTED)


class Marker:
    """The marker of a store, which is locked until it is closed.

    :ivar crashed: whether the last server ended without closing the store, or after a failed sync.
    :ivar framed: whether files may consist of frames.
    :ivar encrypted: whether files may be encrypted.
    :raises StoreFailed: another server uses the store, or it is of a newer version.
    """

    def __init__(self, disk: Disk, directory: str) -> None:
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
            raise StoreFailed(f"{directory} is in use by another server") from error
        found = disk.read(self._file, _SIZE, 0)
        if found and not found.startswith(_FORMATS):
            self.release()
            raise StoreFailed(
                f"{path} was written by a newer version of pubsub or by another program"
            )
        lines = found.splitlines(keepends=True)
        self.crashed = _OPEN in lines
        self.framed = _FORMATS[1] in lines
        self.encrypted = _ENCRYPTED in lines

    def write(self, *, closed: bool = False) -> None:
        """Write the format and the state."""
        parts = _FORMATS[self.framed], _CLOSED if closed else _OPEN
        self._disk.write(self._file, b"".join(parts) + _ENCRYPTED * self.encrypted, 0)

    def use_frames(self) -> None:
        """Record that files may consist of frames, and return when that is on disk."""
        self.framed = True
        self.write()
        self._disk.sync(self._file)

    def release(self) -> None:
        """Unlock the store."""
        self._disk.close(self._file)
