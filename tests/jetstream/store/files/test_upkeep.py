"""Work on the segments of a stream does not disturb other work on them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from pubsub.jetstream.store.files import frames, reclaim, rollover
from pubsub.jetstream.store.files import stream as stream_module
from pubsub.jetstream.store.files.placed import offset_of
from pubsub.jetstream.store.files.references import is_reference
from pubsub.store_interfaces import IStreamStore
from tests.jetstream.store.files.crashes import contents
from tests.jetstream.store.files.looking import SECRET, leaks, let_work
from tests.jetstream.store.files.packed import archived, segments
from tests.jetstream.store.stores import (
    ArchivedFiles,
    ArchiveInMemory,
    CompressedFiles,
    DistantFiles,
    Files,
    Threads,
)

#: The sequence of the message with the secret.
ERASED = 8


@pytest.fixture(autouse=True)
def _small(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 4000)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 4000)
    monkeypatch.setattr(stream_module, "RECLAIM_AFTER", 500)
    monkeypatch.setattr(reclaim, "_LITTLE", 100)
    monkeypatch.setattr(frames, "PART", 2000)


def fill(files: Files, count: int = 60) -> Any:
    stream = files.create()
    for seq in range(1, count + 1):
        text = SECRET if seq == ERASED else b"\0\0\1\0"
        stream.append(seq, SECRET.replace(b" ", b".") if seq == ERASED else b"a", b"", text * 40)
        assert files.settle(stream.commit()) is None
    let_work(files)
    return stream


def steps(files: Files, count: int) -> None:
    """Let each held thread run, and the reactor see the results, several times."""
    for _ in range(count):
        files.threads.step()
        files.clock.advance(0)


def thin_out(stream: IStreamStore) -> None:
    """Remove so many messages that their segments are joined."""
    stream.remove_all([seq for seq in range(2, 50) if seq % 4])
    stream.commit()


def erase(stream: IStreamStore) -> None:
    stream.remove(ERASED, erase=True)
    stream.commit()


@pytest.mark.parametrize("make", [Files, CompressedFiles, ArchivedFiles, DistantFiles])
@pytest.mark.parametrize(("first", "second"), [(erase, thin_out), (thin_out, erase)])
def test_erasing_beside_joining_harms_no_other_message(
    make: type[Files], first: Callable[[Any], None], second: Callable[[Any], None]
) -> None:
    for distance in range(10):
        files = make()
        stream = fill(files)
        expected = contents(stream)[2]
        files.threads.hold()
        first(stream)
        steps(files, distance)
        second(stream)
        steps(files, 60)
        files.threads.release()
        let_work(files)
        left = {seq: expected[seq] for seq in (1, 4, *range(12, 50, 4), *range(50, 61))}
        assert contents(stream)[2] == left
        assert not leaks(files)
        files.reopen()
        assert contents(files.streams["S"])[2] == left


@pytest.mark.parametrize("make", [Files, ArchivedFiles])
def test_crash_at_any_step_keeps_no_erased_message(make: type[Files]) -> None:
    """Neither a hint nor a joined segment may make the next start forget its place."""
    for distance in range(8):
        for later in range(0, 16, 2):
            files = make()
            stream = fill(files, 10)
            files.threads.hold()
            stream.append(1, b"a", b"", bytes(4000))
            stream.commit()
            steps(files, distance)
            erase(stream)
            while stream.log.held.end < stream.changes_end:
                steps(files, 1)
            steps(files, later)
            files.disk.kill()
            files.restart()
            let_work(files)
            assert files.streams["S"].messages == 10
            assert not leaks(files)


def test_update_does_not_hide_the_erased_first_message_from_the_next_start() -> None:
    files = Files()
    stream = fill(files, 10)
    stream.remove_before(ERASED)
    assert files.settle(stream.commit()) is None
    stream.remove(ERASED, erase=True)
    stream.update(b"{ }")
    stream.commit()
    files.stop_before_sync()
    files.disk.kill()
    files.restart()
    let_work(files)
    assert not leaks(files)


@pytest.mark.parametrize("restart", [False, True])
def test_no_hint_keeps_the_subject_of_an_erased_message(restart: bool) -> None:
    files = Files()
    stream = fill(files, 5)
    stream.append(1, b"a", b"", bytes(4000))
    assert files.settle(stream.commit()) is None
    let_work(files)
    # the second segment removes a message of the first one, and its next hint has to say so, too
    stream.remove(2)
    seq = stream.append(1, SECRET, b"", b"")
    stream.append(1, b"a", b"", bytes(4000))
    assert files.settle(stream.commit()) is None
    let_work(files)
    if restart:
        files.reopen()
        stream = files.streams["S"]
    stream.remove(seq, erase=True)
    assert files.settle(stream.commit()) is None
    let_work(files)
    assert not leaks(files)
    expected = contents(stream)
    files.reopen()
    assert contents(files.streams["S"]) == expected


@pytest.mark.parametrize("make", [Files, CompressedFiles, ArchivedFiles])
def test_closing_waits_for_erasing(make: type[Files]) -> None:
    files = make()
    stream = fill(files)
    stream.remove(ERASED, erase=True)
    assert files.settle(stream.close()) is None
    assert not leaks(files)


def test_closing_waits_for_no_distant_archive() -> None:
    files = DistantFiles()
    stream = fill(files)
    distant = Threads(files.clock)
    distant.hold()
    stream._group.in_patient_thread = distant
    erase(stream)
    let_work(files)
    assert distant.held
    files.reopen()
    let_work(files)
    assert not leaks(files)


def test_journal_keeps_no_erased_message_of_a_deleted_stream() -> None:
    """The erasing waits for an upload, which the deletion does not wait for."""
    files = DistantFiles()
    stream, others = fill(files, 5), [files.create(name) for name in "ABC"]
    distant = Threads(files.clock)
    distant.hold()
    stream._group.in_patient_thread = distant
    for payload in (bytes(4000), b"", SECRET):
        for each in (stream, *others):
            each.append(1, b"a", b"", payload if each is stream else b"")
            each.commit()
        let_work(files)
    assert distant.held
    assert any(SECRET in files.disk.copy_of(path) for path in files.disk.tree if ".journal" in path)
    stream.remove(stream.last_seq, erase=True)
    assert files.settle(stream.destroy()) is None
    assert not leaks(files)


@pytest.mark.parametrize("make", [Files, CompressedFiles, ArchivedFiles])
@pytest.mark.parametrize("end", ["close", "destroy"])
def test_no_thread_changes_the_files_of_a_stream_after_its_end(make: type[Files], end: str) -> None:
    for distance in range(14):
        files = make()
        stream = fill(files)
        files.threads.hold()
        stream.remove_before(4)
        thin_out(stream)
        steps(files, distance)
        # the threads of earlier work are slower than all later ones
        slow, files.threads.held = files.threads.held or [], []
        ended: list[object] = []
        getattr(stream, end)().addBoth(ended.append)
        steps(files, 30)
        assert not (slow and ended)
        files.threads.held += slow
        steps(files, 30)
        assert ended == [None]
        if end == "destroy":
            assert files.disk.list("/store/streams/A") == files.disk.list("/store/deleted") == []
            assert make is not ArchivedFiles or archived(files) == {}


def test_damaged_length_does_not_make_erasing_overwrite_other_messages() -> None:
    files = Files()
    stream = fill(files, 12)
    expected = contents(stream)[2]
    del expected[ERASED]
    offset = offset_of(stream._index.place_of(ERASED))
    files.disk.file(stream.log.active.path).data[offset + 1] ^= 2
    erase(stream)
    let_work(files)
    assert contents(stream)[2] == expected
    (problem,) = files.store.problems()
    assert f"message {ERASED} is damaged" in problem.text


def test_message_is_erased_by_a_copy_if_its_frame_has_no_room(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    files = CompressedFiles()
    stream = fill(files)
    before = stream.log.in_order()[0]
    monkeypatch.setattr(frames.Framing, "encode_like", lambda *_: None)
    erase(stream)
    for _ in range(3):
        let_work(files)
    copy = stream.log.in_order()[0]
    assert copy.size < before.size
    assert SECRET not in stream.log.files.read(copy.path, copy.size, 0, copy.size)
    assert files.store.problems() == []
    assert stream.messages == 59


def refuse(data: bytes) -> bytes:
    raise PermissionError(13, "access denied")


FAULTS: dict[str, Callable[[bytes], bytes]] = {
    "short": lambda data: data[:-1],
    "changed": lambda data: data[:100] + b"?" + data[101:],
    "refused": refuse,
}


def spoil_reads(monkeypatch: pytest.MonkeyPatch, fault: str) -> None:
    read = ArchiveInMemory.read
    monkeypatch.setattr(ArchiveInMemory, "read", lambda *given: FAULTS[fault](read(*given)))


@pytest.mark.parametrize("make", [ArchivedFiles, DistantFiles])
@pytest.mark.parametrize("fault", FAULTS)
def test_segment_stays_until_its_copy_was_read_back(
    make: type[Files], fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = make()
    with monkeypatch.context() as broken:
        spoil_reads(broken, fault)
        stream = fill(files)
        assert not any(map(is_reference, segments(files)))
        assert len(contents(stream)[2]) == 60
        (problem,) = files.store.problems()
        assert (problem.account, problem.stream) == ("A", "S")
        assert "cannot archive a segment" in problem.text
    files.clock.advance(30)
    assert any(map(is_reference, segments(files)))
    assert files.store.problems() == []


@pytest.mark.parametrize("make", [ArchivedFiles, DistantFiles])
@pytest.mark.parametrize("fault", FAULTS)
def test_bad_answers_of_the_archive_only_delay_erasing(
    make: type[Files], fault: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    files = make()
    stream = fill(files)
    expected = contents(stream)[2]
    del expected[ERASED]
    files.reopen()
    stream = files.streams["S"]
    with monkeypatch.context() as broken:
        spoil_reads(broken, fault)
        erase(stream)
        let_work(files)
        assert "cannot overwrite erased messages" in files.store.problems()[0].text
    files.clock.advance(30)
    assert not leaks(files)
    assert contents(stream)[2] == expected
    assert files.store.problems() == []


@pytest.mark.parametrize("gap", [1, 2**47])
def test_hint_takes_few_turns_whatever_the_gaps_between_sequences(gap: int) -> None:
    files = Files()
    stream = files.create(first_seq=gap)
    for _ in range(3):
        stream.append(1, b"a", b"", b"")
        stream.skip(gap)
    stream.append(1, b"a", b"", bytes(4000))
    assert files.settle(stream.commit()) is None
    expected = contents(stream)
    assert any(path.endswith(".hint") for path in files.disk.tree)
    files.reopen()
    assert contents(files.streams["S"]) == expected


def test_damaged_segment_stays_until_its_loss_is_acknowledged() -> None:
    files = Files()
    first = fill(files).log.in_order()[0]
    file = files.disk.file(first.path)
    file.write(b"?" * (first.size - 200), 200)
    damaged = bytes(file.data)
    files.disk.remove(first.path.replace(".log", ".hint"))
    files.reopen()
    let_work(files)
    stream = files.streams["S"]
    assert stream.first_seq == first.last_seq + 1
    assert files.disk.copy_of(first.path) == damaged
    stream.remove_before(stream.first_seq + 1)
    assert files.settle(stream.commit()) is None
    let_work(files)
    assert first.path not in files.disk.tree


def test_segment_is_joined_when_it_is_closed_after_its_removals() -> None:
    files = Files()
    stream = fill(files, 15)
    stream.remove_all(range(2, 16))
    assert files.settle(stream.commit()) is None
    for _ in range(8):
        stream.append(1, b"a", b"", bytes(100))
        assert files.settle(stream.commit()) is None
    first, _ = stream.log.in_order()
    assert first.size < 2000


def test_sync_that_is_asked_for_at_the_end_of_another_one_runs_alone() -> None:
    files = Files()
    stream = fill(files, 1)
    group = stream._group
    files.threads.hold()
    group.sync(stream)
    files.clock.advance(0)

    def sync_twice(_: None) -> None:
        group.sync(stream)
        files.clock.callLater(0, group.sync, stream)
        group._soon._timer.delay(0.001)

    group.forget_journal().addCallback(sync_twice)
    steps(files, 1)
    files.clock.advance(0.001)
    assert len(files.threads.held or []) == 1


def test_closing_does_not_wait_for_the_sync_interval() -> None:
    files = Files(sync_interval=120)
    stream = fill(files, 1)
    files.threads.hold()
    files.clock.advance(120)
    stream.append(1, b"a", b"", b"")
    closed = stream.close()
    files.threads.release()
    assert files.settle(closed) is None
