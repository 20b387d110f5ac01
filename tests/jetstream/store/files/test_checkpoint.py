"""A large checkpoint is written in steps, and no failure meanwhile loses a consumer's progress."""

from __future__ import annotations

import itertools
from contextlib import suppress
from random import Random
from typing import Any

import pytest

from pubsub import steps
from pubsub.jetstream.store.files import checkpoint, consumers, records
from pubsub.jetstream.store.files.log import StreamLog
from pubsub.store_interfaces import ConsumerProgress, PendingAck, StoreFailed
from tests.jetstream.store.files.looking import state_of
from tests.jetstream.store.files.recovering import small_segments
from tests.jetstream.store.stores import Files
from tests.support.disk import Crash
from tests.support.thorough import rounds

#: The seconds between two steps on the tests' clock.
TURN = 0.001
#: Sequences at this distance are in different parts of a progress.
APART = 700


@pytest.fixture(autouse=True)
def _small_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    """Write one or two entries in each turn."""
    small_segments(monkeypatch)
    monkeypatch.setattr(checkpoint, "STEP", 4)
    monkeypatch.setattr(checkpoint, "_ENTRY", 1)
    monkeypatch.setattr(consumers, "PART", 2)
    monkeypatch.setattr(steps, "TURN", 0.0)
    monkeypatch.setattr(
        steps.Slices, "_next_turn", lambda self, call: self._clock.callLater(TURN, call)
    )


def turns(files: Files, count: int = 100) -> None:
    for _ in range(count):
        files.clock.advance(TURN)


def names(files: Files, suffix: str) -> list[str]:
    return sorted(path[-13:].lstrip("/") for path in files.disk.tree if path.endswith(suffix))


def fill_segment(files: Files, stream: Any) -> None:
    """Store messages until the stream begins a new segment."""
    segment = stream.log.active
    while stream.log.active is segment:
        stream.append(1, b"a", b"", bytes(400))
        assert files.settle(stream.commit()) is None


def in_checkpoint(files: Files, message: bytes = b"") -> Any:
    """A stream whose second segment has just begun: its checkpoint needs about ten steps."""
    stream = files.create()
    stream.append(1, b"a", b"", message)
    for name in "AB":
        kept = stream.add_consumer(name, name.encode())
        for number in range(1, 9):
            kept.delivered(number, number * APART, number, 1 + number % 2)
        kept.given_up(APART, 3, (0, 0))
    fill_segment(files, stream)
    return stream


def is_complete(stream: Any) -> bool:
    return bool(stream.log.checkpoint == stream.log.active.number)


def test_no_write_has_more_than_a_step() -> None:
    files = Files()
    stream = in_checkpoint(files)
    sizes = [stream.log.active.size]
    while not is_complete(stream):
        turns(files, 1)
        sizes.append(stream.log.active.size)
    assert len(sizes) > 6
    assert max(b - a for a, b in itertools.pairwise(sizes)) < stream.log.active.state / 4


def test_small_checkpoint_is_the_beginning_of_its_segment() -> None:
    files = Files()
    stream = files.create()
    stream.add_consumer("A", b"").delivered(1, 1, 1, 1)
    fill_segment(files, stream)
    assert files.settle(stream.commit()) is None
    file = files.disk.tree[stream.log.active.path]
    assert file is not None
    both = records.CHECKPOINT_BEGINS | records.CHECKPOINT_ENDS
    found = records.undamaged(bytes(file.data), 0, stream.log.salt)
    assert [(each.kind, each.flags & both) for _, each in found][:4] == [
        (records.STREAM, records.CHECKPOINT_BEGINS),
        (records.CONSUMER, 0),
        (records.PROGRESS, 0),
        (records.STREAM, records.CHECKPOINT_ENDS),
    ]


def test_commits_complete_a_checkpoint_if_there_is_no_turn_between_them() -> None:
    files = Files()
    stream = in_checkpoint(files)
    for _ in range(20):
        stream.append(1, b"a", b"", b"")
        stream.commit()
    assert (stream.log.active.number, is_complete(stream)) == (2, True)


