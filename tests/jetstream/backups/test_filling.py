"""Filling a stream with saved contents."""

from __future__ import annotations

import json

import pytest

from pubsub.jetstream.backups.contents import (
    Content,
    InvalidArchive,
    Removal,
    SavedConsumer,
    SequenceRange,
)
from pubsub.jetstream.backups.filling import INCOMPLETE, StreamFiller
from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.store.memory import MemoryStore
from pubsub.jetstream.streams.config import StreamConfig
from pubsub.steps import complete
from pubsub.store_interfaces import IStreamStore, StoredMessage
from pubsub.values.jetstream import NO_LIMITS
from pubsub.wire.gojson import decode_object

_PLACE = {"consumer_seq": 0, "stream_seq": 0}


def _message(seq: int) -> StoredMessage:
    return StoredMessage(seq, seq, b"s.a", b"", b"%d" % seq)


def _filler() -> StreamFiller:
    store = MemoryStore()
    return StreamFiller(
        StreamConfig(name="S", subjects=("s.*",), num_replicas=1),
        lambda first: store.create("A", "S", INCOMPLETE, 5, first),
        (NO_LIMITS, ServerLimits()),
        lambda size: None,
        lambda: 7,
    )


def _fill(*contents: Content) -> IStreamStore:
    filler = _filler()
    for content in contents:
        complete(filler.add(content))
    complete(filler.complete())
    assert filler.store is not None
    return filler.store


def test_the_range_of_sequences_may_come_first_or_last() -> None:
    messages = _message(3), _message(5)
    for contents in ((SequenceRange(2, 9), *messages), (*messages, SequenceRange(10, 9))):
        store = _fill(*contents)
        assert [store.first_seq, store.last_seq, store.messages] == [3, 9, 2]
    for last in (0, 1, 9):
        empty = _fill(SequenceRange(last + 1, last, 50))
        assert [empty.first_seq, empty.last_seq, empty.messages] == [last + 1, last, 0]
        assert empty.last_time == (50 if last else 0)


def test_deleted_messages_are_removed() -> None:
    messages = map(_message, range(1, 201))
    ranges = [(1, 3), (5, 5), (7, 150), (200, 2**60)]
    store = _fill(*messages, Removal(ranges), SequenceRange(201, 200))
    left = [seq for seq in range(1, 201) if store.load(seq)]
    assert left == [4, 6, *range(151, 200)]
    # before the first message there is nothing to remove
    assert _fill(Removal(ranges), SequenceRange(1, 0)).messages == 0


def test_the_stream_has_its_configuration_when_it_is_complete() -> None:
    filler = _filler()
    complete(filler.add(_message(1)))
    assert filler.store is not None
    assert filler.store.config == INCOMPLETE
    with pytest.raises(InvalidArchive, match="not complete"):
        complete(filler.complete())
    complete(filler.add(SequenceRange(2, 1)))
    complete(filler.complete())
    assert decode_object(filler.store.config)["subjects"] == ["s.*"]


def test_consumers_keep_their_creation_time_and_lose_their_replicas() -> None:
    config = {"ack_policy": "explicit", "num_replicas": 3}
    state = {"delivered": _PLACE, "ack_floor": _PLACE}
    saved = [
        SavedConsumer(name, json.dumps({"config": {**config, **more}, "state": state}).encode())
        for name, more in ((b"c", {"Created": "1970-01-01T00:00:01Z"}), (b"d", {}))
    ]
    consumers = _fill(SequenceRange(1, 0), *saved).consumers()
    records = {name: decode_object(record) for name, (record, _) in consumers.items()}
    assert {name: record["created"] for name, record in records.items()} == {"c": 10**9, "d": 7}
    assert not records["c"]["config"].get("num_replicas")
