"""A crash never ends the identity of a Raft log, and the loss of confirmed data always does."""

from __future__ import annotations

import contextlib
import copy
import errno
from collections import Counter
from collections.abc import Callable, Iterator
from random import Random
from unittest.mock import Mock

import pytest
from twisted.internet.task import Clock

from pubsub.consensus import log_format, replay
from pubsub.consensus.interfaces import LogFailed, LoggedEntry
from pubsub.consensus.log import RaftLog
from tests.consensus.log_histories import HEAD, History, contents, files, open_log, outcome
from tests.support.disk import Crash, TestDisk
from tests.support.failing_disk import Failing
from tests.support.thorough import rounds


def until_crash(history: History, calls: int, steps: int) -> bool:
    """Start the log and use it until a call of the disk; return whether that call was reached."""
    history.disk.last_call = history.disk.calls + calls
    with contextlib.suppress(Crash):
        history.start()
        history.run(steps)
    return history.disk.stopped


def crash_at_each_call(seed: int) -> int:
    for call in range(1, 10_000):
        history = History(seed)
        is_reached = until_crash(history, call, 300)
        history.disk.crash(Random(call))
        history.start()
        if not is_reached:
            break
    return call


def crash_often(seed: int) -> History:
    """Also during recovery, and after the process was killed with data in the cache."""
    history = History(seed)
    chance = history.chance
    for _ in range(40):
        until_crash(history, chance.randint(1, chance.choice((50, 300))), 1000)
        if chance.random() < 0.3:
            history.disk.kill()
        else:
            history.disk.crash(chance)
    history.start()
    return history


@pytest.mark.parametrize("seed", range(rounds(1, 8)))
def test_power_cut_at_any_call_keeps_the_identity_and_all_confirmed_calls(seed: int) -> None:
    assert crash_at_each_call(seed) > 150


def test_so_do_many_crashes_in_a_row(monkeypatch: pytest.MonkeyPatch) -> None:
    seen: Counter[str] = Counter()
    for name in ("_copy", "_erase_some", "_roll_over"):

        def counted(*arguments: object, name: str = name, original=getattr(RaftLog, name)):  # noqa: B008
            seen[name] += 1
            return original(*arguments)

        monkeypatch.setattr(RaftLog, name, counted)
    for seed in range(rounds(6, 100)):
        assert len(files(crash_often(seed).disk)) <= 16
    assert len(seen) == 3
    assert min(seen.values()) > 20


@pytest.mark.parametrize("seed", range(rounds(4, 200)))
def test_log_recovers_from_writes_that_a_full_disk_has_cut_off(seed: int) -> None:
    history = History(seed)
    disk, chance = history.disk, history.chance

    def cut_off(name: str, path: str) -> int | None:
        if name != "write" or chance.random() < 0.8:
            return None
        # the head lies within one page
        return chance.choice((0, 512)) if path.startswith(HEAD) else chance.randrange(1200)

    for _ in range(10):
        history.start()
        disk.on_call = cut_off
        history.run(300)
        if chance.random() < 0.5:
            disk.on_call = lambda name, path: None
            history.settle()
            assert not history.log.problem
        disk.crash(chance)
    history.start()
    assert history.failures


