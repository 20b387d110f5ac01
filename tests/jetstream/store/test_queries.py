"""Searches with filters give the answers of a plain model, and skip what cannot match."""

from __future__ import annotations

from array import array
from collections import Counter
from collections.abc import Callable, Iterable
from random import Random
from typing import Any

import pytest

from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.store import blocks, index, queries, selection
from pubsub.jetstream.store.columns import Column, is_even, pack
from pubsub.jetstream.store.files.placed import PlacedIndex
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.jetstream.store.selection import SelectedNumbers
from pubsub.jetstream.store.subjects import SubjectTable
from pubsub.jetstream.streams import search
from tests.jetstream.patterns import is_match, pattern_for
from tests.jetstream.store.stores import use_small_blocks
from tests.support.finished import finished
from tests.support.thorough import rounds


class _Opaque:
    """A filter that does not show its patterns."""

    literal = b""

    def __init__(self, selected: SubjectFilter) -> None:
        self.matches = selected.matches


class _History:
    """Changes an index at random, and a dictionary in the same way."""

    def __init__(self, seed: int) -> None:
        self.random = Random(seed)
        self.index = PlacedIndex()
        # the numbers of these subjects soon need more than 32 bits
        self.first_number = 2**32 - 20 if seed % 2 else 0
        self.index.table = SubjectTable(self.first_number)
        self.store = MemoryStream("S", b"", 0, 1)
        self.store._index = self.index
        self.model: dict[int, bytes] = {}
        self._kept: dict[int, bytes] = {}
        self._keys = self.random.choice([3, 20, 300])

    def subject(self) -> bytes:
        key = self.random.randrange(self.random.choice([2, self._keys]))
        return b"S.g%d.k%d" % (key % 4, key) + b".x" * (key % 3 == 2)

    def selection(self) -> tuple[Any, Callable[[bytes], bool]]:
        random = self.random
        count = random.choice([1, 1, 1, 3, 20])
        patterns = [
            random.choice([s := self.subject(), pattern_for(random, s)]) for _ in range(count)
        ]
        selected = SubjectFilter(patterns)
        known: dict[bytes, bool] = {}

        def matches(subject: bytes) -> bool:
            if subject not in known:
                known[subject] = any(is_match(each, subject) for each in patterns)
            return known[subject]

        return _Opaque(selected) if random.random() < 0.1 else selected, matches

    def change(self) -> None:
        changes = {
            self._append: 30,
            self._remove: 20,
            self._remove_all: 6,
            self._remove_before: 3,
            self._skip: 2,
            self._freeze: 8,
            self._keep: 12,
            self._revert: 5,
        }
        self.random.choices([*changes], [*changes.values()])[0]()

    def _append(self) -> None:
        same = self.subject() if self.random.random() < 0.2 else b""
        for _ in range(self.random.choice([1, 5, 40])):
            subject = same or self.subject()
            self.model[self.index.append(subject, 10, 0)] = subject

    def _remove(self) -> None:
        for seq in self.random.sample([*self.model], min(len(self.model), 3)):
            assert self.index.remove(seq) == self.model.pop(seq)

    def _remove_all(self) -> None:
        first, share = self.random.randint(1, self.index.last_seq + 1), self.random.choice([0.5, 1])
        seqs = [s for s in self.model if first <= s < first + 50 and self.random.random() < share]
        self.index.remove_all(seqs)
        for seq in seqs:
            del self.model[seq]

    def _remove_before(self) -> None:
        last = self.index.last_seq
        seq = self.random.choice([last + 1, last - 2, *[self.index.first_seq + 20] * 4])
        self.index.remove_before(seq)
        self.model = {each: subject for each, subject in self.model.items() if each >= seq}

    def _skip(self) -> None:
        self.index.skip(self.random.choice([1, 40, 100_000]))

    def _freeze(self) -> None:
        """Give blocks the columns that they would have in a hint."""
        self._keep()
        for start, block in self.index.blocks_from(1):
            if block.live and not block.frozen and start + blocks.BLOCK <= self.index.last_seq:
                columns = *block.columns[:3], array("I", block.place)
                positions = block.positions and _frozen(array("I", block.positions))
                block.freeze([*map(_frozen, columns)], 0, positions)

    def _keep(self) -> None:
        self.index.keep()
        self._kept = dict(self.model)

    def _revert(self) -> None:
        self.index.revert()
        self.model = dict(self._kept)


def _frozen(numbers: array[int]) -> Column:
    if len(numbers) > 1 and is_even(numbers):
        step = numbers[1] - numbers[0]
        return range(numbers[0], numbers[-1] + step, step) if step else numbers
    width, packed = pack(numbers)
    return memoryview(packed).cast(width)  # type: ignore[call-overload, no-any-return]


