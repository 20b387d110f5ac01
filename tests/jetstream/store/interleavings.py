"""Random histories of several streams in files, with many things under way at once.

Requests of every kind begin without waiting for earlier ones. Segments are so small that joining,
packing and archiving never rest. Threads run in random order, their results arrive late, and while
one waits for the disk, the reactor and other threads go on. The power can fail at each of these
moments. One seed always gives the same history.

``python -m tests.jetstream.store.interleavings --minutes 20`` runs one seed after the other.
"""

from __future__ import annotations

import argparse
import errno
import re
import sys
import time
import traceback
from collections import Counter
from collections.abc import Callable
from functools import partial
from itertools import tee
from random import Random
from typing import Any

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.logger import LogEvent, formatEvent, globalLogPublisher
from twisted.python.failure import Failure

from pubsub.jetstream.store.files import checkpoint, commit, frames, hint_writer, reclaim, rollover
from pubsub.jetstream.store.files import stream as stream_module
from pubsub.jetstream.store.files.references import is_reference
from pubsub.store_interfaces import ConsumerProgress, StoreFailed
from tests.jetstream.store.files.crashes import check
from tests.jetstream.store.model import ModelConsumer, ModelStream, messages_of, progress_of
from tests.jetstream.store.stores import (
    ArchivedFiles,
    CompressedFiles,
    DistantFiles,
    EncryptedFiles,
    Files,
    use_small_blocks,
)
from tests.support.disk import SmallDisk

__all__ = ["STORES", "Interleaving", "use_small_segments"]


class Everything(DistantFiles, CompressedFiles, EncryptedFiles):
    """Encrypted and compressed files with a distant archive."""


STORES = (Files, CompressedFiles, EncryptedFiles, ArchivedFiles, DistantFiles, Everything)
#: As many streams as make the store use its journal.
NAMES = "ABCD"
#: Each payload begins with such a token, which no other one has. It is too long to occur by
#: chance in checksums or encrypted bytes.
_TOKEN = re.compile(rb"<token \d+>")
#: the files that only work in the background writes
_COPIES = (".new", ".pack", ".hint", ".erase")


def use_small_segments(monkeypatch: pytest.MonkeyPatch, blocks: bool = True) -> None:
    """Let a few messages cause all the work that otherwise takes gigabytes.

    :param blocks: false with the compiled router, whose intake knows the size of a block.
    """
    if blocks:
        use_small_blocks(monkeypatch)
    for module, name, value in (
        (rollover, "SMALLEST_SEGMENT", 1500),
        (rollover, "LARGEST_SEGMENT", 3000),
        (stream_module, "RECLAIM_AFTER", 300),
        (reclaim, "_LITTLE", 100),
        (reclaim, "_MANY", 4),
        (reclaim, "_SLICE", 4),
        (reclaim, "_TOGETHER", 2),
        (hint_writer, "AT_ONCE", 16),
        (frames, "PART", 1024),
        (checkpoint, "STEP", 3 * checkpoint._ENTRY),
        (commit, "FULL", 8000),
    ):
        monkeypatch.setattr(module, name, value)


class _Threads:
    """Functions that wait for a thread, and results that wait for the reactor."""

    def __init__(self) -> None:
        self.waiting: list[tuple[Callable[..., Any], tuple[Any, ...], Deferred[Any]]] = []
        self.results: list[Callable[[], object]] = []

    def __call__(self, function: Callable[..., Any], *arguments: Any) -> Deferred[Any]:
        done: Deferred[Any] = Deferred()
        self.waiting.append((function, arguments, done))
        return done

    def run(self, at: int) -> None:
        """Run a waiting function."""
        function, arguments, done = self.waiting.pop(at)
        try:
            result = function(*arguments)
        except Exception:  # noqa: BLE001  (what threads do)
            result = Failure()
        self.results.append(partial(done.callback, result))


