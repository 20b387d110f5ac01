"""Random histories of a Raft log on a disk in memory, and a model of what it must contain."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from random import Random
from typing import Any, NamedTuple

from twisted.internet.defer import Deferred, execute
from twisted.internet.task import Clock

from pubsub.consensus.interfaces import LogFailed, LoggedEntry
from pubsub.consensus.log import LogSizes, RaftLog
from pubsub.jetstream.store.files.io import DiskThreads, perform
from tests.support.disk import Crash, TestDisk

SIZES = LogSizes(4096, 8 * 4096)
HEAD = "/store/raft-head"


class Modelled(NamedTuple):
    replica: int
    state: tuple[int, int, int]
    base: tuple[int, int]
    entries: tuple[tuple[LoggedEntry, bytes], ...]


Model = dict[int, Modelled]


def open_log(
    disk: TestDisk,
    sizes: LogSizes = SIZES,
    clock: Clock | None = None,
    in_thread: Callable[..., Deferred[Any]] = execute,
) -> RaftLog:
    """Open a log whose writes and syncs end at once."""
    clock = clock or Clock()
    threads = DiskThreads(disk, clock, execute)
    threads.run = lambda steps, ended: ended(*perform(disk, steps))
    return RaftLog(disk, "/store", clock, in_thread, threads, Random(disk.calls), sizes)


def contents(log: RaftLog) -> Model:
    """What a log has recovered."""
    return {
        group: Modelled(
            it.replica,
            (it.term, it.vote, it.commit),
            it.base,
            tuple((each, log.body(group, each.index, each.term)) for each in it.entries),
        )
        for group, it in log.recovered.items()
    }


def outcome(done: Deferred[None]) -> str:
    """``done``, ``waits``, or the text of a failure."""
    found = ["waits"]
    done.addCallbacks(
        lambda _: found.append("done"),
        lambda failure: failure.trap(LogFailed) and found.append(str(failure.value)),
    )
    return found[-1]


def files(disk: TestDisk) -> list[str]:
    return [f"/store/raft/{name}" for name in disk.list("/store/raft")]


class History:
    """Uses a log at random; its threads end at random times.

    :ivar models: the contents after each call, from the last confirmed one on.
    """

    def __init__(self, seed: int, disk: TestDisk | None = None) -> None:
        self.chance = Random(seed)
        self.disk = disk or TestDisk()
        self.models: list[Model] = [{}]
        self.identity = 0
        self.failures = 0

    def start(self) -> None:
        """Open the log, and check that it has a prefix of the calls with all confirmed ones."""
        self.clock = Clock()
        self.threads: list[tuple[Deferred[Any], Callable[[], Any]]] = []
        threads = DiskThreads(self.disk, self.clock, self._in_thread)
        self.log = RaftLog(
            self.disk, "/store", self.clock, self._in_thread, threads, self.chance, SIZES
        )
        assert not self.log.lost, "a crash has ended the identity"
        assert self.identity in (0, self.log.identity), "a crash has ended the identity"
        found = contents(self.log)
        assert found in self.models, "confirmed calls are lost"
        self.identity, self.models = self.log.identity, [found]
        self.log.crowded = self._crowded

    def _in_thread(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        self.threads.append((Deferred(), lambda: function(*arguments)))
        return self.threads[-1][0]

    def end_thread(self) -> None:
        done, function = self.threads.pop(self.chance.randrange(len(self.threads)))
        try:
            result = function()
        except OSError as error:
            done.errback(error)
        else:
            done.callback(result)
        done.addErrback(lambda failure: failure.trap(Crash) and None)

    def settle(self) -> None:
        """Confirm all calls, also the releases that the log asks for meanwhile."""
        for _ in range(10):
            self.sync()
            while self.threads:
                self.end_thread()
        assert len(self.models) == 1

    def run(self, steps: int) -> None:
        chance = self.chance
        for _ in range(steps):
            if self.disk.stopped:
                return
            kind = chance.random()
            if kind < 0.5:
                self._change(chance.randint(1, 4))
            elif kind < 0.65:
                self.sync()
            elif kind < 0.66:
                self.log.erase(chance.randint(1, 4)).addErrback(self._failed)
            elif kind < 0.67:
                self.clock.advance(1)
            elif kind < 0.69:
                self.disk.drop_cache()
                self._fetch(chance.randint(1, 4))
            elif self.threads:
                self.end_thread()

    def _fetch(self, group: int) -> None:
        def compare() -> None:
            now = self.models[-1].get(group)
            for entry, body in now.entries if now and not self.disk.stopped else ():
                with suppress(BlockingIOError):
                    assert self.log.body(group, entry.index, entry.term, False) == body

        if it := self.models[-1].get(group):
            self.log.fetch(group, it.base[0] + 1, it.base[0] + len(it.entries), compare)

    def sync(self) -> None:
        model = self.models[-1]

        def confirm(_: None) -> None:
            del self.models[: next(i for i, each in enumerate(self.models) if each is model)]

        self.log.sync().addCallbacks(confirm, self._failed)

    def _failed(self, failure: Any) -> None:
        failure.trap(LogFailed)
        self.failures += 1

    def _put(self, group: int, it: Modelled | None) -> None:
        model = {key: each for key, each in self.models[-1].items() if key != group}
        self.models.append(model if it is None else {**model, group: it})

    def _crowded(self, groups: Any) -> None:
        # the first group is slow, so that its entries are copied
        for group in groups:
            it = self.models[-1][group]
            self._release(group, len(it.entries) - 2 * (group == 1))

    def _release(self, group: int, count: int) -> None:
        it = self.models[-1][group]
        if count > 0:
            base = it.entries[count - 1][0][:2]
            self.log.release(group, *base)
            self._put(group, it._replace(base=base, entries=it.entries[count:]))

    def _change(self, group: int) -> None:
        chance, log = self.chance, self.log
        it, kind, number = self.models[-1].get(group), chance.random(), chance.getrandbits(40)
        if it is None or (kind < 0.02 and group > 1):
            log.add(group, number, 5, 1)
            self._put(group, Modelled(number, (0, 0, 0), (5, 1), ()))
        elif group == 1 and it.entries and kind < 0.9:
            return
        elif kind < 0.04:
            log.remove(group)
            self._put(group, None)
        elif kind < 0.07:
            base = it.base[0] + chance.randint(0, 9), 2
            log.reset(group, *base)
            self._put(group, it._replace(base=base, entries=()))
        elif kind < 0.12:
            self._release(group, chance.randint(0, len(it.entries)))
        elif kind < 0.3:
            log.write_state(group, number, number + 1, number + 2)
            self._put(group, it._replace(state=(number, number + 1, number + 2)))
        else:
            kept = chance.randint(0, len(it.entries)) if kind < 0.4 else len(it.entries)
            entry = LoggedEntry(it.base[0] + kept + 1, number, 0, chance.randbytes(kept % 5))
            size = chance.choice((0, 20, 20, 300, 300, 1500, chance.choice((1500, 5000))))
            size = min(size, 300) if group == 1 else size
            # zeros look like sectors that were never written
            body = chance.choice((bytes, chance.randbytes))(size)
            log.append(group, entry, body)
            self._put(group, it._replace(entries=(*it.entries[:kept], (entry, body))))
            entry, body = chance.choice(self.models[-1][group].entries)
            assert self.disk.stopped or log.body(group, entry.index, entry.term) == body
