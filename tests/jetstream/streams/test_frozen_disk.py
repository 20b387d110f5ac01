"""While no write ends, pending bytes are bounded, and each publisher gets an answer afterwards."""

import pytest

from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.store.files import backlog
from pubsub.jetstream.store.files.store import FileStore
from tests.jetstream.store.disk import TestDisk
from tests.jetstream.store.stores import Files, Threads
from tests.jetstream.world import SlowClock, World


@pytest.mark.parametrize("interval", [0.0, 120.0])
@pytest.mark.parametrize("has_budget", [True, False])
def test_streams_share_one_budget(monkeypatch, interval, has_budget):
    monkeypatch.setattr(backlog, "BUDGET", 50_000 if has_budget else 2**40)
    clock = SlowClock()
    threads = Threads(clock)
    store = FileStore("/store", clock, threads, interval, TestDisk())
    limits = ServerLimits(max_buffered_size=50_000)
    world = World(files=lambda _: store, clock=clock, server_limits=limits)
    for name, storage in (("A", "file"), ("B", "file"), ("M", "memory")):
        world.stream(name, name, storage=storage)
    threads.hold()
    sent = []
    for number in range(60):
        sent.append(world.send("AB"[number % 2], bytes(10_000)))
        world.advance(0.1)
    assert (store._group.backlog.size < 70_000) == has_budget
    assert world.publish("M")["seq"] == 1
    rejected = [got[0].json["error"]["err_code"] for got in sent if got]
    assert set(rejected) == ({10167} if has_budget else set())
    threads.release()
    world.advance()
    seqs = [answer.json["seq"] for (answer,) in sent[::2] if "error" not in answer.json]
    assert seqs == [*range(1, len(seqs) + 1)]
    assert sum("error" in answer.json for (answer,) in sent) == len(rejected)
    assert not store._group.backlog.size


def test_with_a_sync_interval_a_commit_waits_for_its_write_but_for_no_sync():
    files = Files(sync_interval=5.0)
    stream = files.create()
    assert files.settle(stream.commit()) is None
    files.threads.hold()
    files.clock.advance(5)
    assert stream.log.held.is_syncing
    # that sync hangs
    files.threads.hold()
    stream.append(1, b"a", b"", b"kept")
    done = stream.commit()
    files.clock.advance(0)
    assert not done.called
    files.threads.step()
    assert files.settle(done) is None
    files.disk.kill()
    files.restart()
    assert files.streams["S"].load(1).payload == b"kept"