class _Known:
    """What the clients of one stream know.

    :ivar states: the stream at its last confirmed commit, and at each later one.
    :ivar erased: the tokens of the erased messages, by sequence.
    """

    def __init__(self, stream: Any, model: ModelStream, config: bytes, *, confirmed: bool) -> None:
        self.stream = stream
        self.model = model
        self.config = config
        self.states = [(model.copy(), config)]
        self.erased: dict[int, bytes] = {}
        #: whether the stream must exist after a crash
        self.confirmed = confirmed
        #: the next sequence of a backup that is under way
        self.backup = 0
        #: The consumers at the last confirmed commit. They keep their progress in a revert.
        self.consumers = dict(model.consumers)
        #: whether changes were reverted after that commit
        self.is_reverted = False


class Interleaving:
    """One history.

    :param delays: whether the disk has a reserve, and all streams are busy, so that writes are
        delayed behind the journal.
    :ivar totals: how often what has happened.
    """

    def __init__(
        self, make: type[Files], seed: int, totals: Counter[str] | None = None, delays: bool = False
    ) -> None:
        self.delays = delays
        self.chance = chance = Random(seed)
        self.totals = Counter[str]() if totals is None else totals
        self.number = 0
        #: the share of writes in the background and of calls of the archive that fail
        self.faults = chance.choice((0.0, 0.0, 0.03))
        #: the same for the writes of segments and journals
        self.log_faults = chance.choice((0.0, 0.08))
        self.deeds = [deed for deed in self._deeds() if chance.random() < 0.9]
        self.known: dict[str, _Known] = {}
        #: the names of streams that are being deleted
        self.deleting: set[str] = set()
        #: the tokens that must vanish from all files
        self.secrets: set[bytes] = set()
        self.errors: list[str] = []
        self.crashes = 0
        #: how many threads wait for the disk, and the store after a crash while they do
        self._depth = 0
        self._successor: Files | None = None
        self._calm = False
        self.files = make()
        self.files.disk.kill()
        if delays:
            self.files.disk = SmallDisk(2**28)
        self._open(self.files)

    def _deeds(self) -> list[Callable[[_Known], None]]:
        often = [self.append, self.append, self.erase, self.remove, self.deliver, self.acknowledge]
        often += [self.chatter] * 12 * self.delays
        return [*often * 3, self.thin_out, self.purge, self.update, self.consumer, self.back_up]

    def _open(self, files: Files) -> None:
        """Start a server on the disk of ``files``."""
        self.files, self.threads = files, _Threads()
        files.clock, files.threads = Clock(), self.threads  # type: ignore[assignment]
        files.open()
        files.disk.on_call = self._called
        side_syncs, self._polls = files.store._group.side_syncs, []
        ended = side_syncs.ended

        def noted(paths: Any) -> Deferred[bool]:
            self._polls.append(done := ended(paths))
            return done

        side_syncs.ended = noted  # type: ignore[method-assign]

    def run(self, steps: int) -> None:
        """Live for some steps, and check what is left."""

        def observe(event: LogEvent) -> None:
            if "log_failure" in event:
                self.errors.append(f"{formatEvent(event)} {event['log_failure'].getTraceback()}")

        def revert(stream: Any) -> StoreFailed:
            self._reverted(stream)
            return real_revert(stream)

        real_revert, stream_module.FileStream.revert = stream_module.FileStream.revert, revert
        globalLogPublisher.addObserver(observe)  # type: ignore[arg-type]
        try:
            for _ in range(steps):
                self.step()
                if self._successor is not None:
                    self._recover(self._successor)
                elif self.chance.random() < 0.0007:
                    self.reopen()
                elif self.chance.random() < 0.001:
                    self.calm_down()
                assert not self.errors, self.errors[0]
            self.calm_down()
            self.reopen()
            assert not self.errors, self.errors[0]
        finally:
            stream_module.FileStream.revert = real_revert
            globalLogPublisher.removeObserver(observe)  # type: ignore[arg-type]

    # the machine

    def step(self) -> None:
        """Let one thing happen."""
        kind = self.chance.random()
        if self._successor is not None:
            return
        if kind < 0.25:
            # otherwise the threads fall behind, and each flight begins a segment
            if not self.delays or kind < 0.06:
                self.request()
        elif kind < 0.33:
            for known in self.known.values():
                if self.chance.random() < 0.8:
                    self.commit(known)
        elif kind < 0.3308:
            # a rejected write may reappear until the next sync
            if not any(each.is_reverted or each.stream.failure for each in self.known.values()):
                self.crash()
        elif kind < 0.34:
            self.files.clock.rightNow += self.chance.choice((0.01, 0.01, 1.0))
        else:
            self.work()

    def work(self) -> bool:
        """Let a thread or the reactor do one thing; return whether there was any."""
        threads, clock = self.threads, self.files.clock
        due = [each for each in clock.getDelayedCalls() if each.getTime() <= clock.seconds()]
        kinds = [each for each in (threads.waiting, threads.results, due) if each]
        if not kinds:
            return False
        chosen = self.chance.choice(kinds)
        if chosen is threads.waiting:
            threads.run(self.chance.randrange(len(chosen)))
        elif chosen is threads.results:
            self._in_reactor(threads.results.pop(self.chance.randrange(len(chosen))))
        else:
            call: Any = min(due, key=lambda each: each.getTime())
            clock.calls.remove(call)
            call.called = 1
            self._in_reactor(partial(call.func, *call.args, **call.kw))
        return True

    def _in_reactor(self, function: Callable[[], object]) -> None:
        """Nothing else happens in the reactor while it calls the disk."""
        calm, self._calm = self._calm, True
        try:
            function()
        finally:
            self._calm = calm

    def _called(self, name: str, path: str) -> int | None:
        """Let a call of the disk fail, or go on with other things while it lasts."""
        if self._calm:
            return None
        is_optional = path.endswith(_COPIES) or path.startswith("/archive/")
        if name == "write" and is_optional and self.chance.random() < self.faults:
            self.totals["failed writes"] += 1
            raise OSError(errno.ENOSPC, "No space left on device")
        is_log = path.endswith((".log", ".journal")) and name == "write"
        # few flights have delayed writes, so more of those have to fail
        streams = self.files.store._group._delayed
        share = 3 if any(path.startswith(each.log.directory) for each in streams) else 1
        if is_log and self.chance.random() < self.log_faults * share:
            return self.chance.randrange(100)
        # the manifest is written with a lock, for which another thread would wait for ever here
        is_locked = path == "/store" or "manifest" in path
        if name in ("sync", "sync_directory") and self._depth < 3 and not is_locked:
            self._depth += 1
            try:
                for _ in range(self.chance.choice((0, 0, 2, 8))):
                    self.step()
            except Exception:  # noqa: BLE001  the store must not take it for its own
                self.errors.append(traceback.format_exc())
            self._depth -= 1
        return None

    def _drain(self, until: Callable[[], object] = lambda: False) -> None:
        """Do what is due without new requests."""
        calm, self._calm = self._calm, True
        for _ in range(100_000):
            if until() or not (self.work() or self._pass_time_for_polls()):
                self._calm = calm
                return
        raise AssertionError("the store never comes to rest")

    def _pass_time_for_polls(self) -> bool:
        """Return whether a wait for a side sync is open, which ends only with its next look."""
        self._polls = [each for each in self._polls if not each.called]
        self.files.clock.rightNow += 0.01 * bool(self._polls)
        return bool(self._polls)

    def _wait(self, done: Deferred[Any]) -> None:
        results: list[object] = []
        done.addBoth(results.append)
        self._drain(lambda: results)
        assert results == [None]

    # requests

    def request(self) -> None:
        """Begin a request about any stream; the first one gets most of them."""
        name = self.chance.choice(NAMES + NAMES[0] * 4)
        known = self.known.get(name)
        if known is None:
            if name not in self.deleting:
                self._in_reactor(partial(self.create, name))
        elif self.chance.random() < 0.006:
            self._in_reactor(partial(self.delete, name))
        else:
            self._in_reactor(partial(self.chance.choice(self.deeds), known))
            if self.chance.random() < 0.5:
                self.commit(known)

    def create(self, name: str) -> None:
        self.known[name] = _Known(self.files.create(name), ModelStream(), b"{}", confirmed=False)
        self.commit(self.known[name])

    def delete(self, name: str) -> None:
        known, deleting = self.known.pop(name), self.deleting
        del self.files.streams[name]
        deleting.add(name)

        def deleted(_: object) -> None:
            if self._successor is None:
                deleting.discard(name)
            self.totals["streams deleted"] += 1

        known.stream.destroy().addCallbacks(deleted, self._failed)

    def commit(self, known: _Known) -> None:
        state = known.model.copy(), known.config
        known.states.append(state)
        consumers = dict(known.model.consumers)

        def confirm(_: object) -> None:
            if self._successor is None:
                known.confirmed, known.consumers, known.is_reverted = True, consumers, False
                at = next((at for at, each in enumerate(known.states) if each is state), 0)
                del known.states[:at]
                for seq in [seq for seq in known.erased if seq in state[0].removed]:
                    self.secrets.add(known.erased.pop(seq))

        self._in_reactor(lambda: known.stream.commit().addCallbacks(confirm, self._refused))

    def _refused(self, failure: Failure) -> None:
        if not (self.log_faults and failure.check(StoreFailed) and failure.value.full):
            self._failed(failure)

    def _reverted(self, stream: Any) -> None:
        """Expect exactly the last confirmed commit."""
        known = self.known.get(stream.name)
        if known is not None and known.stream is stream and self._successor is None:
            del known.states[1:]
            known.model, known.config = known.states[0][0].copy(), known.states[0][1]
            known.model.consumers, known.erased = dict(known.consumers), {}
            known.is_reverted = True
            self.totals["reverts"] += 1
            self.totals["reverts with delayed writes"] += bool(stream.log.held.delayed)

    def _failed(self, failure: Failure) -> None:
        self.errors.append(failure.getTraceback())

    def append(self, known: _Known, count: int = 0, *sizes: int) -> None:
        for _ in range(count or self.chance.choice((1, 3, 10))):
            self.number += 1
            subject = b"s.%d" % self.chance.randrange(6)
            # read as the length of an entry, any four of these bytes are a plausible one
            payload = b"<token %d>" % self.number + b"\0\1\0\0" * self.chance.choice(
                sizes or (0, 10, 60, 200)
            )
            seq = known.stream.append(self.number, subject, b"", payload)
            assert seq == known.model.append(self.number, subject, b"", payload)
            self.totals["messages"] += 1

    def chatter(self, _: _Known) -> None:
        """Commit a small message in each stream."""
        for known in self.known.values():
            self.append(known, 1, 0)
            self.commit(known)

    def _some(self, known: _Known, count: int) -> list[int]:
        seqs = [*known.model.messages]
        return self.chance.sample(seqs, min(count, len(seqs)))

    def erase(self, known: _Known) -> None:
        for seq in self._some(known, self.chance.choice((1, 1, 3))):
            known.erased[seq] = _TOKEN.findall(known.model.messages[seq].payload)[0]
            assert known.stream.remove(seq, erase=True) == known.model.remove(seq)
            self.totals["messages erased"] += 1

    def remove(self, known: _Known) -> None:
        for seq in self._some(known, self.chance.choice((1, 3))):
            assert known.stream.remove(seq) == known.model.remove(seq)

    def thin_out(self, known: _Known) -> None:
        """Purge the messages of a subject."""
        subject = b"s.%d" % self.chance.randrange(6)
        seqs = [seq for seq, each in known.model.messages.items() if each.subject == subject]
        known.stream.remove_all(seqs)
        for seq in seqs:
            known.model.remove(seq)

    def purge(self, known: _Known) -> None:
        model = known.model
        seq = min(self.chance.randint(model.first_seq, model.last_seq + 1) for _ in range(3))
        seq = model.last_seq + 1 if self.chance.random() < 0.1 else seq
        assert known.stream.remove_before(seq) == model.remove_before(seq)

    def update(self, known: _Known) -> None:
        self.number += 1
        known.config = b'{"number":%d}' % self.number
        known.stream.update(known.config)
        self.files.store.compress(known.stream, self.files.compressed and self.number % 3 > 0)
        self.commit(known)

    def consumer(self, known: _Known) -> None:
        """Add a consumer, or delete it."""
        name = self.chance.choice("XYZ")
        if known.model.consumers.pop(name, None) is None:
            known.stream.add_consumer(name, b"{}")
            known.model.consumers[name] = ModelConsumer()
        else:
            known.stream.consumers()[name][1].destroy()
        self.commit(known)

    def deliver(self, known: _Known) -> None:
        for name, consumer in known.model.consumers.items():
            for seq in [seq for seq in known.model.messages if seq > consumer.delivered[1]][:3]:
                self._read(known, seq)
                number = consumer.delivered[0] + 1
                count = consumer.deliver(number, seq, self.number)
                known.stream.consumers()[name][1].delivered(number, seq, self.number, count)

    def acknowledge(self, known: _Known) -> None:
        for name, consumer in known.model.consumers.items():
            seqs = [seq for seq in consumer.pending if self.chance.random() < 0.7]
            consumer.acknowledge(seqs)
            known.stream.consumers()[name][1].acknowledged(seqs, consumer.floor)

    def back_up(self, known: _Known) -> None:
        """Read the next part of the stream, as a backup does between other work."""
        later = [seq for seq in known.model.messages if seq >= known.backup]
        for seq in later[:20]:
            assert known.stream.next_seq(None, known.backup) == seq
            self._read(known, seq)
            known.backup = seq + 1
        if len(later) <= 20:
            known.backup = 0
            self.totals["backups"] += 1

    def _read(self, known: _Known, seq: int) -> None:
        try:
            found = known.stream.load(seq)
        except StoreFailed as error:
            raise AssertionError(f"a message that was not deleted is lost: {error}") from None
        assert found == known.model.messages[seq], "a message has changed"

    # checks

    def _compare(self) -> None:
        """Read all messages of all streams."""
        assert self.files.streams.keys() == self.known.keys()
        for known in self.known.values():
            stream, model = known.stream, known.model
            for seq in model.messages:
                self._read(known, seq)
            assert messages_of(stream) == model.messages
            assert (stream.last_seq, stream.config) == (model.last_seq, known.config)
            assert progress_of(stream) == model.progress()
            assert list(stream.lost) == []
            live: Counter[int] = Counter()
            for seq in model.messages:
                live[stream._index.place_of(seq) >> 32] += stream._index.size_at(seq)
            assert all(live[key] == size for key, size in stream._index.live.items())
            self.totals["messages checked"] += len(model.messages)

    def _end_failures(self) -> None:
        if self.log_faults:
            for known in self.known.values():
                self.commit(known)
            self._drain()

    def calm_down(self) -> None:
        """Let the store finish its work, and check its files."""
        self._end_failures()
        for known in self.known.values():
            self.commit(known)
        for seconds in (0, 1, 1, 30, 1, 1, 30):
            self.files.clock.rightNow += seconds
            self._drain()
        self._in_reactor(self._compare)
        self._in_reactor(self._check_files)

    def _check_files(self) -> None:
        disk, tree = self.files.store._framed, self.files.disk.tree
        files = {path: bytes(file.data) for path, file in tree.items() if file}
        references = b"".join(filter(is_reference, files.values()))
        for path, data in files.items():
            assert not path.endswith((".new", ".pack", ".redo")), f"{path} is left over"
            assert "/archiving/0" not in path, f"{path} is left over"
            if path.startswith("/archive/"):
                assert path[9:].encode() in references, f"{path} is left over"
            decoded = bytes(disk.map(path)) if path.endswith((".log", ".hint")) else b""
            leaked = self.secrets.intersection(_TOKEN.findall(data + decoded))
            assert not leaked, f"{path} has the erased messages {leaked}"
        for known in self.known.values():
            older = known.stream.log.closed()
            waste = sum(each.size - each.fixed for each in older) - 2 * known.stream.size
            assert waste <= 600 * (len(older) + 1), "the space of removed messages is not reclaimed"
            self.totals["joined segments"] += sum(each.key != each.number for each in older)
        self.totals["archived segments"] += len(references) > 0
        problems = self.files.store.problems()
        assert not problems, problems
        assert not self.files.store._group.reserve.promised

    def reopen(self) -> None:
        """Close the store in the midst of its work, and start again."""
        closing: list[Deferred[None]] = []
        self._end_failures()
        for known in self.known.values():
            self.commit(known)
            self._in_reactor(lambda: closing.append(known.stream.close()))  # noqa: B023
        for done in closing:
            self._wait(done)
        self._drain(lambda: not self.deleting)
        self._in_reactor(lambda: closing.append(self.files.store.close()))
        self._wait(closing[-1])
        # as with a crash, an upload may outlast the server
        self.crashes += bool(self.threads.waiting or self.threads.results)
        self.files.disk.kill()
        self._open(self.files)
        for name, known in self.known.items():
            known.stream = self.files.streams[name]
        self._in_reactor(self._compare)
        self.totals["restarts"] += 1

    def crash(self) -> None:
        """Keep the disk as a power failure or a kill leaves it now."""
        disk = self.files.disk
        called, disk.on_call = disk.on_call, lambda name, path: None
        self._successor = self.files.copy()
        self.totals["crashes with delayed writes"] += bool(self.files.store._group._delayed)
        self.files._ids, self._successor._ids = tee(self.files._ids)
        disk.on_call = called
        if self.chance.random() < 0.7:
            self._successor.disk.crash(Random(self.chance.random()))
        self._successor.disk.kill()

    def _recover(self, files: Files) -> None:
        """Start again after a crash, and check what clients were told."""
        self._successor, self.crashes = None, self.crashes + 1
        self.totals["crashes"] += 1
        self._open(files)
        self._in_reactor(self._adopt)

    def _adopt(self) -> None:
        streams, before, self.known = self.files.streams, self.known, {}
        assert streams.keys() <= before.keys() | self.deleting, "a deleted stream is back"
        self.deleting = set()
        for name, known in before.items():
            assert name in streams or not known.confirmed, "a stream is gone"
            if name in streams:
                self._check_recovered(streams[name], known)
        for name, stream in streams.items():
            model = ModelStream()
            model.messages, model.last_seq = messages_of(stream), stream.last_seq
            model.everything = dict(model.messages)
            for consumer, progress in progress_of(stream).items():
                model.consumers[consumer] = ModelConsumer.of(progress)
            self.known[name] = _Known(stream, model, stream.config, confirmed=True)

    def _check_recovered(self, stream: Any, known: _Known) -> None:
        check(stream, known.states[0][0], known.model)
        assert stream.config in [config for _, config in known.states]
        found = progress_of(stream)
        for name in "XYZ":
            possible = [model.progress().get(name) for model, _ in known.states]
            # a new consumer and its first progress are two entries
            possible += [ConsumerProgress()] * (None in possible)
            assert found.get(name) in possible, "a consumer has a progress that it never had"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=1.0, help="how long to run (1)")
    parser.add_argument("--seed", type=int, default=0, help="the first seed (0)")
    parser.add_argument("--delays", action="store_true", help="let busy streams delay writes")
    given = parser.parse_args()
    use_small_segments(pytest.MonkeyPatch())
    totals: Counter[str] = Counter()
    seed, end = given.seed, time.monotonic() + 60 * given.minutes
    while seed == given.seed or time.monotonic() < end:
        make = STORES[seed % len(STORES)]
        try:
            Interleaving(make, seed, totals, given.delays).run(3000)
        except Exception:  # noqa: BLE001  it is reported
            totals["FINDINGS"] += 1
            sys.stdout.write(f"seed {seed}, {make.__name__}: {traceback.format_exc(-4)[-3000:]}\n")
        seed += 1
    sys.stdout.write(f"seeds {given.seed} to {seed - 1}: {dict(sorted(totals.items()))}\n")
    return 1 if totals["FINDINGS"] else 0


if __name__ == "__main__":
    sys.exit(main())
