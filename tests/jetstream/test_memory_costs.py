"""The counted memory of each kind of data is close to the growth of the heap."""

import gc
import tracemalloc
from random import Random

import pytest

from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.blocks import _OBJECTS, BLOCK
from pubsub.jetstream.store.files import hints
from pubsub.jetstream.store.files.placed import PlacedIndex
from pubsub.jetstream.store.index import MessageIndex
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.jetstream.store.revocable import RevocableIndex
from pubsub.jetstream.streams.duplicates import Duplicates
from pubsub.jetstream.streams.headers import NO_EXPIRY
from pubsub.jetstream.streams.notes import MessageTtls
from tests.jetstream.store.stores import use_small_blocks

_COUNT = 3 * BLOCK - 2
_NOW = 2**60


def _keys(pattern):
    index = MessageIndex()
    for i in range(_COUNT):
        index.append(pattern % i, 100, 0)
    return index


def _purged_keys(step):
    index = _keys(b"k.%028d")
    index.remove_all([seq for seq in range(1, _COUNT) if seq % step])
    return index


def _rows(step):
    """As in SQLite, and in the last segment of files."""
    index = RevocableIndex()
    for _ in range(_COUNT):
        index.append(b"orders", 100, 0)
        index.skip(step - 1)
    return index


def _compressed_rows(subjects):
    index, random = PlacedIndex(BLOCK), Random(1)
    for i in range(3 * BLOCK):
        index.append(b"s.%d" % random.randrange(subjects), random.randrange(99, 999), 999 * i)
    written = index.cut_out(0, index.last_seq)
    table, data = bytearray(), bytearray()
    for each in written:
        hints._encode_slice(each, table, data)
    read = hints._slices(bytes(table), iter([bytes(data)]), 0)
    index.adopt(read, {each.start: each.version for each in written}, 1)
    assert all(block.frozen for block in index._blocks.values())
    return index


def _messages(sizes):
    store, random = MemoryStream("S", b"", 0, 1), Random(1)
    for i in range(_COUNT):
        store.append(_NOW + i, b"orders", b"", bytes(random.choice(sizes)))
    return store


def _ids(length):
    ids = Duplicates(10**12)
    for i in range(_COUNT):
        ids.add(b"%0*d" % (length, i), 1000 + i, _NOW)
    return ids


def _ttls(ttl):
    ttls = MessageTtls()
    for i in range(_COUNT):
        ttls.add(1000 + i, _NOW + i, ttl)
    return ttls


def _allocated(make, argument):
    tracemalloc.start()
    try:
        made = make(argument)
        gc.collect()
        return made, [each.size for each in tracemalloc.take_snapshot().traces]
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    ("make", "argument"),
    [
        *[(_keys, each) for each in (b"k.%028d", b"k.%012d.state", b"k.%0500d")],
        *[(_purged_keys, step) for step in (2, 10)],
        *[(_rows, step) for step in (1, 3, 100)],
        (_compressed_rows, 50),
        *[(_messages, sizes) for sizes in ([10], range(200), [1000])],
        *[(_ids, length) for length in (22, 500)],
        *[(_ttls, ttl) for ttl in (10**9, NO_EXPIRY)],
    ],
)
def test_the_counted_bytes_are_near_the_allocated_ones(make, argument):
    """Without compiled modules, the fill of large dictionaries is unknown."""
    made, sizes = _allocated(make, argument)
    # both allocators round up to 16 bytes, and that for large objects adds a head
    size = sum(each + 8 * (each > 512) + 15 & ~15 for each in sizes)
    assert made.nbytes == pytest.approx(size, rel=0.1 if COMPILED else 0.25)


def test_a_small_message_in_memory_takes_less_than_in_nats_server():
    """That takes over 250 bytes more than the message itself."""
    assert sum(_allocated(_messages, [10])[1]) < _COUNT * (10 + 100)


def test_the_bytes_of_blocks_follow_removals_and_reverts(monkeypatch):
    use_small_blocks(monkeypatch)
    random, index = Random(1), RevocableIndex()
    for _ in range(3000):
        seqs, action = [*index.each_from(None, 1)], random.random()
        if action < 0.7 or not seqs:
            index.append(b"s.%d" % random.randrange(9), 1, 0)
        elif action < 0.9:
            index.remove(random.choice(seqs))
        elif action < 0.91:
            index.remove_before(random.randint(seqs[0], seqs[-1] + 1))
        else:
            (index.keep if action < 0.98 else index.revert)()
        for block in index._blocks.values():
            columns = filter(None, (block.positions, *block.columns))
            assert block.nbytes == _OBJECTS + sum(len(c.tobytes()) for c in columns)
        assert index.nbytes == index.table.nbytes + sum(b.nbytes for b in index._blocks.values())


def test_a_stream_in_memory_holds_just_its_messages_and_subjects(monkeypatch):
    use_small_blocks(monkeypatch)
    random, store, model = Random(1), MemoryStream("S", b"", 0, 1), {}
    for step in range(3000):
        seqs, action = [*model], random.random()
        if action < 0.9 or not seqs:
            subject = b"a.%d.b%d" % (random.randrange(30), random.randrange(12))
            model[store.append(step, subject, b"h" * (step % 2), b"%d" % step)] = subject, step
        elif action < 0.95:
            store.remove(gone := random.choice(seqs))
            del model[gone]
        elif action < 0.98:
            store.remove_all(some := sorted(random.sample(seqs, min(len(seqs), 8))))
            model = {seq: each for seq, each in model.items() if seq not in some}
        else:
            store.remove_before(end := random.randint(seqs[0], seqs[-1] + 1))
            model = {seq: each for seq, each in model.items() if seq >= end}
        assert sum(map(bool, store._messages)) == len(model)
        assert len(store._messages) == len(model) + len(store._vacant)
        assert store.subject_count == len({subject for subject, _ in model.values()})
        for seq, (subject, time) in model.items() if action >= 0.9 else ():
            assert store.load(seq) == (seq, time, subject, b"h" * (time % 2), b"%d" % time)
