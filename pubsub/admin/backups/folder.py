"""Backups in a folder."""

from __future__ import annotations

import errno
import io
import os
import secrets
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import TYPE_CHECKING, BinaryIO, cast

from pubsub.admin.backups.interfaces import (
    PlaceAbsent,
    PlaceEntry,
    PlaceForbidden,
    PlaceTaken,
    PlaceUnavailable,
    check_name,
)
from pubsub.runtime.durable import sync_file
from pubsub.runtime.portable_files import DIRECTORY, files

if TYPE_CHECKING:
    from _typeshed import ReadableBuffer, WriteableBuffer

__all__ = ["FolderPlace"]

#: The name of an unfinished file begins with a dot, and ends with this.
_UNFINISHED = ".unfinished"
#: the answers of file systems without hard links, such as exFAT and some network drives
_NO_LINKS = (errno.EPERM, errno.ENOTSUP, errno.EOPNOTSUPP, errno.ENOSYS, errno.EINVAL)
_BUFFER = 256 * 1024
#: The bytes after which the kernel is told to write a file back.
_WRITE_BACK = 8 * 2**20


@contextmanager
def _converted(path: Path, *, is_read: bool = False) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        text = f"{path}: {error.strerror or error}"
        if is_read and isinstance(error, FileNotFoundError):
            raise PlaceAbsent(text) from error
        if isinstance(error, PermissionError) or error.errno == errno.EROFS:
            raise PlaceForbidden(text) from error
        raise PlaceUnavailable(text) from error


class _File(io.FileIO):
    """Raises the errors of places, so that a caller can tell them from those of its sockets."""

    path: Path
    _cached = 0

    def readinto(self, buffer: WriteableBuffer, /) -> int:
        with _converted(self.path):
            return super().readinto(buffer) or 0

    def readall(self) -> bytes:
        with _converted(self.path):
            return super().readall()

    def write(self, data: ReadableBuffer, /) -> int:
        with _converted(self.path):
            self._cached += (size := super().write(data))
        if self._cached >= _WRITE_BACK and hasattr(os, "posix_fadvise"):
            # The disk works meanwhile, so the sync at the end is short; and a backup does not push
            # a server's streams out of the page cache.
            self._cached = 0
            with suppress(OSError):
                os.posix_fadvise(self.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        return size


def _open(path: Path, mode: str) -> _File:
    file = _File(path, mode, opener=lambda name, flags: files.open(name, flags, 0o600))
    file.path = path
    return file


def _sync(directory: Path) -> None:
    descriptor = files.open(str(directory), DIRECTORY)
    try:
        sync_file(descriptor)
    finally:
        os.close(descriptor)


def _make(directory: Path) -> None:
    if not directory.is_dir():
        if directory.parent != directory:
            _make(directory.parent)
        directory.mkdir(0o700, exist_ok=True)
        _sync(directory.parent)


def _begin(path: Path) -> _File:
    """Create a file with its directories."""
    # another process may remove a directory while it is empty
    for _ in range(3):
        with suppress(FileNotFoundError):
            _make(path.parent)
            return _open(path, "x")
    return _open(path, "x")


def _rename(source: Path, target: Path) -> None:
    files.rename(str(source), str(target))


def _link(source: Path, target: Path) -> None:
    """Give a file a name that does not exist.

    :raises FileExistsError: it exists.
    """
    try:
        os.link(source, target)
        return
    except OSError as error:
        if error.errno not in _NO_LINKS:
            raise
    lock = target.with_name(f".{target.name}{_UNFINISHED}")
    try:
        _open(lock, "x").close()
    except FileExistsError:
        raise PlaceTaken(f"{target} is being written, as {lock.name} shows") from None
    try:
        if target.exists():
            raise FileExistsError
        _rename(source, target)
    finally:
        lock.unlink(missing_ok=True)


class FolderPlace:
    """A :class:`BackupPlace` of files that only their owner can read. A write creates it."""

    def __init__(self, path: str) -> None:
        self._text = path
        self._root = Path(path).absolute()

    def __str__(self) -> str:
        return self._text

    def _path(self, name: str) -> Path:
        return self._root / check_name(name)

    def _files(self, directory: Path, prefix: str) -> Iterator[PlaceEntry]:
        """Yield the files below a directory, also unfinished ones. Others may be deleting some."""
        with _converted(directory), suppress(FileNotFoundError), os.scandir(directory) as children:
            for child in children:
                name = Path(child).relative_to(self._root).as_posix()
                if not child.is_dir():
                    with suppress(FileNotFoundError):
                        found = child.stat()
                        yield PlaceEntry(name, found.st_size, found.st_mtime)
                # only root can read this directory of a volume
                elif name == "lost+found" or child.name[0] == ".":
                    continue
                elif prefix.startswith(f"{name}/") or name.startswith(prefix):
                    yield from self._files(Path(child), prefix)

    def entries(self, prefix: str = "") -> Iterator[PlaceEntry]:
        """Yield the pieces; a folder that does not exist has none."""
        for each in sorted(self._files(self._root, prefix)):
            if each.name.startswith(prefix) and "/." not in f"/{each.name}":
                yield each

    def reading(self, name: str) -> BinaryIO:
        """Open a file."""
        with _converted(path := self._path(name), is_read=True):
            return io.BufferedReader(_open(path, "r"), _BUFFER)

    def read(self, name: str) -> bytes:
        """Return a file."""
        with self.reading(name) as file:
            return file.read()

    @contextmanager
    def writing(self, name: str) -> Iterator[BinaryIO]:
        """Write a file under another name, and rename it."""
        with self._writing(self._path(name), _rename) as file:
            yield file

    @contextmanager
    def _writing(self, path: Path, publish: Callable[[Path, Path], None]) -> Iterator[BinaryIO]:
        unfinished = path.with_name(f".{secrets.token_hex(8)}{_UNFINISHED}")
        with _converted(path):
            raw = _begin(unfinished)
        raw.path = path
        try:
            file = io.BufferedWriter(raw, _BUFFER)
            yield cast("BinaryIO", file)
            with _converted(path):
                file.flush()
                sync_file(file.fileno())
                file.close()
                publish(unfinished, path)
                _sync(path.parent)
        finally:
            with suppress(OSError):
                raw.close()
            with suppress(OSError):
                unfinished.unlink()

    def create(self, name: str, data: bytes) -> None:
        """Write a file under another name, and link it."""

        def publish(source: Path, target: Path) -> None:
            try:
                _link(source, target)
            except FileExistsError:
                # NFS also answers so if it has repeated the request
                if self.read(name) != data:
                    raise PlaceTaken(f"{target} exists") from None

        with self._writing(self._path(name), publish) as file:
            file.write(data)

    def delete(self, name: str) -> None:
        """Delete a file durably, and the directories that it leaves empty."""
        self._delete(self._path(name))

    def _delete(self, path: Path) -> None:
        with _converted(path), suppress(FileNotFoundError):
            path.unlink()
            # after a crash, a manifest must not return without the pieces that were deleted later
            _sync(path.parent)
        with suppress(OSError):
            while (path := path.parent) != self._root:
                path.rmdir()

    def clean(self, before: float) -> int:
        """Delete the unfinished files that were last written before a time."""
        old = [
            path
            for each in self._files(self._root, "")
            if (path := self._root / each.name).match(f".*{_UNFINISHED}") and each.modified < before
        ]
        for path in old:
            self._delete(path)
        return len(old)
