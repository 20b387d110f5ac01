"""Busy streams write only the journal, and their segments later. No confirmed commit is lost."""

from __future__ import annotations

import contextlib
import errno
import itertools
from collections.abc import Callable
from random import Random
from typing import Any
from unittest.mock import patch

import pytest
from twisted.python.failure import Failure

from pubsub.jetstream.store.files import commit, rollover, startup
from pubsub.jetstream.store.files.journal import Journal
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.files.small_disk import MEGABYTE, rest, small
from tests.jetstream.store.model import messages_of
from tests.jetstream.store.stores import EncryptedFiles, Files
from tests.support.disk import Crash
from tests.support.thorough import rounds

pytestmark = pytest.mark.parametrize("make", [Files, EncryptedFiles])
JOURNAL = "/store/journal/00000001.journal"


class Busy:
    """Streams that commit together; at first, each has delayed writes.

    :ivar confirmed: the payloads whose commits have succeeded, by stream.
    """

    def __init__(self, make: type[Files], names: str = "ABC") -> None:
        self.files = small(make, 100 * MEGABYTE)
        self.disk = self.files.disk
        self.confirmed: dict[str, list[bytes]] = {name: [] for name in names}
        self._numbers = itertools.count()
        for name in names:
            self.files.create(name)
        for _ in range(5):
            assert not self.publish()
        assert all(each.log.held.delayed for each in self.files.streams.values())

    def publish(self, names: str = "", size: int = 20) -> str:
        """Commit a message in some streams, or in all; return the names of those that refuse."""
        results: dict[str, object] = {}

        def ended(result: object, name: str, payload: bytes) -> None:
            results[name] = result
            self.confirmed[name] += [] if result else [payload]

        for name in names or self.confirmed:
            payload = (b"<%d>" % next(self._numbers)).ljust(size, b".")
            self.files.streams[name].append(1, b"a", b"", payload)
            self.files.streams[name].commit().addBoth(ended, name, payload)
        for _ in range(8):
            self.files.clock.advance(0)
        assert len(results) == len(names or self.confirmed) or self.disk.stopped
        return "".join(sorted(name for name, result in results.items() if result))

    def fail(self, operation: str, *parts: str, code: int = errno.EIO) -> None:
        """Let an operation fail on each path that contains one of some texts."""

        def fail(name: str, path: str) -> None:
            if name in operation.split() and any(each in path for each in parts):
                raise OSError(code, "It has failed")

        self.disk.on_call = fail

    def mend(self) -> None:
        self.fail("")

    def calls(self, work: Callable[[], object]) -> list[tuple[str, str]]:
        found: list[tuple[str, str]] = []
        self.disk.on_call = lambda name, path: found.append((name, path))
        work()
        self.mend()
        return found

    def stored(self) -> dict[str, list[bytes]]:
        streams = self.files.streams.items()
        return {name: [m.payload for m in messages_of(each).values()] for name, each in streams}

    def problems(self) -> str:
        return "\n".join(each.text for each in self.files.store.problems())

    def restart(self, seed: int | None = None) -> None:
        """Kill the server, or with a seed cut its power."""
        self.disk.kill() if seed is None else self.disk.crash(Random(seed))
        self.files.restart()

    def check(self, seed: int | None = None) -> None:
        """The streams have exactly the confirmed messages, now and after a restart."""
        assert self.stored() == self.confirmed
        self.restart(seed)
        assert (self.stored(), self.problems()) == (self.confirmed, "")


def test_a_round_writes_only_the_journal(make: type[Files]) -> None:
    busy = Busy(make)
    assert busy.calls(busy.publish) == [("write", JOURNAL), ("sync", JOURNAL)]
    assert (b"<14>" in busy.disk.file(JOURNAL)) == (make is Files)
    busy.check()


def test_negative_control_loses_the_journal(make: type[Files]) -> None:
    busy = Busy(make)
    busy.disk.remove(JOURNAL)
    busy.restart()
    assert all(len(found) < 5 for found in busy.stored().values())
    assert "a journal was damaged or missing" in busy.problems()
    assert all(each.last_seq > 5 for each in busy.files.streams.values())


