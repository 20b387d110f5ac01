"""The index follows what a stream holds, however many messages and subjects it has had."""

from __future__ import annotations

from pathlib import Path
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.store import compressed
from pubsub.jetstream.store.blocks import BLOCK
from pubsub.jetstream.store.files import hints, rollover
from pubsub.jetstream.store.files.placed import PlacedIndex
from tests.jetstream.store.files.hinted import everything, hints_of, let_work, reopen
from tests.jetstream.store.files.released import unpack
from tests.jetstream.store.model import messages_of
from tests.jetstream.store.stores import Files, Memory, start_numbers_at, use_small_blocks
from tests.jetstream.world import World, file_store
from tests.support.thorough import rounds

KEYS = 12


def _rows(stream: Any) -> list[int]:
    """The rows of each block but the last."""
    return [block.room for _, block in stream.message_index.blocks_from(1)][:-1]


def _overwrite(stream: Any) -> None:
    """Store one key in each block, among the values of a busy one."""
    for number in range(KEYS):
        stream.append(1, b"seldom.%d" % number, b"", b"")
        for seq in [stream.append(1, b"busy", b"", b"") for _ in range(BLOCK - 1)]:
            stream.remove(seq)


def _remove_together(stream: Any) -> None:
    seqs = [stream.append(1, b"a", b"", b"") for _ in range(KEYS * BLOCK - 1)]
    stream.remove_all([seq for seq in seqs if seq % BLOCK != 1])


def _copy(stream: Any) -> None:
    """Store them as a restore or a mirror does."""
    for number in range(KEYS):
        stream.append(1, b"seldom.%d" % number, b"", b"")
        stream.skip(BLOCK - 1)


@pytest.mark.parametrize("age", [_overwrite, _remove_together, _copy])
@pytest.mark.parametrize("make", [Memory, Files])
def test_a_thin_block_keeps_only_its_rows(make: Any, age: Any) -> None:
    store = make()
    stream = store.create()
    age(stream)
    assert _rows(stream)[: KEYS - 1] == [1] * (KEYS - 1)
    assert [*messages_of(stream)] == [*range(1, KEYS * BLOCK, BLOCK)]
    assert stream.present(3) == b"\0\1".ljust(BLOCK, b"\0")


def test_hints_and_a_start_keep_only_those_rows(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 500)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 500)
    files = Files()
    stream = files.create()
    for _ in range(4):
        _copy(stream)
        assert files.settle(stream.commit()) is None
        let_work(files)
    expected = everything(stream)
    assert 0 < max(len(files.disk.copy_of(path)) for path in hints_of(files)) < 500 + 80 * KEYS
    assert reopen(files, monkeypatch) == 1
    assert everything(files.streams["S"]) == expected
    assert _rows(files.streams["S"]) == [1] * (4 * KEYS - 1)


def test_a_packed_block_links_the_messages_of_a_subject() -> None:
    """Without the links, each step back would be a search."""
    index = PlacedIndex()
    seqs = [index.append(b"a", 1, 0) for _ in range(BLOCK)]
    index.remove_all([seq for seq in seqs if seq % 512 != 1 and seq < BLOCK - 1])
    assert index.walk_back(1, 1) == [BLOCK, BLOCK - 1, *range(BLOCK - 511, 0, -512)]
    assert index.readable(0).room == 9


@pytest.mark.parametrize("removed", [[], [6]])
def test_links_include_the_messages_that_only_an_older_hint_has(
    removed: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    use_small_blocks(monkeypatch)
    index, loaded = PlacedIndex(), PlacedIndex()
    for seq in range(1, 18):
        index.append(b"a" if seq in (1, 2, 6, 17) else b"b", 1, 0)
    slices = index.cut_out(0, 4)
    index.remove_all([2, 3, 4, 5, *range(7, 13)])
    index.remove_all(removed)
    slices += index.cut_out(4, 17)
    for each in slices:
        loaded._put_slice(each._replace(live=sum(map(bool, each.columns[0]))), 1)
    loaded.last_seq = 17
    assert loaded.learn_subjects([index.pack_subjects([1, 2])], lambda place, size: b"")
    expected = [seq for seq in (2, 6, 17) if seq not in removed]
    known = loaded.table.get(b"a")
    assert [loaded._preceding(seq, known) for seq in expected] == [1, *expected[:-1]]


def test_a_packed_block_becomes_the_last_one_again(monkeypatch: pytest.MonkeyPatch) -> None:
    use_small_blocks(monkeypatch)
    index = PlacedIndex()
    index.skip(5)
    seqs = [index.append(b"s.%d" % size, size, 0) for size in range(1, 6)]
    index.keep()
    index.skip(20)
    index.append(b"later", 1, 0)
    index.revert()
    index.remove_all(seqs[1:])
    index.append(b"later", 1, 0)
    index.revert()
    assert [(*index.find(seq), index.size_at(seq)) for seq in index.each_from(None, 1)] == [
        (b"s.%d" % size, 0, size) for size in range(1, 6)
    ]


def _check_links(stream: Any, model: dict[int, bytes]) -> None:
    index = stream.message_index
    assert {seq: each.subject for seq, each in messages_of(stream).items()} == model
    for subject in {*model.values()}:
        seqs, known = [seq for seq in model if model[seq] == subject], index.table.get(subject)
        assert stream.subject_state(subject) == (seqs[0], seqs[-1], len(seqs))
        assert [index._preceding(seq, known) for seq in seqs[1:]] == seqs[:-1]


@pytest.mark.parametrize("seed", range(rounds(6, 60)))
def test_packed_blocks_agree_with_a_model(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    use_small_blocks(monkeypatch)
    start_numbers_at(monkeypatch, seed % 2 * (2**32 - 3))
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 500)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 500)
    files, chance, model = Files(), Random(seed), {}
    stream = files.create()
    for _ in range(40):
        for _ in range(chance.choice([1, 3, 20])):
            subject = b"s.%d" % chance.randrange(5)
            model[stream.append(1, subject, b"", b"")] = subject
        stream.skip(chance.choice([1, 1, 9, 40]))
        for seq in chance.sample([*model][-25:], min(len(model), chance.choice([0, 4, 12]))):
            assert stream.remove(seq) == model.pop(seq)
        assert files.settle(stream.commit()) is None
        files.clock.pump([0.01] * chance.choice([0, 2, 30]))
        if chance.random() < 0.2:
            _check_links(stream, model)
            files.reopen()
            stream = files.streams["S"]
            _check_links(stream, model)


