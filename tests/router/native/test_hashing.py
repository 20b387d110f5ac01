"""SipHash-1-3, for tables whose keys come from peers."""

from __future__ import annotations

import os
import subprocess
import sys
from collections import Counter
from collections.abc import Sequence
from itertools import product
from pathlib import Path

import pytest

from tests.router.recording import World
from tests.support.needs.router import native_backend

siphash13 = pytest.importorskip(
    "pubsub.router.native.hashing", exc_type=ImportError, reason="not compiled: pip install -e ."
).siphash13

KEY = bytes(range(16))
#: With so many subscriptions, a link lists them in the order of its table and not by age.
SIDS = [b"%d" % number for number in range(2048)]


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


def table_order(sids: Sequence[bytes] = SIDS) -> list[int]:
    """Return the positions of these sids in the order of the hash table of a new router."""
    world = World(native_backend())
    world.attach("a")
    world.feed("a", b"".join(b"SUB s %b\r\n" % sid for sid in sids))
    positions = {sid: position for position, sid in enumerate(sids)}
    return [positions[each.sid] for each in world.router.subscriptions()]


def test_each_router_has_a_random_key(monkeypatch: pytest.MonkeyPatch) -> None:
    """The seed of the settings, which is the same here, has no effect on it."""
    first, second = table_order(), table_order()
    monkeypatch.setattr(os, "urandom", bytes)
    with_zeros = table_order()
    assert table_order() == with_zeros
    assert first != second
    assert with_zeros not in (first, second)


def test_each_process_has_other_keys() -> None:
    """Also with Python's own hashes fixed."""
    native_backend()
    # the installed package, not the source
    program = "import sys; sys.path.append(sys.path.pop(0))\n"
    program += f"from {__name__} import table_order; print(table_order())"
    environment = {**os.environ, "PYTHONHASHSEED": "0"}
    first, second = (
        subprocess.check_output(
            [sys.executable, "-c", program], env=environment, cwd=Path(__file__).parents[3]
        )
        for _ in range(2)
    )
    assert first != second


def colliding() -> list[bytes]:
    """Return 4096 names to which a hash that multiplies and folds gives one value with any key."""
    block = bytearray(b"s" * 16)
    for at in (7, 11, 15):
        block[at] ^= 0x80
    return [b"".join(blocks) for blocks in product((b"s" * 16, bytes(block)), repeat=12)]


def test_names_that_collide_in_a_weak_hash_are_spread_over_the_table() -> None:
    names = colliding()
    chains = Counter(siphash13(name, KEY) % len(names) for name in names)
    assert max(chains.values()) < 12
    # In a single chain, their order would not depend on the key.
    assert table_order(names) != table_order(names)


def test_subjects_that_collide_in_a_weak_hash_reach_their_own_subscribers() -> None:
    world, subjects = World(native_backend()), list(enumerate(colliding()))
    world.attach("reader")
    world.attach("writer")
    world.feed("reader", b"".join(b"SUB %b %d\r\n" % (name, sid) for sid, name in subjects))
    world.feed("writer", b"".join(b"PUB %b 0\r\n\r\n" % name for _, name in subjects))
    received = b"".join(iter(lambda: world.output("reader"), b""))
    assert received == b"".join(b"MSG %b %d 0\r\n\r\n" % (name, sid) for sid, name in subjects)