def test_segments_catch_up_without_a_sync(make: type[Files]) -> None:
    busy = Busy(make)
    group = busy.files.store._group
    assert group.backlog.size > group.reserve.promised > 0
    calls = busy.calls(lambda: [rest(busy.files) for _ in range(2)])
    assert not [path for name, path in calls if name == "sync" and path.endswith(".log")]
    assert (group.backlog.size, group.reserve.promised) == (0, 0)
    for stream in busy.files.streams.values():
        assert busy.files.store._manifest.streams[stream.log.stream_id].last_seq == 5
    busy.check(1)


def test_steady_commits_reach_their_segments_each_second(make: type[Files]) -> None:
    busy, delayed = Busy(make), []
    for _ in range(40):
        busy.files.clock.advance(0.125)
        busy.publish()
        delayed.append(busy.files.streams["A"].log.held.delayed)
    assert delayed[7:] == [*range(8)] * 4 + [0]


@pytest.mark.parametrize("limit", [0, MEGABYTE // 4])
def test_memory_and_promises_are_bounded(make: type[Files], limit: int) -> None:
    busy = Busy(make, "ABCDEFGHIJ")
    group, most = busy.files.store._group, 0
    group.backlog.follow(16 * limit)
    for _ in range(100):
        assert not busy.publish(size=1000)
        most = max(most, group.reserve.promised)
        assert group.backlog.size < group.backlog.limit // 2
        assert all(each.log.held.size < 100_000 for each in busy.files.streams.values())
    assert 20_000 < most <= group.reserve.most_promised // 2
    busy.check(1)


def test_a_lone_stream_returns_to_its_segment(make: type[Files]) -> None:
    busy = Busy(make)
    busy.files.clock.advance(1)
    busy.publish("A")
    path = busy.files.streams["A"].log.active.path
    assert busy.calls(lambda: busy.publish("A")) == [("write", path), ("sync", path)]
    busy.check(1)


def _crash_at_each_call(make: type[Files], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(commit, "FULL", 2500)
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 1500)
    for call in itertools.count(1, 1 if make is Files else rounds(3, 1)):
        busy = Busy(make, "AB")
        busy.disk.last_call = busy.disk.calls + call
        with contextlib.suppress(Crash):
            for names in ["AB"] * 8 + ["A", "AB", "B", "AB"]:
                busy.publish(names, 150)
                if busy.disk.stopped:
                    break
        has_ended = not busy.disk.stopped
        busy.restart(call if call % 4 else None)
        for name, found in busy.stored().items():
            assert found[: len(busy.confirmed[name])] == busy.confirmed[name], "a message is lost"
        assert not busy.problems()
        if has_ended:
            assert len(busy.files.streams["A"].log.segments) > 1
            return


@pytest.mark.parametrize("is_control", [False, True])
def test_a_crash_at_any_call_loses_nothing(
    make: type[Files], is_control: bool, monkeypatch: pytest.MonkeyPatch, logged_failures: Any
) -> None:
    """New segments and journals begin meanwhile. The control removes journals too early."""
    if is_control:
        monkeypatch.setattr(commit.GroupCommit, "_write_delayed", lambda self: (yield) or set())
    with pytest.raises(AssertionError, match="is lost") if is_control else contextlib.nullcontext():
        _crash_at_each_call(make, monkeypatch)
    logged_failures.flush(Crash)


def test_a_full_disk_takes_what_was_promised(make: type[Files]) -> None:
    busy = Busy(make)
    for _ in range(10):
        busy.publish(size=1500)
    busy.disk.fill()
    rest(busy.files)
    assert not any(each.log.held.writes for each in busy.files.streams.values())
    assert busy.disk.list("/store/journal") == []
    busy.disk.capacity += MEGABYTE
    rest(busy.files)
    assert not busy.publish()
    busy.check(1)


def test_nothing_is_delayed_on_a_tight_disk(make: type[Files]) -> None:
    busy = Busy(make)
    busy.disk.capacity = 60 * MEGABYTE
    busy.files.store._group.reserve.look()
    for _ in range(3):
        assert not busy.publish()
        assert not any(each.log.held.writes for each in busy.files.streams.values())


def test_publishers_fill_the_disk_and_resume(make: type[Files]) -> None:
    busy = Busy(make)
    busy.disk.fill()
    busy.disk.capacity += 300_000
    while not busy.files.store.is_full():
        busy.publish(size=3000)
    rest(busy.files)
    assert busy.stored() == busy.confirmed
    busy.disk.capacity += MEGABYTE
    rest(busy.files)
    assert not busy.publish()
    busy.check(1)


@pytest.mark.parametrize("is_control", [False, True])
def test_a_start_on_a_full_disk_replays_into_the_reserve(
    make: type[Files], is_control: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    busy = Busy(make)
    for _ in range(10):
        busy.publish(size=1500)
    busy.disk.fill()
    if is_control:
        monkeypatch.setattr(startup, "give_up_half", lambda *_: False)
    with pytest.raises(StoreFailed, match="No space") if is_control else contextlib.nullcontext():
        busy.restart()
        assert busy.stored() == busy.confirmed


@pytest.mark.parametrize("code", [errno.EIO, errno.ENOSPC])
@pytest.mark.parametrize("end", ["mended", "killed", "closed"])
def test_a_failing_segment_keeps_its_journal(make: type[Files], code: int, end: str) -> None:
    busy = Busy(make)
    files, stream = busy.files, busy.files.streams["A"]
    busy.fail("write", stream.log.directory, code=code)
    rest(files)
    assert "the journal keeps its last changes" in busy.problems()
    assert busy.publish() == "A"
    assert files.settle(stream.commit()) is None
    assert isinstance(files.settle(files.store._group.forget_journal()), Failure)
    assert JOURNAL in busy.disk.tree
    assert busy.stored() == busy.confirmed
    if end == "mended":
        busy.mend()
        rest(files)
        assert (busy.problems(), busy.disk.list("/store/journal")) == ("", [])
        assert not busy.publish()
    elif end == "closed":
        for each in files.streams.values():
            files.settle(each.close())
        assert files.settle(files.store.close()) is None
    busy.restart(1)
    busy.check()


@pytest.mark.parametrize("operation", ["write", "sync"])
def test_segments_take_the_place_of_a_failed_journal(make: type[Files], operation: str) -> None:
    busy = Busy(make)
    busy.fail(operation, JOURNAL)
    assert not busy.publish()
    busy.check(1)


def _refuse_all(busy: Busy, operations: str) -> None:
    """The journal takes a round but fails, and so do the segments."""

    def fail(name: str, path: str) -> None:
        if (name, path) == ("sync", JOURNAL):
            busy.fail(operations, ".log", JOURNAL)
            raise OSError(errno.EIO, "It has failed")

    busy.disk.on_call = fail
    assert busy.publish() == "ABC"


@pytest.mark.parametrize("is_control", [False, True])
def test_a_replay_restores_no_refused_write(
    make: type[Files], is_control: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if is_control:
        monkeypatch.setattr(Journal, "cancel_write", lambda self: [])
    busy = Busy(make)
    _refuse_all(busy, "write")
    with pytest.raises(AssertionError) if is_control else contextlib.nullcontext():
        busy.check()


@pytest.mark.parametrize("size", [20, 2000])
@pytest.mark.parametrize("seed", [None, 1, 2])
def test_a_crash_while_a_write_is_cancelled_is_no_damage(
    make: type[Files], size: int, seed: int | None, logged_failures: Any
) -> None:
    cancel_write = Journal.cancel_write
    for call in itertools.count(1):
        busy = Busy(make)

        def fail(name: str, path: str, busy: Busy = busy) -> None:
            if (name, path) == ("sync", JOURNAL):
                busy.fail("write", ".log")
                raise OSError(errno.EIO, "It has failed")

        def cancel(journal: Journal, busy: Busy = busy, call: int = call) -> Any:
            busy.disk.last_call = busy.disk.calls + call
            return cancel_write(journal)

        busy.disk.on_call = fail
        with patch.object(Journal, "cancel_write", cancel), contextlib.suppress(Crash):
            busy.publish(size=size)
        if not busy.disk.stopped:
            break
        busy.restart(seed)
        for name, found in busy.stored().items():
            assert found[: len(busy.confirmed[name])] == busy.confirmed[name]
        assert not busy.problems()
    assert call > 3
    busy.disk.last_call = 2**63
    busy.check(seed)
    logged_failures.flush(Crash)


def test_streams_stop_if_a_refused_write_stays_in_the_journal(make: type[Files]) -> None:
    """A replay would put it over the next one."""
    busy = Busy(make)
    busy.fail("write truncate", JOURNAL)
    inner = busy.disk.on_call
    busy.disk.on_call = lambda *call: 0 if call[0] == "write" else inner(*call)
    assert busy.publish() == "ABC"
    busy.mend()
    assert busy.publish() == "ABC"
    assert "restart the server" in busy.problems()
    busy.check()


@pytest.mark.parametrize("seed", [None, 1])
def test_a_failed_sync_keeps_the_delayed_writes(make: type[Files], seed: int | None) -> None:
    busy = Busy(make)
    busy.fail("sync", busy.files.streams["A"].log.directory)
    assert busy.publish("A", 50_000) == "A"
    busy.mend()
    assert busy.publish() == "A"
    busy.files.settle(busy.files.store._group.forget_journal())
    busy.check(seed)


def test_a_delayed_message_is_erased_everywhere(make: type[Files]) -> None:
    busy = Busy(make)
    stream, secret = busy.files.streams["A"], busy.confirmed["A"].pop()
    stream.remove(5, erase=True)
    assert busy.files.settle(stream.commit()) is None
    rest(busy.files)
    assert JOURNAL not in busy.disk.tree
    assert secret not in bytes(busy.files.store._framed.map(stream.log.active.path))
    busy.check(1)


def test_damage_in_the_only_copy_is_reported(make: type[Files]) -> None:
    busy = Busy(make, "AB")
    files, journal, losses = busy.files, busy.files.store._group._journal, 0
    last_round, size = journal._last_write, journal.size
    busy.disk.kill()
    # each byte of the last round, as nothing behind it shows that it was on disk
    for at in sorted({*range(0, size, 23), *range(last_round, size, rounds(3, 1))}):
        busy.files = files.copy()
        busy.disk = busy.files.disk
        busy.disk.file(JOURNAL).data[at] ^= 0x55
        busy.restart()
        for name, found in busy.stored().items():
            assert set(found) <= set(busy.confirmed[name])
        if busy.stored() != busy.confirmed:
            losses += 1
            assert busy.problems(), at
    assert losses


@pytest.mark.parametrize("turns", range(4))
def test_a_stream_closes_while_its_delayed_writes_fail(make: type[Files], turns: int) -> None:
    busy = Busy(make)
    stream = busy.files.streams["A"]
    busy.fail("write", stream.log.directory)
    stream.settle()
    for _ in range(turns):
        call = busy.files.clock.calls.pop(0)
        call.func(*call.args, **call.kw)
        if not busy.files.clock.calls[0].getTime() <= busy.files.clock.seconds():
            break
    busy.files.settle(stream.close())
    assert JOURNAL in busy.disk.tree
    busy.restart(1)
    busy.check()


def test_a_deleted_stream_keeps_no_journal_for_its_failed_writes(make: type[Files]) -> None:
    busy = Busy(make)
    stream, other = busy.files.streams.pop("A"), busy.files.streams["B"]
    busy.fail("write", stream.log.directory)
    destroyed = stream.destroy()
    rest(busy.files)
    assert busy.files.settle(destroyed) is None
    other.remove(1, erase=True)
    assert busy.files.settle(other.commit()) is None
    rest(busy.files)
    assert (JOURNAL in busy.disk.tree, busy.problems()) == (False, "")
    del busy.confirmed["A"], busy.confirmed["B"][0]
    busy.check(1)


@pytest.mark.parametrize("fails", [False, True])
def test_a_stream_with_delayed_writes_becomes_a_replica(make: type[Files], fails: bool) -> None:
    busy = Busy(make)
    stream = busy.files.streams["A"]
    busy.fail("write" * fails, stream.log.directory)
    assert isinstance(busy.files.settle(stream.set_position(7, None)), Failure) == fails
    busy.files.settle(stream.close())
    busy.restart(1)
    assert busy.stored() == busy.confirmed
    assert busy.files.streams["A"].group == (0 if fails else 7)
