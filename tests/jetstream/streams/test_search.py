"""Searches of a whole stream are done in steps, and the stream may change in between."""

from __future__ import annotations

from collections import Counter
from typing import Any

import pytest
from twisted.python.components import proxyForInterface

from pubsub.jetstream.filters import SubjectFilter, make_filter
from pubsub.jetstream.store import queries
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.jetstream.streams import search
from pubsub.jetstream.streams.search import (
    count,
    count_subjects,
    deleted,
    each_subject,
    last_message,
    next_message,
)
from pubsub.store_interfaces import IStreamStore
from tests.support.finished import finished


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


def test_many_subjects_are_sorted_in_steps(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(search, "_RUN", 32)
    monkeypatch.setattr(search, "_SAMPLED", 4)
    subjects = [b"s.%d" % (number * 7919 % 1000) for number in range(1500)]
    stream = _stream(*subjects)
    assert finished(count_subjects(stream, None)) == sorted(Counter(subjects).items())
    assert sum(1 for _ in count_subjects(stream, None)) > 2 * 1000 // 32 - 8


def test_the_store_of_a_plugin_gives_the_same_answers() -> None:
    stream = _stream(*(b"s.%d.%d" % (number % 3, number % 70) for number in range(500)))
    stream.remove_all(range(480, 500, 2))
    plugin = proxyForInterface(IStreamStore)(stream)
    for selected in map(SubjectFilter, (["s.1.*"], ["s.1.1"], ["*.*.9", "s.2.>"], ["none.*"])):
        for find, arguments in (
            (count, [1]),
            (count, [250]),
            (count_subjects, []),
            (last_message, []),
            (search.last_sequences, [400]),
        ):
            work: Any = find
            expected = finished(work(stream, selected, *arguments))
            assert finished(work(plugin, selected, *arguments)) == expected
            assert bool(expected) is (selected.patterns != ("none.*",))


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
    assert finished(deleted(stream, 8)) == [b",3,6,7,8"]
    stream.append(1, b"a", b"", b"")
    assert finished(deleted(stream, 8)) == [b",3,6,7,8"]
    assert finished(deleted(stream, 7)) is None


def test_long_gaps_are_listed_in_parts_up_to_a_size() -> None:
    stream = _stream(b"a")
    for gap in (9000, 0, 1, 5000):
        stream.skip(gap)
        stream.append(1, b"a", b"", b"")
    text = b"".join(b",%d" % seq for seq in range(1, stream.last_seq) if not stream.subject_of(seq))
    parts = finished(deleted(stream, len(text)))
    assert parts is not None
    assert b"".join(parts) == text
    assert max(map(len, parts)) < len(text) / 2
    assert finished(deleted(stream, len(text) - 1)) is None


def test_too_many_deleted_sequences_take_no_step() -> None:
    stream = _stream(b"a")
    stream.skip(20_000_000)
    stream.append(1, b"a", b"", b"")
    assert [*deleted(stream, 64 << 20)] == []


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
