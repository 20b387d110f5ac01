"""What backups need from the place where they are kept."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import AbstractContextManager
from typing import BinaryIO, NamedTuple, Protocol

from pubsub.errors import PubSubError

__all__ = [
    "BackupPlace",
    "PlaceAbsent",
    "PlaceEntry",
    "PlaceError",
    "PlaceForbidden",
    "PlaceTaken",
    "PlaceUnavailable",
    "check_name",
]


class PlaceError(PubSubError):
    """A place for backups cannot be used. The text names the piece, if it concerns one."""


class PlaceAbsent(PlaceError):
    """The place works, and has no piece of this name."""


class PlaceForbidden(PlaceError):
    """The user lacks a permission or valid credentials. The piece may exist."""


class PlaceUnavailable(PlaceError):
    """The place cannot be reached, is full, or has failed otherwise. The piece may exist."""


class PlaceTaken(PlaceError):
    """A piece of this name exists, and has other bytes."""


class PlaceEntry(NamedTuple):
    """A piece in a listing."""

    name: str
    size: int
    #: Unix time, by the clock of the place
    modified: float


def check_name(name: str) -> str:
    """Return the name of a piece. Names also come from manifests, which may be damaged.

    :raises PlaceError: it could lead out of the place, or is reserved for unfinished writes.
    """
    if any(not each or each[0] == "." or {*each} & {*"\\:\0"} for each in name.split("/")):
        raise PlaceError(f"{name!r} is not a valid name for a piece of a backup")
    return name


class BackupPlace(Protocol):
    """Immutable pieces with names such as ``a/b``. ``str()`` returns the path or the URL.

    The parts of a name do not begin with a dot, and contain neither a colon nor a backslash. All
    methods block, may be called from several threads, and raise :class:`PlaceError`.
    """

    def entries(self, prefix: str = "") -> Iterator[PlaceEntry]:
        """Yield all pieces whose names begin with ``prefix``, sorted by name."""

    def reading(self, name: str) -> BinaryIO:
        """Open a piece to read it once from its beginning. The caller closes the result."""

    def read(self, name: str) -> bytes:
        """Return a small piece."""

    def writing(self, name: str) -> AbstractContextManager[BinaryIO]:
        """Write a piece of any size in bounded memory, under a name that is used only once.

        It is there, whole and durable, when the block ends; after an exception it is not.
        """

    def create(self, name: str, data: bytes) -> None:
        """Write a small piece atomically, unless it exists. The same bytes count as success.

        :raises PlaceTaken: it has other bytes.
        """

    def delete(self, name: str) -> None:
        """Delete a piece, if it exists."""

    def clean(self, before: float) -> int:
        """Drop the unfinished writes that are older than a Unix time; return their number.

        One that is still running then fails.
        """
