"""Numbers of variable length."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pubsub.jetstream.backups.contents import InvalidArchive
from pubsub.jetstream.natsfiles.numbers import Numbers
from tests.jetstream.natsfiles.writing import number, signed


@given(st.lists(st.integers(0, 2**64 - 1)), st.lists(st.integers(-(2**63), 2**63 - 1)))
def test_numbers_are_read_as_written(unsigned: list[int], others: list[int]) -> None:
    data = b"".join([*map(number, unsigned), *map(signed, others)])
    numbers = Numbers(data)
    assert [numbers.unsigned() for _ in unsigned] == unsigned
    assert [numbers.signed() for _ in others] == others
    assert numbers.at == len(data)


@pytest.mark.parametrize("data", [b"", b"\x80", b"\xff" * 9 + b"\x02", b"\x80" * 10 + b"\x01"])
def test_invalid_numbers_are_refused(data: bytes) -> None:
    with pytest.raises(InvalidArchive, match="cut off, or too large"):
        Numbers(data).unsigned()


def test_counts_and_sizes_are_within_the_data() -> None:
    numbers = Numbers(b"\x02abcd")
    assert numbers.count(2) == 2
    assert numbers.take(4) == b"abcd"
    with pytest.raises(InvalidArchive, match="cut off"):
        numbers.take(1)
    with pytest.raises(InvalidArchive, match="2 items do not fit in the remaining data"):
        Numbers(b"\x02abc").count(2)
