"""Jobs on a real disk, in compiled threads and in Python."""

import errno
import os
import select
import time
from typing import Any

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorFDSet
from twisted.internet.task import Clock
from zope.interface import implementer

from pubsub.jetstream.store.files import io
from pubsub.jetstream.store.files.disk import Disk, SyncFailed
from tests.consensus.log_histories import open_log
from tests.jetstream.store.stores import Threads
from tests.support.disk import TestDisk


@implementer(IReactorFDSet)
class Readers(Clock):
    """A reactor that reads descriptors only when a test calls :meth:`read`."""

    def __init__(self) -> None:
        super().__init__()
        self.readers: list[Any] = []

    def addReader(self, reader: Any) -> None:
        self.readers.append(reader)

    def removeReader(self, reader: Any) -> None:
        self.readers.remove(reader)

    def read(self) -> None:
        """Wait until a descriptor is readable."""
        found, _, _ = select.select(self.readers, [], [])
        for reader in found:
            reader.doRead()


@pytest.fixture(params=[Readers, Clock])
def run(request):
    clock = request.param()
    threads = io.DiskThreads(Disk(), clock, Threads(clock))

    def run_all(*jobs):
        results = {}
        for number, steps in enumerate(jobs):
            threads.run(steps, lambda *result, number=number: results.update({number: result}))
        assert not results
        while len(results) < len(jobs):
            clock.read() if getattr(clock, "readers", None) else clock.advance(0)
        return [results[number] for number in range(len(jobs))]

    yield run_all
    threads.stop()
    assert not getattr(clock, "readers", None)


def test_each_kind_of_step(run, tmp_path):
    directory, opened = str(tmp_path / "é"), []
    path, other = f"{directory}/a", f"{directory}/b"
    steps = [
        *[(io.MAKE_DIRECTORY, directory, 0, None)] * 2,
        (io.CREATE, path, 0, opened),
        (io.WRITE, path, 0, bytearray(b"abc")),
        (io.ZEROS, path, 3, bytes(9)),
        (io.ZEROS, 10**6, 3, bytes(9)),
        (io.CREATE, other, 0, None),
        (io.TRUNCATE, path, 5, None),
        (io.SYNC, path, 0, None),
        *[(io.REMOVE, other, 0, None)] * 2,
        (io.SYNC_DIRECTORY, directory, 0, None),
    ]
    assert run(steps, []) == [(len(steps), None), (0, None)]
    assert run([(io.WRITE, opened[0], 1, b"x"), (io.OPEN, path, 0, opened)]) == [(2, None)]
    assert [Disk().read(each, 99, 0) for each in opened] == [b"axc\0\0"] * 2
    assert [each.name for each in (tmp_path / "é").iterdir()] == ["a"]
    for each in opened:
        os.close(each)


@pytest.mark.parametrize(
    ("kind", "name", "error", "number"),
    [
        (io.SYNC, None, SyncFailed, errno.EBADF),
        (io.WRITE, None, OSError, errno.EBADF),
        (io.SYNC, "missing", FileNotFoundError, errno.ENOENT),
        (io.CREATE, "old", FileExistsError, errno.EEXIST),
    ],
)
def test_job_ends_at_its_first_error(run, tmp_path, kind, name, error, number):
    (tmp_path / "old").touch()
    path = str(tmp_path / "a")
    failing = (kind, str(tmp_path / name) if name else 10**6, 0, b"x" if kind == io.WRITE else None)
    ((done, found),) = run([(io.CREATE, path, 0, None), failing, (io.WRITE, path, 0, b"x")])
    assert (done, type(found), found.errno) == (1, error, number)
    assert not (tmp_path / "a").read_bytes()


@pytest.mark.parametrize("make_clock", [Readers, Clock])
def test_the_wait_for_the_reactor_is_told_apart(make_clock):
    clock, seen, held = make_clock(), [], Deferred()

    def in_thread(function, *arguments):
        result = function(*arguments)
        return held.addCallback(lambda _: result)

    threads, began = io.DiskThreads(Disk(), clock, in_thread), time.monotonic()
    threads.run([], lambda *_: seen.append(threads.lateness))
    if readers := getattr(clock, "readers", []):
        select.select(readers, [], [])
    clock.read() if readers else held.callback(None)
    assert 0 < seen[0] <= time.monotonic() - began
    threads.stop()


def test_a_busy_reactor_is_no_slow_disk(monkeypatch):
    monkeypatch.setattr(io.DiskThreads, "lateness", 0.75)
    clock = Clock()
    log = open_log(TestDisk(), clock=clock)
    log._threads.run = lambda steps, ended: clock.callLater(1, ended, len(steps), None)
    log.probe()
    clock.advance(1)
    assert log.sync_seconds == 0.25


def test_other_disks_need_python():
    class Special(Disk):
        pass

    clock = Readers()
    io.DiskThreads(Special(), clock, Threads(clock))
    assert not clock.readers


def test_more_jobs_than_threads(run, tmp_path):
    jobs = [[(io.CREATE, f"{tmp_path}/{number}", 0, None)] for number in range(5 * io.THREADS)]
    assert run(*jobs) == [(1, None)] * len(jobs)