def _without_sync(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("pubsub.jetstream.store.files.io.sync_file", lambda *_: None)


def _without_stamps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(log_format, "_WRONG_BITS", 64)


def _without_copies(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(RaftLog, "_copy", lambda log, group, stored, wait: stored.forget(1))


@pytest.mark.parametrize("fault", [_without_sync, _without_stamps, _without_copies])
def test_crashes_expose_a_faulty_log(monkeypatch: pytest.MonkeyPatch, fault) -> None:
    fault(monkeypatch)
    with pytest.raises(AssertionError, match=r"ended the identity|calls are lost"):
        [crash_often(seed) for seed in range(6)]


# damage


def settled(seed: int, *, power_cut: bool) -> History:
    """A log with recycled files, all of whose calls are confirmed."""
    history = History(seed)
    history.start()
    history.run(700)
    history.settle()
    if power_cut:
        # the head has lost all that it may
        head = history.disk.file(HEAD)
        head.pending.clear()
        history.disk.crash(history.chance)
    else:
        history.disk.kill()
    return history


def judge(history: History, damage: Callable[[TestDisk], object]) -> bool:
    """Open a damaged copy of the files; return whether the identity has ended."""
    disk = copy.deepcopy(history.disk)
    damage(disk)
    log = open_log(disk)
    if log.lost:
        assert log.identity != history.identity
        assert not log.recovered
        assert disk.is_directory("/store/lost+found/raft-1")
    else:
        assert log.identity == history.identity
        assert contents(log) in history.models, "damage went unnoticed"
    return bool(log.lost)


def flips(history: History, count: int) -> Iterator[Callable[[TestDisk], None]]:
    for _ in range(count):
        path = history.chance.choice([HEAD, *files(history.disk)])
        at = history.chance.randrange(len(history.disk.file(path).data))

        def flip(disk: TestDisk, path: str = path, at: int = at) -> None:
            disk.file(path).data[at] ^= 1 << at % 8

        yield flip


@pytest.mark.parametrize("power_cut", [False, True])
def test_flipped_bit_ends_the_identity_or_does_not_matter(power_cut: bool) -> None:
    for seed in range(rounds(1, 8)):
        history = settled(seed, power_cut=power_cut)
        assert {judge(history, flip) for flip in flips(history, 200)} == {False, True}


@pytest.mark.parametrize("power_cut", [False, True])
def test_so_does_a_file_that_is_cut_or_missing(power_cut: bool) -> None:
    for seed in range(rounds(2, 50)):
        history = settled(seed, power_cut=power_cut)
        found = set()
        for path in [HEAD, *files(history.disk)]:
            found.add(judge(history, lambda disk, path=path: disk.remove(path)))
            for size in (0, 40, 512, 1000, 2048, 4095):
                found.add(judge(history, lambda d, p=path, size=size: d.file(p).truncate(size)))
        assert found == {False, True}


def test_so_does_a_file_that_is_rolled_back_or_has_a_blank_sector() -> None:
    history = settled(0, power_cut=False)
    found = set()
    for _ in range(rounds(4, 50)):
        old = {path: history.disk.copy_of(path) for path in [HEAD, *files(history.disk)]}
        history.start()
        history.run(history.chance.choice((10, 60)))
        history.settle()
        history.disk.kill()
        for path in sorted(old.keys() & history.disk.tree.keys()):
            at = history.chance.randrange(len(old[path]) // 512) * 512
            found.add(judge(history, lambda d, p=path, old=old: d.file(p).write(old[p], 0)))
            found.add(judge(history, lambda d, p=path, at=at: d.file(p).write(bytes(512), at)))
    assert found == {False, True}


def one_entry(clock: Clock | None = None) -> TestDisk:
    """The last write is the only one, and fills three sectors."""
    disk = TestDisk()
    log = open_log(disk, clock=clock)
    log.add(1, 7, 0, 0)
    log.append(1, LoggedEntry(1, 1, 0, b""), bytes(1300))
    assert outcome(log.sync()) == "done"
    return disk


def cut_power(disk: TestDisk) -> TestDisk:
    disk.file(HEAD).pending.clear()
    disk.crash(Random(0))
    return disk


def unnoticed_changes() -> list[int]:
    found = []
    for at in range(3 * 512):
        disk = cut_power(one_entry())
        disk.file(files(disk)[0]).data[at] ^= 0xFF
        log = open_log(disk)
        if not log.lost and log.body(1, 1, 1) != bytes(1300):
            found.append(at)
    return found


def test_any_wrong_byte_in_the_last_write_is_noticed_even_after_a_power_cut() -> None:
    assert unnoticed_changes() == []


def test_that_needs_the_stamps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(replay.LogReplay, "_is_torn", lambda *_: True)
    assert len(unnoticed_changes()) > 1300


@pytest.mark.parametrize(("seconds", "is_noticed"), [(0.9, False), (1.0, True)])
def test_blank_sector_of_the_last_write_is_noticed_unless_the_power_fails_within_a_second(
    seconds: float, is_noticed: bool
) -> None:
    clock = Clock()
    disk = one_entry(clock)
    clock.advance(seconds)
    cut_power(disk).file(files(disk)[0]).write(bytes(512), 0)
    assert bool(open_log(disk).lost) == is_noticed


def test_blank_sector_before_a_later_write_is_noticed_without_the_head() -> None:
    disk = TestDisk()
    log = open_log(disk)
    for group in (1, 2):
        log.add(group, 7, 0, 0)
        log.sync()
    cut_power(disk).file(files(disk)[0]).write(bytes(512), 0)
    assert "write 1 in /store/raft/00000001.raft is damaged or missing" in open_log(disk).lost


def test_remains_of_a_torn_write_do_not_complete_the_next_torn_one() -> None:
    disk = cut_power(one_entry())
    path = files(disk)[0]
    disk.file(path).write(bytes(512), 0)
    log = open_log(disk)
    before = disk.copy_of(path)
    log.add(1, 8, 0, 0)
    log.append(1, LoggedEntry(1, 1, 0, b""), b"x" * 1300)
    log.sync()
    cut_power(disk).file(path).write(before[512:], 512)
    assert open_log(disk).identity == log.identity


def test_deleted_directory_is_reported() -> None:
    disk = cut_power(one_entry())
    disk.rename("/store/raft", "/store/gone")
    assert open_log(disk).lost == (
        "the Raft log is lost, since /store/raft/00000001.raft is missing;"
        " its files are in /store/lost+found/raft-1"
    )


@pytest.mark.parametrize("overlay", [False, True])
def test_crash_while_a_damaged_log_is_put_aside_does_not_bring_its_identity_back(
    overlay: bool,
) -> None:
    for call in range(1, 100):
        disk = cut_power(one_entry())
        identity = log_format.parse_head(disk.copy_of(HEAD), HEAD).identity
        path = files(disk)[0]
        disk.file(path).write(b"wrong", 600)
        disk.file(path).sync()
        damaged = disk.copy_of(path)
        Failing(disk, overlay=overlay)
        has_ended = disk.crash_at(call, lambda disk=disk: open_log(disk))
        assert open_log(disk).identity != identity
        kept = [f"/store/lost+found/raft-{n}/00000001.raft" for n in range(1, 2 + overlay)]
        assert [disk.copy_of(each) for each in kept if each in disk.tree] == [damaged]
        if has_ended:
            break
    assert has_ended


@pytest.mark.parametrize("fails", [False, True])
def test_exception_after_a_sync_is_logged_and_spares_the_other_callers(fails, monkeypatch):
    disk, jobs, results, logged = TestDisk(), [], [], []
    log = open_log(disk)
    run = log._threads.run
    monkeypatch.setattr(log._threads, "run", lambda *job: jobs.append(job))
    monkeypatch.setattr(log, "_log", Mock(failure=logged.append))

    def fail(name, path):
        if fails and name == "sync":
            raise OSError(errno.EIO, "Input/output error")

    disk.on_call = fail
    log.add(1, 7, 0, 0)
    log.sync_then(lambda _: 1 / 0)
    log.sync_then(results.append)
    run(*jobs.pop())
    assert [each is None for each in results] == [not fails]
    assert (len(logged), bool(log.problem)) == (1, fails)


def test_failed_sync_ends_all_syncs_and_the_next_start_makes_its_write_durable() -> None:
    disk = TestDisk()
    log = open_log(disk)

    def fail(name: str, path: str) -> None:
        if name == "sync":
            raise OSError(errno.EIO, "Input/output error")

    disk.on_call = fail
    log.add(1, 7, 0, 0)
    assert outcome(log.sync()) == log.problem == "cannot sync /store/raft: Input/output error"
    disk.on_call = lambda name, path: None
    assert outcome(log.sync()) == outcome(log.erase(1)) == log.problem
    assert outcome(log.close()) == "done"
    assert [*open_log(disk).recovered] == [1]
    assert [*open_log(cut_power(disk)).recovered] == [1]


def test_damage_at_run_time_fails_the_read_and_is_not_healed_by_a_copy() -> None:
    disk = TestDisk()
    log = open_log(disk)
    for group in (1, 2):
        log.add(group, 7, 0, 0)
    log.append(1, LoggedEntry(1, 1, 0, b""), b"original")
    log.sync()
    file = disk.file(files(disk)[0])
    file.write(b"x", file.data.index(b"original"))
    for index in range(1, 60):
        with pytest.raises(LogFailed, match="is damaged"):
            log.body(1, 1, 1)
        log.append(2, LoggedEntry(index, 1, 0, b""), bytes(1500))
        log.release(2, index, 1)
        assert outcome(log.sync()) == "done"
    assert b"xriginal" not in file.data
    assert "an entry in" in open_log(cut_power(disk)).lost
