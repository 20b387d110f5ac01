"""Properties that all stores share."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from zope.interface.verify import verifyObject

from pubsub.jetstream.store.interfaces import IMarkableStream, IUpgradableStore
from pubsub.store_interfaces import (
    ConsumerProgress,
    IConsumerStore,
    IStore,
    IStreamStore,
    PendingAck,
    StoredMessage,
)
from tests.jetstream.store.stores import (
    CREATED,
    EncryptedFiles,
    Files,
    KeyValue,
    Memory,
    Postgresql,
    Sqlite,
)

STORES = {
    "memory": Memory,
    "file": Files,
    "encrypted": EncryptedFiles,
    "sqlite": Sqlite,
    "key-value": KeyValue,
    "postgresql": Postgresql,
}


@pytest.fixture(params=STORES)
def place(request: pytest.FixtureRequest) -> Iterator[Any]:
    if request.param == "postgresql":
        from tests.support.databases import missing

        if missing():
            pytest.skip(missing())
    made = STORES[request.param]()
    yield made
    made.abandon()


def test_stores_provide_their_interfaces(place: Any) -> None:
    stream = place.create()
    verifyObject(IUpgradableStore if hasattr(place.store, "upgrade") else IStore, place.store)
    verifyObject(IMarkableStream if hasattr(stream, "mark_deleted") else IStreamStore, stream)
    verifyObject(IConsumerStore, stream.add_consumer("C", b"{}"))


def test_new_stream_is_empty(place: Any) -> None:
    stream = place.create(first_seq=7)
    assert (stream.name, stream.config, stream.created) == ("S", b"{}", CREATED)
    assert (stream.first_seq, stream.last_seq, stream.messages, stream.size) == (7, 6, 0, 0)
    assert (stream.subject_count, stream.last_time, list(stream.lost)) == (0, 0, [])
    assert stream.load(7) is None
    assert place.settle(stream.commit()) is None


def test_stored_message_is_loaded_unchanged(place: Any) -> None:
    stream = place.create()
    headers = b"NATS/1.0\r\nA: b\r\n\r\n"
    assert stream.append(5, b"a.b", headers, b"\x00\xff\r\n") == 1
    assert stream.append(6, b"a", b"", b"") == 2
    for _ in range(2):
        assert stream.load(1) == StoredMessage(1, 5, b"a.b", headers, b"\x00\xff\r\n")
        assert stream.load(2) == StoredMessage(2, 6, b"a", b"", b"")
        assert stream.load(3) is None
        assert place.settle(stream.commit()) is None


def test_seq_at_finds_the_first_message_of_a_time(place: Any) -> None:
    stream = place.create()
    for time in (10, 20, 20, 30, 40):
        stream.append(time, b"a", b"", b"")
    stream.remove(4)
    assert [stream.seq_at(time) for time in (0, 10, 11, 20, 21, 30, 41)] == [1, 1, 2, 2, 5, 5, 6]


def test_removed_messages_do_not_come_back(place: Any) -> None:
    stream = place.create()
    for number in range(6):
        stream.append(1, b"%d" % (number % 2), b"", b"")
    assert place.settle(stream.commit()) is None
    stream.remove_all([2, 3, 5])
    assert place.settle(stream.commit()) is None
    place.reopen()
    assert [seq for seq in range(1, 7) if place.streams["S"].load(seq) is not None] == [1, 4, 6]


def test_consumer_remembers(place: Any) -> None:
    stream = place.create()
    kept = stream.add_consumer("C", b"one")
    kept.delivered(1, 5, 100, 1)
    kept.delivered(2, 6, 101, 1)
    kept.delivered(3, 5, 102, 2)
    assert place.settle(stream.commit()) is None
    kept.acknowledged([6], (0, 0))
    kept.delivered(4, 7, 103, 1)
    kept.given_up(7, 1, (0, 0))
    kept.update(b"two")
    assert place.settle(stream.commit()) is None
    place.reopen()
    ((config, kept),) = place.streams["S"].consumers().values()
    assert config == b"two"
    pending = {5: PendingAck(3, 102)}
    assert kept.progress() == ConsumerProgress((4, 7), (0, 0), pending, {5: 2, 7: 1})
    kept.destroy()
    assert place.settle(place.streams["S"].commit()) is None
    place.reopen()
    assert place.streams["S"].consumers() == {}