@pytest.fixture(params=[(0, 0, 0), (4, 12, 1), (1024, 16384, 1), (1024, 16384, 1024)])
def limits(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Small blocks, and limits with which small streams take each way to an answer."""
    use_small_blocks(monkeypatch)
    for name, value in {"_NEAR": 5, "_GROUP": 2, "_COUNTED": 6, "_GROUP_COUNTED": 16}.items():
        monkeypatch.setattr(queries, name, value)
    for name, value in zip(("_SOME", "_MANY", "_STRIDE"), request.param, strict=True):
        monkeypatch.setattr(queries, name, value)


def _check(history: _History) -> None:
    store, model, random = history.store, history.model, history.random
    selected, matches = history.selection()
    chosen = [seq for seq, subject in model.items() if matches(subject)]
    seq = random.choice([0, store.last_seq + 1, *random.choices([1, *model], k=6)])
    later, most = [each for each in chosen if each >= seq], random.choice([1, 3, 4096])
    found: list[int] = []
    following = max(seq, 1)
    while following:
        part, following = store.search(selected, following, most)
        assert len(part) <= most
        found += part
    assert found == later
    assert store.count(selected, seq) == finished(search.count(store, selected, seq)) == len(later)
    assert store.count(None, seq) == sum(each >= seq for each in model)
    assert store.next_seq(selected, seq) == min(later, default=0)
    earlier = [each for each in chosen if each <= seq]
    assert history.index.last_matching(selected, seq) == max(earlier, default=0)
    assert finished(search.last_sequence(store, selected)) == max(chosen, default=0)
    lasts = sorted({model[each]: each for each in earlier}.values())
    assert [*finished(search.last_sequences(store, selected, seq))] == lasts
    counted = sorted(Counter(model[each] for each in chosen).items())
    assert sorted((s, state.messages) for s, state in store.subjects(selected)) == counted
    assert store.subject_count == len({*model.values()})
    seqs = range(seq, seq + 40)
    assert store.subjects_of(seqs) == [model.get(each, b"") for each in seqs]


@pytest.mark.usefixtures("limits")
@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(rounds(2, 4)))
def test_queries_agree_with_a_model(seed: int) -> None:
    history = _History(seed)
    for _ in range(120):
        history.change()
        _check(history)


@pytest.mark.usefixtures("limits")
@pytest.mark.parametrize("seed", range(3))
def test_each_part_of_a_count_is_true_when_it_is_made(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    counted = queries._parts
    monkeypatch.setattr(
        queries, "_parts", lambda own, seq, reach: counted(own, seq, min(reach, 40))
    )
    history = _History(seed)
    for _ in range(60):
        history.change()
        selected, matches = history.selection()
        seq = history.random.choice([1, *history.model])
        for count, following in search.counts(history.store, selected, seq):
            part = range(seq, following or 2**62)
            assert count == sum(s in part and matches(each) for s, each in history.model.items())
            seq = following
            if following:
                history.change()


@pytest.mark.parametrize("seed", range(3))
def test_a_table_is_loaded_from_blocks_and_packed_subjects(
    seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_small_blocks(monkeypatch)
    history = _History(seed)
    while len(history.model) < 100:
        history.change()
    own = history.index
    expected, highest = sorted(own.subjects(None)), own.subject_numbers
    # the texts of the others are read from their messages
    parts = [own.pack_subjects(range(history.first_number + n, highest + 1, 3)) for n in (1, 2)]
    for read, succeeds in ((history.model.__getitem__, True), (lambda seq: b"", False)):
        own.table = SubjectTable(highest)
        assert own.table.load([*own.blocks_from(1)], parts, read) is succeeds
        if succeeds:
            assert sorted(own.subjects(None)) == expected
            _check(history)


def test_numbers_far_apart_are_not_confused() -> None:
    own = index.MessageIndex()
    own.append(b"a.1", 1, 0)
    for number in range(2100):
        own.remove(own.append(b"gone.%d" % number, 1, 0))
        own.append(b"b.%d" % number, 1, 0)
    own.append(b"a.1", 1, 0)
    chosen = SelectedNumbers(own.table, SubjectFilter([b"a.*"]), 1)
    chosen.add(array("Q", [1]))
    assert sum(chosen.count(block.subject, 0, 4096) for _, block in own.blocks_from(1)) == 2


def test_a_large_table_is_freed_in_steps() -> None:
    own = _filled(b"k.%d" % key for key in range(15_000))
    table, steps = own.table, 0
    stale = table.get(b"k.1")
    discarded: list[Any] = []
    own.discard = discarded.append
    own.clear()
    while discarded[0]:
        discarded[0].popitem()
        steps += 1
    assert steps > 100
    assert stale is not None
    assert table.numbered(stale.number) is None


# what is looked at


def _filled(subjects: Iterable[bytes]) -> index.MessageIndex:
    own = index.MessageIndex()
    for subject in subjects:
        own.append(subject, 1, 0)
    return own


@pytest.fixture
def examined(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The number of positions of each part of a column that a query has read."""
    sizes: list[int] = []

    class Watched:
        def __init__(self, *arguments: Any) -> None:
            self._own = SelectedNumbers(*arguments)

        def __getattr__(self, name: str) -> Any:
            found = getattr(self._own, name)
            if name not in ("positions", "count", "last"):
                return found

            def read(subjects: Column, at: int, end: int, *others: int) -> Any:
                sizes.append(end - at)
                return found(subjects, at, end, *others)

            return read

    def count_numbers(columns: list[Column], most: int) -> array[int] | None:
        sizes.extend(map(len, columns))
        return selection.count_numbers(columns, most)

    monkeypatch.setattr(queries, "SelectedNumbers", Watched)
    monkeypatch.setattr(queries, "count_numbers", count_numbers)
    return sizes


_MESSAGES = 10 * blocks.BLOCK


@pytest.mark.parametrize("pattern", [b"S.3.a", b"S.3.*", b"S.*.a"])
def test_counts_of_blocks_spare_the_next_count_their_messages(
    examined: list[int], pattern: bytes
) -> None:
    own = _filled(b"S.%d.%c" % (seq % 10, b"ab"[seq % 4 > 2]) for seq in range(1, _MESSAGES))
    expected = [
        seq for seq in range(100, _MESSAGES) if is_match(pattern, own.subjects_of([seq])[0])
    ]
    assert own.count(SubjectFilter([b"S.1.*"]), 100) > 0
    assert sum(examined) > 9 * blocks.BLOCK
    examined.clear()
    assert own.count(SubjectFilter([pattern]), 100) == len(expected)
    assert sum(examined) <= 2 * blocks.BLOCK
    examined.clear()
    own.remove(expected[len(expected) // 2])
    assert own.count(SubjectFilter([pattern]), 100) == len(expected) - 1
    assert 2 * blocks.BLOCK < sum(examined) <= 3 * blocks.BLOCK


def test_counts_of_groups_serve_blocks_with_many_subjects(
    examined: list[int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(queries, "_GROUP", 2)
    own = _filled(b"S.%d.%d" % (seq % 2, seq % 500) for seq in range(1, _MESSAGES + 10))
    selected, seq = SubjectFilter([b"S.1.*"]), 2 * blocks.BLOCK - 10
    expected = _MESSAGES // 2 - blocks.BLOCK + 10
    assert own.count(selected, seq) == expected
    assert sum(examined) >= 8 * blocks.BLOCK
    examined.clear()
    assert own.count(selected, seq) == expected
    assert sum(examined) < 2 * blocks.BLOCK
    own.remove(5 * blocks.BLOCK + 1)
    assert own.count(selected, seq) == expected - 1


def test_a_search_skips_blocks_without_its_subjects(examined: list[int]) -> None:
    rare = [b"rare.1"] * 300
    own = _filled([*rare, *[b"S.a", b"S.b"] * (_MESSAGES // 2), *rare])
    assert own.next_seq(SubjectFilter([b"rare.*"]), 301) == _MESSAGES + 301
    assert sum(examined) > _MESSAGES
    examined.clear()
    assert own.next_seq(SubjectFilter([b"rare.*"]), 301) == _MESSAGES + 301
    assert sum(examined) < 3 * blocks.BLOCK


@pytest.mark.parametrize("pattern", [b"S.7.a", b"S.7.*", b"*.7.>"])
def test_few_messages_among_many_subjects_are_found_without_the_blocks(
    examined: list[int], pattern: bytes
) -> None:
    own = _filled(b"S.%d.a" % (seq % 10_000) for seq in range(1, _MESSAGES))
    selected = SubjectFilter([pattern])
    assert own.count(selected, 8) == 4
    assert [*own.each_from(selected, 8)] == [10_007, 20_007, 30_007, 40_007]
    assert own.last_matching(selected, own.last_seq) == 40_007
    assert sum(examined) <= 256
    assert own.count(_Opaque(selected), 8) == 4  # type: ignore[arg-type]
    assert sum(examined) > _MESSAGES - 8


def test_a_filter_for_all_subjects_is_counted_at_once(examined: list[int]) -> None:
    own = _filled(b"KV.b.%d" % key for key in range(20_000))
    assert [*queries.counts(own, SubjectFilter([b"KV.b.>"]), 2)] == [(19_999, 0)]
    assert not examined
    assert own.count(SubjectFilter([b"KV.*.*"]), 2) == 19_999
    assert examined


@pytest.mark.parametrize(("history", "hot"), [(10, 1), (10, 3), (2000, 1)])
def test_a_write_does_not_search_the_blocks_of_idle_keys(
    monkeypatch: pytest.MonkeyPatch, history: int, hot: int
) -> None:
    own, keys = index.MessageIndex(), [b"hot.%d" % key for key in range(hot)]
    for key in range(200):
        own.append(b"idle.%d" % key, 1, 0)
        own.skip(blocks.BLOCK)
    own.skip(-own.last_seq % blocks.BLOCK)
    seqs = [own.append(key, 1, 0) for key in keys * (history + 150)]
    searched: list[int] = []
    numbers_from = own._numbers_from

    def watched(seq: int) -> Iterable[int]:
        for number in numbers_from(seq):
            searched.append(number)
            yield number

    monkeypatch.setattr(own, "_numbers_from", watched)
    own.remove_all(seqs[: 50 * hot])
    for key, first in zip(keys, seqs[50 * hot :], strict=False):
        assert own.subject_state(key) == (first, first + (history + 99) * hot, history + 100)
    assert len(searched) < 20 * hot
