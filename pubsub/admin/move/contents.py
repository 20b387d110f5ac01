"""Computes one digest of all messages of a stream, from its archive in any format."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from typing import TYPE_CHECKING

from pubsub.admin.move.side import MoveFailed
from pubsub.jetstream.backups.archive import MAGIC, ArchiveEntry, ArchiveReader, pack_entry
from pubsub.jetstream.backups.contents import Content, MessageRun, Removal
from pubsub.jetstream.backups.formats import BackupReader
from pubsub.jetstream.store.files.ranges import SequenceRanges
from pubsub.store_interfaces import StoredMessage

if TYPE_CHECKING:
    from pubsub.admin.move.side import Side

__all__ = ["digest_of"]


class _Digest:
    """The digest of sequences, times, subjects, headers and payloads, as an archive encodes them.

    :param since: the messages before the first one of this time are left out.
    :param removed: further ones to leave out; it gets those that the archive removes later.
    """

    def __init__(self, since: int, removed: SequenceRanges) -> None:
        self.hash = hashlib.sha256()
        self.has_removed = False
        self._since, self._removed = since, removed

    def add(self, content: Content) -> None:
        if isinstance(content, Removal):
            for first, last in content.ranges:
                self._removed.add(first, last)
                self.has_removed = True
        elif isinstance(content, StoredMessage):
            seq, time, subject, headers, payload = content
            self._add(ArchiveEntry(subject, time, seq, headers, payload))
        elif isinstance(content, MessageRun) and self._since:
            for entry in ArchiveReader().feed(MAGIC + content.entries):
                self._add(entry)
        elif isinstance(content, MessageRun):
            self.hash.update(content.entries)

    def _add(self, entry: ArchiveEntry) -> None:
        if entry.time >= self._since and entry.seq not in self._removed:
            self._since = 0
            self.hash.update(pack_entry(entry))


async def digest_of(
    side: Side, stream: str, since: int, progress: Callable[[int], object]
) -> bytes:
    """Read a stream with bounded memory.

    :param since: the time of the first message that counts, in nanoseconds since 1970.
    :raises MoveFailed: its archive is incomplete or damaged.
    """
    removed = SequenceRanges()
    # The files of nats-server 2.14 and earlier name a removal only after its message.
    for _ in range(2):
        reader, digest = BackupReader(joined=True), _Digest(since, removed)
        async with side.backup(stream, consumers=False) as (_, chunks):
            async for chunk in chunks:
                try:
                    for content in reader.feed(chunk):
                        digest.add(content)
                except ValueError as error:
                    raise MoveFailed(f"the backup of {side.title} is invalid: {error}") from None
                progress(len(chunk))
        if not reader.is_complete:
            raise MoveFailed(f"the backup of {side.title} is incomplete")
        if not digest.has_removed:
            break
    return digest.hash.digest()
