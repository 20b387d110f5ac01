"""A start runs no Python code for each message, and keeps the index compressed."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store import compressed
from pubsub.jetstream.store.files import records, replay, rollover
from pubsub.jetstream.store.files.hint_writer import HintWriter
from pubsub.jetstream.store.files.reclaim import Reclaimer
from tests.jetstream.store.stores import Files, use_small_blocks


def _count_decoded(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """Return the list that will contain the offset of each entry that Python code decodes."""
    offsets: list[int] = []

    def read_record(
        data: bytes, at: int = 0, salt: int = 0, real: Any = records.read_record
    ) -> Any:
        offsets.append(at)
        return real(data, at, salt)

    monkeypatch.setattr(records, "read_record", read_record)
    return offsets


@pytest.mark.skipif(not COMPILED, reason="needs compiled modules")
def test_zeros_at_the_end_of_a_log_cost_no_second_pass(monkeypatch: pytest.MonkeyPatch) -> None:
    files = Files()
    stream = files.create()
    for number in range(1000):
        stream.append(number, b"a", b"", b"x")
    files.settle(stream.commit())
    (path,) = (each for each in files.disk.tree if each.endswith(".log"))
    files.disk.file(path).write(bytes(5000), len(files.disk.copy_of(path)))
    files.disk.kill()
    decoded = _count_decoded(monkeypatch)
    files.restart()
    assert files.streams["S"].messages == 1000
    assert 0 < len(decoded) < 20


@pytest.mark.parametrize("most", [5, 1000])
def test_only_recently_used_columns_are_decoded(most: int, monkeypatch: pytest.MonkeyPatch) -> None:
    use_small_blocks(monkeypatch)
    monkeypatch.setattr(rollover, "MOST_SEQUENCES", 100)
    cache = compressed.ColumnCache(most * compressed._OBJECTS)
    monkeypatch.setattr(compressed._local, "cache", cache, raising=False)
    chance, files, model = Random(1), Files(), {}
    stream = files.create()
    for number in range(500):
        message = b"s.%d" % chance.randrange(400), b"", bytes(chance.randrange(400))
        model[stream.append(number, *message)] = message
        files.settle(stream.commit())
        files.clock.advance(0.01)
    files.reopen()
    stream = files.streams["S"]

    def decoded() -> int:
        blocks = [block for _, block in stream.message_index.blocks_from(1)]
        columns = [each for b in blocks for each in (b.subject, b.preceding, b.size, b.place)]
        return sum(isinstance(each, memoryview) for each in columns)

    assert decoded() <= 1
    calls = files.disk.calls
    assert stream.subjects_of([*model]) == [each[0] for each in model.values()]
    assert files.disk.calls == calls
    for seq in 2 * chance.sample([*model], len(model)):
        found = stream.load(seq)
        assert (found and found[2:]) == model.get(seq)
        if seq % 90 == 0:
            stream.remove(seq)
            model.pop(seq, None)
    assert (decoded() <= 5) == (most == 5)


def _replace_values(files: Files, count: int) -> dict[bytes, int]:
    """Replace values of 600 keys, each with a commit; return the last message of each key."""
    chance, stream, last = Random(1), files.create(), {}
    for number in range(count):
        key = b"k.%d" % chance.randrange(600)
        seq = stream.append(number, key, b"", b"x")
        if key in last:
            stream.remove(last[key], erase=number % 100 == 0)
        last[key] = seq
        files.settle(stream.commit())
        files.clock.advance(0.01)
    return last


@pytest.mark.skipif(not COMPILED, reason="needs compiled modules")
@pytest.mark.parametrize("hinted", [True, False])
def test_removals_in_hints_and_messages_in_joined_segments_are_not_decoded(
    hinted: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_small_blocks(monkeypatch)
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 4000)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 4000)
    if hinted:
        monkeypatch.setattr(Reclaimer, "choose_join", lambda reclaimer: None)
    else:
        monkeypatch.setattr(HintWriter, "choose", lambda writer: None)
    files = Files()
    last = _replace_values(files, 1000 if hinted else 2500)
    decoded, counts, states = _count_decoded(monkeypatch), [], []
    for compiled in (True, False):
        monkeypatch.setattr(replay, "COMPILED", compiled)
        decoded.clear()
        files.disk.kill()
        files.restart()
        stream = files.streams["S"]
        assert {key: state.last for key, state in stream.subjects(None)} == last
        counts.append(len(decoded))
        states.append((stream.messages, stream.size, stream.first_seq, stream._index.live))
    assert states[0] == states[1]
    assert counts[0] < counts[1] - 250
