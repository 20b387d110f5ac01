"""Encodes a stream as an archive, in one of two formats: see ``formats``.

An archive has the messages that exist when its encoding begins, without those that are removed
meanwhile. It comes in parts, with ``None`` where the work can be interrupted, and Deferreds to wait
for.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, TypeAlias

from pubsub.gojson import go_json
from pubsub.jetstream.backups.archive import (
    CONSUMERS,
    END,
    MAGIC,
    ArchiveEntry,
    pack_entry,
    pack_head,
)
from pubsub.jetstream.backups.progress import copy_progress, progress_to_json
from pubsub.jetstream.streams.search import each_message
from pubsub.store_interfaces import StoredMessage
from pubsub.wire.json_pieces import go_json_pieces

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.consumers.consumer import Consumer
    from pubsub.jetstream.host import HostedStream
    from pubsub.steps import Steps

__all__ = ["FILES", "PACKERS", "Parts"]

#: The formats by the oldest nats-server that restores them: the values of ``backup_format``.
MESSAGES, FILES = "2.15", "2.9"

Parts: TypeAlias = "Iterator[bytes | Deferred[Any] | None]"

#: The number of messages to read at once.
_ENTRIES = 32
_SECOND = 1_000_000_000


def _pack_messages(hosted: HostedStream, consumers: bool) -> Parts:
    """Encode an archive of messages."""
    stream = hosted.stream
    store, last, now = stream.store, stream.context.visible, stream.context.now()
    included = list(hosted.consumers.items()) if consumers else []
    state = {**stream.state(), "consumer_count": len(included)}
    yield MAGIC + pack_entry(ArchiveEntry(b"state.json", now, payload=go_json(state)))
    for name, consumer in included:
        pieces = yield from _describe(consumer, last)
        entry = ArchiveEntry(CONSUMERS + name.encode(), now)
        yield pack_head(entry, sum(map(len, pieces)))
        yield from pieces
    messages = each_message(store, None, store.first_seq, fetching=True)
    for number, message in enumerate(messages, 1):
        if not isinstance(message, StoredMessage):
            yield message
            continue
        if message.seq > last:
            break
        yield pack_entry(
            ArchiveEntry(
                message.subject, message.time, message.seq, message.headers, message.payload
            )
        )
        if number % _ENTRIES == 0:
            yield None
    yield pack_entry(END)


def _describe(consumer: Consumer, last: int) -> Steps[list[bytes]]:
    """Encode the configuration and the state of a consumer."""
    state = yield from progress_to_json((yield from copy_progress(consumer.store, last)))
    config = yield from go_json_pieces(consumer.config.to_json())
    return [b'{"config":', *config, b',"state":', *state, b"}"]


def _pack_files(hosted: HostedStream, consumers: bool) -> Parts:
    """Encode a tar file with the files of the stream."""
    # Imported here, because a server rarely needs them.
    from pubsub.jetstream.backups.tar import TAR_END, pack_file
    from pubsub.jetstream.natsfiles.writing import StreamFile, WrittenConsumer, stream_files

    stream = hosted.stream
    store, now = stream.store, stream.context.now()
    included = (
        WrittenConsumer(
            each.name,
            {"created": each.created, "config": each.config.to_json()},
            each.store,
        )
        for each in (list(hosted.consumers.values()) if consumers else ())
    )
    files = stream_files(
        store,
        stream.config.to_json(),
        included,
        each_message(store, None, store.first_seq, fetching=True),
        stream.context.visible,
        now,
    )
    for file in files:
        if isinstance(file, StreamFile):
            yield from pack_file(file.path, file.data, now // _SECOND)
        else:
            yield file
    yield TAR_END


#: the functions that encode a stream, with or without its consumers
PACKERS: Mapping[str, Callable[[HostedStream, bool], Parts]] = {
    MESSAGES: _pack_messages,
    FILES: _pack_files,
}
