"""Large dictionaries behave like plain ones, and never allocate much memory at once."""

from __future__ import annotations

import tracemalloc
from collections.abc import Callable, Iterable
from copy import deepcopy
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.router.large_dicts import BytesDict, PlainSequenceDict, SequenceDict
from pubsub.steps import current_items

compiled = pytest.mark.skipif(
    SequenceDict is PlainSequenceDict, reason="needs the compiled modules: pip install -e ."
)

#: Ranges that fill and empty several parts, and numbers that no stream has.
_NUMBERS = st.one_of(
    st.builds(range, st.integers(0, 6000), st.integers(0, 6000), st.integers(1, 40)),
    st.lists(st.sampled_from([-1, 0, 1023, 1024, 2**63, 2**64 - 1, 2**64, 2**64 + 1024])),
)
_CHANGES = st.lists(st.tuples(st.sampled_from(["set", "pop", "popitem"]), _NUMBERS), max_size=8)


def _text(number: int) -> bytes:
    return b"%d" % number


@given(st.sampled_from([(SequenceDict, int), (BytesDict, _text)]), _CHANGES)
def test_contents_are_those_of_a_plain_dictionary(
    tested: tuple[Any, Callable[[int], Any]], changes: list[tuple[str, Iterable[int]]]
) -> None:
    kind, key_of = tested
    items, model = kind(), {}
    for value, (change, numbers) in enumerate(changes):
        for key in map(key_of, numbers):
            assert (key in items, items.get(key)) == (key in model, model.get(key))
            if change == "set":
                items[key] = model[key] = value
            elif change == "pop":
                assert items.pop(key, None) == model.pop(key, None)
            elif model:
                removed, its_value = items.popitem()
                assert model.pop(removed) == its_value
        assert len(items) == len(model)
    assert items == model == dict(items) == kind(items) == kind(model) == deepcopy(items)


def test_no_key_is_lost_when_a_dictionary_is_divided() -> None:
    items = BytesDict()
    for number in range(10_000):
        items[_text(number)] = number
    assert [items[_text(number)] for number in range(10_000)] == [*range(10_000)]
    assert sorted(items.values()) == [*range(10_000)]


@pytest.mark.parametrize(("kind", "key"), [(SequenceDict, 1), (BytesDict, b"a")])
def test_missing_keys_raise_key_error(kind: Any, key: Any) -> None:
    items = kind()
    for use in (items.__getitem__, items.__delitem__, items.pop, lambda _: items.popitem()):
        with pytest.raises(KeyError):
            use(key)


@given(
    st.sampled_from([PlainSequenceDict, SequenceDict]),
    st.lists(st.tuples(st.integers(0, 1500), st.integers(0, 1500), st.integers(1, 3))),
)
def test_ascending_keys_stay_in_order(kind: Any, rounds: list[tuple[int, int, int]]) -> None:
    items, model, last = kind(), [], 0
    for added, removed, step in rounds:
        model += range(last + 1, last + 1 + added)
        items.update(dict.fromkeys(range(last + 1, last + 1 + added)))
        last += added
        for key in model[:removed:step]:
            del items[key]
            assert not items or items.first() in items
        del model[:removed:step]
        assert items.first() == (model[0] if model else 0)
    assert [*items] == model


@pytest.mark.parametrize("kind", [PlainSequenceDict, SequenceDict], ids=["plain", "installed"])
def test_items_may_change_while_they_are_read(kind: Any) -> None:
    items = kind(dict.fromkeys(range(3000), "old"))
    reading = current_items(items)
    assert next(reading) == (0, "old")
    for key in range(1, 2998):
        del items[key]
    items[2999] = "new"
    assert [*reading] == [(2998, "old"), (2999, "new")]


def _largest_growth(items: Any, keys: Iterable[Any]) -> int:
    """The most bytes that are allocated to add one of the keys."""
    largest, listed = 0, [*keys]
    tracemalloc.start()
    try:
        for key in listed:
            tracemalloc.clear_traces()
            items[key] = None
            largest = max(largest, tracemalloc.get_traced_memory()[1])
    finally:
        tracemalloc.stop()
    return largest


@compiled
@pytest.mark.parametrize(("kind", "key_of"), [(SequenceDict, int), (BytesDict, _text)])
def test_growth_takes_small_steps(kind: Any, key_of: Callable[[int], Any]) -> None:
    keys = [*map(key_of, range(50_000))]
    assert _largest_growth(kind(), keys) < 400_000
    assert _largest_growth({}, keys) > 2_000_000


@compiled
@pytest.mark.parametrize("in_flight", [1000, 100_000])
def test_few_remaining_keys_take_little_memory(in_flight: int) -> None:
    """Such as one message in a thousand that is never acknowledged."""
    items: SequenceDict[None] = SequenceDict()
    tracemalloc.start()
    try:
        for start in range(0, 100_000, in_flight):
            for key in range(start, start + in_flight):
                items[key] = None
            for key in range(start, start + in_flight):
                if key % 1000:
                    del items[key]
        used = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert len(items) == 100
    # full tables would take 3.6 MB
    assert used < 300_000
