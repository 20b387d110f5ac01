"""What the Raft log needs from the store, which is a layer above it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Protocol, TypeAlias

if TYPE_CHECKING:
    from collections.abc import Callable

#: A step of a job has its kind, a descriptor, an offset and data, as in the store's ``io``.
Step: TypeAlias = tuple[int, int | str, int, Any]
WRITE, SYNC = 0, 2


class LogDisk(Protocol):
    """File operations, by descriptor for files and by path for directories. All raise OSError."""

    @property
    def can_reserve(self) -> bool:
        """Whether :meth:`allocate` sets space aside for later writes."""

    def allocate(self, descriptor: int, size: int) -> None:
        """Make a file, whose contents do not matter, occupy so many bytes of the disk."""

    def open(self, path: str, create: bool = False) -> int:
        """Open a file for reading and writing."""

    def close(self, descriptor: int) -> None:
        """Close a file."""

    def write(self, descriptor: int, data: bytes | bytearray, offset: int) -> None:
        """Write all of the data."""

    def read(self, descriptor: int, size: int, offset: int) -> bytes:
        """Read ``size`` bytes; fewer only at the end of the file."""

    def read_cached(self, descriptor: int, size: int, offset: int) -> bytes:
        """Read as many of the bytes as need no waiting for the device."""

    def keep_access_time(self, descriptor: int) -> None:
        """Let reads not record their time, which is a write."""

    def size(self, descriptor: int) -> int:
        """The size of a file."""

    def sync(self, descriptor: int) -> None:
        """Return when the data of a file is durable."""

    def sync_directory(self, path: str) -> None:
        """Return when the names in a directory are durable."""

    def list(self, path: str) -> list[str]:
        """The names in a directory, sorted."""

    def is_directory(self, path: str) -> bool:
        """Whether the path is an existing directory."""

    def make_directory(self, path: str) -> None:
        """Create a directory."""

    def rename(self, path: str, new: str) -> None:
        """Rename a file or directory."""

    def remove(self, path: str) -> None:
        """Remove a file."""

    def free_bytes(self, path: str) -> int:
        """The free space for files in a directory."""


class LogThreads(Protocol):
    """Threads that write and sync files."""

    @property
    def run(self) -> Callable[[list[Step], Callable[[int, OSError | None], object]], None]:
        """Begins steps; reports how many have succeeded, and the error of the next one."""

    @property
    def lateness(self) -> float:
        """The seconds for which the result that is being reported has waited for the reactor."""

    def stop(self) -> None:
        """End the threads."""


class LogCipher(Protocol):
    """Encrypts bodies. ``write`` is the number of the write that contains one."""

    #: the bytes that encryption adds
    overhead: int

    def seal(self, write: int, body: bytes | memoryview) -> bytes:
        """Encrypt a body."""

    def unseal(self, write: int, data: bytes) -> bytes | None:
        """Decrypt a body; ``None`` if it is not authentic."""
