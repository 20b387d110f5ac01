"""The Raft log: its costs, its size, full disks, erasing, and its format."""

from __future__ import annotations

from functools import partial
from random import Random

import pytest
from twisted.internet.task import Clock, deferLater
from zope.interface.verify import verifyObject

from pubsub.consensus.interfaces import IRaftLog, LogFailed, LoggedEntry, LoggedGroup
from pubsub.consensus.log import LogSizes, RaftLog
from tests.consensus.log_histories import HEAD, SIZES, History, files, open_log, outcome
from tests.support.disk import SmallDisk, TestDisk


def append(log: RaftLog, group: int, index: int, body: bytes = bytes(900)) -> str:
    log.append(group, LoggedEntry(index, 1, 0, b""), body)
    return outcome(log.sync())


def everything(disk: TestDisk) -> bytes:
    """What the medium has."""
    return b"".join(file.durable for file in disk.tree.values() if file)


def test_log_has_its_interface_and_returns_what_it_was_given() -> None:
    disk = TestDisk()
    log = open_log(disk)
    assert verifyObject(IRaftLog, log)
    log.add(9, 7, 10, 2)
    entry = LoggedEntry(11, 3, 1, b"members")
    log.append(9, entry, memoryview(b"body"))
    log.write_state(9, 3, 7, 11, restoring=True)
    assert [log.body(9, *place) for place in ((11, 3), (11, 2), (10, 2), (12, 3))] == [
        *(b"body", None, None, None)
    ]
    for index in (10, 13):
        with pytest.raises(ValueError, match="does not connect"):
            log.append(9, entry._replace(index=index), b"")
    assert outcome(log.close()) == outcome(log.close()) == "done"
    assert outcome(log.sync()) == "/store/raft is closed"
    assert disk.open_files == 0
    again = open_log(disk)
    assert (again.identity, again.lost) == (log.identity, "")
    assert again.recovered == {9: LoggedGroup(7, 3, 7, 11, (10, 2), [entry], True)}
    assert again.body(9, 11, 3) == b"body"


@pytest.mark.parametrize(("entries", "is_bounded"), [(20, True), (4096, False)])
def test_released_entries_leave_the_memory_although_an_old_one_stays(
    entries: int, is_bounded: bool
) -> None:
    disk, sizes = TestDisk(), LogSizes(2**14, 2**20, entries)
    log = open_log(disk, sizes)
    for group in 8, 9:
        log.add(group, 7, 0, 0)
    append(log, 8, 1, b"old")
    for index in range(1, 1001):
        append(log, 9, index, b"x")
        log.release(9, index, 1)
    log.close()
    again = open_log(disk, sizes)
    assert (sum(len(file.entries.get(9, ())) for file in again._used) <= 320) == is_bounded
    assert again.body(8, 1, 1) == b"old"


