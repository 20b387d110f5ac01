"""The counted memory of a stream is close to what it has allocated."""

import tracemalloc
from random import Random

import pytest

from pubsub.jetstream.store.index import MessageIndex
from pubsub.jetstream.store.indexed import IndexedStream
from pubsub.jetstream.store.memory import MemoryStream
from pubsub.jetstream.streams.duplicates import Duplicates
from pubsub.jetstream.streams.memory_costs import Holdings
from pubsub.jetstream.streams.notes import MessageTtls
from tests.jetstream.store.stores import use_small_blocks

_COUNT = 3 * 4096 - 2
_NOW = 2**60


def _keys(pattern):
    store = IndexedStream()
    store._index = MessageIndex()
    for i in range(_COUNT):
        store._index.append(pattern % i, 100, 0)
    return Holdings(store)


def _messages(size):
    store = MemoryStream("S", b"", 0, 1)
    for i in range(_COUNT):
        store.append(_NOW + i, b"orders", b"", bytes(size))
    return Holdings(store)


def _ids(length):
    ids = Duplicates(10**12)
    for i in range(_COUNT):
        ids.add(b"%0*d" % (length, i), 1000 + i, _NOW)
    return Holdings(None, ids)


def _ttls(ttl):
    ttls = MessageTtls()
    for i in range(_COUNT):
        ttls.add(1000 + i, _NOW + i, ttl)
    return Holdings(None, None, ttls)


def _allocated(make, argument):
    tracemalloc.start()
    try:
        return make(argument), tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    ("make", "argument"),
    [
        *[(_keys, each) for each in (b"k.%012d", b"k.%012d.state", b"k.%0500d")],
        *[(_messages, size) for size in (10, 1000)],
        *[(_ids, length) for length in (22, 500)],
        (_ttls, 10**9),
    ],
)
def test_the_cost_is_near_the_allocated_bytes(make, argument):
    """The costs are those of the resident size, which includes the waste of the allocators."""
    holdings, size = _allocated(make, argument)
    assert 0.9 * size < holdings.cost() < 1.7 * size


def test_a_small_message_in_memory_takes_less_than_in_nats_server():
    """That takes over 250 bytes more than the message itself."""
    assert _allocated(_messages, 10)[1] < _COUNT * (10 + 100)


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
        subjects = {subject for subject, _ in model.values()}
        assert store.message_index.table.text_size == sum(map(len, subjects))
        for seq, (subject, time) in model.items() if action >= 0.9 else ():
            assert store.load(seq) == (seq, time, subject, b"h" * (time % 2), b"%d" % time)
