"""Reads the backups of all versions of nats-server, and of this server.

Since nats-server 2.15, a backup is an archive of messages (``archive``). Before, it was a tar file
with the files of the stream (``natsfiles``). Both are compressed, and ``records`` can be
added to both.
"""

from __future__ import annotations

from collections.abc import Iterator

from pubsub.jetstream.backups.archive import CONSUMERS, MAGIC, ArchiveReader
from pubsub.jetstream.backups.bounds import Bounds, decode_bounded
from pubsub.jetstream.backups.contents import (
    Content,
    Creation,
    InvalidArchive,
    MessageRun,
    SavedConsumer,
    SequenceRange,
)
from pubsub.jetstream.backups.records import CHUNK_TYPE, RecordReader
from pubsub.jetstream.fields import parse_moment
from pubsub.store_interfaces import StoredMessage
from pubsub.wire.s2 import S2Reader

__all__ = ["BackupReader"]


class _Messages:
    """An archive of messages."""

    def __init__(self, bounds: Bounds, joined: bool) -> None:
        self._joined = joined
        self._archive = ArchiveReader(bounds)
        self._started = False

    @property
    def is_complete(self) -> bool:
        return self._archive.is_complete

    def feed(self, data: bytes) -> Iterator[Content]:
        for entry in self._archive.feed_runs(data, joined=self._joined):
            if not self._started:
                if isinstance(entry, MessageRun) or entry.name != b"state.json":
                    raise InvalidArchive("expected state.json first")
                self._started = True
                yield _sequence_range(entry.payload)
            elif isinstance(entry, MessageRun):
                yield entry
            elif not entry.seq and entry.name.startswith(CONSUMERS):
                yield SavedConsumer(entry.name.removeprefix(CONSUMERS), entry.payload)
            else:
                name, time, seq, headers, payload = entry
                yield StoredMessage(seq, time, name, headers, payload)


def _sequence_range(text: bytes) -> SequenceRange:
    state = decode_bounded("state.json", text).fields
    first, last = state.get("first_seq") or 1, state.get("last_seq") or 0
    if type(first) is not int or type(last) is not int:
        raise InvalidArchive("invalid stream state: inconsistent sequence range")
    moment = state.get("last_ts")
    return SequenceRange(first, last, parse_moment(moment) if isinstance(moment, str) else 0)


class _Files:
    """A tar file with the files of a stream."""

    def __init__(self, bounds: Bounds) -> None:
        # Imported here, because a server rarely needs them.
        from pubsub.jetstream.backups.tar import TarReader
        from pubsub.jetstream.natsfiles.stream import StreamFiles

        self._tar = TarReader(bounds)
        self._files = StreamFiles(bounds=bounds)

    @property
    def is_complete(self) -> bool:
        return self._tar.is_complete

    def feed(self, data: bytes) -> Iterator[Content]:
        for path, content in self._tar.feed(data):
            yield from self._files.add(path, content)
        if self.is_complete:
            yield from self._files.end()
            created = self._files.config.get("Created")
            if isinstance(created, str):
                yield Creation(parse_moment(created))


class BackupReader:
    """Decodes a backup that arrives in pieces of any size.

    :param joined: whether the contents may be runs of messages.
    """

    def __init__(self, bounds: Bounds | None = None, *, joined: bool = False) -> None:
        self._joined = joined
        self._bounds = bounds or Bounds()
        self._records = RecordReader(self._bounds)
        self._frames = S2Reader(known={CHUNK_TYPE: self._records.add})
        self._start = b""
        self._format: _Messages | _Files | None = None

    @property
    def is_complete(self) -> bool:
        """Whether the end of the backup has been read."""
        return self._format is not None and self._format.is_complete

    @property
    def is_tar(self) -> bool:
        """Whether it has turned out to have the older format."""
        return isinstance(self._format, _Files)

    def feed(self, data: bytes) -> Iterator[Content]:
        """Add data, and yield the contents that are complete. Each is decompressed when it is
        requested, and what follows the end is not.

        :raises pubsub.wire.s2.InvalidS2: the data is damaged.
        :raises ValueError: the same, or it is not a backup, or expands too much.
        """
        if self.is_complete:
            return
        self._bounds.received += len(data)
        self._frames.add(data)
        while not self.is_complete:
            part = self._frames.read()
            yield from self._records.read()
            if part is None:
                return
            if self._format is None:
                self._start += part
                if len(self._start) < len(MAGIC):
                    continue
                part, self._start = self._start, b""
                if part.startswith(MAGIC):
                    self._format = _Messages(self._bounds, self._joined)
                else:
                    self._format = _Files(self._bounds)
            yield from self._format.feed(part)
        if not self._records.is_complete:
            raise InvalidArchive("the records of the backup are not complete")
