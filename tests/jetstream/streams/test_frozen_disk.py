"""While no write ends, pending bytes are bounded, and each publisher gets an answer afterwards."""

import errno

import pytest

from pubsub.jetstream.limits import ServerLimits
from pubsub.jetstream.store.files import backlog
from pubsub.jetstream.store.files.store import FileStore
from pubsub.jetstream.streams import direct
from pubsub.jetstream.streams.expiry import Expiry
from tests.jetstream.store.stores import Files, Threads
from tests.jetstream.streams.limiting import failing
from tests.jetstream.world import SlowClock, World
from tests.support.disk import TestDisk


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


@pytest.mark.parametrize("is_bounded", [True, False])
def test_gets_behind_a_hanging_commit_do_not_hold_their_messages(monkeypatch, is_bounded):
    monkeypatch.setattr(direct, "_MOST_BEHIND", 0 if is_bounded else 2**40)
    clock, loaded, load = SlowClock(), [], direct.DirectGet._load_one
    monkeypatch.setattr(
        direct.DirectGet, "_load_one", lambda *each: loaded.append(1) or load(*each)
    )
    threads = Threads(clock)
    world = World(files=lambda _: FileStore("/store", clock, threads, 0.0, TestDisk()), clock=clock)
    world.stream("S", "a", "b", storage="file", allow_direct=True)
    world.publish("a", b"value")
    threads.hold()
    world.send("b")
    sent = [world.send("$JS.API.DIRECT.GET.S.a") for _ in range(100)]
    assert len(loaded) == (direct._FEW_BEHIND if is_bounded else 100)
    threads.release()
    world.advance()
    assert [answer.payload for (answer,) in sent] == [b"value"] * 100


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


def test_server_stops_while_publishers_wait_for_the_disk(monkeypatch):
    monkeypatch.setattr(backlog, "BUDGET", 50_000)
    clock = SlowClock()
    threads = Threads(clock)
    world = World(files=lambda _: FileStore("/store", clock, threads, 0, TestDisk()), clock=clock)
    world.stream("A", "A", storage="file")
    threads.hold()
    sent = [world.send("A", bytes(10_000)) for _ in range(20)]
    ended = []
    world.jetstream.close().addBoth(ended.append)
    threads.release()
    world.advance(1)
    assert ended == [None]
    assert [answer.json["seq"] for (answer,) in sent] == [*range(1, 21)]


@pytest.mark.parametrize("storage", ["file", "memory"])
def test_message_in_the_turn_of_a_stop_is_acknowledged(storage):
    clock = SlowClock()
    threads = Threads(clock)
    world = World(files=lambda _: FileStore("/store", clock, threads, 0, TestDisk()), clock=clock)
    world.stream("A", "A", storage=storage)
    answers = world.listen("ack")
    world.client().publish(b"A", b"last", b"ack")
    world.close()
    assert [each.json["seq"] for each in answers] == [1]


def test_commits_that_fail_together_do_not_each_read_the_ttls(monkeypatch):
    clock, disk, recalls, recall = SlowClock(), TestDisk(), [], Expiry.recall
    threads = Threads(clock)
    world = World(files=lambda _: FileStore("/store", clock, threads, 0, disk), clock=clock)
    world.stream("A", "A", storage="file", allow_msg_ttl=True)
    world.publish("A", b"", "Nats-TTL: 5s")
    monkeypatch.setattr(Expiry, "recall", lambda self: recalls.append(1) or recall(self))
    threads.hold()
    sent = [world.send("A", b"") for _ in range(20)]
    disk.on_call = failing("write", errno.EIO)
    threads.release()
    world.advance()
    assert all("error" in answer.json for (answer,) in sent)
    assert 1 <= len(recalls) <= 2
    disk.on_call = lambda name, path: None
    world.advance(6)
    assert world.request("STREAM.INFO.A")["state"]["messages"] == 0


def test_failed_write_does_not_cancel_the_sync_that_is_due():
    files = Files(sync_interval=5.0)
    stream = files.create()
    stream.append(1, b"a", b"", b"acknowledged")
    assert files.settle(stream.commit()) is None
    files.threads.hold()
    stream.append(2, b"a", b"", b"rejected")
    done = stream.commit()
    files.clock.advance(5)
    files.disk.on_call = failing("write", errno.EIO)
    files.threads.release()
    assert files.settle(done) is not None
    for seed in range(8):
        crashed = files.copy()
        crashed.disk.on_call = lambda name, path: None
        crashed.crash(seed)
        assert crashed.streams["S"].load(1).payload == b"acknowledged"


def test_stream_recovers_when_its_file_can_be_opened_again():
    files = Files()
    stream = files.create()
    assert files.settle(stream.commit()) is None
    stream.log.files.forget(stream.log.active.path)
    files.disk.on_call = failing("open", errno.EMFILE)
    stream.append(1, b"a", b"", b"rejected")
    assert files.settle(stream.commit()) is not None
    files.disk.on_call = lambda name, path: None
    stream.append(2, b"a", b"", b"stored")
    assert files.settle(stream.commit()) is None
    files.crash(1)
    assert files.streams["S"].load(1).payload == b"stored"
