"""Reads the backups of all versions of nats-server, and of this server.

Since nats-server 2.15, a backup is an archive of messages (``archive``). Before, it was a tar file
with the files of the stream (``natsfiles``). Both are compressed.
"""

from __future__ import annotations

from collections.abc import Iterator

from pubsub.gojson import decode_object
from pubsub.jetstream.backups.archive import CONSUMERS, MAGIC, ArchiveReader
from pubsub.jetstream.backups.contents import (
    Content,
    InvalidArchive,
    SavedConsumer,
    SequenceRange,
)
from pubsub.jetstream.fields import parse_moment
from pubsub.store_interfaces import StoredMessage
from pubsub.wire.s2 import S2Reader

__all__ = ["BackupReader"]


class _Messages:
    """An archive of messages."""

    def __init__(self) -> None:
        self._archive = ArchiveReader()
        self._started = False

    @property
    def is_complete(self) -> bool:
        return self._archive.is_complete

    def feed(self, data: bytes) -> Iterator[Content]:
        for name, time, seq, headers, payload in self._archive.feed(data):
            if not self._started:
                if name != b"state.json":
                    raise InvalidArchive("expected state.json first")
                self._started = True
                yield _sequence_range(payload)
            elif not seq and name.startswith(CONSUMERS):
                yield SavedConsumer(name.removeprefix(CONSUMERS), payload)
            else:
                yield StoredMessage(seq, time, name, headers, payload)


def _sequence_range(text: bytes) -> SequenceRange:
    state = decode_object(text).fields
    first, last = state.get("first_seq") or 1, state.get("last_seq") or 0
    if type(first) is not int or type(last) is not int:
        raise InvalidArchive("invalid stream state: inconsistent sequence range")
    moment = state.get("last_ts")
    return SequenceRange(first, last, parse_moment(moment) if isinstance(moment, str) else 0)


class _Files:
    """A tar file with the files of a stream."""

    def __init__(self) -> None:
        # Imported here, because a server rarely needs them.
        from pubsub.jetstream.backups.tar import TarReader
        from pubsub.jetstream.natsfiles.stream import StreamFiles

        self._tar = TarReader()
        self._files = StreamFiles()

    @property
    def is_complete(self) -> bool:
        return self._tar.is_complete

    def feed(self, data: bytes) -> Iterator[Content]:
        if self.is_complete:
            return
        for path, content in self._tar.feed(data):
            yield from self._files.add(path, content)
        if self.is_complete:
            yield from self._files.end()


class BackupReader:
    """Decodes a backup that arrives in pieces of any size."""

    def __init__(self) -> None:
        self._frames = S2Reader()
        self._start = b""
        self._format: _Messages | _Files | None = None

    @property
    def is_complete(self) -> bool:
        """Whether the end of the backup has been read."""
        return self._format is not None and self._format.is_complete

    def feed(self, data: bytes) -> Iterator[Content]:
        """Add data, and yield the contents that are complete.

        :raises pubsub.wire.s2.InvalidS2: the data is damaged.
        :raises ValueError: the same, or it is not a backup.
        """
        for part in self._frames.feed(data):
            if self._format is None:
                self._start += part
                if len(self._start) < len(MAGIC):
                    continue
                part = self._start
                self._format = _Messages() if part.startswith(MAGIC) else _Files()
            yield from self._format.feed(part)
