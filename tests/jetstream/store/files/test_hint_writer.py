"""The index data for a large hint is copied in several turns, while the stream changes."""

from __future__ import annotations

from typing import Any

import pytest

from pubsub.jetstream.store.files import hint_writer, reclaim, rollover
from pubsub.jetstream.store.files import stream as stream_module
from tests.jetstream.store.files.hinted import everything, hints_of, let_work, reopen
from tests.jetstream.store.stores import Files, use_small_blocks

MESSAGES = 200


@pytest.fixture
def files(monkeypatch: pytest.MonkeyPatch) -> Files:
    """A stream that has just closed its first segment, whose hint takes seven turns."""
    use_small_blocks(monkeypatch)
    monkeypatch.setattr(hint_writer, "AT_ONCE", 16)
    monkeypatch.setattr(rollover, "MOST_SEQUENCES", MESSAGES - 1)
    made = Files()
    stream = made.create()
    for number in range(MESSAGES):
        stream.append(number, b"s.%d" % (number % 30), b"", b"%d" % number * 10)
    stream.commit()
    return made


def next_turn(files: Files) -> None:
    """Run the calls that are due, but not those that they schedule."""
    for call in [each for each in files.clock.getDelayedCalls() if not each.getTime()]:
        if call.active():
            files.clock.calls.remove(call)
            call.called = 1
            call.func(*call.args, **call.kw)


def test_hint_is_right_although_messages_are_removed_meanwhile(
    files: Files, monkeypatch: pytest.MonkeyPatch
) -> None:
    stream = files.streams["S"]
    for turn in range(5):
        # all messages of a subject, in copied parts and in later ones
        stream.remove_all(range(turn + 2, MESSAGES + 1, 30))
        stream.append(1, b"s.%d" % (turn + 1), b"", b"")
        stream.commit()
        next_turn(files)
        assert hints_of(files) == []
    let_work(files)
    expected = everything(stream)
    assert reopen(files, monkeypatch) == 1
    assert everything(files.streams["S"]) == expected


def test_segment_gets_no_hint_while_its_messages_are_moved(
    files: Files, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The index has the offsets in the joined segment, which a crash discards."""
    monkeypatch.setattr(stream_module, "RECLAIM_AFTER", 1)
    monkeypatch.setattr(reclaim, "_LITTLE", 1)
    stream: Any = files.streams["S"]
    stream.remove_all([seq for seq in range(2, MESSAGES) if seq % 10])
    stream.commit()
    for _ in range(100):
        if len(stream.log.segments) < 3:
            next_turn(files)
    assert len(stream.log.segments) == 3
    expected = everything(stream)
    files.disk.kill()
    files.restart()
    assert everything(files.streams["S"]) == expected
