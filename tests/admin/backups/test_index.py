"""The index of a chain finds the positions of ranges of sequences."""

from contextlib import closing
from random import Random

import pytest

from pubsub.admin.backups import index


@pytest.mark.parametrize("seed", range(20))
def test_removed_ranges_are_below_the_floor_or_returned(seed, monkeypatch):
    monkeypatch.setattr(index, "_BLOCK", 7)
    monkeypatch.setattr(index, "_SORTED", 4)
    chance = Random(seed)
    seqs = sorted(chance.sample(range(1, 101), chance.choice([40, 100])))
    ranges = [(first, first + chance.randrange(12)) for first in chance.sample(range(1, 110), 9)]
    ranges += [(1, 15)] * (seed % 2)
    with closing(index.ChainIndex(has_subjects=True)) as chain:
        for seq in seqs:
            chain.add([seq], [b"key"])
        positions = chain.remove_ranges(ranges)
        left = [each.seq for each in chain.select(bool)][::-1]
        assert left == [seq for seq in seqs if not any(a <= seq <= b for a, b in ranges)]
        saved = {*positions, *range(chain.removed.floor)}
        assert [seq for at, seq in enumerate(seqs) if at not in saved] == left
        assert chain.remaining == len(left)
