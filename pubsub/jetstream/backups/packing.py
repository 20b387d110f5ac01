"""Encodes a stream as an archive, in one of two formats: see ``formats``.

An archive has the messages that ``scan`` reads, and the positions in sources of its last round. Its
state and its consumers are those of the beginning. It comes in parts, with ``None`` where the work
can be interrupted, and Deferreds to wait for.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Iterable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any, NamedTuple, TypeAlias

from pubsub.jetstream.backups.archive import (
    CONSUMERS,
    END,
    MAGIC,
    ArchiveEntry,
    pack_entry,
    pack_head,
)
from pubsub.jetstream.backups.contents import SavedConsumer, SavedRecord
from pubsub.jetstream.backups.progress import (
    EXACT_STATE,
    at_floor,
    copy_progress,
    has_exact_state,
    has_marks,
    progress_to_json,
)
from pubsub.jetstream.backups.records import (
    pack_consumer,
    pack_end,
    pack_record,
    pack_removals,
    pack_start,
)
from pubsub.jetstream.backups.scan import StreamScan
from pubsub.jetstream.errors import OutcomeUnknown
from pubsub.jetstream.store.memory import MemoryConsumer
from pubsub.jetstream.store.server_records import InBackup, OwnRecord, all_records
from pubsub.jetstream.streams.fetching import retrying, time_now
from pubsub.steps import awaited
from pubsub.store_interfaces import StoredMessage, StoreFailed
from pubsub.wire.gojson import go_json
from pubsub.wire.json_pieces import go_json_pieces

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.jetstream.consumers.consumer import Consumer
    from pubsub.jetstream.lifecycle.host import HostedStream
    from pubsub.steps import Steps
    from pubsub.store_interfaces import IConsumerStore

__all__ = ["FILES", "PACKERS", "Archive", "EncodedChunk", "Parts", "pack_without_messages"]

#: The formats by the oldest nats-server that restores them: the values of ``backup_format``.
MESSAGES, FILES = "2.15", "2.9"


class EncodedChunk(NamedTuple):
    """A chunk of the S2 stream, which is no part of the archive in it."""

    data: bytes


Parts: TypeAlias = "Iterator[bytes | EncodedChunk | Deferred[Any] | None]"
#: All parts. It has to be closed if they are not read to the end, since it watches the stream.
Archive: TypeAlias = "Generator[bytes | EncodedChunk | Deferred[Any] | None]"

_SECOND = 1_000_000_000


class _Records:
    """The records of a stream whose backup begins now."""

    def __init__(self, hosted: HostedStream) -> None:
        self._store, self._commits = hosted.stream.store, hosted.stream.context.commits
        self._packed: set[str] = set()
        self._noted: list[SavedRecord] = []

    def note(self) -> Steps[None]:
        """Copy those that say how far the stream has come, and wait until that is durable.

        :raises pubsub.store_interfaces.StoreFailed: the last messages could not be written.
        """
        last = self._store.last_seq
        self._noted = [
            SavedRecord(name, data, kept.progress().delivered)
            for name, data, kept in self._find(InBackup.AT_LAST_MESSAGE)
        ]
        others = self._find(InBackup.YES)
        if not self._commits.idle:
            try:
                yield from awaited(self._commits.outcome())
            except OutcomeUnknown:
                raise StoreFailed("the stream has another leader") from None
        for name, data, kept in others:
            if any(kept.progress().delivered):
                progress = yield from copy_progress(kept, last)
                self._noted.append(SavedRecord(name, data, progress.delivered, progress.pending))

    def pack_first(self) -> Parts:
        """Note and encode those."""
        yield from self.note()
        yield EncodedChunk(pack_start(self._store.created))
        yield from self._pack_noted()

    def pack_rest(self) -> Parts:
        """Encode the others, after the messages: they have the ids of those removed meanwhile.
        Records that were noted again take the place of their first versions."""
        yield from self._pack_noted()
        self._commits.flush()
        for name, data, kept in self._find(InBackup.YES):
            if name not in self._packed and not any(kept.progress().delivered):
                yield from self._pack(SavedRecord(name, data))
        yield EncodedChunk(pack_end())

    def _pack_noted(self) -> Parts:
        noted, self._noted = self._noted, []
        for record in noted:
            yield from self._pack(record)

    def _find(self, wanted: InBackup) -> list[tuple[str, bytes, IConsumerStore]]:
        found = all_records(self._store).items()
        return [(name, *each) for name, each in found if OwnRecord.of(name).in_backup is wanted]

    def _pack(self, record: SavedRecord) -> Parts:
        self._packed.add(record.name)
        return map(EncodedChunk, pack_record(record))


def _saved_consumers(hosted: HostedStream, consumers: bool) -> list[Consumer]:
    """The consumers in a backup. Mirrors and sources request their hidden ones again."""
    return [each for each in hosted.consumers.values() if consumers and not each.config.direct]


def _pack(
    encode: Callable[[HostedStream, bool, _Records, StreamScan], Parts],
    hosted: HostedStream,
    consumers: bool,
) -> Archive:
    records, removals = _Records(hosted), list[Iterable[int]]()

    def began(outdated: Iterable[int]) -> Steps[None]:
        removals.append(outdated)
        return records.note()

    with StreamScan(hosted.stream.context, began) as scan:
        for part in encode(hosted, consumers, records, scan):
            # before the messages of the round, so that a restore needs no space for both
            while removals:
                yield from map(EncodedChunk, pack_removals(removals.pop(0)))
            yield part


def _pack_messages(
    hosted: HostedStream, consumers: bool, records: _Records, scan: StreamScan
) -> Parts:
    """Encode an archive of messages."""
    return _pack_archive(hosted, consumers, records, scan.last, scan.entries())


def pack_without_messages(hosted: HostedStream, consumers: bool) -> Archive:
    """Encode such an archive with everything else."""
    yield from _pack_archive(hosted, consumers, _Records(hosted), hosted.stream.store.last_seq, ())


def _pack_archive(
    hosted: HostedStream,
    consumers: bool,
    records: _Records,
    last: int,
    messages: Iterable[StoredMessage | bytes | Deferred[Any] | None],
) -> Parts:
    stream, now = hosted.stream, hosted.stream.context.now()
    included = _saved_consumers(hosted, consumers)
    state = {**stream.state(), "consumer_count": len(included)}
    # a list of any length, about messages that the archive does not have
    state.pop("lost", None)
    yield from records.pack_first()
    yield MAGIC + pack_entry(ArchiveEntry(b"state.json", now, payload=go_json(state)))
    for consumer in included:
        pieces = yield from _describe(consumer, last)
        entry = ArchiveEntry(CONSUMERS + consumer.name.encode(), now)
        yield pack_head(entry, sum(map(len, pieces)))
        yield from pieces
    for part in messages:
        if isinstance(part, StoredMessage):
            seq, time, subject, headers, payload = part
            yield pack_entry(ArchiveEntry(subject, time, seq, headers, payload))
        else:
            yield part
    yield from records.pack_rest()
    yield pack_entry(END)


def _progress_of(consumer: Consumer) -> IConsumerStore:
    """The progress to read in steps. The marks of keys move, and a reader could miss one."""
    if consumer.sender.keys is None:
        return consumer.store
    copy = MemoryConsumer(lambda: None, b"")
    copy.replace(consumer.store.progress())
    return copy


def _describe(consumer: Consumer, last: int) -> Steps[list[bytes]]:
    """Encode the configuration and the state of a consumer."""
    progress = yield from copy_progress(_progress_of(consumer), last)
    state = yield from progress_to_json(progress)
    if (yield from has_marks(progress)):
        safe = yield from progress_to_json(at_floor(progress))
        state = [*safe, b',"%b":' % EXACT_STATE.encode(), *state]
    config = yield from go_json_pieces(consumer.config.to_json())
    marks = [b',"%b":%d' % (name.encode(), seq) for name, seq in consumer.record.marks().items()]
    return [b'{"config":', *config, b',"state":', *state, *marks, b"}"]


def _pack_files(
    hosted: HostedStream, consumers: bool, records: _Records, scan: StreamScan
) -> Parts:
    """Encode a tar file with the files of the stream."""
    # Imported here, because a server rarely needs them.
    from pubsub.jetstream.backups.tar import TAR_END, pack_file
    from pubsub.jetstream.natsfiles.writing import StreamFile, WrittenConsumer, stream_files

    stream = hosted.stream
    store, last, now = stream.store, scan.last, stream.context.now()
    saved = _saved_consumers(hosted, consumers)
    included = (
        WrittenConsumer(
            each.name,
            each.record.to_json(),
            _progress_of(each),
        )
        for each in saved
        if not each.config.sourcing
    )
    yield from records.pack_first()
    # those that a work queue keeps for its copies have an ack policy that old versions refuse,
    # and the files cannot say which messages wait for their keys
    for each in saved:
        if not each.config.sourcing and each.sender.keys is None:
            continue
        text = b"".join((yield from _describe(each, last)))
        if each.config.sourcing or has_exact_state(text):
            yield from map(EncodedChunk, pack_consumer(SavedConsumer(each.name.encode(), text)))
    moment = yield from retrying(time_now, store, last)
    files = stream_files(
        store,
        stream.config.to_json(),
        included,
        scan.messages(),
        last,
        now,
        moment,
    )
    for file in files:
        if isinstance(file, StreamFile):
            yield from pack_file(file.path, file.data, now // _SECOND)
        else:
            yield file
    yield from records.pack_rest()
    yield TAR_END


#: the functions that encode a stream, with or without its consumers
PACKERS: Mapping[str, Callable[[HostedStream, bool], Archive]] = {
    MESSAGES: partial(_pack, _pack_messages),
    FILES: partial(_pack, _pack_files),
}
