"""Compares the contents of the messages that both sides have, from their archives in any format.

A message that only one side has does not count here, so this works while the source is in use.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import AsyncGenerator, Callable
from contextlib import aclosing
from typing import TYPE_CHECKING

from pubsub.admin.move.side import MoveFailed
from pubsub.jetstream.backups.archive import MAGIC, ArchiveEntry, ArchiveReader, pack_entry
from pubsub.jetstream.backups.contents import Content, MessageRun
from pubsub.jetstream.backups.formats import BackupReader
from pubsub.store_interfaces import StoredMessage

if TYPE_CHECKING:
    from pubsub.admin.move.side import Side

__all__ = ["SOURCED", "ArchiveEnd", "contents_of", "first_mismatch"]

#: Servers agree only on the first two fields: the origin, and the sequence there.
SOURCED = re.compile(rb"(\r\nNats-Stream-Source: \S+ \d+)[^\r]*")
#: Small, since one backup waits while a chunk of the other is compared, and may time out.
_CHUNK = 256 * 1024


async def contents_of(
    side: Side, name: str, *, joined: bool = True, consumers: bool = False
) -> AsyncGenerator[Content]:
    """Read a stream with bounded memory.

    :raises MoveFailed: its archive is incomplete or corrupt.
    """
    reader = BackupReader(joined=joined)
    async with side.backup(name, consumers, _CHUNK) as (_, chunks):
        async for chunk in chunks:
            try:
                for content in reader.feed(chunk):
                    yield content
            except ValueError as error:
                raise MoveFailed(f"the backup of {side.title} is invalid: {error}") from None
    if not reader.is_complete:
        raise MoveFailed(f"the backup of {side.title} is incomplete")


class ArchiveEnd:
    """Finds the last message of an archive in passing. With pubsub, it can be later than the
    snapshot has announced: see ``backups/scan.py``."""

    def __init__(self) -> None:
        self._reader = BackupReader(joined=True)
        self.seq = 0

    def feed(self, chunk: bytes) -> None:
        """Read the next chunk.

        :raises MoveFailed: it is corrupt.
        """
        try:
            for content in self._reader.feed(chunk):
                if isinstance(content, MessageRun):
                    self.seq = content.last
                elif isinstance(content, StoredMessage):
                    self.seq = content.seq
        except ValueError as error:
            raise MoveFailed(f"the backup of the source is invalid: {error}") from None


async def _next_entries(contents: AsyncGenerator[Content]) -> bytes:
    async for content in contents:
        if isinstance(content, MessageRun):
            return content.entries
        if isinstance(content, StoredMessage):
            seq, time, subject, headers, payload = content
            return pack_entry(ArchiveEntry(subject, time, seq, headers, payload))
    return b""


def _comparable(entry: ArchiveEntry) -> ArchiveEntry:
    return entry._replace(headers=SOURCED.sub(rb"\1", entry.headers))


async def first_mismatch(
    source: Side, target: Side, name: str, last: int, progress: Callable[[int], object]
) -> int:
    """The first sequence up to ``last`` with another message on each side; 0 if there is none."""
    ours = theirs = b""
    async with (
        aclosing(contents_of(source, name)) as originals,
        aclosing(contents_of(target, name)) as copies,
    ):
        while (ours := ours or await _next_entries(originals)) and (
            theirs := theirs or await _next_entries(copies)
        ):
            progress(size := min(len(ours), len(theirs)))
            # both consist of whole entries, so the usual case needs no decoding
            if ours.startswith(theirs) or theirs.startswith(ours):
                ours, theirs = ours[size:], theirs[size:]
                continue
            left, right = (deque(ArchiveReader().feed(MAGIC + each)) for each in (ours, theirs))
            while left and right:
                if (seq := left[0].seq) != right[0].seq:
                    (left if seq < right[0].seq else right).popleft()
                elif _comparable(left.popleft()) != _comparable(right.popleft()) and seq <= last:
                    return seq
            ours, theirs = (b"".join(map(pack_entry, each)) for each in (left, right))
        while await _next_entries(originals) or await _next_entries(copies):
            pass
    return 0
