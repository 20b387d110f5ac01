"""The tree of subjects finds what a comparison with each one finds, and looks at little else."""

from __future__ import annotations

from collections.abc import Iterable
from random import Random

import pytest

from pubsub.jetstream.filters import SubjectFilter
from pubsub.jetstream.subject_tree import TokenTree, matcher
from tests.jetstream.patterns import is_match, pattern_for

_ALL = 10**9


def _tree(subjects: Iterable[bytes]) -> TokenTree:
    tree = TokenTree()
    for subject in subjects:
        tree.add(subject)
    return tree


def _subject(random: Random) -> bytes:
    tokens = random.choices(
        [b"a", b"b", b"ab", b"*", b">", b"*a", b""], [9, 9, 4, 1, 1, 1, 1], k=40
    )
    if random.random() < 0.2:
        # longer than the tree is deep, and alike up to there
        return b".".join([b"a"] * random.randint(30, 34) + tokens[: random.randint(1, 3)])
    tokens[random.randrange(5)] = b"%d" % random.randrange(30)
    return b".".join(tokens[: random.randint(1, 5)]) or b"a"


@pytest.mark.parametrize("seed", range(4))
def test_look_ups_follow_subjects_that_come_and_go(seed: int) -> None:
    random, tree = Random(seed), TokenTree()
    present: list[bytes] = []
    for step in range(1500):
        if present and random.random() < (0.25 if step < 1000 else 0.95):
            tree.remove(present.pop(random.randrange(len(present))))
        elif (subject := _subject(random)) not in present:
            tree.add(subject)
            present.append(subject)
        assert len(tree) == len(present)
        if step % 10 == 0:
            similar = random.choices([*present, b"a"], k=random.choice([1, 1, 2, 6]))
            patterns = [pattern_for(random, each) for each in similar]
            expected = sorted(s for s in present if any(is_match(p, s) for p in patterns))
            found = tree.matching(patterns, _ALL)
            assert found is not None
            assert sorted(found) == expected
            limited = tree.matching(patterns, random.randrange(80))
            assert limited is None or sorted(limited) == expected
            for matches in (matcher(patterns), SubjectFilter([*patterns, b"x.>"]).matches):
                assert sorted(filter(matches, present)) == expected
            assert not tree.covers(patterns[0]) or len(expected) == len(present)


@pytest.mark.parametrize(
    ("form", "pattern", "matches"),
    [
        ("KV.g{group}.k{key}", b"KV.g7.*", 50),
        ("KV.g{group}.k{key}", b"KV.g7.>", 50),
        ("KV.g{group}.k{key}", b"KV.*.k7", 1),
        ("KV.k{key}", b"*.k7", 1),
        ("KV.k{key}", b"KV.k7.>", 0),
        ("KV.k{key}", b"KV.*.*", 0),
        ("k{key}.g{group}", b"*.g7", 50),
        ("k{key}.email", b"*.phone", 0),
        ("g{group}.k{key}.email", b"g7.*.email", 50),
        ("a.k{key}.b.c.d.e.f.g", b"a.k7.*.c.>", 1),
        ("a.b.c.d.e.f.g.k{key}.h", b"*.b.*.d.e.f.*.k7.*", 1),
    ],
)
def test_a_look_up_takes_as_many_steps_as_subjects_match(
    form: str, pattern: bytes, matches: int
) -> None:
    tree = _tree(form.format(group=key // 50, key=key).encode() for key in range(5000))
    found = tree.matching([pattern], 20 + 2 * matches)
    assert found is not None
    assert len(found) == matches
    assert tree.matching([b">"], 4999) is None


def test_several_patterns_share_the_limit() -> None:
    tree = _tree(b"g%d.k%d" % (key % 100, key) for key in range(1000))
    patterns = [b"g%d.*" % group for group in range(5)]
    assert len(tree.matching([*patterns, b"g1.k1"], 80) or ()) == 50
    assert tree.matching(patterns, 49) is None


def test_removed_subjects_leave_nothing_to_look_at() -> None:
    subjects = [b"a.%d.b.%d" % (key // 2, key) for key in range(9000)]
    tree = _tree(subjects)
    for subject in subjects[1:]:
        tree.remove(subject)
    assert tree.matching([b">"], 5) == subjects[:1]
    tree.remove(subjects[0])
    assert tree.matching([b">"], 5) == []
    tree.add(b"c.d")
    assert tree.matching([b"*.d"], 5) == [b"c.d"]


def test_a_pattern_covers_subjects_that_all_begin_with_it() -> None:
    tree = _tree([b"KV.b.one", b"KV.b.other.key"])
    patterns = b"KV.>", b"KV.b.>", b"KV.b.*", b"KV.b.one.>"
    assert [tree.covers(each) for each in patterns] == [True, True, False, False]
    tree.add(b"KV.b")
    assert [tree.covers(each) for each in patterns] == [True, False, False, False]
    tree.add(b"KV.b..")
    assert not tree.covers(b"KV.>")
