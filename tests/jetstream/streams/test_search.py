"""Searches of a whole stream are done in steps, and the stream may change in between."""

from __future__ import annotations

import pytest

from pubsub.jetstream.filters import make_filter
from pubsub.jetstream.store import queries
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.jetstream.streams.search import (
    count,
    count_subjects,
    deleted,
    each_subject,
    last_message,
    next_message,
)
from tests.finished import finished


def _stream(*subjects: bytes) -> MemoryStream:
    stream = MemoryStream("S", b"", 0, 1)
    for subject in subjects:
        stream.append(1, subject, b"", b"")
    return stream


def test_subjects_are_sorted_and_counted() -> None:
    stream = _stream(b"b.1", b"a.2", b"b.1", b"c")
    assert finished(count_subjects(stream, make_filter(["*.*"]))) == [(b"a.2", 1), (b"b.1", 2)]
    assert finished(count_subjects(stream, make_filter(["c"]))) == [(b"c", 1)]
    assert finished(count_subjects(stream, make_filter(["none"]))) == []


def test_messages_are_counted_from_a_sequence_on() -> None:
    stream = _stream(b"a", b"b", b"a", b"c")
    for seq, expected in ((1, (4, 2, 3)), (2, (3, 1, 2)), (5, (0, 0, 0))):
        filters = ([], ["a"], ["a", "b"])
        found = [finished(count(stream, make_filter(each), seq)) for each in filters]
        assert tuple(found) == expected


def test_sequences_without_messages_are_found() -> None:
    stream = _stream(*[b"a"] * 6)
    stream.remove(1)
    stream.remove(3)
    stream.remove(6)
    stream.skip(2)
    assert finished(deleted(stream)) == [3, 6, 7, 8]
    stream.append(1, b"a", b"", b"")
    assert finished(deleted(stream)) == [3, 6, 7, 8]


def test_subject_that_is_removed_meanwhile_is_omitted() -> None:
    stream = _stream(*(b"s.%d" % number for number in range(200)))
    found: list[bytes] = []
    work = each_subject(stream, None, lambda subject, state: found.append(subject))
    next(work)
    stream.remove(200)
    stream.append(1, b"new", b"", b"")
    finished(work)
    assert found == [b"s.%d" % number for number in range(199)]


def test_the_last_message_is_found_again_if_it_is_removed_meanwhile(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(queries, "last_at_once", lambda index, selected: None)
    stream = _stream(*(b"s.%d" % number for number in range(100)))
    work = last_message(stream, make_filter(["s.*"]))
    next(work)
    stream.remove(100)
    message = finished(work)
    assert message is not None
    assert message.seq == 99
    assert finished(last_message(stream, make_filter(["none.*"]))) is None


def test_the_next_message_can_be_far_away() -> None:
    stream = _stream(*[b"a"] * 10_000, b"b")
    for wanted in ("b", "*.x"):
        message = finished(next_message(stream, make_filter([wanted]), 1))
        assert (message.seq if message is not None else 0) == (10_001 if wanted == "b" else 0)
