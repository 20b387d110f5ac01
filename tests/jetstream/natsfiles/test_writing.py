"""Streams in files of nats-server. ``tests/interop/test_nats_store.py`` lets it read them."""

from __future__ import annotations

from pathlib import Path
from unittest import mock

import pytest
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.defer import Deferred

from pubsub.jetstream.backups.contents import SavedConsumer, SequenceRange
from pubsub.jetstream.natsfiles import writing
from pubsub.jetstream.natsfiles.directory import StreamDirectory
from pubsub.jetstream.natsfiles.stream import StreamFiles
from pubsub.jetstream.natsfiles.writing import StreamFile, stream_files, write_stream
from pubsub.jetstream.store.memory import MemoryStore
from pubsub.store_interfaces import (
    ConsumerProgress,
    IStreamStore,
    PendingAck,
    StoredMessage,
    StoreFailed,
)
from pubsub.wire.gojson import go_json
from tests.jetstream.natsfiles.writing import make_record


def _stream(seqs: set[int], last: int) -> IStreamStore:
    """A stream with messages at these sequences."""
    stream = MemoryStore().create("A", "S", go_json({"name": "S"}), 10**9, 1)
    for seq in sorted(seqs):
        stream.skip(seq - stream.last_seq - 1)
        stream.append(seq, b"s.a", b"NATS/1.0\r\n\r\n" * (seq % 2), b"%d" % seq)
    stream.skip(max(0, last - stream.last_seq))
    return stream


def _written(stream: IStreamStore, directory: Path) -> list[object]:
    """Write a stream, and read it again."""
    sizes: list[int] = []
    assert write_stream(directory, stream, sizes.append) == stream.messages == len(sizes)
    return list(StreamDirectory("A", directory, None).read(StreamFiles()))


@given(st.sets(st.integers(1, 200), max_size=20), st.integers(0, 300))
def test_messages_are_read_as_written(tmp_path_factory: object, seqs: set[int], last: int) -> None:
    stream = _stream(seqs, last)
    directory = tmp_path_factory.mktemp("s") / "S"  # type: ignore[attr-defined]
    with mock.patch.object(writing, "_LONGEST_GAP", 20):
        *messages, found = _written(stream, directory)
    assert messages == [stream.load(seq) for seq in sorted(seqs)]
    assert isinstance(found, SequenceRange)
    assert found.last == stream.last_seq


def test_large_streams_have_several_files(tmp_path: Path) -> None:
    stream = MemoryStore().create("A", "S", b'{"name":"S"}', 1, 1)
    for _ in range(12):
        stream.append(5, b"s", b"", bytes(1024))
    with mock.patch.object(writing, "_LARGE", 4096):
        found = _written(stream, tmp_path / "S")
    assert [each.seq for each in found if isinstance(each, StoredMessage)] == [*range(1, 13)]
    sizes = [path.stat().st_size for path in (tmp_path / "S/msgs").iterdir()]
    assert len(sizes) == 3
    assert max(sizes) < 6000


def test_consumers_keep_their_progress(tmp_path: Path) -> None:
    stream = _stream({1, 2, 3, 4, 5}, 5)
    progress = ConsumerProgress(
        (6, 5), (1, 1), {3: PendingAck(4, 7 * 10**9), 4: PendingAck(6, 8 * 10**9)}, {4: 3}
    )
    record = go_json({"created": 10**9, "config": {"durable_name": "c"}})
    stream.add_consumer("c", record).replace(progress)
    stream.add_consumer("source.x", b"{}")
    (consumer,) = [
        each for each in _written(stream, tmp_path / "S") if isinstance(each, SavedConsumer)
    ]
    assert consumer.name == b"c"
    assert b'"Created":"1970-01-01T00:00:01Z"' in consumer.text
    assert b'"pending":{"3":{"Sequence":4,"Timestamp":7000000000}' in consumer.text
    assert b'"redelivered":{"4":2}' in consumer.text
    assert b'"delivered":{"consumer_seq":6,"stream_seq":5}' in consumer.text


def test_work_can_be_interrupted_within_a_long_message() -> None:
    stream = MemoryStore().create("A", "S", b'{"name":"S"}', 1, 1)
    stream.append(5, b"s", bytes(1000), bytes(10_000))
    message = stream.load(1)
    with mock.patch.object(writing, "PART", 500):
        *steps, file = stream_files(stream, {}, (), [message], 1, 0)
    assert steps.count(None) >= 22
    assert isinstance(file, StreamFile)
    assert message is not None
    assert file == ("msgs/1.blk", make_record(message))


def test_messages_that_nats_server_regards_as_damaged_are_refused(tmp_path: Path) -> None:
    """It would also lose all messages after them in the same file."""
    stream = MemoryStore().create("A", "S", b'{"name":"S"}', 1, 1)
    for size in (20, 1000):
        stream.append(5, b"s", b"", bytes(size))
    with mock.patch.object(writing, "LARGEST", 100), pytest.raises(StoreFailed, match="message 2 "):
        write_stream(tmp_path / "S", stream, lambda size: None)


def test_writing_waits_for_messages_in_a_distant_archive() -> None:
    stream = _stream({1}, 1)
    fetching: Deferred[None] = Deferred()
    files = [*stream_files(stream, {}, (), [fetching, stream.load(1)], 1, 0)]
    assert fetching in files


def test_long_gaps_do_not_delay_others() -> None:
    """Each missing sequence needs a record."""
    stream = _stream({1, 900}, 900)
    messages = [stream.load(1), stream.load(900)]
    with mock.patch.object(writing, "PART", 5000):
        files = [*stream_files(stream, {}, (), messages, 900, 0)]
    assert files.count(None) >= 40
