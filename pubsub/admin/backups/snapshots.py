"""Passes the server's snapshot of a stream into a new chain, and indexes it on the way."""

from __future__ import annotations

import asyncio
from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pubsub.admin.backups.chains import ChainLink
from pubsub.admin.backups.pieces import writing
from pubsub.admin.move.side import MoveFailed
from pubsub.jetstream.backups.archive import MAGIC, ArchiveEntry, ArchiveReader, split_run
from pubsub.jetstream.backups.bounds import Bounds
from pubsub.jetstream.backups.contents import MessageRun, Removal
from pubsub.jetstream.backups.formats import BackupReader
from pubsub.jetstream.backups.records import CHUNK_TYPE, RecordReader
from pubsub.wire.s2 import S2Reader

if TYPE_CHECKING:
    from pubsub.admin.backups.chains import Chain
    from pubsub.admin.backups.index import ChainIndex
    from pubsub.admin.backups.pieces import Progress
    from pubsub.admin.move.side import Side
    from pubsub.admin.move.streams import DescribedStream

__all__ = ["Overlap", "take_snapshot"]

_JOINED = 256 * 1024


class Overlap(NamedTuple):
    """What has happened during a snapshot.

    :ivar late: the position of the first message that was stored.
    :ivar removals: messages of the snapshot that it lists as removed.
    """

    late: int
    removals: Sequence[Removal]


def _messages_of(run: MessageRun) -> list[ArchiveEntry]:
    return [*ArchiveReader().feed(MAGIC + run.entries)]


def _joined(parts: Iterable[bytes]) -> Iterator[bytes]:
    """Fewer and larger parts: each ends within a message, which is then parsed in Python."""
    joined = bytearray()
    for part in parts:
        joined += part
        if len(joined) >= _JOINED:
            yield bytes(joined)
            joined.clear()
    yield bytes(joined)


class _Indexer:
    """Reads an archive, with no Python call for each ordinary message.

    :param announced: the last sequence when the snapshot began.
    :ivar late: the position of the first message after that, if there is one.
    """

    def __init__(self, index: ChainIndex, announced: int, progress: Progress) -> None:
        self._index, self._announced, self._progress = index, announced, progress
        self._bounds, self._archive = Bounds(), ArchiveReader()
        self._records = RecordReader(self._bounds)
        self._frames = S2Reader(known={CHUNK_TYPE: self._records.add})
        #: the chunks until the format is known
        self._start: bytes | None = b""
        self._last: MessageRun | ArchiveEntry = ArchiveEntry(b"")
        self.tar: BackupReader | None = None
        self.late: int | None = None
        self.removals: list[Removal] = []

    @property
    def is_complete(self) -> bool:
        return (self.tar or self._archive).is_complete

    @property
    def newest(self) -> tuple[int, int]:
        last = _messages_of(self._last)[-1] if isinstance(self._last, MessageRun) else self._last
        return last.seq, last.time

    def feed(self, chunk: bytes) -> None:
        if self._start is not None:
            self._start = chunk = self._start + chunk
            if (part := next(S2Reader().feed(chunk), None)) is None:
                return
            self._start, self.tar = None, None if part.startswith(MAGIC) else BackupReader()
        if self.tar is not None:
            for _ in self.tar.feed(chunk):
                pass
            self._progress(len(chunk))
            return
        for part in _joined(self._frames.feed(chunk)):
            self._progress(len(part))
            for each in self._archive.feed_runs(part, joined=True):
                if isinstance(each, MessageRun):
                    self._add_run(each)
                elif each.seq:
                    self._add([each.seq], [each.name.replace(b" ", b"\0")])
                    self._last = each
        self._bounds.received += len(chunk)
        self.removals += (each for each in self._records.read() if isinstance(each, Removal))

    def _add_run(self, run: MessageRun) -> None:
        self._last, seqs = run, range(run.first, run.last + 1)
        if self._index.has_subjects or len(seqs) != run.messages:
            self._add(*split_run(run)[:2])
        else:
            self._add(seqs, ())

    def _add(self, seqs: Sequence[int], subjects: Sequence[bytes]) -> None:
        if self.late is None and seqs[-1] > self._announced:
            self.late = self._index.total + bisect_right(seqs, self._announced)
        self._index.add(seqs, subjects)


async def take_snapshot(
    side: Side, stream: DescribedStream, chain: Chain, fingerprint: str, progress: Progress
) -> Overlap:
    """Write the first link of a chain.

    :raises MoveFailed: the snapshot is incomplete.
    """
    async with (
        writing(chain.place, chain.next_archive()) as writer,
        side.backup(stream.name, consumers=True) as (saved, chunks),
    ):
        indexer = _Indexer(chain.index, saved["state"]["last_seq"], progress)
        async for chunk in chunks:
            await writer.write(chunk)
            try:
                indexer.feed(chunk)
            except ValueError as error:
                raise MoveFailed(f"the backup of {side.title} is invalid: {error}") from None
        if not indexer.is_complete:
            raise MoveFailed(f"the backup of {side.title} is incomplete")
    state, is_tar = saved["state"], indexer.tar is not None
    if not is_tar:
        last = max(state["last_seq"], indexer.newest[0])
        state |= {"last_seq": last, "messages": chain.index.total}
    info = stream.info | {"config": saved["config"], "state": state}
    link = ChainLink(writer.piece, None, info, stream.consumers, fingerprint, indexer.newest)
    link.has_subjects, link.is_tar = chain.index.has_subjects, is_tar
    await asyncio.to_thread(chain.append, link)
    return Overlap(chain.index.total if indexer.late is None else indexer.late, indexer.removals)
