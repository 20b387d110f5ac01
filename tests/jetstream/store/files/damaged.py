"""A store in a real directory, whose files the tests damage while it is stopped."""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

from twisted.internet.defer import gatherResults
from twisted.logger import capturedLogs

from pubsub.admin.main import main
from pubsub.admin.offline import OfflineClock
from pubsub.jetstream.store.directory_archive import DirectoryArchive
from pubsub.jetstream.store.files.disk import Disk
from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.store.files.stream import FileStream
from pubsub.store_interfaces import EncryptionKeys, StoreExtras

KEY = "the key of the released stores"


class QuickDisk(Disk):
    """A disk without syncs, whose open files can be closed as if the process had ended."""

    def __init__(self) -> None:
        self.descriptors: set[int] = set()

    def open(self, path: str, create: bool = False) -> int:
        self.descriptors.add(descriptor := super().open(path, create))
        return descriptor

    def close(self, descriptor: int) -> None:
        self.descriptors.remove(descriptor)
        super().close(descriptor)

    def sync(self, descriptor: int) -> None:
        pass

    def sync_directory(self, path: str) -> None:
        pass

    def sync_all(self, *paths: str) -> None:
        pass

    def rest(self) -> None:
        pass


def payload(name: str, seq: int) -> bytes:
    return f"{name} message {seq};".encode() + b"x" * 60


def flip(path: Path, at: int | bytes, bit: int = 1) -> None:
    """Change a bit at an offset, or at the beginning of a text."""
    data = bytearray(path.read_bytes())
    data[data.index(at) if isinstance(at, bytes) else at] ^= bit
    path.write_bytes(data)


def cut(path: Path, size: int) -> None:
    path.write_bytes(path.read_bytes()[:size])


class Directory:
    """A store, and an archive beside it.

    :ivar faults: the names of the faults that the last start has logged.
    :ivar logged: the texts of all its warnings and errors.
    """

    def __init__(
        self,
        root: Path,
        *,
        encrypted: bool = False,
        compressed: bool = False,
        archive: bool = False,
    ) -> None:
        self.root, self.path = root, root / "pubsub"
        self.encrypted, self.compressed, self.archive = encrypted, compressed, archive
        self.path.mkdir(parents=True, exist_ok=True)
        (root / "archive").mkdir(exist_ok=True)
        self.disk = QuickDisk()

    def copy(self, root: Path) -> Directory:
        shutil.copytree(self.root, root)
        return Directory(
            root, encrypted=self.encrypted, compressed=self.compressed, archive=self.archive
        )

    def start(self) -> None:
        self.clock = OfflineClock()
        keys = EncryptionKeys(KEY) if self.encrypted else None
        archive = DirectoryArchive(str(self.root / "archive")) if self.archive else None
        extras = StoreExtras(keys, archive, 0)
        with capturedLogs() as events:
            self.store = FileStore(
                str(self.path), self.clock, self.clock.in_thread, disk=self.disk, extras=extras
            )
            self.streams = {stream.name: stream for _, stream in self.store.recover()}
        self.faults = {event["fault"] for event in events if "fault" in event}
        self.logged = [event["text"] for event in events if "text" in event]
        for stream in self.streams.values():
            self.store.compress(stream, self.compressed)

    def create(self, name: str) -> FileStream:
        stream = self.streams[name] = self.store.create("A", name, b'{"a":1}', 1000, 1)
        self.store.compress(stream, self.compressed)
        stream.add_consumer("C", b"{}")
        self.commit(name)
        return stream

    def commit(self, *names: str) -> None:
        self.clock.finish(gatherResults([self.streams[name].commit() for name in names]))

    def publish(self, count: int, *names: str) -> None:
        """Store messages in streams, and commit them together after each."""
        for _ in range(count):
            for name in names:
                stream = self.streams[name]
                stream.append(1, b"a", b"", payload(name, stream.last_seq + 1))
            self.commit(*names)

    def work(self) -> None:
        """Let the work in the background end."""
        for _ in range(30):
            self.clock.advance(0.1)

    def stop(self) -> None:
        for stream in self.streams.values():
            self.clock.finish(stream.close())
        self.clock.finish(self.store.close())
        assert not self.disk.descriptors

    def kill(self) -> None:
        for descriptor in [*self.disk.descriptors]:
            self.disk.close(descriptor)

    def restart(self) -> None:
        self.stop()
        self.start()

    def read(self, name: str = "S") -> list[int]:
        """The sequences of all readable messages, which must have their own bytes."""
        found = [0]
        while message := self.streams[name].next_message(None, found[-1] + 1):
            assert message.payload == payload(name, message.seq)
            found.append(message.seq)
        return found[1:]

    def problems(self) -> list[Any]:
        return [each[1:] for each in self.store.problems()]

    def directory(self, name: str = "S") -> Path:
        (found,) = self.path.glob(f"streams/*/{name}.*")
        return found

    def segments(self, name: str = "S") -> list[Path]:
        return sorted(self.directory(name).glob("*.log"))

    def files(self, under: Path | None = None) -> dict[Path, bytes]:
        paths = (under or self.path).rglob("*")
        return {path: path.read_bytes() for path in paths if path.is_file()}

    def admin(self, command: str) -> int:
        """Run ``pubsub-admin``; return its exit code."""
        options = [f"store_dir: '{self.root}'"]
        options += [f'encryption_key: "{KEY}"'] * self.encrypted
        archive = f"archive {{ plugin: directory, options {{ path: '{self.root}/archive' }} }}"
        options += [archive] * self.archive
        (self.root / "server.conf").write_text(f"jetstream {{ {', '.join(options)} }}")
        return main([command, "-c", str(self.root / "server.conf")])
