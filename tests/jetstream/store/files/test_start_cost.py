"""A start runs no Python code for each message, and keeps no hints in memory."""

from __future__ import annotations

from random import Random
from typing import Any

import pytest

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.files import records, replay, rollover
from pubsub.jetstream.store.files.framed import FramedDisk
from pubsub.jetstream.store.files.hint_writer import HintWriter
from pubsub.jetstream.store.files.placed import PlacedIndex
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


def test_hints_are_unloaded_after_their_subjects_were_counted(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    use_small_blocks(monkeypatch)
    monkeypatch.setattr(rollover, "SMALLEST_SEGMENT", 2000)
    monkeypatch.setattr(rollover, "LARGEST_SEGMENT", 2000)
    files = Files()
    stream = files.create()
    for number in range(200):
        stream.append(number, b"s.%d" % (number % 7), b"", b"x")
        files.settle(stream.commit())
        files.clock.advance(0.01)
    events: list[str] = []

    def learn(index: Any, *arguments: Any, real: Any = PlacedIndex.learn_subjects) -> Any:
        events.append("count")
        return real(index, *arguments)

    monkeypatch.setattr(PlacedIndex, "learn_subjects", learn)
    monkeypatch.setattr(FramedDisk, "unload", lambda disk, mapped: events.append("unload"))
    files.reopen()
    hints = sum(path.endswith(".hint") for path in files.disk.tree)
    assert hints > 1
    assert events[events.index("count") :] == ["count", *["unload"] * hints]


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
