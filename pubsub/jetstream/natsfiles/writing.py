"""Writes a stream to files that nats-server reads, from version 2.9 on.

nats-server creates its indexes when it starts. Only the sequences after the last message need one:
that of an empty file.
"""

from __future__ import annotations

import struct
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from hashlib import sha256
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from pubsub.jetstream.backups.progress import at_floor, copy_progress, has_marks
from pubsub.jetstream.consumers.record import MARKS
from pubsub.jetstream.fields import render_moment
from pubsub.jetstream.natsfiles.blocks import ERASED, LARGEST
from pubsub.jetstream.store.server_records import client_consumers
from pubsub.steps import for_each
from pubsub.store_interfaces import StoredMessage, StoreFailed
from pubsub.wire.gojson import decode_object
from pubsub.wire.highwayhash import PART, HighwayHash
from pubsub.wire.json_pieces import go_json_pieces

if TYPE_CHECKING:
    from twisted.internet.defer import Deferred

    from pubsub.steps import Steps
    from pubsub.store_interfaces import IConsumerStore, IStreamStore

__all__ = ["StreamFile", "WrittenConsumer", "exported_consumers", "stream_files", "write_stream"]

#: The size from which on a file is complete. nats-server reads whole files.
_LARGE = 4 * 1024 * 1024
#: The longest gap in a file. Each missing sequence needs a record, so a longer one ends the file.
_LONGEST_GAP = 1000
_SECOND = 1_000_000_000
_HEADERS = 1 << 31
_record = struct.Struct("<IQQH")
_length = struct.Struct("<I")
#: The maximum number of records that are written without an interruption.
_TOGETHER = 16


class StreamFile(NamedTuple):
    """A file of a stream.

    :ivar path: relative to the directory of the stream.
    """

    path: str
    data: bytes | bytearray


class WrittenConsumer(NamedTuple):
    """A consumer to write.

    :ivar record: as stores keep it: ``created`` in nanoseconds since 1970, and ``config``.
    :ivar kept: contains its progress.
    """

    name: str
    record: Mapping[str, Any]
    kept: IConsumerStore


def _number(number: int) -> bytes:
    """Encode a number as Go's ``PutUvarint`` does."""
    packed = bytearray()
    while number > 0x7F:
        packed.append(number & 0x7F | 0x80)
        number >>= 7
    packed.append(number)
    return bytes(packed)


def _signed(number: int) -> bytes:
    """Encode a number as Go's ``PutVarint`` does."""
    return _number(number * 2 if number >= 0 else -number * 2 - 1)


class _Blocks:
    """The files with messages. All methods yield the files that are complete, and ``None`` where
    the work can be interrupted."""

    def __init__(self, stream: str) -> None:
        self._stream = stream
        self._last = 0
        #: the work since the last interruption, in bytes: ``PART`` is enough
        self._work = 0
        self._begin(1)

    def _begin(self, number: int) -> None:
        self._number = number
        self._key = sha256(f"{self._stream}-{number}".encode()).digest()
        self._data = bytearray()

    def add(self, message: StoredMessage) -> Iterator[StreamFile | None]:
        """Write a message, and records for the missing sequences before it."""
        seq, moment, subject, headers, payload = message
        if self._data and (seq - self._last > _LONGEST_GAP or len(self._data) > _LARGE):
            yield self._end()
        elif self._data:
            yield from self._fill(seq)
        yield from self._add(seq, moment, subject, headers, payload)
        self._last = seq

    def _fill(self, seq: int) -> Iterator[None]:
        """Write records for the missing sequences before this one."""
        for missing in range(self._last + 1, seq):
            yield from self._add(missing | ERASED, 0)

    def _add(
        self,
        seq: int,
        moment: int,
        subject: bytes = b"",
        headers: bytes = b"",
        payload: bytes = b"",
    ) -> Iterator[None]:
        size = _record.size + len(subject) + len(headers) + len(payload) + 8
        size += _length.size if headers else 0
        if size > LARGEST:
            raise StoreFailed(
                f"message {seq} of {self._stream} is too large for nats-server's files"
            )
        flags = _HEADERS if headers else 0
        head = _record.pack(size | flags, seq, moment, len(subject)) + subject
        checksum = HighwayHash(self._key)
        checksum.update(head[4:20] + subject)
        self._data += head
        if headers:
            self._data += _length.pack(len(headers))
        for text in (headers, payload):
            for at in range(0, len(text), PART):
                part = text[at : at + PART]
                checksum.update(part)
                self._data += part
                self._work += len(part)
                if len(part) == PART:
                    yield
        self._data += checksum.digest()
        self._work += PART // _TOGETHER
        if self._work >= PART:
            self._work = 0
            yield

    def _end(self) -> StreamFile:
        """Complete the current file, and begin another one."""
        file = StreamFile(f"msgs/{self._number}.blk", self._data)
        self._begin(self._number + 1)
        return file

    def end_stream(self, last: int, moment: int) -> Iterator[StreamFile | None]:
        """Complete the last file.

        :param last: the last sequence of the stream, and the time of its message.
        """
        if self._data and self._last < last <= self._last + _LONGEST_GAP:
            yield from self._fill(last)
            yield from self._add(last | ERASED, moment)
            self._last = last
        if self._data:
            yield self._end()
        if last > self._last:
            # an empty file with an index: no messages, 0 bytes, first and last sequence
            numbers = _number(0) * 2 + _number(last + 1) + _signed(0)
            numbers += _number(last) + _signed(moment) + _number(0)
            yield StreamFile(f"msgs/{self._number}.idx", b"\x16\x01" + numbers + bytes(8))
            yield self._end()


