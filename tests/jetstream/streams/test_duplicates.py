"""Detection of duplicates by the ids of recent messages."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, rule, run_state_machine_as_test

from pubsub.jetstream.streams import duplicates as module
from pubsub.jetstream.streams.duplicates import Duplicates, IdColumns


def test_an_id_counts_within_the_window() -> None:
    duplicates = Duplicates(10)
    duplicates.add(b"a", 1, 100)
    duplicates.add(b"b", 2, 105)
    assert duplicates.find(b"a", 109) == 1
    assert duplicates.find(b"a", 110) == 0
    assert duplicates.find(b"b", 110) == 2
    assert len(duplicates) == 1


def test_the_last_message_may_have_no_id() -> None:
    duplicates = Duplicates(10)
    duplicates.add(b"a", 1, 100)
    assert duplicates.last == b"a"
    duplicates.add(b"", 2, 100)
    assert (duplicates.last, len(duplicates)) == (b"", 1)


def test_ids_of_later_messages_can_be_added() -> None:
    older, later = Duplicates(10), Duplicates(10)
    older.add(b"a", 1, 100)
    older.add(b"b", 2, 105)
    later.add(b"a", 3, 111)
    older.extend(later)
    assert older.last == b"a"
    assert older.find(b"a", 112) == 3
    assert older.find(b"b", 115) == 0
    assert len(older) == 1


def test_an_id_may_occur_twice_within_the_window() -> None:
    """After the window became longer, or a restart with such a window."""
    duplicates = Duplicates(10)
    duplicates.add(b"a", 1, 100)
    duplicates.add(b"b", 2, 101)
    duplicates.add(b"a", 3, 111)
    assert duplicates.find(b"a", 112) == 3
    assert duplicates.find(b"a", 121) == 0
    assert len(duplicates) == 0
    duplicates.add(b"a", 4, 121)
    assert duplicates.find(b"a", 122) == 4


def test_many_expired_ids_are_removed_a_part_at_a_time() -> None:
    duplicates = Duplicates(10)
    ids = [b"%d" % number for number in range(50_000)]
    for seq, message_id in enumerate(ids, start=1):
        duplicates.add(message_id, seq, 100)
    duplicates.forget(109)
    assert len(duplicates) == 50_000
    for left in range(48_000, -1, -2_000):
        assert duplicates.find(ids[-1], 110) == 0
        assert len(duplicates) == left


def test_the_number_of_expired_ids_does_not_grow() -> None:
    """Even if more are added at a time than are usually removed."""
    duplicates, seq = Duplicates(1), 0
    for now in range(5):
        for _ in range(30_000):
            seq += 1
            duplicates.add(b"%d" % seq, seq, now)
        duplicates.forget(now)
    assert len(duplicates) == 30_000


class _Uses(RuleBasedStateMachine):
    """Compares with a list of all uses."""

    def __init__(self) -> None:
        super().__init__()
        self.duplicates, self.uses, self.now, self.seq = Duplicates(10), [(b"", 0, 0)], 0, 0

    def _find(self, message_id: bytes) -> int:
        recent = (
            seq
            for each, seq, at in reversed(self.uses)
            if each == message_id and at > self.now - 10
        )
        return next(recent, 0)

    @rule(message_id=st.sampled_from([b"a", b"b", b"c", b"d"]))
    def publish(self, message_id: bytes) -> None:
        found = self.duplicates.find(message_id, self.now)
        assert found == self._find(message_id)
        if not found:
            self.seq += 1
            self.duplicates.add(message_id, self.seq, self.now)
            self.uses.append((message_id, self.seq, self.now))

    @rule(time=st.integers(1, 12))
    def wait(self, time: int) -> None:
        self.now += time

    @rule(count=st.integers(1, 5))
    def lose(self, count: int) -> None:
        self.uses = self.uses[: max(1, len(self.uses) - count)]
        self.seq = self.uses[-1][1]
        self.duplicates.revert(self.seq, self.uses[-1][0])
        assert self.duplicates.last == self.uses[-1][0]


def test_ids_are_found_after_any_events(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "_MOST", 1)
    run_state_machine_as_test(_Uses)


@pytest.mark.parametrize("seed", range(5))
def test_ids_from_before_a_start_behave_like_others(seed: int) -> None:
    chance, seqs = Random(seed), range(1, 301)
    columns = IdColumns(seqs, seqs, [b"%d" % chance.randrange(400) for _ in seqs])
    both = stored, plain = Duplicates(300, len(seqs)), Duplicates(300)
    stored.add_all(columns)
    plain.add_all(columns)
    for each in both:
        each.revert(280, b"")
    for now in range(301, 900):
        message_id = b"%d" % chance.randrange(400)
        found = stored.find(message_id, now)
        assert found == plain.find(message_id, now)
        for each in () if found else both:
            each.add(message_id, now - 20, now)
    assert len(stored) == len(plain)
