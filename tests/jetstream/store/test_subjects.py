"""A table of subjects shrinks when most of them are removed, and still finds the others."""

from __future__ import annotations

import tracemalloc
from random import Random

import pytest

from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.store.subjects import SubjectTable
from tests.jetstream.patterns import is_match

_MANY = 40_000


def _remove(table: SubjectTable, text: bytes) -> None:
    known = table.get(text)
    assert known is not None
    table.remove(known)


@pytest.mark.parametrize("shape", [b"k.%d", b"k.%d.state", b"%d.a.b.c"])
def test_memory_follows_the_subjects_that_are_left(shape: bytes) -> None:
    tracemalloc.start()
    try:
        table = SubjectTable()
        for key in range(_MANY):
            table.add(shape % key, key + 1)
        # The newest nodes have many members.
        for key in range(200):
            table.add(b"late.%d" % key + b".x" * (key % 2), 1)
        full = tracemalloc.get_traced_memory()[0]
        for key in range(_MANY):
            if key % 100:
                _remove(table, shape % key)
        assert tracemalloc.get_traced_memory()[0] < full / 4
    finally:
        tracemalloc.stop()
    assert len(table) == _MANY // 100 + 200


def _check(table: SubjectTable, model: dict[bytes, int], random: Random) -> None:
    assert len(table) == len(model)
    for text, seq in model.items():
        known = table.get(text)
        assert known is not None
        assert (known.first, table.text_of(known.number)) == (seq, text)
    one = random.choice([*model]).split(b".")
    for pattern in (b"late.*", b"late.*.>", b"*.*.v3", b".".join([*one[:2], b">"]), b">"):
        found = table.matching(SubjectFilter([pattern]), 10 * _MANY)
        assert found is not None
        assert sorted(map(table.text_of, found)) == sorted(t for t in model if is_match(pattern, t))


@pytest.mark.parametrize("is_queue", [False, True])
def test_subjects_are_found_while_the_table_shrinks_and_grows(is_queue: bool) -> None:
    random, table = Random(1), SubjectTable()
    model: dict[bytes, int] = {}

    def add(prefix: bytes) -> None:
        seq = table.numbers + 1
        rest = random.choice([b"", b".v%d" % (seq % 5), b".v%d" % (seq % 5), b".a.b.%d" % seq])
        text = b"%s.%d%s" % (prefix, random.randrange(15_000), rest)
        if text not in model:
            table.add(text, seq)
            model[text] = seq

    for _ in range(2):
        for count in range(20_000):
            add(b"k" if count < 17_000 else b"late")
        leaving = [text for text in model if random.random() < 0.97]
        if not is_queue:
            random.shuffle(leaving)
        for count, text in enumerate(leaving):
            _remove(table, text)
            del model[text]
            if not count % 10:
                add(b"late")
            if count > 8000 and not count % 3000:
                _check(table, model, random)
        _check(table, model, random)


def test_a_scan_finds_each_remaining_subject_once_while_the_table_shrinks() -> None:
    table = SubjectTable()
    subjects = [table.add(b"k.%d" % key, key + 1) for key in range(_MANY)]
    kept = {known.number: known for known in subjects[::10]}
    found: list[int] = []
    for numbers in table.scan(None):
        if not found:
            for known in subjects:
                if known.number not in kept:
                    table.remove(known)
        found += filter(kept.__contains__, numbers)
    assert sorted(found) == [*kept]
    assert [known.first for known in kept.values()] == [*range(1, _MANY, 10)]
