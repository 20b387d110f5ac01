"""The compiled checksum is that of zlib."""

from __future__ import annotations

import random
import zlib
from typing import Any

import pytest


@pytest.fixture
def crc32() -> Any:
    return pytest.importorskip(
        "pubsub.wire.native.crc32", reason="not compiled: pip install -e ."
    ).crc32


def test_checksums_are_those_of_zlib(crc32: Any) -> None:
    data = random.Random(1).randbytes(1000)
    for size in [*range(200), 999, 1000]:
        for start in (0, 1, 5):
            part = data[start : start + size]
            assert crc32(part) == zlib.crc32(part)
            assert crc32(part, 0xDEADBEEF) == zlib.crc32(part, 0xDEADBEEF)