@pytest.mark.parametrize("used", [2**32 - 150, 2**33 - 150, 2**62])
def test_subject_numbers_do_not_end(used: int, monkeypatch: pytest.MonkeyPatch) -> None:
    use_small_blocks(monkeypatch)
    start_numbers_at(monkeypatch, used)
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 4000)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 4000)
    files, chance, model = Files(), Random(1), {}
    stream = files.create()
    for number in range(600):
        subject = b"s.%d" % chance.choice([1, number, number])
        model[stream.append(1, subject, b"", b"")] = subject
        if number % 3 == 2:
            seq = chance.choice([*model])
            assert stream.remove(seq) == model.pop(seq)
            assert files.settle(stream.commit()) is None
        if number % 150 == 149:
            let_work(files)
            expected = everything(stream)
            assert reopen(files, monkeypatch) == 1
            stream = files.streams["S"]
            assert everything(stream) == expected
            assert stream.subjects_of([*model]) == [*model.values()]
    assert stream.message_index.subject_numbers > used + 300


@pytest.mark.parametrize("storage", ["file", "memory"])
def test_publishers_and_consumers_pass_the_numbers_of_32_bits(
    backend: Any, storage: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    start_numbers_at(monkeypatch, 2**32 - 20)
    world = World(files=file_store)
    world.stream(storage=storage, max_msgs=30)
    client = world.client()
    for number in range(40):
        client.publish(b"S.%d.%d" % (number % 2, number), b"x")
    world.advance()
    state = world.request("STREAM.INFO.S", {"subjects_filter": "S.1.*"})["state"]
    assert state["subjects"] == {f"S.1.{number}": 1 for number in range(11, 40, 2)}
    config = {"stream_name": "S", "config": {"filter_subject": "S.1.*", "ack_policy": "explicit"}}
    assert world.request("CONSUMER.CREATE.S.C", config)["num_pending"] == 15


def test_a_store_whose_numbers_have_ended_goes_on(tmp_path: Path) -> None:
    store = unpack("index-1", tmp_path)
    stored = {
        seq: b"s.%d" % (seq if seq <= 20 else seq % 10)
        for seq in range(1, 61)
        if seq <= 20 or seq % 10
    }
    for end in (store.kill, store.stop, store.stop):
        store.start()
        stream = store.streams["ENDED"]
        assert (store.problems(), store.logged) == ([], [])
        assert [stream.load(seq).subject for seq in stored] == [*stored.values()]
        assert stream.subjects_of([*stored]) == [*stored.values()]
        for _ in range(30):
            subject = b"new.%d" % stream.last_seq
            stored[stream.append(1, subject, b"", bytes(50))] = subject
            store.commit("ENDED")
        store.work()
        assert stream.message_index.subject_numbers > 2**32
        end()
    assert store.admin("verify") == 0
    # with one of its own hints, 0.6.0 would run out of numbers again
    paths = store.directory("ENDED").glob("*.hint")
    assert {each.read_bytes().startswith(hints.MAGIC) for each in paths} == {True}


def test_thin_hints_of_version_1_are_used_and_replaced(tmp_path: Path) -> None:
    store = unpack("index-1", tmp_path)
    paths = [*store.directory("THIN").glob("*.hint")]
    before = sum(each.stat().st_size for each in paths)
    for _ in range(2):
        store.start()
        stream = store.streams["THIN"]
        assert all(each.hinted for each in stream.log.closed())
        found = [(each.seq, int(each.payload)) for each in messages_of(stream).values()]
        assert found == [(BLOCK * number - 1, number) for number in range(1, 13)]
        assert _rows(stream) == [1] * 11
        store.work()
        store.stop()
    assert {each.read_bytes().startswith(hints.MAGIC) for each in paths} == {True}
    assert sum(each.stat().st_size for each in paths) < before / 10


@pytest.mark.parametrize(("limit", "is_bounded"), [(100_000, True), (0, False)])
def test_all_streams_share_one_cache_of_columns(
    limit: int, is_bounded: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_small_blocks(monkeypatch)
    monkeypatch.setattr(rollover, "MOST_SEQUENCES", 64)
    monkeypatch.setattr(compressed._local, "cache", None, raising=False)
    compressed.limit_cache(limit)
    chance, streams = Random(1), []
    for files in (Files() for _ in range(4)):
        stream = files.create()
        for _ in range(4):
            for _ in range(64):
                stream.append(1, b"s.%d" % chance.randrange(9), b"", b"")
            assert files.settle(stream.commit()) is None
            let_work(files)
        streams.append(stream)
    for stream in streams:
        assert b"" not in stream.subjects_of(range(1, 257))
    blocks = [block for each in streams for _, block in each.message_index.blocks_from(1)]
    decoded = sum(isinstance(block.subject, memoryview) for block in blocks)
    assert (0 < decoded <= 12) == is_bounded
