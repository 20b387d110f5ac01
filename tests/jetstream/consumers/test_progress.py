"""The progress of a consumer, which outlives a restart."""

from __future__ import annotations

from collections.abc import Sequence
from unittest.mock import Mock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.jetstream.consumers.progress import Progress
from pubsub.jetstream.store.memory import MemoryStream
from tests.support.finished import finished


def _progress() -> tuple[Progress, MemoryStream]:
    stream = MemoryStream("S", b"", 0, 1)
    return Progress(stream.add_consumer("c", b""), 1), stream


def _deliver(progress: Progress, *seqs: int, deadline: float = 10.0) -> None:
    for seq in seqs:
        progress.next_seq = max(progress.next_seq, seq + 1)
        progress.delivered(seq, 100 + seq, deadline)


def test_the_floor_ends_before_the_first_pending_message() -> None:
    progress, _ = _progress()
    _deliver(progress, 1, 2, 4)
    assert progress.acknowledge(2)
    assert progress.floor == (0, 0)
    assert progress.acknowledge(1)
    assert progress.floor == (2, 3)
    assert progress.acknowledge(4)
    assert progress.floor == (3, 4)
    assert not progress.acknowledge(4)


def test_deadlines_pass_in_the_order_of_the_stream() -> None:
    progress, _ = _progress()
    _deliver(progress, 2, deadline=5.0)
    _deliver(progress, 1, deadline=6.0)
    _deliver(progress, 3, deadline=7.0)
    assert progress.next_deadline() == 5.0
    assert progress.overdue(6.0, 9) == [1, 2]
    assert progress.next_deadline() == 7.0


@pytest.mark.parametrize("ahead", [1, 40])
def test_a_stuck_message_keeps_no_sequences_of_its_batch(ahead: int) -> None:
    """:param ahead: the batches that are delivered before their acknowledgements."""
    (progress, _), slices = _progress(), Mock(start=finished)
    batches = [range(first, first + 250) for first in range(1, 10_000, 250)]
    for at in range(0, len(batches), ahead):
        for batch in batches[at : at + ahead]:
            progress.next_seq = batch.stop
            progress.delivered_all(batch, 0, float(batch.start))
        for batch in batches[at : at + ahead]:
            progress.acknowledge_all([*batch[1:]])
            progress.prune(slices)
    assert sum(len(seqs) for _, _, seqs in progress._deadlines) < 1500
    assert progress.overdue(10_000.0, 100) == [batch.start for batch in batches]


def test_progress_survives_a_restart() -> None:
    progress, stream = _progress()
    _deliver(progress, 1, 2, 3)
    progress.repeat([2])
    _deliver(progress, 2)
    progress.acknowledge(1)
    again = Progress(stream.consumers()["c"][1])
    finished(again.recall(lambda: 5.0, lambda count: 10.0 * count))
    assert (again.next_seq, again.consumer_seq, again.floor) == (4, 4, progress.floor)
    assert sorted(again.pending) == [2, 3]
    assert (again.count(2), again.count(3), again.count(9)) == (2, 1, 0)
    assert again.next_deadline() == 15.0


def test_all_messages_up_to_one_are_acknowledged() -> None:
    progress, _ = _progress()
    _deliver(progress, 1, 2, 3)
    assert progress.acknowledge_to(2, 2) == [1, 2]
    assert progress.acknowledge_to(2, 2) == []
    assert (progress.floor, list(progress.pending)) == ((2, 2), [3])


def test_message_that_reached_max_deliver_is_remembered() -> None:
    progress, stream = _progress()
    _deliver(progress, 1)
    progress.stop_redelivery(1)
    assert (progress.pending, progress.counts) == ({}, {1: 1})
    assert stream.consumers()["c"][1].progress().redelivered == {1: 1}
    progress.drop([1])
    assert progress.counts == {}


def test_the_earliest_of_many_overdue_messages_come_first() -> None:
    progress, _ = _progress()
    for seq in range(1, 6):
        _deliver(progress, seq, deadline=10.0 - seq)
    assert progress.overdue(20.0, 3) == [3, 4, 5]
    assert progress.overdue(20.0, 3) == [1, 2]
    assert progress.overdue(20.0, 3) == []


def test_many_earlier_messages_are_divided_into_parts() -> None:
    progress, _ = _progress()
    _deliver(progress, 1, 2, 4, 5, 8)
    assert progress.part_up_to(5, 3) == 4
    assert progress.part_up_to(4, 3) == 0
    assert progress.part_up_to(9, 9) == 0


def test_the_floor_rises_after_thousands_of_acknowledgements() -> None:
    progress, _ = _progress()
    _deliver(progress, *range(1, 2001))
    for seq in range(1, 2000):
        assert progress.acknowledge(seq)
        assert progress.floor == (seq, seq)


#: Deliveries of so many new messages, or acknowledgements: first, last and step, or impossible ones
_BATCHES = st.one_of(
    st.integers(1, 1500),
    st.builds(range, st.integers(1, 3000), st.integers(1, 3000), st.sampled_from([1, 1, 2, -1])),
    st.just([-1, 2**64 + 5]),
)


def test_batches_have_the_effect_of_their_messages() -> None:
    @given(st.lists(_BATCHES, max_size=8))
    def agree(batches: list[int | Sequence[int]]) -> None:
        together, single = (
            Progress(MemoryStream("S", b"", 0, 1).add_consumer("c", b""), 1) for _ in range(2)
        )
        for batch in batches:
            if isinstance(batch, int):
                seqs = range(single.next_seq, single.next_seq + batch)
                together.next_seq = single.next_seq = seqs.stop
                together.delivered_all(seqs, 7, 1.0)
                for seq in seqs:
                    single.delivered(seq, 7, 1.0)
            else:
                assert together.acknowledge_all([*batch]) == [*filter(single.acknowledge, batch)]
            assert together.snapshot() == single.snapshot()
            assert len(together.pending) == len(single.pending)
            assert together.next_deadline() == single.next_deadline()

    agree()
