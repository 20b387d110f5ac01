"""The progress of consumers, encoded for the log."""

from __future__ import annotations

import struct
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.store.files import records
from pubsub.jetstream.store.files.consumers import (
    FileConsumer,
    apply_changes,
    apply_progress,
    encode_progress,
)
from pubsub.jetstream.store.progress import KeptProgress
from pubsub.store_interfaces import ConsumerProgress, PendingAck, StoreFailed
from tests.jetstream.store.files.looking import state_of
from tests.jetstream.store.model import progress_of
from tests.jetstream.store.stores import Files
from tests.support.thorough import rounds

PROGRESS = ConsumerProgress((9, 7), (4, 3), {5: PendingAck(8, 100), 6: PendingAck(9, 101)}, {5: 3})


def decode_progress(payload: bytes) -> ConsumerProgress:
    kept = KeptProgress()
    kept.delivered(20, 20, 5, 2)
    apply_progress(kept, records.PROGRESS, payload)
    return kept.progress()


def test_progress_is_encoded_as_numbers() -> None:
    numbers = (9, 7, 4, 3, 2, 5, 8, 100, 3, 6, 9, 101, 1)
    assert encode_progress(PROGRESS) == struct.pack("<13Q", *numbers)
    assert decode_progress(encode_progress(PROGRESS)) == PROGRESS


def test_message_that_is_not_pending_keeps_its_count() -> None:
    progress = ConsumerProgress((1, 1), (0, 0), {}, {1: 2})
    assert decode_progress(encode_progress(progress)) == progress


def test_changes_deliver_first_and_acknowledge_then() -> None:
    kept = KeptProgress()
    kept.replace(PROGRESS)
    # delivered 10 (sequence 8), floor 5 (5); one new delivery; 5 is acknowledged
    apply_changes(kept, struct.pack("<10Q", 10, 8, 5, 5, 1, 8, 10, 102, 1, 5))
    pending = {6: PendingAck(9, 101), 8: PendingAck(10, 102)}
    assert kept.progress() == ConsumerProgress((10, 8), (5, 5), pending, {})


def test_message_delivered_again_after_its_acknowledgement_is_pending() -> None:
    files = Files()
    stream = files.create()
    kept = stream.add_consumer("C", b"")
    kept.delivered(1, 1, 100, 1)
    kept.acknowledged([1], (1, 1))
    kept.delivered(2, 1, 101, 1)
    assert files.settle(stream.commit()) is None
    expected = progress_of(stream)
    assert expected["C"].pending == {1: PendingAck(2, 101)}
    files.reopen()
    assert progress_of(files.streams["S"]) == expected


def fail_commit(files: Files, stream: Any) -> None:
    with files.full_disk():
        stream.append(1, b"a", b"", bytes(100_000))
        files.settle(stream.commit()).trap(StoreFailed)


def test_only_the_lost_changes_are_written_after_failed_writes() -> None:
    files = Files()
    stream: Any = files.create()
    kept = stream.add_consumer("C", b"")
    for number in range(1, 501):
        kept.delivered(number, 2 * number, number, 1)
    assert files.settle(stream.commit()) is None
    size = stream.log.active.size
    for number in range(501, 504):
        kept.delivered(number, 2 * number, number, 1)
        kept.acknowledged([2 * number - 100], (0, 0))
        fail_commit(files, stream)
    assert files.settle(stream.commit()) is None
    assert 0 < stream.log.active.size - size < 400
    expected = state_of(stream)
    files.crash(1)
    assert state_of(files.streams["S"]) == expected


def test_lost_changes_do_not_pile_up_while_writes_fail() -> None:
    files = Files()
    stream: Any = files.create()
    kept = stream.add_consumer("C", b"")
    assert files.settle(stream.commit()) is None
    size = stream.log.active.size
    for count in range(1, 501):
        kept.delivered(count, 1, count, count)
    fail_commit(files, stream)
    assert files.settle(stream.commit()) is None
    assert 0 < stream.log.active.size - size < 400


@pytest.mark.parametrize("seed", range(rounds(30, 300)))
def test_commit_confirms_the_changes_of_all_failed_ones(seed: int) -> None:
    files, chance = Files(), Random(seed)
    stream: Any = files.create()
    kept = stream.add_consumer("C", b"")
    assert files.settle(stream.commit()) is None
    for number in range(1, 30):
        seq, kind = chance.randint(1, 8), chance.randrange(20)
        pending, counts = kept.progress()[2:]
        if kind < 7:
            kept.delivered(number, seq, number, number if seq in pending or seq in counts else 1)
        elif kind < 11:
            kept.acknowledged([seq, seq + 1], (number, 0))
        elif kind < 13 and seq in pending:
            kept.given_up(seq, number, (number, 0))
        elif kind == 13:
            kept.replace(PROGRESS)
        elif kind == 14:
            kept.destroy()
            fail_commit(files, stream)
        elif kind < 18:
            fail_commit(files, stream)
        else:
            assert files.settle(stream.commit()) is None
    assert files.settle(stream.commit()) is None
    expected = state_of(stream)
    files.crash(seed)
    assert state_of(files.streams["S"]) == expected


def test_checkpoint_lists_the_counts_only_after_it_has_copied_the_pending_messages() -> None:
    """Each of these lists takes long for a million messages."""
    kept = FileConsumer("C", b"", lambda *entry: None, {}, lambda undo: None)
    for number in range(1, 4):
        kept.delivered(number, number * 5000, number, 2)
    entries = kept.encode_state(1)
    next(entries), next(entries)
    kept.given_up(1_000_000, 7, (0, 0))
    copy = KeptProgress()
    for _, payload, _ in entries:
        apply_changes(copy, payload)
    assert copy.progress().redelivered[1_000_000] == 7