def test_older_segment_is_kept_without_a_hint_until_the_end() -> None:
    files = Files()
    stream = in_checkpoint(files)
    expected = state_of(stream)
    stream.remove_before(stream.last_seq + 1)
    assert files.settle(stream.commit()) is None
    assert (names(files, ".log"), names(files, ".hint")) == (["00000001.log", "00000002.log"], [])
    turns(files)
    assert names(files, ".log") == ["00000002.log"]
    files.crash(1)
    assert state_of(files.streams["S"]) == expected


@pytest.mark.parametrize("done", [0, 2, 4])
def test_next_start_completes_a_checkpoint(done: int) -> None:
    files = Files()
    stream = in_checkpoint(files)
    turns(files, done)
    expected = state_of(stream)
    files.reopen()
    assert not is_complete(files.streams["S"])
    turns(files)
    assert len(names(files, ".hint")) == 1
    files.crash(1)
    assert state_of(files.streams["S"]) == expected


@pytest.mark.parametrize("by_commit", [False, True])
@pytest.mark.parametrize("done", range(12))
def test_failed_write_begins_the_checkpoint_again(done: int, by_commit: bool) -> None:
    files = Files()
    stream = in_checkpoint(files)
    turns(files, done)
    expected = state_of(stream)
    with files.full_disk():
        if by_commit:
            stream.consumers()["B"][1].destroy()
            files.settle(stream.commit()).trap(StoreFailed)
        turns(files, 3)
    stream.remove_before(stream.last_seq + 1)
    assert files.settle(stream.commit()) is None
    turns(files)
    assert names(files, ".log") == ["00000002.log"]
    files.crash(1)
    assert state_of(files.streams["S"]) == expected


def test_step_does_not_copy_a_part_of_uncommitted_changes() -> None:
    files = Files()
    stream = in_checkpoint(files)
    expected = state_of(stream)
    pending = {number * APART + 1: PendingAck(number, 1) for number in range(8)}
    stream.consumers()["A"][1].replace(ConsumerProgress((8, 8 * APART), (0, 0), pending, {}))
    turns(files, 4)
    files.disk.kill()
    files.restart()
    assert state_of(files.streams["S"]) == expected


def test_large_checkpoint_replaces_a_small_one_that_could_not_be_written() -> None:
    files = Files()
    stream: Any = files.create()
    kept = stream.add_consumer("A", b"")
    fill_segment(files, stream)
    for number in range(1, 9):
        kept.delivered(number, number * APART, number, 1)
    with files.full_disk():
        files.settle(stream.commit()).trap(StoreFailed)
    expected = state_of(stream)
    stream.remove_before(stream.last_seq + 1)
    assert files.settle(stream.commit()) is None
    turns(files)
    assert names(files, ".log") == ["00000002.log"]
    files.crash(1)
    assert state_of(files.streams["S"]) == expected


def test_consumer_from_an_older_segment_stays_if_its_copy_is_damaged() -> None:
    files = Files()
    # the large message keeps the first segment from being joined
    stream = in_checkpoint(files, bytes(10_000))
    turns(files)
    expected, file = state_of(stream), files.disk.tree[stream.log.active.path]
    assert file is not None
    assert files.settle(stream.commit()) is None
    stream.settle()
    found = records.undamaged(bytes(file.data), 0, stream.log.salt)
    offset = next(at for at, each in found if each.kind == records.CONSUMER)
    files.disk.kill()
    file.write(b"?", offset + records.FIXED)
    for path in [path for path in files.disk.tree if path.endswith(".hint")]:
        files.disk.remove(path)
    files.restart()
    assert state_of(files.streams["S"]) == expected


def test_hint_is_not_used_instead_of_the_only_complete_checkpoint() -> None:
    """The hint is written when a small checkpoint is in the buffer. If that cannot be written, a
    large one may take its place."""
    files = Files()
    stream = in_checkpoint(files)
    expected = state_of(stream)
    stream.log.checkpoint = 2
    stream._upkeep.wake()
    stream.log.checkpoint = 1
    turns(files, 2)
    assert len(names(files, ".hint")) == 1
    files.reopen()
    assert state_of(files.streams["S"]) == expected


