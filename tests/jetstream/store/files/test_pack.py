"""Closed segments are encrypted and compressed in the background."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from pubsub.jetstream.store.files import frames
from pubsub.jetstream.store.files import stream as stream_module
from pubsub.jetstream.store.files.pack import Packer
from pubsub.jetstream.store.files.references import is_reference
from pubsub.jetstream.store.files.stream import FileStream
from tests.jetstream.store.files import recovering
from tests.jetstream.store.files.crashes import contents
from tests.jetstream.store.files.looking import every_file, let_work
from tests.jetstream.store.files.packed import TEXT, AllFeatures, _small, archived, fill, segments
from tests.jetstream.store.stores import (
    ArchivedFiles,
    ArchiveInMemory,
    CompressedFiles,
    DistantFiles,
    EncryptedFiles,
    Files,
)

__all__ = ["_small"]


class Packed(CompressedFiles, EncryptedFiles):
    """Encrypted and compressed files."""


@pytest.mark.parametrize("make", [CompressedFiles, Packed])
def test_all_but_the_last_segment_are_compressed(make: type[Files]) -> None:
    files, plain = make(), Files()
    stream, expected = fill(files), contents(fill(plain))
    assert contents(stream) == expected
    *closed, last = segments(files)
    assert len(closed) > 2
    assert all(frames.is_complete(each) for each in closed)
    assert not frames.is_complete(last)
    assert sum(map(len, closed)) < sum(map(len, [*segments(plain)][:-1])) / 3
    files.reopen()
    assert contents(files.streams["S"]) == expected
    assert list(files.streams["S"].lost) == []


def test_segments_with_small_frames_are_packed() -> None:
    files = EncryptedFiles()
    stream = fill(files)
    expected = contents(stream)
    *closed, last = segments(files)
    assert [each.count(frames.MAGIC) for each in closed] == [4] * len(closed)
    assert last.count(frames.MAGIC) > 4
    files.reopen()
    assert contents(files.streams["S"]) == expected


def test_existing_streams_are_encrypted_and_decompressed_streams_stay_readable() -> None:
    files = CompressedFiles()
    expected = contents(fill(files))
    files.keys = EncryptedFiles.keys
    files.compressed = False
    files.reopen()
    let_work(files)
    assert contents(files.streams["S"]) == expected
    fill(files, 1)
    assert TEXT not in every_file(files)
    assert b"a.1" not in every_file(files)
    files.reopen()
    assert files.streams["S"].messages == 61


def test_compression_can_be_turned_on_later() -> None:
    files = Files()
    stream = fill(files)
    before = len(every_file(files))
    files.store.compress(stream, True)
    let_work(files)
    assert len(every_file(files)) < before / 2


def test_damaged_segment_stays_as_it_is() -> None:
    files = EncryptedFiles()
    stream = files.create()
    packing: Callable[..., object] = Packer.choose
    Packer.choose = lambda self: None  # type: ignore[method-assign]
    try:
        fill(files)
    finally:
        Packer.choose = packing  # type: ignore[method-assign,assignment]
    first = min(path for path in files.disk.tree if path.endswith(".log"))
    files.disk.file(first).data[1000] ^= 1
    damaged = files.disk.copy_of(first)
    fill(files, 30)
    closed = [*segments(files)][:-1]
    assert closed[0] == damaged
    assert all(frames.is_complete(each) for each in closed[1:])
    found = contents(stream)[2]
    assert 80 < len(found) < 90


@pytest.mark.parametrize("make", [CompressedFiles, Packed])
def test_message_in_a_compressed_segment_is_erased(make: type[Files]) -> None:
    files = make()
    stream = fill(files)
    left = contents(stream)
    del left[2][3]
    before = next(segments(files))
    assert stream.remove(3, erase=True)
    assert files.settle(stream.commit()) is None
    let_work(files)
    after = next(segments(files))
    assert len(after) == len(before)
    assert after != before
    assert contents(stream) == left
    files.reopen()
    assert contents(files.streams["S"]) == left


@pytest.mark.parametrize("make", [ArchivedFiles, AllFeatures, DistantFiles])
def test_oldest_segments_are_moved_to_the_archive(make: type[Files]) -> None:
    files, plain = make(), Files()
    stream, expected = fill(files), contents(fill(plain))
    *closed, _ = segments(files)
    references = [each for each in closed if is_reference(each)]
    assert len(references) == len(archived(files)) >= len(closed) - 1
    assert closed[: len(references)] == references
    assert contents(stream) == expected
    files.reopen()
    assert contents(files.streams["S"]) == expected
    assert list(files.streams["S"].lost) == []


def test_messages_are_fetched_from_a_distant_archive_in_threads() -> None:
    files = DistantFiles()
    fill(files)
    files.reopen()
    stream = files.streams["S"]
    assert isinstance(stream, FileStream)
    files.threads.hold()
    # times are needed often, and known without the archive
    assert [stream.time_of(seq) for seq in (2, 30)] == [1, 29]
    assert stream.seq_at(20) == 21
    assert stream.fetch(stream.last_seq) is None
    ready, results = stream.fetch(1), []
    assert ready is not None
    ready.addCallback(results.append)
    files.threads.release()
    assert results == []
    files.clock.advance(0)
    assert results == [None]
    assert stream.fetch(1) is None
    message = stream.load(1)
    assert message is not None
    assert message.payload == b"0" + TEXT * 10


def test_damaged_copy_in_the_archive_is_noticed() -> None:
    files = ArchivedFiles()
    fill(files)
    name, size = next(iter(archived(files).items()))
    files.disk.file(f"/archive/{name}").write(b"damage", size // 4)
    files.reopen()
    stream = files.streams["S"]
    found = contents(stream)[2]
    assert len(stream.lost) > 0
    assert {*found} | {*stream.lost} == {*range(1, 61)}


def test_segment_stays_here_while_the_archive_fails(monkeypatch: pytest.MonkeyPatch) -> None:
    files = ArchivedFiles()

    def fail(self: ArchiveInMemory, name: str, path: str) -> None:
        raise OSError(None, "no connection")

    with monkeypatch.context() as broken:
        broken.setattr(ArchiveInMemory, "add", fail)
        fill(files)
        assert archived(files) == {}
    # without any further message
    files.clock.advance(30)
    assert len(archived(files)) > 2


def test_copy_is_removed_if_the_stream_was_deleted_meanwhile(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    files = DistantFiles()
    stream, add, added = files.create(), ArchiveInMemory.add, []

    def add_and_delete(self: ArchiveInMemory, name: str, path: str) -> None:
        add(self, name, path)
        added.append(stream.destroy())

    monkeypatch.setattr(ArchiveInMemory, "add", add_and_delete)
    while not added:
        stream.append(1, b"a", b"", TEXT * 10)
        assert files.settle(stream.commit()) is None
    assert files.settle(added[0]) is None
    assert archived(files) == {}


def test_copies_in_the_archive_are_removed_with_their_messages(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(stream_module, "RECLAIM_AFTER", 500)
    files = AllFeatures()
    stream = fill(files)
    assert len(archived(files)) > 2
    stream.remove_before(55)
    assert files.settle(stream.commit()) is None
    fill(files, 30)
    assert contents(stream)[0] == 55
    assert not any("-00000001-" in name for name in archived(files))
    assert files.settle(stream.destroy()) is None
    assert archived(files) == {}


def test_erased_message_is_erased_in_the_archive() -> None:
    files = ArchivedFiles()
    stream = fill(files)
    left = contents(stream)
    message = left[2].pop(3)
    text = message.subject + message.payload
    assert text in every_file(files)
    assert stream.remove(3, erase=True)
    assert files.settle(stream.commit()) is None
    let_work(files)
    assert text not in every_file(files)
    assert contents(stream) == left
    files.reopen()
    assert contents(files.streams["S"]) == left


@pytest.mark.parametrize("make", [CompressedFiles, EncryptedFiles, ArchivedFiles, AllFeatures])
def test_journal_does_not_restore_what_was_packed(make: type[Files]) -> None:
    """The journal still contains the writes from before."""
    files = make()
    names = [f"S{number}" for number in range(5)]
    for name in names:
        files.create(name)
    for number in range(60):
        done = []
        for name in names:
            files.streams[name].append(number, b"a", b"", b"%d" % number + TEXT * 10)
            done.append(files.streams[name].commit())
        for each in done:
            assert files.settle(each) is None
    let_work(files)
    expected = {name: contents(files.streams[name]) for name in names}
    assert files.disk.list("/store/journal") != []
    assert any(map(frames.is_complete, segments(files))) or archived(files)
    files.disk.kill()
    files.restart()
    assert {name: contents(files.streams[name]) for name in names} == expected


def test_stream_stays_closed_without_its_archive() -> None:
    files = ArchivedFiles()
    expected = contents(fill(files))
    files.make_archive = lambda: None  # type: ignore[method-assign,return-value]
    files.reopen()
    assert files.streams == {}
    del files.make_archive
    files.reopen()
    assert contents(files.streams["S"]) == expected


@pytest.mark.parametrize("make", [CompressedFiles, ArchivedFiles, AllFeatures])
def test_stream_survives_all_crashes(make: type[Files], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recovering, "Files", make)
    recovering.small_segments(monkeypatch)
    assert recovering.check_all_crashes(3)


def test_copy_that_was_read_back_takes_no_room_in_the_cache() -> None:
    files = DistantFiles()
    fill(files)
    assert files.streams["S"].fetch(1) is not None
