"""The immutable files of a backup. Each is named, with its checksum, by the piece above it."""

from __future__ import annotations

import asyncio
import hashlib
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, asynccontextmanager, suppress
from typing import TYPE_CHECKING, NamedTuple, TypeAlias

from pubsub.admin.backups.places import PlaceAbsent
from pubsub.errors import PubSubError

if TYPE_CHECKING:
    from pubsub.admin.backups.places import BackupPlace

__all__ = [
    "DamagedPiece",
    "BackupPiece",
    "PieceWriter",
    "Progress",
    "read_piece",
    "write_piece",
    "writing",
]

#: gets the bytes that were done since its last call
Progress: TypeAlias = Callable[[int], object]

#: The bytes of one read: below the usual ``max_payload``, so that each is one chunk of a restore.
_CHUNK = 1024 * 1024
#: The writes that wait for the place before the writer slows down, and before it stops.
_FEW, _MANY = 4, 20
#: Seconds between two writes in between. A server ends a snapshot after five without a sign of its
#: reader, and one part of an upload can take longer.
_TRICKLE = 2.0


class DamagedPiece(PubSubError):
    """A piece is missing, or is not what was written."""

    def __init__(self, place: BackupPlace, name: str, fault: str = "damaged") -> None:
        super().__init__(f"{str(place).rstrip('/')}/{name} is {fault}")


class BackupPiece(NamedTuple):
    """A reference to a file; a list in JSON."""

    name: str
    size: int
    sha256: str


def read_piece(place: BackupPlace, piece: BackupPiece) -> Iterator[bytes]:
    """Yield the bytes of a piece. They are verified only at the end.

    :raises DamagedPiece: it is missing, or its checksum is wrong.
    """
    digest = hashlib.sha256()
    try:
        with place.reading(piece.name) as file:
            while chunk := file.read(_CHUNK):
                digest.update(chunk)
                yield chunk
    except PlaceAbsent:
        raise DamagedPiece(place, piece.name, "missing") from None
    if digest.hexdigest() != piece.sha256:
        raise DamagedPiece(place, piece.name)


def write_piece(place: BackupPlace, name: str, parts: Iterator[bytes]) -> BackupPiece:
    """Write a piece in this thread."""
    digest, size = hashlib.sha256(), 0
    with place.writing(name) as file:
        for part in parts:
            digest.update(part)
            size += len(part)
            file.write(part)
    return BackupPiece(name, size, digest.hexdigest())


class PieceWriter:
    """Hashes and writes in a thread, so that the connection goes on meanwhile."""

    def __init__(self, name: str, write: Callable[[bytes], object], thread: ThreadPoolExecutor):
        self._name, self._write, self._thread = name, write, thread
        self._digest, self._size = hashlib.sha256(), 0
        self._waiting: deque[asyncio.Future[None]] = deque()

    @property
    def piece(self) -> BackupPiece:
        """The reference, once all is written."""
        return BackupPiece(self._name, self._size, self._digest.hexdigest())

    def _store(self, data: bytes) -> None:
        self._digest.update(data)
        self._size += len(data)
        self._write(data)

    async def write(self, data: bytes) -> None:
        """Queue some bytes; raise the error of an earlier write."""
        loop = asyncio.get_running_loop()
        self._waiting.append(loop.run_in_executor(self._thread, self._store, data))
        if len(self._waiting) > _FEW:
            await asyncio.wait([self._waiting[-_FEW - 1]], timeout=_TRICKLE)
        while self._waiting and (self._waiting[0].done() or len(self._waiting) > _MANY):
            await self._waiting.popleft()

    async def flush(self) -> None:
        """Wait for the queued bytes."""
        while self._waiting:
            await self._waiting.popleft()

    def cancel(self) -> None:
        """Drop them, and their errors."""
        for each in self._waiting:
            if not each.cancel() and not each.cancelled():
                each.exception()


@asynccontextmanager
async def writing(place: BackupPlace, name: str) -> AsyncIterator[PieceWriter]:
    """Write a piece, which exists only if the block ends without an error."""
    run, stack = asyncio.get_running_loop().run_in_executor, ExitStack()
    with ThreadPoolExecutor(1) as thread:
        file = await run(thread, stack.enter_context, place.writing(name))
        writer = PieceWriter(name, file.write, thread)
        try:
            yield writer
            await writer.flush()
        except BaseException as error:
            writer.cancel()
            with suppress(asyncio.CancelledError):
                await run(thread, stack.__exit__, type(error), error, error.__traceback__)
            raise
        await run(thread, stack.close)
