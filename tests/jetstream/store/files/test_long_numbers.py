"""The numbers of segments, journals and entries go on beyond 32 bits."""

from __future__ import annotations

from random import Random

import pytest

from pubsub.jetstream.store.files import commit, journal, manifest, records
from pubsub.jetstream.store.files.log import StreamLog, number_in
from pubsub.store_interfaces import StoreFailed
from tests.jetstream.store.files.crashes import contents
from tests.jetstream.store.files.journaled import commit_all, make_streams
from tests.jetstream.store.files.recovering import check_all_crashes, small_segments
from tests.jetstream.store.interleavings import STORES, Interleaving, use_small_segments
from tests.jetstream.store.stores import ArchivedFiles, EncryptedFiles, Files


def age(monkeypatch: pytest.MonkeyPatch, end: int = 2**32) -> None:
    """Let each log go on just below a number after its first segment."""
    begin = StreamLog.begin_segment

    def begin_later(log: StreamLog) -> None:
        if log.segments:
            log.least_number = max(log.least_number, end - 2)
        begin(log)

    monkeypatch.setattr(StreamLog, "begin_segment", begin_later)


def numbers(files: Files) -> list[int]:
    names = [path.rpartition("/")[2] for path in files.disk.tree if path.endswith(".log")]
    return sorted(map(number_in, names))


def write(files: Files, count: int, *, keep: bool) -> None:
    stream = files.streams["S"]
    for _ in range(count):
        seq = stream.append(1, b"k.%d" % stream.last_seq, b"", bytes(400))
        if not keep and seq % 10:
            stream.remove(seq)
        assert files.settle(stream.commit()) is None
        files.clock.pump([0.01] * 5)


@pytest.mark.parametrize("make", [Files, EncryptedFiles, ArchivedFiles])
@pytest.mark.parametrize("end", [2**31, 2**32, 2**47])
def test_old_messages_stay_while_later_segments_come_and_go(
    monkeypatch: pytest.MonkeyPatch, make: type[Files], end: int
) -> None:
    small_segments(monkeypatch)
    age(monkeypatch, end)
    files = make()
    files.create()
    write(files, 10, keep=True)
    for seed in range(4):
        write(files, 60, keep=False)
        expected = contents(files.streams["S"])
        assert [*expected[2]] == [*range(1, 10), *range(10, 71 + 60 * seed, 10)]
        files.crash(seed) if seed % 2 else files.reopen()
        assert contents(files.streams["S"]) == expected
        assert files.store.problems() == []
    assert numbers(files)[0] == 1
    assert numbers(files)[-1] > end + 10
    assert len(numbers(files)) < 12


@pytest.mark.parametrize("has_journal", [False, True])
def test_crash_at_any_call(monkeypatch: pytest.MonkeyPatch, has_journal: bool) -> None:
    small_segments(monkeypatch)
    age(monkeypatch)
    if has_journal:
        monkeypatch.setattr(commit, "MANY", 1)
    assert check_all_crashes(1)


@pytest.mark.parametrize("seed", range(2))
def test_concurrent_operations(monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    use_small_segments(monkeypatch)
    age(monkeypatch)
    Interleaving(STORES[seed], seed).run(1200)


def test_files_keep_their_format_until_a_number_needs_more(monkeypatch: pytest.MonkeyPatch) -> None:
    """From then on, a release that would overlook the longer names refuses the store."""
    age(monkeypatch)
    files = Files()
    files.create()
    found = []
    for _ in range(4):
        write(files, 1, keep=True)
        files.reopen()
        log = files.streams["S"].log
        header = records.parse_header(files.disk.copy_of(log.active.path))
        found.append(
            (header.last_number, header.version, files.disk.copy_of("/store/manifest")[16])
        )
        files.streams["S"].renew()
    # 0 is no key, and the first segment has the next one
    assert found == [(1, 1, 49), (2**32 - 2, 1, 49), (2**32 - 1, 1, 49), (2**32 + 2, 3, 50)]
    files.disk.kill()
    monkeypatch.setattr(manifest, "NEWEST", 1)
    with pytest.raises(StoreFailed, match="manifest"):
        files.restart()


def test_copy_of_a_segment_under_a_longer_name_is_set_aside() -> None:
    files = Files()
    path = files.create().log.active.path
    write(files, 3, keep=True)
    expected = contents(files.streams["S"])
    files.disk.kill()
    files.disk.replace(path.replace("00000001.log", "100000001.log"), files.disk.copy_of(path))
    files.restart()
    assert (contents(files.streams["S"]), numbers(files)) == (expected, [1])


@pytest.mark.parametrize("seed", range(3))
def test_journal_with_a_long_name_restores_segments_with_long_names(
    monkeypatch: pytest.MonkeyPatch, seed: int
) -> None:
    age(monkeypatch, 2**32 + 10)
    files = make_streams()
    for stream in files.streams.values():
        stream.renew()
    commit_all(files)
    assert files.settle(files.store._group.forget_journal()) is None
    files.store._group._journal._number = 2**32 - 1
    assert commit_all(files) == ["/store/journal/100000000.journal"]
    files.disk.crash(Random(seed))
    files.restart()
    assert {stream.messages for stream in files.streams.values()} == {2}
    assert files.store.problems() == []
    assert not [path for path in files.disk.tree if journal._JOURNAL.search(path)]


def test_journal_ends_before_the_keys_of_its_segments_repeat(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    age(monkeypatch)
    files = make_streams()
    (path,) = commit_all(files)
    files.streams["S0"].renew()
    files.clock.pump([0.01] * 10)
    assert path not in files.disk.tree


@pytest.mark.parametrize("has_journal", [False, True])
def test_numbers_of_entries_wrap_around(monkeypatch: pytest.MonkeyPatch, has_journal: bool) -> None:
    begin = StreamLog.begin_segment

    def begin_later(log: StreamLog) -> None:
        if not log.entry:
            log.entry = log._written_entry = 2**32 - 20
        begin(log)

    small_segments(monkeypatch)
    monkeypatch.setattr(StreamLog, "begin_segment", begin_later)
    if has_journal:
        monkeypatch.setattr(commit, "MANY", 1)
    assert check_all_crashes(1)


def test_entries_with_high_sequences_are_found_after_damage() -> None:
    data = bytearray(b"damage")
    records.add_record(data, records.MESSAGE, 1, 2**55, 1, b"k")
    assert [record.seq for _, record in records.undamaged(bytes(data), 0)] == [2**55]
