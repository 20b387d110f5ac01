"""An archive in a directory: on another disk, or on any file system that is mounted."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from twisted.plugin import IPlugin
from zope.interface import implementer

from pubsub.errors import ConfigError
from pubsub.jetstream.store.archive_interfaces import IListedArchive
from pubsub.runtime.durable import sync_file
from pubsub.runtime.portable_files import DIRECTORY, files
from pubsub.store_interfaces import ISegmentArchivePlugin

__all__ = ["DirectoryArchive", "DirectoryArchivePlugin"]

#: The number of bytes to copy at once.
_STEP = 1024 * 1024


def _sync(path: str, flags: int = DIRECTORY) -> None:
    descriptor = files.open(path, flags)
    try:
        sync_file(descriptor)
    finally:
        os.close(descriptor)


@implementer(IListedArchive)
class DirectoryArchive:
    """Copies of files in one directory.

    :param directory: exists already.
    """

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self.location = os.path.abspath(directory)

    def add(self, name: str, path: str) -> None:
        """Copy a file, and return when the copy is on disk."""
        target = f"{self._directory}/{name}"
        flags = os.O_WRONLY | os.O_CREAT | os.O_TRUNC
        copy = files.open(f"{target}.new", flags, 0o600)
        with open(path, "rb", opener=files.open) as source, open(copy, "wb") as file:
            while data := source.read(_STEP):
                file.write(data)
            file.flush()
            sync_file(copy)
        files.rename(f"{target}.new", target)
        _sync(self._directory)

    def read(self, name: str, size: int, offset: int) -> bytes:
        """Read a part of a copy."""
        descriptor = files.open(f"{self._directory}/{name}", os.O_RDONLY)
        try:
            return files.pread(descriptor, size, offset)
        finally:
            os.close(descriptor)

    def remove(self, name: str) -> None:
        """Remove a copy, also an unfinished one, and return when that is on disk."""
        for suffix in ("", ".new"):
            with contextlib.suppress(FileNotFoundError):
                files.unlink(f"{self._directory}/{name}{suffix}")
        _sync(self._directory)

    def sizes(self) -> dict[str, int]:
        """The sizes of all files; an unfinished copy has its final name."""
        found = {}
        for name in files.listdir(self._directory):
            with contextlib.suppress(FileNotFoundError):
                found[name.removesuffix(".new")] = files.stat(f"{self._directory}/{name}").st_size
        return found


@implementer(IPlugin, ISegmentArchivePlugin)
class DirectoryArchivePlugin:
    """The plugin for ``archive { plugin: directory }``."""

    name = "directory"

    def open(self, options: Mapping[str, Any]) -> DirectoryArchive:
        """Open the archive in the directory ``path``.

        :raises ConfigError: there is no such directory, or it is not writable.
        """
        unknown = sorted(options.keys() - {"path"})
        path = options.get("path")
        if unknown or not isinstance(path, str):
            raise ConfigError(
                "the archive needs the option path (a directory) and accepts no others"
            )
        # it must exist: an empty directory would replace a disk that is not mounted
        if not Path(path).is_dir() or not os.access(path, os.W_OK | os.X_OK):
            raise ConfigError(f"the archive {path} is not a writable directory")
        return DirectoryArchive(path)