@pytest.mark.parametrize(("size", "is_zeroed"), [(900, True), (50_000, False)])
def test_new_files_are_not_written_twice_while_the_writes_are_large(
    size: int, is_zeroed: bool
) -> None:
    disk, sizes = SmallDisk(2**24), LogSizes(2**17, 2**23)
    log, zeroed = open_log(disk, sizes), []
    write = disk.write
    disk.write = lambda file, data, at: (
        zeroed.append(len(data) == sizes.file),
        write(file, data, at),
    )
    log.add(9, 7, 0, 0)
    indexes = range(1, 1 + 400_000 // size)
    for index in indexes:
        assert append(log, 9, index, b"x" * size) == "done"
    assert any(zeroed) == is_zeroed
    log.close()
    again = open_log(disk, sizes)
    assert [again.body(9, index, 1) for index in indexes] == [b"x" * size] * len(indexes)


def test_calls_during_a_sync_share_the_next_write_and_sync() -> None:
    history = History(0)
    open_log(history.disk).close()
    history.start()
    log, calls, fired = history.log, [], []
    history.disk.on_call = lambda name, path: calls.append(f"{name} {path.rpartition('/')[2]}")
    for group in range(20):
        log.add(group, 7, 0, 0)
        log.append(group, LoggedEntry(1, 1, 0, b""), b"body")
        log.sync().addCallback(lambda _, group=group: fired.append(group))
    history.end_thread()
    assert fired == [0]
    history.end_thread()
    assert fired == [*range(20)]
    assert calls == ["write 00000001.raft", "sync 00000001.raft", "write raft-head"] * 2


def test_close_leaves_no_timer() -> None:
    clock = Clock()
    log = open_log(TestDisk(), clock=clock)
    log.add(1, 7, 0, 0)
    log.sync()
    assert clock.getDelayedCalls()
    log.close()
    assert not clock.getDelayedCalls()


def test_size_is_bounded_although_a_group_keeps_an_entry_and_another_only_its_vote() -> None:
    disk = TestDisk()
    log = open_log(disk)
    for group in (1, 2, 3):
        log.add(group, 7, 0, 0)
    log.write_state(3, 5, 7, 0)
    append(log, 2, 1, b"slow")
    log.crowded = lambda groups: 1 in groups and log.release(1, groups[1], 1)
    for index in range(1, 500):
        assert append(log, 1, index) == "done"
        assert log.size <= SIZES.total
    disk.crash(Random(0))
    log = open_log(disk)
    assert log.body(2, 1, 1) == b"slow"
    assert log.recovered[3][:3] == (7, 5, 7)


def test_log_grows_while_nothing_is_released_and_shrinks_afterwards() -> None:
    disk = TestDisk()
    log = open_log(disk)
    log.add(1, 7, 0, 0)
    for index in range(1, 100):
        append(log, 1, index)
    assert 3 * SIZES.total < log.size < 4 * SIZES.total
    for index in range(100, 120):
        log.release(1, index - 1, 1)
        append(log, 1, index)
    assert sum(len(disk.copy_of(path)) for path in files(disk)) == log.size <= SIZES.total


def test_states_that_fill_many_files_are_not_written_again_with_each_sync() -> None:
    disk = TestDisk()
    log = open_log(disk)
    for group in range(1000):
        log.add(group, 7, 0, 0)
    log.sync()
    before = disk.calls
    for term in range(1000):
        log.write_state(0, term, 7, 0)
        log.sync()
    assert disk.calls - before < 5 * 1000
    assert len(open_log(disk).recovered) == 1000


@pytest.mark.parametrize("has_cache", [True, False])
def test_on_a_full_disk_its_files_keep_working(has_cache: bool) -> None:
    disk = SmallDisk(2**20)
    disk.has_cache = has_cache
    log = open_log(disk, LogSizes(8192, 2**19))
    disk.fill()
    log.add(1, 7, 0, 0)
    log.add(2, 7, 0, 0)
    append(log, 2, 1, b"slow")
    log.crowded = lambda groups: 1 in groups and log.release(1, groups[1], 1)
    for index in range(1, 200):
        assert append(log, 1, index) == "done"
    disk.crash(Random(0))
    assert open_log(disk, LogSizes(8192, 2**19)).body(2, 1, 1) == b"slow"


@pytest.mark.parametrize("restart", [False, True])
def test_entries_are_released_before_the_last_file_is_full(restart: bool) -> None:
    """Afterwards no release could be written. As in a server, a thread reports the full disk when
    the last file has begun."""
    disk, clock, sizes = SmallDisk(2**20), Clock(), LogSizes(8192, 2**19)
    log = open_log(disk, sizes, clock, partial(deferLater, clock, 0))
    log.add(1, 7, 0, 0)
    disk.fill()
    first = 1
    while len(log._used) < 2:
        assert append(log, 1, first) == "done"
        first += 1
    if restart:
        disk.kill()
        clock = Clock()
        log = open_log(disk, sizes, clock, partial(deferLater, clock, 0))
    log.crowded = lambda groups: log.release(1, groups[1], 1)
    for index in range(first, 200):
        clock.advance(0)
        assert append(log, 1, index) == "done"


def test_if_they_are_not_released_syncs_fail_until_there_is_space() -> None:
    disk = SmallDisk(2**20)
    log = open_log(disk)
    disk.fill()
    log.add(1, 7, 0, 0)
    full = "cannot add a file to /store/raft: No space left on device"
    assert [append(log, 1, index, bytes(1800)) for index in range(1, 7)] == [
        *["done"] * 4,
        *[full] * 2,
    ]
    assert log.problem == full
    disk.capacity += 2**20
    assert (outcome(log.sync()), log.problem) == ("done", "")
    disk.crash(Random(0))
    assert len(open_log(disk).recovered[1].entries) == 6


def test_new_log_needs_space() -> None:
    disk = SmallDisk(4096)
    with pytest.raises(LogFailed, match="cannot open the Raft log in /store/raft: No space left"):
        open_log(disk)
    assert disk.open_files == 0


@pytest.mark.parametrize("restart", [False, True])
@pytest.mark.parametrize("count", [1, 5, 23, 60])
def test_erasing_overwrites_forgotten_bodies_in_all_files(count: int, restart: bool) -> None:
    disk = TestDisk()
    log = open_log(disk)
    log.add(1, 7, 0, 0)
    log.add(2, 7, 0, 0)
    append(log, 2, 1, b"other group")
    for index in range(1, count + 1):
        append(log, 1, index, b"secret" * 200)
        log.release(1, index - index % 8, 1)
    append(log, 1, count + 1, b"live")
    log.release(1, count, 1)
    log.sync()
    if restart:
        disk.kill()
        log = open_log(disk)
    assert b"secret" in everything(disk)
    assert outcome(log.erase(1)) == "done"
    assert b"secret" not in everything(disk)
    disk.crash(Random(0))
    log = open_log(disk)
    assert (log.body(1, count + 1, 1), log.body(2, 1, 1)) == (b"live", b"other group")


def test_erasing_costs_only_what_was_forgotten_since_the_last_time() -> None:
    disk = TestDisk()
    log = open_log(disk)
    log.add(1, 7, 0, 0)
    for index in range(1, 13):
        append(log, 1, index, b"secret")
    for index in range(1, 13):
        log.release(1, index, 1)
        before = disk.calls
        assert outcome(log.erase(1)) == "done"
        assert disk.calls - before < 15
        assert everything(disk).count(b"secret") == 12 - index


def test_newer_format_is_refused_and_left_untouched() -> None:
    disk = TestDisk()
    open_log(disk).close()
    disk.file(HEAD).write(disk.copy_of(HEAD).replace(b"pubsub raft 1", b"pubsub raft 2"), 0)
    calls = set()
    disk.on_call = lambda name, path: calls.add(name)
    with pytest.raises(LogFailed, match=r"newer version of pubsub \(format of the Raft log: 2\)"):
        open_log(disk)
    assert calls == {"open", "read"}
    assert disk.open_files == 0


def test_flipped_bit_in_the_version_is_no_newer_format() -> None:
    disk = TestDisk()
    log = open_log(disk)
    disk.file(HEAD).write(b"pubsub raft 3", 0)
    assert open_log(disk).identity == log.identity