def stream_files(
    stream: IStreamStore,
    config: Mapping[str, Any],
    consumers: Iterable[WrittenConsumer],
    messages: Iterable[StoredMessage | Deferred[Any] | None],
    last: int,
    now: int,
    moment: int = 0,
) -> Iterator[StreamFile | Deferred[Any] | None]:
    """Yield the files of a stream, and ``None`` where the work can be interrupted.

    nats-server restores nothing that is in memory. So the configurations say that the stream and
    its consumers are in files.

    :param config: the configuration of the stream.
    :param messages: those to write, in their order. Deferreds are passed on.
    :param last: the last sequence, unless there are later messages. No consumer is beyond it.
    :param now: nanoseconds since 1970.
    :param moment: the time of the message ``last``, if the caller has read it.
    :raises StoreFailed: a message cannot be read, or is too large for nats-server.
    """
    moment = moment or stream.time_of(last) or stream.last_time
    yield from _config_files("", stream.name, stream.created, {**config, "storage": "file"})
    for name, record, kept in consumers:
        place = f"obs/{name}/"
        settings = {"Name": name, **record["config"]}
        settings.pop("mem_storage", None)
        settings.update({mark: record[mark] for mark in MARKS if mark in record})
        yield from _config_files(place, f"{stream.name}/{name}", record["created"], settings)
        yield StreamFile(f"{place}o.dat", (yield from _encode_state(kept, last, now)))
    blocks = _Blocks(stream.name)
    for message in messages:
        if isinstance(message, StoredMessage):
            yield from blocks.add(message)
        else:
            yield message
    yield from blocks.end_stream(last, moment)


def _config_files(
    place: str, name: str, created: int, config: Mapping[str, Any]
) -> Iterator[StreamFile | None]:
    """``meta.inf`` and its checksum."""
    checksum = HighwayHash(sha256(name.encode()).digest())
    pieces = yield from go_json_pieces({"Created": render_moment(created), **config})
    for piece in pieces:
        checksum.update(piece)
        yield None
    yield StreamFile(f"{place}meta.inf", b"".join(pieces))
    yield StreamFile(f"{place}meta.sum", checksum.digest().hex().encode())


def _encode_state(kept: IConsumerStore, last: int, now: int) -> Steps[bytearray]:
    """Encode the progress of a consumer, see ``consumers``.

    :param last: messages after this sequence are left out.
    """
    progress = yield from copy_progress(kept, last)
    if (yield from has_marks(progress)):
        progress = at_floor(progress)
    first_delivery, first_seq = progress.ack_floor
    data, latest = bytearray(b"\x16\x02"), now // _SECOND

    def add_pending(at: int) -> None:
        seq, consumer_seq, delivered_at = progress.pending[at : at + 3]
        data.extend(_number(max(seq - first_seq, 0)))
        data.extend(_number(max(consumer_seq - first_delivery, 0)))
        data.extend(_signed(latest - delivered_at // _SECOND))

    def add_again(at: int) -> None:
        seq, count = progress.redelivered[at : at + 2]
        data.extend(_number(max(seq - first_seq, 0)) + _number(count))

    for number in (*progress.ack_floor, *progress.delivered, len(progress.pending) // 3):
        data += _number(number)
    if progress.pending:
        data += _signed(latest)
    yield from for_each(range(0, len(progress.pending), 3), add_pending)
    data += _number(len(progress.redelivered) // 2)
    yield from for_each(range(0, len(progress.redelivered), 2), add_again)
    return data


def exported_consumers(stream: IStreamStore) -> Iterator[WrittenConsumer]:
    """The consumers of a store, without records of the server and hidden consumers. nats-server
    finds the positions in sources in the messages."""
    for name, (text, kept) in client_consumers(stream).items():
        if not (record := decode_object(text))["config"].get("direct"):
            yield WrittenConsumer(name, record, kept)


def write_stream(directory: Path, stream: IStreamStore, progress: Callable[[int], object]) -> int:
    """Write a stream to a new directory; return the number of its messages.

    :param progress: called with the size of each message.
    :raises OSError: the files cannot be written.
    :raises StoreFailed: a message cannot be read, or is too large for nats-server.
    """
    (directory / "msgs").mkdir(parents=True, mode=0o700)
    count = 0

    def messages() -> Iterator[StoredMessage]:
        nonlocal count
        message = stream.next_message(None, 0)
        while message is not None:
            yield message
            count += 1
            progress(stream.size_of(message.subject, message.headers, message.payload))
            message = stream.next_message(None, message.seq + 1)

    consumers = exported_consumers(stream)
    config = decode_object(stream.config)
    if config.get("num_replicas", 1) != 1:
        # the files are those of a single server, which would not load the stream
        config["num_replicas"] = 1
        consumers = (
            WrittenConsumer(name, {**it, "config": {**it["config"], "num_replicas": 0}}, kept)
            for name, it, kept in exported_consumers(stream)
        )
    for file in stream_files(
        stream, config, consumers, messages(), stream.last_seq, time.time_ns()
    ):
        if isinstance(file, StreamFile):
            path = directory / file.path
            path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            path.write_bytes(file.data)
    return count
