"""Erased messages cannot be read from the disk either."""

from __future__ import annotations

import contextlib
from random import Random

import pytest

from pubsub.jetstream.store.files import frames, reclaim, rollover
from pubsub.jetstream.store.files import stream as stream_module
from tests.jetstream.store.files.crashes import contents
from tests.jetstream.store.files.looking import SECRET, leaks, let_work
from tests.jetstream.store.files.recovering import open_again
from tests.jetstream.store.stores import EncryptedFiles, Files
from tests.support.disk import Crash


def fill(files: Files) -> None:
    stream = files.create()
    for number in range(9):
        payload = SECRET * 30 if number == 4 else b"else"
        stream.append(number, b"a", b"", payload)
        assert files.settle(stream.commit()) is None
    assert leaks(files)


def test_erased_message_is_overwritten() -> None:
    files = Files()
    fill(files)
    stream = files.streams["S"]
    assert stream.remove(5, erase=True) == b"a"
    assert files.settle(stream.commit()) is None
    let_work(files)
    assert not leaks(files)
    assert stream.load(5) is None
    expected = contents(stream)
    files.reopen()
    stream = files.streams["S"]
    assert contents(stream) == expected
    assert list(stream.lost) == []


def test_crash_does_not_keep_an_erased_message() -> None:
    chance = Random(1)
    for call in range(1, 40):
        files = Files()
        fill(files)
        expected = contents(files.streams["S"])
        files.streams["S"].remove(5, erase=True)
        files.disk.last_call = files.disk.calls + call
        confirmed: list[object] = []
        with contextlib.suppress(Crash):
            files.streams["S"].commit().addCallback(confirmed.append)
            let_work(files)
        files.disk.crash(chance)
        open_again(files)
        let_work(files)
        stream = files.streams["S"]
        found = contents(stream)[2]
        removed = expected[2].pop(5)
        assert found in (expected[2], {**expected[2], 5: removed})
        assert list(stream.lost) == []
        assert leaks(files) == (5 in found)
        if confirmed:
            assert 5 not in found


def test_copies_are_erased_too(monkeypatch: pytest.MonkeyPatch) -> None:
    """A message is erased while its segment is being merged with others."""
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 2000)
    monkeypatch.setattr(stream_module, "RECLAIM_AFTER", 500)
    monkeypatch.setattr(reclaim, "_LITTLE", 100)
    files = Files()
    fill(files)
    stream = files.streams["S"]
    for number in range(30):
        stream.append(number, b"b", b"", bytes(100))
    assert files.settle(stream.commit()) is None
    stream.append(1, b"b", b"", b"")
    assert files.settle(stream.commit()) is None
    for seq in range(12, 40):
        stream.remove(seq)
    files.threads.hold()
    stream.commit()
    for _ in range(20):
        if not any(path.endswith(".new") for path in files.disk.tree):
            files.clock.advance(0)
            files.threads.step()
    assert any(path.endswith(".new") for path in files.disk.tree)
    files.threads.release()
    stream.remove(5, erase=True)
    assert files.settle(stream.commit()) is None
    let_work(files)
    assert not any(path.endswith(".new") for path in files.disk.tree)
    assert not leaks(files)
    expected = contents(stream)
    files.reopen()
    assert contents(files.streams["S"]) == expected


@pytest.mark.parametrize("make", [Files, EncryptedFiles])
def test_crash_leaves_no_message_half_erased(
    make: type[Files], monkeypatch: pytest.MonkeyPatch
) -> None:
    """The message lies in several sectors, and in several frames."""
    monkeypatch.setattr(frames, "PART", 1000)
    whole = make()
    stream = whole.create()
    for payload in (b"before", SECRET * 300, b"after"):
        stream.append(1, b"a", b"", payload)
    assert whole.settle(stream.commit()) is None
    for call in range(1, 70):
        files = whole.copy()
        files.disk.kill()
        files.restart()
        files.streams["S"].remove(2, erase=True)
        assert files.settle(files.streams["S"].commit().addCallback(arm, files, call)) is None
        let_work(files)
        for seed in range(3):
            after = files.copy()
            after.crash(seed)
            let_work(after)
            segment = after.streams["S"].log.active
            data = after.streams["S"].log.files.read(segment.path, segment.size, 0, segment.size)
            assert SECRET not in data
            assert [*contents(after.streams["S"])[2]] == [1, 3]
            assert after.store.problems() == []


def arm(_: None, files: Files, call: int) -> None:
    """Let the machine stop at a later call of the disk."""
    files.disk.last_call = files.disk.calls + call
