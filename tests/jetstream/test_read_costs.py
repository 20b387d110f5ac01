"""Consumers read little more than they deliver.

The yardstick is a server without read-ahead, such as release 0.2.0. For each request, that reads
from its first message to its last.
"""

from __future__ import annotations

import errno
from itertools import product

import pytest

from pubsub.jetstream.consumers.delivery import Sender
from pubsub.jetstream.store import blocks
from pubsub.jetstream.store.files import cold_reads, records
from tests.jetstream.cold import Cold, consume
from tests.support.disk import TestDisk

STREAMS, SUBJECTS = ["S", "T", "U", "V"], 4


def filled(kind: str, count: int = 300) -> Cold:
    """More streams than open files."""
    world = Cold(kind, size=0)
    world.store._files.room = world.store._files._most = 2
    for name in STREAMS:
        if name != "S":
            world.stream(name)
        for number in range(count):
            world.client().publish(f"{name}.{number % SUBJECTS}".encode(), bytes(200))
        world.advance(2)
    world.chill()
    world.readers.release()
    return world


@pytest.fixture
def reads(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    sizes, read = [], TestDisk.read

    def counted(disk: TestDisk, descriptor: int, size: int, offset: int) -> bytes:
        sizes.append(size)
        return read(disk, descriptor, size, offset)

    monkeypatch.setattr(TestDisk, "read", counted)
    return sizes


def worst_ratio(world: Cold, reads: list[int], batch: int, *, is_filtered: bool) -> float:
    """Of the bytes read to the yardstick, wherever the clients stop."""
    consumers = [*product(STREAMS, "02" if is_filtered else "0")]
    for stream, name in consumers:
        world.consumer(name, stream, filter_subject=f"{stream}.{name}" * is_filtered)
    record = world.messages.size // world.messages.messages + records.UNCOUNTED
    needed = len(consumers) * record * (1 + (batch - 1) * (SUBJECTS if is_filtered else 1))
    reads.clear()
    ratios = []
    for rounds in range(1, 11):
        for stream, name in consumers:
            assert len(world.ask(f"CONSUMER.MSG.NEXT.{stream}.{name}", batch=batch)) == batch
        ratios.append(sum(reads) / (rounds * needed))
    return max(ratios)


@pytest.mark.parametrize(("batch", "is_filtered"), [*product([1, 5], [False, True])])
@pytest.mark.parametrize(
    ("kind", "disk"),
    [("plain", "cached"), ("plain", "blind"), ("compiled", "blind"), ("compiled", "cold")],
)
def test_small_fetches_read_at_most_twice_their_bytes(
    reads, monkeypatch, kind, disk, batch, is_filtered
):
    def refuse(*_: object) -> bytes:
        raise OSError(errno.EOPNOTSUPP, "Operation not supported")

    if disk == "blind":
        monkeypatch.setattr(TestDisk, "read_cached", refuse)
    world = filled(kind)
    world.disk.has_cache, world.disk.is_guarded = disk != "cold", disk != "blind"
    assert 0.2 < worst_ratio(world, reads, batch, is_filtered=is_filtered) <= 2


def test_the_count_detects_a_fixed_read_ahead(reads, monkeypatch):
    following = Sender._following
    monkeypatch.setattr(Sender, "_following", lambda self, seq, _: following(self, seq, 1024))
    assert worst_ratio(filled("plain"), reads, 5, is_filtered=False) > 2


def test_read_ahead_grows_while_it_is_used(reads):
    world = filled("plain")
    world.consumer()
    reads.clear()
    assert all(world.ask("CONSUMER.MSG.NEXT.S.c") for _ in range(300))
    assert len(reads) < 30


def test_readers_get_equal_shares(reads, monkeypatch):
    monkeypatch.setattr(cold_reads, "_KEPT", 64_000)
    world = filled("plain")
    stores = [world.jetstream.accounts["A"].streams[name].stream.store for name in STREAMS]
    for first in 1, 200:
        reads.clear()
        for store in stores:
            store.prefetch(range(first, 300))
        world.advance()
    assert len(reads) == len(stores)
    assert all(7000 < size <= 8000 for size in reads)


def test_a_batch_of_a_sparse_filter_visits_few_blocks_of_the_index(monkeypatch):
    world, runs, run = Cold("compiled", size=0), [], Sender._run
    for _ in range(100):
        world.publish("S.a")
        world.messages.message_index.skip(blocks.BLOCK)
    monkeypatch.setattr(Sender, "_run", lambda *given: runs.append(run(*given)) or runs[-1])
    # a stream takes its messages in batches, as a connection does
    world.stream("T", "copy", storage="memory", no_ack=True)
    consume(world, deliver_subject="copy", filter_subject="S.a")
    assert sum(runs) == 100
    assert 8 <= max(runs) <= 40
