"""The structures that keep offline sessions small behave like the obvious ones."""

from __future__ import annotations

import gc
import struct
import tracemalloc
import weakref
from collections import deque
from functools import partial
from itertools import product
from random import Random

import pytest
from twisted.internet.task import Clock

from pubsub.connection.deadlines import Deadlines
from pubsub.mqtt.store.expiries import Expiries
from pubsub.mqtt.store.filters import FilterIndex
from pubsub.mqtt.store.state import Counts, Queue, Sequences, StoredSession
from pubsub.wire.mqtt.topics import Filter


def test_the_index_finds_the_filters_that_match_also_with_too_many_shapes() -> None:
    random, index, queues = Random(1), FilterIndex(), [Queue(b"", 0) for _ in range(3)]
    present: list[tuple[bytes, Queue]] = []
    has_used_tree = False
    for turn in range(1500):
        tokens = random.choices([b"a", b"*", b"*", b"$b", b"a*"], k=random.randint(0, 6))
        new = b".".join([*tokens, random.choice([b"a", b"*", b">"])]), random.choice(queues)
        if turn < 700 and random.random() < 0.7:
            index.add(*new)
            present += [new] * (new not in present)
        else:
            index.remove(*present.pop(random.randrange(len(present))) if present else new)
        has_used_tree |= bool(index.in_tree)
        subject = b".".join(random.choices([b"a", b"a", b"$b", b"a*"], k=random.randint(1, 8)))
        found = {(each, queue) for each in index.filters(subject) for queue in index.queues(each)}
        assert found == {each for each in present if Filter(each[0]).matches(subject)}
    assert has_used_tree
    assert (len(index.tables), index.shapes, index.in_tree) == (0, {}, set())
    assert not index._tree._root.children


def test_the_memory_of_the_index_follows_the_bytes_of_filters() -> None:
    index, queue = FilterIndex(), Queue(b"", 0)
    filters = [b"%d%b.%d.*" % (n // 2, b".*" * 2000, n) for n in range(100)]
    tracemalloc.start()
    try:
        for each in filters:
            index.add(each, queue)
        taken = tracemalloc.get_traced_memory()[0]
    finally:
        tracemalloc.stop()
    assert taken < 2 * sum(map(len, filters))
    assert index.filters(b"3" + b".a" * 2000 + b".7.b") == [filters[7]]


def test_sequences_and_counts_are_a_deque_and_a_dictionary() -> None:
    random, seqs, plain_seqs = Random(2), Sequences([1]), deque([1])
    counts, plain = Counts(), {}
    for turn in range(5000):
        seq = random.randrange(100) + (random.randrange(2) << 40)
        if random.random() < (0.7 if turn // 500 % 2 else 0.2):
            seqs.append(seq)
            plain_seqs.append(seq)
            counts[seq] = plain[seq] = turn + 1
        else:
            assert not plain_seqs or (seqs[-1], seqs.popleft()) == (
                plain_seqs[-1],
                plain_seqs.popleft(),
            )
            assert seq not in plain or counts.pop(seq) == plain.pop(seq)
        assert (len(counts), counts.get(seq), seq in counts) == (
            len(plain),
            plain.get(seq),
            seq in plain,
        )
        assert [*seqs] == [*plain_seqs]
    with pytest.raises(KeyError):
        counts.pop(100)
    with pytest.raises(IndexError):
        Sequences().popleft()


@pytest.mark.parametrize("count", [0, 3, 200])
def test_a_packed_session_keeps_its_filters(count: int) -> None:
    session = StoredSession(b"name", b"id", 0)
    filters = {(b"a.%d" % n, b"g" * (n % 2)): (n % 3, n, n << 33) for n in range(count)}
    session.filters.update(filters)
    session.pack()
    assert session.read_filters() == session.filters == filters
    assert StoredSession(b"name", b"id", 0, session.packed_filters()).filters == filters
    with pytest.raises(struct.error):
        StoredSession(b"name", b"id", 0, session.packed_filters()[:-1] or b"x").read_filters()


def test_sessions_share_deadlines_and_still_expire_on_time() -> None:
    clock, passed, expected = Clock(), {}, {}
    deadlines = Deadlines(clock)
    expiries = Expiries(deadlines, lambda session: passed.update({session: clock.seconds()}))
    for far, number in product([20, 3600, 86_400 * 365], range(400)):
        session = StoredSession(b"", b"", 0)
        expiries.plan(session, far + number / 8)
        if number % 3:
            expected[session] = far + number / 8
        else:
            expiries.cancel(session)
    assert len(deadlines) < 50
    while calls := clock.getDelayedCalls():
        clock.advance(calls[0].getTime() - clock.seconds())
    assert passed == expected


def test_an_index_is_freed_although_a_session_was_about_to_expire() -> None:
    index, deadlines, session = FilterIndex(), Deadlines(Clock()), StoredSession(b"", b"", 0)
    index.add(b"a", session)
    Expiries(deadlines, partial(index.remove, b"a")).plan(session, 1)
    deadlines.stop()
    reference = weakref.ref(index)
    del index, session
    gc.collect()
    assert reference() is None
