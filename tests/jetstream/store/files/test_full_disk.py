"""A full disk can be emptied, and removed messages give their space back."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

import pytest
from twisted.internet.defer import succeed
from twisted.python.failure import Failure

from pubsub.jetstream.store.files import reclaim, reserve, rollover
from pubsub.jetstream.store.files.disk import Disk
from tests.jetstream.store.files.crashes import contents
from tests.jetstream.store.files.looking import SECRET, leaks, size_of
from tests.jetstream.store.files.small_disk import MEGABYTE, commit, rest, small
from tests.jetstream.store.stores import CompressedFiles, EncryptedFiles, Files


def fill_up(files: Any, stream: Any, size: int = 1000, subjects: int = 3) -> int:
    """Store messages until they are refused, and let another program take the rest."""
    before, chance = stream.messages, Random(stream.last_seq)
    while not files.store.is_full():
        for _ in range(20_000 // size):
            stream.append(1, b"s.%d" % (stream.last_seq % subjects), b"", chance.randbytes(size))
        files.settle(stream.commit())
    files.disk.fill()
    return int(stream.messages - before)


def is_reported(files: Files) -> bool:
    return any("is full" in each.text for each in files.store.problems())


def every(stream: Any, chosen: Callable[[int], object]) -> list[int]:
    return [seq for seq in contents(stream)[2] if chosen(seq)]


PURGES: dict[str, Callable[[Any], object]] = {
    "all": lambda stream: stream.remove_before(stream.last_seq + 1),
    "all but the last": lambda stream: stream.remove_before(stream.last_seq - 9),
    "all but the first": lambda stream: stream.remove_all([*contents(stream)[2]][1:]),
    "two subjects": lambda stream: stream.remove_all(every(stream, lambda seq: seq % 3)),
}


@pytest.mark.parametrize("make", [Files, EncryptedFiles, CompressedFiles])
@pytest.mark.parametrize("purge", PURGES)
def test_purge_empties_a_full_disk_again_and_again(make: type[Files], purge: str) -> None:
    files = small(make)
    stream = files.create()
    for number in range(3):
        assert fill_up(files, stream) > 100
        if number == 1:
            files.disk.kill()
            files.restart()
            stream = files.streams["S"]
        else:
            assert is_reported(files)
        PURGES[purge](stream)
        commit(files, stream)
        expected = contents(stream)
        rest(files)
        assert not files.store.is_full()
        assert files.store.problems() == []
        assert contents(stream) == expected


def test_without_the_reserve_a_full_disk_refuses_a_purge(monkeypatch: pytest.MonkeyPatch) -> None:
    """This shows that the disk of these tests is really full."""
    files = small()
    stream = files.create()
    monkeypatch.setattr(reserve.Reserve, "release", lambda *_: succeed(False))
    fill_up(files, stream)
    stream.remove_all(every(stream, lambda seq: seq % 2))
    failure = files.settle(stream.commit())
    assert isinstance(failure, Failure)
    assert failure.value.full


@pytest.mark.parametrize("first_stays", [False, True])
def test_work_queue_is_consumed_on_a_full_disk(first_stays: bool) -> None:
    """The entries of the consumer take several times the space of the reserve."""
    files = small(capacity=MEGABYTE)
    stream = files.create()
    fill_up(files, stream, size=50)
    files.reopen()
    stream = files.streams["S"]
    consumer = stream.add_consumer("worker", b"{}")
    for seq in range(1 + first_stays, stream.last_seq + 1):
        consumer.delivered(seq, seq, 1, 1)
        commit(files, stream)
        consumer.acknowledged([seq], (seq, seq))
        stream.remove(seq)
        commit(files, stream)
    assert stream.last_seq > 4000
    rest(files)
    assert files.store.problems() == []
    assert size_of(files) < 100_000
    files.reopen()
    assert files.streams["S"].messages == first_stays


def test_reading_for_a_long_time_leaves_the_space_for_a_purge() -> None:
    files = small(capacity=MEGABYTE)
    stream = files.create()
    fill_up(files, stream)
    for number in range(1500):
        consumer = stream.add_consumer(f"reader {number}", bytes(600))
        commit(files, stream)
        consumer.destroy()
    PURGES["all"](stream)
    commit(files, stream)
    rest(files)
    assert not files.store.is_full()


def test_consumers_cannot_use_up_the_space_for_a_purge() -> None:
    files = small(capacity=MEGABYTE)
    stream, other = files.create(), files.create("other")
    commit(files, other)
    fill_up(files, stream)
    for number in range(1000):
        other.add_consumer(f"reader {number}", bytes(5000))
        if isinstance(files.settle(other.commit()), Failure):
            break
    assert number < 999
    files.disk.fill()
    PURGES["all"](stream)
    commit(files, stream)
    rest(files)
    assert stream.log.in_order()[0].base == stream.last_seq


def test_message_is_erased_on_a_full_disk() -> None:
    files = small()
    stream = files.create()
    stream.append(1, b"a", b"", SECRET)
    fill_up(files, stream)
    stream.remove(1, erase=True)
    commit(files, stream)
    rest(files)
    assert not leaks(files)


def test_messages_get_only_a_small_part_of_the_reserve() -> None:
    """The first ones are stored, as they may share their commit with acknowledgements."""
    files = small()
    stream = files.create()
    commit(files, stream)
    files.disk.fill()
    assert not files.store.is_full()
    for _ in range(1000):
        stream.append(1, b"a", b"", bytes(5000))
        if isinstance(files.settle(stream.commit()), Failure):
            break
        assert files.store.is_full()
    assert 0 < stream.size < reserve.BASE
    assert len(files.disk.copy_of("/store/reserve")) > reserve.BASE


@pytest.mark.parametrize("has_message", [False, True])
def test_commit_succeeds_while_a_job_has_borrowed_the_reserve(has_message: bool) -> None:
    files = small()
    stream = files.create()
    stream.append(1, b"a", b"", b"first")
    commit(files, stream)
    files.disk.fill()
    stream.add_consumer("worker", bytes(5000)).delivered(1, 1, 1, 1)
    if has_message:
        stream.append(1, b"a", b"", bytes(5000))
    assert files.settle(files.store._group.reserve.lend(MEGABYTE))
    files.disk.fill()
    commit(files, stream)

    for number in range(100):
        stream.add_consumer(f"reader {number}", bytes(5000))
        if isinstance(files.settle(stream.commit()), Failure):
            break
    assert number < 99
    files.disk.fill()
    PURGES["all"](stream)
    commit(files, stream)


@pytest.mark.parametrize("is_underestimated", [False, True])
def test_compaction_fits_into_a_disk_that_is_almost_full(
    monkeypatch: pytest.MonkeyPatch, is_underestimated: bool
) -> None:
    """The reserve is whole, but smaller than the remaining messages."""
    if is_underestimated:
        copied = reclaim._copied
        monkeypatch.setattr(reclaim, "_copied", lambda *arguments: copied(*arguments) // 2)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 300_000)
    files = small(capacity=20 * MEGABYTE)
    stream = files.create()
    for _ in range(290):
        stream.append(1, b"a", b"", bytes(10_000))
        commit(files, stream)
    rest(files)
    files.disk.fill()
    files.disk.capacity += 100_000
    lend, loans = reserve.Reserve.lend, []

    def counted(self: reserve.Reserve, size: int) -> Any:
        loans.append(size)
        # ends the loop of a job that fails and is retried at once
        return lend(self, size if len(loans) < 30 else 0)

    monkeypatch.setattr(reserve.Reserve, "lend", counted)
    PURGES["two subjects"](stream)
    commit(files, stream)
    rest(files)
    assert len(loans) < 30
    if is_underestimated:
        assert "will try again" in files.store.problems()[0].text
        files.disk.capacity += 2 * MEGABYTE
        files.clock.advance(30)
        rest(files)
    assert files.store.problems() == []
    assert size_of(files) < stream.size * 1.3


def test_store_resumes_when_another_program_frees_space() -> None:
    files = small()
    stream = files.create()
    fill_up(files, stream)
    rest(files)
    assert is_reported(files)
    files.disk.capacity += MEGABYTE
    # the question makes a thread look, without any time passing
    files.store.is_full()
    files.clock.advance(0)
    assert not files.store.is_full()
    assert not is_reported(files)


def test_health_recovers_without_a_request_when_a_stream_is_deleted() -> None:
    files = small()
    stream, other = files.create(), files.create("other")
    commit(files, other)
    fill_up(files, stream)
    assert files.settle(stream.destroy()) is None
    rest(files)
    assert files.store.problems() == []


def test_store_closes_although_it_cannot_note_that() -> None:
    files = Files()
    stream = files.create()
    stream.append(1, b"s", b"", b"kept")
    commit(files, stream)

    def refuse(name: str, path: str) -> int | None:
        return 0 if name == "write" and path.endswith("pubsub-store") else None

    files.disk.on_call = refuse
    assert files.settle(stream.close()) is None
    assert files.settle(files.store.close()) is None
    assert not files.disk.open_files
    files.disk.kill()
    files.open()
    assert files.streams["S"].messages == 1


def test_reserve_shrinks_with_the_streams() -> None:
    files = small(capacity=200 * MEGABYTE)
    stream = files.create()
    for _ in range(40):
        stream.append(1, b"a", b"", bytes(100_000))
        commit(files, stream)
    assert len(files.disk.copy_of("/store/reserve")) > stream.size / 2
    PURGES["all"](stream)
    commit(files, stream)
    rest(files)
    assert len(files.disk.copy_of("/store/reserve")) == 2 * reserve.BASE


@pytest.mark.parametrize("purge", PURGES)
def test_purge_gives_back_the_space_of_all_segments(
    purge: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    """In many steps, and without a later commit."""
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 300_000)
    files = Files()
    stream = files.create()
    for _ in range(290):
        stream.append(1, b"a", b"", bytes(10_000))
        commit(files, stream)
    PURGES[purge](stream)
    commit(files, stream)
    rest(files)
    assert size_of(files) < stream.size + 20_000


def test_purge_gives_back_the_space_in_the_active_segment() -> None:
    files = Files()
    stream = files.create()
    stream.append(1, b"old", b"", bytes(MEGABYTE))
    commit(files, stream)
    for _ in range(50):
        stream.append(1, b"new", b"", bytes(10_000))
        commit(files, stream)
    stream.remove_all(range(2, 52))
    commit(files, stream)
    rest(files)
    assert size_of(files) < MEGABYTE + 10_000


@pytest.mark.parametrize("purge", PURGES)
def test_next_start_gives_back_the_space_of_an_interrupted_purge(purge: str) -> None:
    files = Files()
    stream = files.create()
    for _ in range(90):
        stream.append(1, b"a", b"", bytes(10_000))
        commit(files, stream)
    PURGES[purge](stream)
    files.threads.hold()
    stream.commit()
    files.clock.advance(0)
    files.threads.step()
    files.disk.kill()
    files.restart()
    rest(files)
    assert size_of(files) < files.streams["S"].size + 20_000


@pytest.mark.parametrize("supported", [True, False])
def test_allocated_space_occupies_the_disk(
    tmp_path: Path, supported: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    def refuse(*_: int) -> None:
        raise OSError(errno.EOPNOTSUPP, "Operation not supported")

    if not supported:
        monkeypatch.setattr(os, "posix_fallocate", refuse, raising=False)
    disk = Disk()
    descriptor = disk.open(f"{tmp_path}/reserve", create=True)
    disk.truncate(descriptor, 100_000)
    disk.allocate(descriptor, 300_000)
    disk.sync(descriptor)
    found = os.fstat(descriptor)
    disk.close(descriptor)
    assert found.st_blocks * 512 >= found.st_size == 300_000
