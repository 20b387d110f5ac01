"""SipHash-1-3, for tables whose keys come from peers."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

siphash13 = pytest.importorskip(
    "pubsub.router.native.hashing", exc_type=ImportError, reason="not compiled: pip install -e ."
).siphash13

KEY = bytes(range(16))


@pytest.mark.parametrize(
    ("length", "digest"),
    [
        (0, "dcc40f055801acab"),
        (1, "93ca577df39bf4c9"),
        (2, "4dd4c74d029bcb82"),
        (3, "fbf7dde7b80af88b"),
    ],
)
def test_published_vectors_are_reproduced(length: int, digest: str) -> None:
    """These are the first of the common test vectors of SipHash-1-3, with ascending bytes."""
    assert siphash13(bytes(range(length)), KEY).to_bytes(8, "little").hex() == digest


@pytest.mark.skipif(
    sys.implementation.name != "cpython" or sys.version_info < (3, 11),
    reason="only CPython 3.11 and newer hash bytes by SipHash-1-3",
)
def test_hashes_equal_those_of_cpython_for_every_length() -> None:
    """With PYTHONHASHSEED=0, CPython's key is all zeros."""
    program = "print(*(hash(bytes(range(n))) % 2**64 for n in range(1, 200)))"
    environment = {**os.environ, "PYTHONHASHSEED": "0"}
    output = subprocess.run(
        [sys.executable, "-c", program], env=environment, capture_output=True, check=True
    )
    expected = [int(word) for word in output.stdout.split()]
    assert [siphash13(bytes(range(n)), bytes(16)) for n in range(1, 200)] == expected


def test_each_bit_of_data_and_key_changes_the_hash() -> None:
    """In a weaker hash, bit 63 of one word and bits 63 and 31 of the next cancelled each other
    out."""
    data = b"orders.europe.germany.berlin"
    seen = {siphash13(data, KEY)}
    changed = [(data, KEY, 0, (7, 15, 11))]
    changed += [(data, KEY, 0, (at,)) for at in range(len(data))]
    changed += [(data, KEY, 1, (at,)) for at in range(len(KEY))]
    for words, key, which, places in changed:
        both = [bytearray(words), bytearray(key)]
        for at in places:
            both[which][at] ^= 0x80
        seen.add(siphash13(bytes(both[0]), bytes(both[1])))
    assert len(seen) == len(changed) + 1


def test_key_of_another_length_is_refused() -> None:
    with pytest.raises(ValueError, match="a key has 16 bytes, not 3"):
        siphash13(b"", b"abc")
