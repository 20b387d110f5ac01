"""Progress that was encoded ahead is the same as the progress in memory, whatever has changed."""

from __future__ import annotations

from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.jetstream.large_dicts import RANGE_BITS, PlainSequenceDict, SequenceDict
from pubsub.jetstream.store.files.consumers import FileConsumer, decode_progress
from pubsub.store_interfaces import ConsumerProgress, PendingAck

pytestmark = pytest.mark.skipif(
    SequenceDict is PlainSequenceDict, reason="needs the compiled modules: pip install -e ."
)

RANGE = 1 << RANGE_BITS
#: few messages, at the borders of ranges, or many
_SEQS = st.builds(
    lambda number, offset, count: range(number * RANGE + offset, number * RANGE + offset + count),
    st.integers(1, 4),
    st.sampled_from([-2, -1, 0, 500]),
    st.sampled_from([1, 2, 3, RANGE + 2]),
)
_NAMES = ["deliver", "again", "acknowledge", "give up", "replace", "restore", "lose", "write"]


def _consumer(seqs: range) -> FileConsumer:
    consumer = FileConsumer("C", b"", lambda *_: None, {}, lambda _: None)
    for seq in seqs:
        consumer.delivered(seq, seq, 1, 1)
    consumer.write()
    return consumer


def _change(consumer: FileConsumer, name: str, seqs: range, time: int) -> None:
    other = ConsumerProgress((1, 1), (0, 0), {seq: PendingAck(seq, time) for seq in seqs})
    each: dict[str, Any] = {
        "deliver": lambda seq: consumer.delivered(seq, seq, time, 1),
        "again": lambda seq: consumer.delivered(seq + 9, seq, time, 2),
        "acknowledge": lambda seq: consumer.acknowledged([seq], (0, 0)),
        "give up": lambda seq: consumer.given_up(seq, 3, (0, 0)),
    }
    whole: dict[str, Any] = {
        "replace": lambda: consumer.replace(other),
        "restore": lambda: consumer.restore(b"", other),
        "lose": consumer.write_all_later,
        "write": consumer.write,
    }
    if name in whole:
        whole[name]()
    else:
        for seq in seqs:
            each[name](seq)


@given(st.lists(st.tuples(st.sampled_from(_NAMES), _SEQS, st.booleans()), max_size=6))
def test_any_changes_are_in_the_encoded_progress(changes: list[tuple[str, range, bool]]) -> None:
    consumer = _consumer(range(1, 4 * RANGE))
    for time, (name, seqs, is_written) in enumerate(changes, 2):
        consumer.encoded.add(consumer.progress(), 9 * RANGE)
        _change(consumer, name, seqs, time)
        if is_written:
            consumer.write()
        assert decode_progress(consumer.encode()) == consumer.progress()


def test_only_the_ranges_that_changed_are_encoded_again() -> None:
    consumer = _consumer(range(RANGE, 5 * RANGE))
    work = [consumer.encoded.add(consumer.progress(), RANGE) // RANGE for _ in range(5)]
    assert work == [1, 1, 1, 1, 0]
    consumer.acknowledged([2 * RANGE - 1, 2 * RANGE], (0, 0))
    consumer.write()
    assert consumer.encoded.add(consumer.progress(), 9 * RANGE) // RANGE == 2


def test_ranges_with_few_messages_are_not_kept() -> None:
    consumer = _consumer(range(1, 100 * RANGE, RANGE))
    assert consumer.encoded.add(consumer.progress(), RANGE) == 0
    assert not consumer.encoded
    assert decode_progress(consumer.encode()) == consumer.progress()