@pytest.mark.parametrize("step", [4, 1000])
def test_changes_in_a_joined_segment_are_not_reverted_without_hints(
    step: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The first segment has the old state, and the second one has lost the later entries."""
    monkeypatch.setattr(checkpoint, "STEP", step)
    files = Files()
    stream = in_checkpoint(files, bytes(10_000))
    turns(files)
    first = stream.last_seq
    stream.consumers()["A"][1].destroy()
    stream.consumers()["B"][1].acknowledged([2 * APART], (0, 0))
    fill_segment(files, stream)
    turns(files)
    stream.remove_all(range(first + 1, stream.last_seq + 1))
    assert files.settle(stream.commit()) is None
    turns(files)
    assert [each.key == each.number for each in stream.log.in_order()] == [True, False, True]
    expected = state_of(stream)
    files.disk.kill()
    for path in [path for path in files.disk.tree if path.endswith(".hint")]:
        files.disk.remove(path)
    files.restart()
    assert state_of(files.streams["S"]) == expected


class Life:
    """Random changes of consumers, while their stream begins and deletes segments.

    :ivar states: the state after each change.
    :ivar confirmed: the position of the last state whose commit has succeeded.
    """

    def __init__(self, files: Files, seed: int) -> None:
        self.files, self.chance = files, Random(seed)
        self.stream = in_checkpoint(files)
        self.states = [state_of(self.stream)]
        self.confirmed = 0

    def live(self) -> None:
        with suppress(Crash):
            for number in range(10, 50):
                self.change(number)
                self.states.append(state_of(self.stream))
                self.stream.append(1, b"a", b"", bytes(500))
                self.stream.remove_before(self.stream.last_seq)
                if self.chance.random() < 0.8:
                    self.stream.commit().addCallback(self.confirm, len(self.states) - 1)
                turns(self.files, self.chance.choice((0, 1, 1, 3)))
                if self.files.disk.stopped:
                    return

    def confirm(self, _: object, position: int) -> None:
        self.confirmed = max(self.confirmed, position)

    def change(self, number: int) -> None:
        name, kind = self.chance.choice("ABC"), self.chance.randrange(12)
        if name not in self.stream.consumers():
            self.stream.add_consumer(name, b"%d" % number)
            return
        kept = self.stream.consumers()[name][1]
        seq = self.chance.choice(sorted(kept.progress().pending) or [0])
        if kind == 0:
            kept.destroy()
        elif kind < 5 or not seq:
            kept.delivered(number, number * APART, number, 1)
        elif kind < 7:
            kept.delivered(number, seq, number, number)
        elif kind < 10:
            kept.acknowledged([seq], (number, 0))
        else:
            kept.given_up(seq, number, (number, 0))


def check_all_crashes(seed: int) -> None:
    """Crash at each disk operation: each consumer has its confirmed state, or a later one."""
    whole = Life(Files(), seed)
    first = whole.files.disk.calls
    whole.live()
    assert whole.stream.log.in_order()[0].number > 2, "segments were deleted"
    for call in range(first + 1, whole.files.disk.calls + 1):
        life = Life(files := Files(), seed)
        files.disk.last_call = call
        life.live()
        files.crash(call)
        found = state_of(files.streams["S"])
        for name in "ABC":
            assert found.get(name) in [each.get(name) for each in life.states[life.confirmed :]]
        turns(files)
        files.crash(call)
        assert state_of(files.streams["S"]) == found


@pytest.mark.parametrize("seed", range(rounds(1, 12)))
def test_crash_at_any_call(seed: int) -> None:
    check_all_crashes(seed)


def test_crashes_show_if_a_segment_is_deleted_too_early(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(StreamLog, "closed", lambda log: log.in_order()[:-1])
    with pytest.raises(AssertionError, match="PendingAck"):
        check_all_crashes(0)
