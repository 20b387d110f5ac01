"""Sectors with stamps, in Python and compiled."""

from random import Random

import pytest

from pubsub.wire.sectors import fill_sectors, python_fill_sectors


@pytest.mark.parametrize("fill", [fill_sectors, python_fill_sectors], ids=["used", "python"])
@pytest.mark.parametrize(
    ("parts", "sectors"),
    [
        ((), b""),
        ((b"abc",), b"abc<>"),
        ((b"a", b"", memoryview(b"bcdefg")), b"abc<>def<>g\0\0<>"),
    ],
)
def test_each_sector_ends_with_the_stamp(fill, parts, sectors):
    assert fill(parts, 3, b"<>") == sectors


def test_the_compiled_twin_agrees_wherever_the_parts_end():
    random = Random(1)
    for _ in range(500):
        parts = tuple(random.randbytes(random.randrange(30)) for _ in range(random.randrange(5)))
        arguments = parts, random.randint(1, 12), random.randbytes(8)
        assert fill_sectors(*arguments) == python_fill_sectors(*arguments)
