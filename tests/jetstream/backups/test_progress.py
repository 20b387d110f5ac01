"""The state of a consumer in an archive."""

from __future__ import annotations

import json
from array import array
from copy import deepcopy
from typing import Any

import pytest

from pubsub.jetstream.backups.progress import (
    ProgressCopy,
    copy_progress,
    progress_to_json,
    read_pending,
    store_progress,
)
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.steps import Steps
from pubsub.store_interfaces import ConsumerProgress, PendingAck
from pubsub.wire.gojson import InvalidJson, decode_object
from tests.support.finished import finished

_PROGRESS = ConsumerProgress(
    (9, 5), (2, 2), {4: PendingAck(6, 100), 5: PendingAck(7, 200)}, {3: 5, 4: 3}
)


def _kept(progress: ConsumerProgress) -> Any:
    """A store with this progress."""
    kept = MemoryStream("S", b"", 0, 1).add_consumer("c", b"")
    kept.replace(progress)
    return kept


def _text(copying: Steps[ProgressCopy]) -> bytes:
    return b"".join(finished(progress_to_json(finished(copying))))


def _state(copying: Steps[ProgressCopy]) -> Any:
    return json.loads(_text(copying))


def _restored(text: bytes) -> ConsumerProgress:
    """Write the state in this text to a store, and return what the store has."""
    store = MemoryStream("S", b"", 0, 1).add_consumer("c", b"")
    rest, pending = finished(read_pending(text))
    finished(store_progress(decode_object(rest), pending, store, lambda: None))
    return store.progress()


def test_the_state_is_that_of_nats_server() -> None:
    assert _state(copy_progress(_kept(_PROGRESS), 9)) == {
        "delivered": {"consumer_seq": 9, "stream_seq": 5},
        "ack_floor": {"consumer_seq": 2, "stream_seq": 2},
        "pending": {
            "4": {"Sequence": 6, "Timestamp": 100},
            "5": {"Sequence": 7, "Timestamp": 200},
        },
        "redelivered": {"3": 4, "4": 2},
    }


def test_it_is_read_back() -> None:
    text = _text(copy_progress(_kept(_PROGRESS), 9))
    assert _restored(text) == _PROGRESS
    # also with white space, which nats-server never writes
    assert _restored(text.replace(b":", b" : ")) == _PROGRESS
    nothing = ConsumerProgress((3, 3), (3, 3), {}, {})
    assert _restored(_text(copy_progress(_kept(nothing), 9))) == nothing


@pytest.mark.parametrize("count", [2**32 - 1, 2**32, 2**40])
def test_counts_of_deliveries_stop_at_their_maximum(count: int) -> None:
    text = _text(copy_progress(_kept(_PROGRESS._replace(redelivered={3: count, 4: count})), 9))
    assert _restored(text).redelivered == {3: 2**32 - 1, 4: 2**32 - 1}


def test_large_states_are_committed_in_parts() -> None:
    pending = {seq: PendingAck(seq, seq * 10) for seq in range(1, 10_001)}
    progress = ConsumerProgress((10_000, 10_000), (0, 0), pending, {})
    text = b'{"state":%b}' % _text(copy_progress(_kept(progress), 10_000))
    rest, found = finished(read_pending(text))
    assert (len(found), len(rest) < 200) == (30_000, True)
    store = MemoryStream("S", b"", 0, 1).add_consumer("c", b"")
    commits: list[int] = []
    state = decode_object(rest)["state"]
    finished(store_progress(state, found, store, lambda: commits.append(1)))
    assert store.progress() == progress
    assert len(commits) == 3


def test_consumer_may_go_on_while_its_state_is_encoded() -> None:
    store = MemoryStream("S", b"", 0, 1).add_consumer("c", b"")
    for seq in range(1, 201):
        store.delivered(seq, seq, 10, 1)
    work = copy_progress(store, 300)
    next(work)
    store.acknowledged([150], (0, 0))
    store.delivered(201, 151, 20, 2)
    for count in (1, 2):
        store.delivered(201 + count, 201, 20, count)
    state = _state(work)
    assert state["redelivered"] == {"151": 1}
    assert state["delivered"] == {"consumer_seq": 200, "stream_seq": 200}
    assert [*map(int, state["pending"])] == [seq for seq in range(1, 201) if seq != 150]
    # no delivery is later than the last one
    assert state["pending"]["151"] == {"Sequence": 200, "Timestamp": 20}


def test_state_is_encoded_again_if_it_was_replaced() -> None:
    pending = {seq: PendingAck(seq, 10) for seq in range(1, 201)}
    store = _kept(ConsumerProgress((200, 200), (0, 0), pending, {}))
    store.empty = lambda items: items.clear()
    work = copy_progress(store, 300)
    next(work)
    store.replace(ConsumerProgress((99, 99), (98, 98), {99: PendingAck(99, 10)}, {}))
    state = _state(work)
    assert state["delivered"]["stream_seq"] == 99
    assert [*state["pending"]] == ["99"]


def test_copies_of_the_state_are_encoded_once() -> None:
    store = _kept(_PROGRESS)
    live = store.progress
    store.progress = lambda: deepcopy(live())
    assert _state(copy_progress(store, 9)) == _state(copy_progress(_kept(_PROGRESS), 9))


def test_state_does_not_include_later_messages() -> None:
    state = _state(copy_progress(_kept(_PROGRESS), 4))
    assert state["delivered"]["stream_seq"] == 4
    assert list(state["pending"]) == ["4"]


@pytest.mark.parametrize(
    "state",
    [
        {},
        {"delivered": 5, "ack_floor": {}},
        {"delivered": {}},
        {
            "delivered": {"consumer_seq": 1, "stream_seq": 1},
            "ack_floor": {"consumer_seq": 0, "stream_seq": 0},
            "pending": {"1": {"Sequence": 2**64, "Timestamp": 0}},
        },
    ],
)
def test_invalid_states_are_refused(state: Any) -> None:
    store = MemoryStream("S", b"", 0, 1).add_consumer("c", b"")
    with pytest.raises(InvalidJson):
        finished(store_progress(state, array("q"), store, lambda: None))
