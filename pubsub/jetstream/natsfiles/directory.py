"""Finds and reads the streams in a store directory of nats-server, which is not running.

Since version 2.15.4, a new configuration is written to ``meta.inf.new``, and replaces ``meta.inf``
when its checksum is in ``meta.sum``. The same applies to a new ``meta.key``. After a crash, both
files may exist: the checksum tells which one is valid.
"""

from __future__ import annotations

import contextlib
import glob
import os
import re
import stat
from collections.abc import Callable, Iterator
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING

from pubsub.jetstream.backups.bounds import LARGEST_JSON, check_size
from pubsub.jetstream.backups.contents import Content, InvalidArchive
from pubsub.jetstream.natsfiles.keys import FileKey, open_key
from pubsub.jetstream.natsfiles.stream import StreamFiles, check_config
from pubsub.wire.highwayhash import highway_hash

if TYPE_CHECKING:
    from pubsub.store_interfaces import EncryptionKeys

__all__ = ["StreamDirectory", "cluster_size", "find_streams", "nats_directory", "user_of"]

#: the subdirectory of ``store_dir``
_DIRECTORY = "jetstream"
_BLOCK = re.compile(r"(\d{1,10})\.blk")
_CHECKSUM = 8
#: The bytes of ``index.db``, which lists all subjects: some twenty million.
_LARGEST_INDEX = 1024 * 1024 * 1024


class StreamDirectory:
    """The files of one stream.

    :param keys: those of nats-server, ``None`` without encryption.
    :ivar size: the bytes of all files.
    """

    def __init__(self, account: str, path: Path, keys: EncryptionKeys | None) -> None:
        self.account = account
        self.name = path.name
        self.path = path
        self._keys = keys
        self._stamps = {each: _stamp(path / each) for each in _files_of(path)}
        self.size = sum(size for size, _ in self._stamps.values())

    def read(
        self, files: StreamFiles, progress: Callable[[int], object] = lambda size: None
    ) -> Iterator[Content]:
        """Yield the contents of the stream.

        :param files: converts the files.
        :param progress: called with the size of each file that was read.
        :raises InvalidArchive: a file is damaged or encrypted, or has changed.
        :raises OSError: a file cannot be read.
        """
        for name, stamp in self._stamps.items():
            most = _LARGEST_INDEX if name.endswith("index.db") else files.bounds.file
            raw = _read(self.path / name, most)
            files.bounds.received += len(raw)
            # an interrupted purge has replaced the other directory
            known = name.replace(_NEW_MESSAGES, _MESSAGES).removesuffix(_NEW)
            if known.endswith(_CONFIG):
                self._check_config(known, raw)
            yield from files.add(known, self._decrypt(name, raw))
            progress(stamp[0])
        if any(_stamp(self.path / name) != stamp for name, stamp in self._stamps.items()):
            raise InvalidArchive(f"{self.path} changed while being read: stop nats-server first")
        yield from files.end()

    def _check_config(self, name: str, data: bytes) -> None:
        """Compare the checksum of a configuration.

        :raises InvalidArchive: it is damaged.
        """
        sums = name.replace(_CONFIG, _SUM)
        with contextlib.suppress(FileNotFoundError):
            check_config(self.name, sums, data, _read(self.path / sums))

    def _decrypt(self, name: str, data: bytes) -> bytes:
        """Decrypt a file, if there is a key for it."""
        place, _, file = name.rpartition("/")
        path = self.path
        if place in (_MESSAGES, _NEW_MESSAGES) and file != "index.db":
            number = file.partition(".")[0]
            key = self._open(path / place / f"{number}.key", f"{self.name}:{number}")
            if key is None or not data:
                return data
            opened = key.decipher(data) if file.endswith(".blk") else key.open_index(data)
            return opened or b""
        context = f"{self.name}.{path.joinpath(place).name}" if place.startswith("obs/") else ""
        own = path / (place if context else "")
        new = own / f"meta.key{_NEW}"
        is_new = new.exists() and _config_of(own, self.name).endswith(_NEW)
        key = self._open(new if is_new else own / "meta.key", context or self.name)
        if key is None or not data:
            return data
        if file != "index.db":
            opened = key.open(data)
            if opened is None:
                raise InvalidArchive(f"{path / name} is damaged, or encrypted with another key")
            return opened
        opened = key.open(data[:-_CHECKSUM]) or b""
        return opened + highway_hash(sha256(self.name.encode()).digest(), opened)

    def _open(self, path: Path, name: str) -> FileKey | None:
        """Open the file with a key; ``None`` if it does not exist.

        :raises InvalidArchive: the key of the server is missing or wrong.
        """
        try:
            data = _read(path)
        except FileNotFoundError:
            return None
        if self._keys is None:
            raise InvalidArchive(
                f"{self.path} is encrypted: add -c with the configuration file of nats-server"
            )
        key = open_key(self._keys, self.account, name, data)
        if key is None:
            raise InvalidArchive(f"{path} is damaged, or the encryption key is wrong")
        return key


