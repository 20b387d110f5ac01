"""Merges the links of a chain into one ordinary archive, since nats-server takes no updates."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from itertools import compress
from typing import TYPE_CHECKING

from pubsub.admin.backups.pieces import DamagedPiece, read_piece
from pubsub.jetstream.backups.archive import (
    CONSUMERS,
    END,
    MAGIC,
    ArchiveEntry,
    pack_entry,
    split_run,
)
from pubsub.jetstream.backups.contents import MessageRun, SavedConsumer, SavedRecord
from pubsub.jetstream.backups.formats import BackupReader
from pubsub.jetstream.backups.records import pack_end, pack_record, pack_start
from pubsub.jetstream.fields import parse_moment
from pubsub.store_interfaces import StoredMessage
from pubsub.wire.s2 import frames, skippable

if TYPE_CHECKING:
    from collections.abc import Generator

    from pubsub.admin.backups.chains import Chain
    from pubsub.admin.backups.pieces import BackupPiece, Progress
    from pubsub.jetstream.backups.contents import Content

__all__ = ["merged_archive"]

#: The bytes of a chunk: with the last message and the framing, mostly below ``max_payload``.
_CHUNK = 900 * 1024
#: Readers skip this. It keeps a restore alive while only removed messages are read.
_PADDING = skippable(0xFE, b"\0")
#: Lists of any length, about messages that the archive does not have.
_LISTS = ("lost", "deleted", "subjects")


def _contents(chain: Chain, piece: BackupPiece, progress: Progress) -> Generator[Content | None]:
    """Yield the contents of an archive, and ``None`` after each read."""
    reader = BackupReader(joined=True)
    try:
        for chunk in read_piece(chain.place, piece):
            yield from reader.feed(chunk)
            progress(len(chunk))
            yield None
    except ValueError:
        raise DamagedPiece(chain.place, piece.name) from None


def _head(chain: Chain) -> bytes:
    assert chain.head is not None
    assert chain.with_consumers is not None
    consumers = []
    with closing(_contents(chain, chain.with_consumers, int)) as contents:
        for content in contents:
            if isinstance(content, MessageRun | StoredMessage):
                break
            if isinstance(content, SavedConsumer):
                consumers.append(ArchiveEntry(CONSUMERS + content.name, payload=content.text))
    state = {key: value for key, value in chain.head.info["state"].items() if key not in _LISTS}
    text = json.dumps(state | {"consumer_count": len(consumers)}).encode()
    return MAGIC + b"".join(
        map(pack_entry, [ArchiveEntry(b"state.json", payload=text), *consumers])
    )


def _remaining(run: MessageRun, kept: bytes) -> bytes:
    if 0 not in kept or 1 not in kept:
        return run.entries if kept[0] else b""
    ends = split_run(run)[2]
    spans = compress(map(slice, [0, *ends], ends), kept)
    return b"".join(map(run.entries.__getitem__, spans))


def _merged(chain: Chain, progress: Progress) -> Iterator[bytes]:
    assert chain.head is not None
    removed, position = chain.index.removed, 0
    data = bytearray(_head(chain))
    encoded = bytearray(frames(b"", first=True))
    encoded += pack_start(parse_moment(chain.head.info["created"]))
    for _, archive in chain.links:
        for content in _contents(chain, archive, progress):
            if isinstance(content, MessageRun):
                data += _remaining(content, removed.kept(position, content.messages))
                position += content.messages
            elif isinstance(content, StoredMessage):
                seq, time, subject, headers, payload = content
                if removed.kept(position, 1)[0]:
                    data += pack_entry(ArchiveEntry(subject, time, seq, headers, payload))
                position += 1
            elif isinstance(content, SavedRecord) and archive == chain.with_consumers:
                encoded += b"".join(pack_record(content))
            if content is None or len(data) >= _CHUNK:
                yield bytes(encoded + frames(bytes(data), first=False)) or _PADDING
                data, encoded = bytearray(), bytearray()
    yield pack_end() + frames(pack_entry(END), first=False)


def merged_archive(chain: Chain, progress: Progress) -> Iterator[bytes]:
    """Yield the chunks of the archive. A single snapshot is not decoded.

    :raises DamagedPiece: before the end.
    """
    if len(chain.links) > 1:
        yield from _merged(chain, progress)
        return
    for chunk in read_piece(chain.place, chain.links[0][1]):
        yield chunk
        progress(len(chunk))