_MESSAGES, _NEW_MESSAGES = "msgs", "__new_msgs__"
_CONFIG, _SUM, _NEW = "meta.inf", "meta.sum", ".new"


def _read(path: Path, most: int = LARGEST_JSON) -> bytes:
    """Read a file of at most so many bytes.

    :raises InvalidArchive: it is larger, or no regular file, whose size would say nothing.
    """
    found = path.stat()
    if not stat.S_ISREG(found.st_mode):
        raise InvalidArchive(f"{path} is not a regular file")
    check_size(str(path), found.st_size, most)
    with path.open("rb") as file:
        return file.read(found.st_size)


def _stamp(path: Path) -> tuple[int, int]:
    found = path.stat()
    return found.st_size, found.st_mtime_ns


def _config_of(path: Path, stream: str) -> str:
    """The name of the valid file with the configuration.

    :param path: the directory of the stream, or that of a consumer.
    """
    consumer = f"{path.name}/" if path.parent.name == "obs" else ""
    with contextlib.suppress(FileNotFoundError, NotADirectoryError, InvalidArchive):
        new = _read(path / f"{_CONFIG}{_NEW}")
        check_config(stream, f"obs/{consumer}{_SUM}", new, _read(path / _SUM))
        return f"{_CONFIG}{_NEW}"
    return _CONFIG


def _files_of(path: Path) -> Iterator[str]:
    """The files of a stream, in the order in which they have to be read."""
    yield _config_of(path, path.name)
    new = path / _NEW_MESSAGES
    messages = _NEW_MESSAGES if any(new.glob("*.blk")) else _MESSAGES
    names = set(os.listdir(path / messages)) if (path / messages).is_dir() else set()
    numbers = sorted(int(found[1]) for found in map(_BLOCK.fullmatch, names) if found)
    for name in ("index.db", *(f"{n}.{kind}" for n in numbers for kind in ("idx", "blk"))):
        if name in names:
            yield f"{messages}/{name}"
    for place in sorted((path / "obs").glob("*/")):
        for name in (_config_of(place, path.name), "o.dat"):
            if (place / name).exists():
                yield f"obs/{place.name}/{name}"


def nats_directory(store: Path) -> Path:
    """The directory that only nats-server uses.

    :param store: the directory in the option ``store_dir``, or its subdirectory ``jetstream``.
    """
    return store / _DIRECTORY if (store / _DIRECTORY).is_dir() else store


def find_streams(base: Path, keys: EncryptionKeys | None = None) -> list[StreamDirectory]:
    """The streams in a directory from :func:`nats_directory`.

    :raises OSError: the directory cannot be read.
    """
    # nats-server marks deleted streams with a dot
    return [
        StreamDirectory(path.parent.parent.name, path, keys)
        for path in sorted(base.glob("*/streams/*/"))
        if not path.name.startswith(".") and (path / _config_of(path, path.name)).exists()
    ]


def cluster_size(base: Path) -> int:
    """The number of servers in the meta group of a directory; 0 if that is unknown."""
    for path in base.glob("*/_js_/_meta_/peers.idx"):
        with contextlib.suppress(OSError, InvalidArchive):
            return int.from_bytes(_read(path)[:4], "little")
    return 0


def user_of(directory: Path) -> int:
    """The PID of a process that has opened a file in a directory; 0 if none is known.

    Only Linux has this information, and only root sees the files of other users.
    """
    start = f"{directory.resolve()}/"
    # unlike that of pathlib, this glob ignores processes that end meanwhile
    for link in glob.iglob("/proc/[0-9]*/fd/*"):
        with contextlib.suppress(OSError):
            if os.readlink(link).startswith(start):
                return int(link.split("/")[2])
    return 0
