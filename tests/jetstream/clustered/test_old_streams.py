"""A server with a long history needs about as much as a young one with the same live data.

These are small versions of the rows of ``python -m bench.old``, on simulated servers. They count
allocated bytes and objects, and the bytes of files. ``pytest -s`` shows the figures.
"""

from __future__ import annotations

import gc
import itertools
import json
import os
import struct
import tracemalloc
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

import pytest

import pubsub
from pubsub.consensus import host
from pubsub.consensus.limits import HostLimits
from pubsub.jetstream.backups.archive import END, MAGIC, ArchiveEntry, pack_entry
from pubsub.jetstream.extensions import COMPILED
from pubsub.jetstream.store.blocks import BLOCK
from pubsub.mqtt.names import RETAINED_STREAM
from pubsub.mqtt.store import queues
from pubsub.wire.s2 import frames
from tests.jetstream.store.stores import Sqlite
from tests.jetstream.world import START
from tests.mqtt.device import text
from tests.simulation.cluster import Cluster
from tests.simulation.mqtt.connection import PORT, MqttConnection
from tests.support.disk import TestDisk

pytestmark = [
    pytest.mark.skipif(not COMPILED, reason="needs the compiled modules"),
    pytest.mark.slow,
]

#: The messages that remain. In an old stream, each has a block of the index to itself.
LIVE = 8
#: The most messages in flight. Tables keep room for them.
_BATCH = 256
_KIB = 1024
_DAY = 86400 * 10**9
_BUCKET = {"max_msgs_per_subject": 1, "discard": "new"}
_PACKAGE = os.path.dirname(pubsub.__file__) + os.sep


class Costs(NamedTuple):
    """What one server holds."""

    memory: int
    objects: int
    disk: int


#: What an old server may need beyond 1.5 times as much: its last block and its last segment are
#: fuller. Eight whole blocks take 640 KiB, and the history has 32,000 messages in over a megabyte.
ALLOWANCE = Costs(300 * _KIB, 2000, 300 * _KIB)


def _frame(subject: bytes, payload: bytes = b"value") -> bytes:
    return b"PUB %b %d\r\n%b\r\n" % (subject, len(payload), payload)


def _with_ttl(subject: bytes, ttl: bytes) -> bytes:
    headers = b"NATS/1.0\r\nNats-TTL: %b\r\n\r\n" % ttl
    return b"HPUB %b %d %d\r\n%b\r\n" % (subject, len(headers), len(headers), headers)


class Site:
    """A client of the servers.

    :ivar between: the messages that pass through for each one that remains.
    """

    def __init__(self, cluster: Cluster, storage: str, between: int) -> None:
        self.cluster, self.between = cluster, between
        self.client = cluster.client()
        self.fields = {"storage": storage, "num_replicas": len(cluster.machines)}

    def stream(self, **config: Any) -> None:
        self.client.stream(**self.fields, **config)
        self.client = self.cluster.client(self.cluster.leader_of("S"))

    def write(self, lines: Sequence[bytes]) -> None:
        for at in range(0, len(lines), _BATCH):
            self.client.connection.transport.write(b"".join(lines[at : at + _BATCH]))
            self.cluster.advance(0.01)

    def state(self, stream: str = "S") -> Any:
        return self.client.request(f"STREAM.INFO.{stream}")["state"]

    def expect(self, messages: int, last_seq: int, stream: str = "S") -> None:
        self.cluster.advance(3)
        state = self.state(stream)
        assert (state["messages"], state["last_seq"]) == (messages, last_seq)


def hot_and_cold(site: Site) -> None:
    site.stream(**_BUCKET)
    for key in range(LIVE):
        site.write([_frame(b"S.%d" % key), *[_frame(b"S.hot")] * site.between])
    site.write([_frame(b"S.%d" % key) for key in range(0, LIVE, 2)])
    site.expect(LIVE + 1, LIVE * (site.between + 1) + LIVE // 2)


def even(site: Site) -> None:
    site.stream(**_BUCKET)
    keys = [_frame(b"S.%d" % key) for key in range(400)]
    site.write(keys + Random(1).choices(keys, k=LIVE * site.between))
    site.expect(400, 400 + LIVE * site.between)


def expiring(site: Site) -> None:
    site.stream(**_BUCKET, allow_msg_ttl=True)
    for key in range(LIVE):
        sessions = (b"S.%d.%d" % (key, each // 8) for each in range(site.between))
        site.write([_with_ttl(b"S.%d" % key, b"24h"), *(_with_ttl(s, b"1s") for s in sessions)])
        site.cluster.advance(1)
    site.expect(LIVE, LIVE * (site.between + 1))


def ring(site: Site) -> None:
    site.stream(max_msgs=400)
    site.write([_frame(b"S.%d" % each) for each in range(400 + LIVE * site.between)])
    site.expect(400, 400 + LIVE * site.between)


def _queue(site: Site, subject: Callable[[int], bytes], stuck: bytes = b"", **config: Any) -> None:
    """A worker acknowledges all jobs but the first of each round."""
    site.stream(retention="workqueue")
    site.client.consumer(ack_wait=_DAY, max_ack_pending=2000, **config)
    jobs, numbers = site.client.listen("jobs"), itertools.count()
    for _ in range(LIVE):
        site.write([_frame(stuck or subject(next(numbers)), b"stuck")])
        for left in range(site.between, 0, -_BATCH):
            site.write([_frame(subject(next(numbers))) for _ in range(min(left, _BATCH))])
            pull = b'{"batch":2000,"no_wait":true}'
            site.client.connection.publish("$JS.API.CONSUMER.MSG.NEXT.S.c", pull, reply="jobs")
            site.cluster.until(lambda: jobs and jobs[-1].headers)
            done = [job.reply.encode() for job in jobs if job.payload == b"value"]
            site.write([_frame(reply, b"") for reply in done])
            jobs.clear()
    site.expect(LIVE, LIVE * (site.between + 1))


def queue(site: Site) -> None:
    _queue(site, lambda number: b"S.job")


def subject_per_job(site: Site) -> None:
    _queue(site, lambda number: b"S.%d" % number)


def order_per_key(site: Site) -> None:
    metadata = {"pubsub.max_ack_pending_per_key": "1"}
    _queue(site, lambda number: b"S.%d" % number, b"S.stuck", metadata=metadata)


def turns(site: Site) -> None:
    _queue(site, lambda number: b"S.%d" % number, metadata={"pubsub.key_order": "turns"})


def priorities(site: Site) -> None:
    metadata = {"pubsub.priorities": "urgent", "pubsub.priority_token": "2"}
    _queue(site, lambda number: b"S.urgent.%d" % number, b"S.bulk", metadata=metadata)


def restore(site: Site) -> None:
    seqs = range(1, 1 + 4 * LIVE * (site.between + 1), site.between + 1)
    state = {"messages": len(seqs), "first_seq": 1, "last_seq": seqs[-1]}
    entries = [
        ArchiveEntry(b"state.json", START, payload=json.dumps(state).encode()),
        *(ArchiveEntry(b"S.%d" % seq, START, seq, payload=b"value") for seq in seqs),
        END,
    ]
    config = {"name": "S", "subjects": ["S.>"], **site.fields, "num_replicas": 1}
    answer = site.client.request("STREAM.RESTORE.S", {"config": config, "state": state})
    for chunk in (frames(MAGIC + b"".join(map(pack_entry, entries)), first=True), b""):
        site.client.send(answer["deliver_subject"], chunk)
    site.expect(len(seqs), seqs[-1])


def mirror(site: Site) -> None:
    restore(site)
    site.client.request("STREAM.CREATE.M", {"name": "M", "mirror": {"name": "S"}, **site.fields})
    site.expect(4 * LIVE, site.state()["last_seq"], "M")


def catch_up(site: Site) -> None:
    restore(site)
    site.client.request("STREAM.UPDATE.S", {"name": "S", "subjects": ["S.>"], **site.fields})
    site.cluster.advance(10)
    replicas = site.client.request("STREAM.INFO.S")["cluster"]["replicas"]
    assert [each["current"] for each in replicas] == [True, True]


def mqtt(site: Site) -> None:
    """A persistent session receives messages, and retained ones are set and deleted."""
    packets: list[tuple[int, bytes]] = []
    hello = text("MQTT") + b"\4\xc0\0\0" + text("device") + text("A") + text("secret")
    device = MqttConnection(site.cluster["n1"], hello, lambda *packet: packets.append(packet))
    site.cluster.until(lambda: packets)
    device.send(0x82, b"\0\1" + text("readings") + b"\1")
    for key in range(LIVE):
        device.send(0x31, text(f"state/{key}") + b"value")
        for turn in range(site.between // 512 + 1):
            for number in range(1, min(site.between, 64) + 1):
                device.send(0x32, text("readings") + struct.pack("!H", number) + b"value")
                for payload in (b"value", b"") if number % 16 == 1 else ():
                    device.send(0x31, text(f"gone/{key}/{turn}/{number}") + payload)
            site.cluster.advance(0.5)
            ids = [body[10:12] for first, body in packets if first == 0x32]
            assert len(ids) == number
            for each in ids:
                device.send(0x40, each)
            packets.clear()
    site.cluster.advance(30)
    assert site.state(RETAINED_STREAM)["messages"] == LIVE


def _allocated() -> tuple[int, int]:
    """The bytes and the objects that the server's code has allocated."""
    gc.collect(1)
    traces = [
        each
        for each in tracemalloc.take_snapshot().statistics("filename")
        if each.traceback[0].filename.startswith(_PACKAGE)
    ]
    return sum(each.size for each in traces), sum(each.count for each in traces)


def _costs(cluster: Cluster) -> Costs:
    disk = sum(
        file.size
        for machine in cluster
        for path, file in machine.disk.tree.items()
        if file is not None and "/streams/" in path
    )
    return Costs(*(each // len(cluster.machines) for each in (*_allocated(), disk)))


def _too_large(young: Costs, old: Costs) -> set[str]:
    print(young, old)  # noqa: T201
    figures = zip(Costs._fields, young, old, ALLOWANCE, strict=True)
    return {name for name, few, many, allowed in figures if many > 1.5 * few + allowed}


def _measure(history: Callable[[Site], None], kind: str, between: int) -> Iterator[Costs]:
    """Yield the costs at rest, and then those after a start."""
    size, more = 3 if kind == "replicas" else 1, f"mqtt {{ port: {PORT} }}" * (history is mqtt)
    with Cluster(size, more=more) as cluster:
        site = Site(cluster, "memory" if kind == "memory" else "file", between)
        # The simulation leaves cycles. They stay young, so that no full collection is needed.
        gc.disable()
        tracemalloc.start()
        try:
            history(site)
            yield _costs(cluster)
            if kind == "file":
                tracemalloc.stop()
                cluster["n1"].stop()
                cluster.until(lambda: not cluster["n1"].is_up)
                tracemalloc.start()
                cluster["n1"].start()
                cluster.advance(3)
                yield _costs(cluster)
        finally:
            tracemalloc.stop()
            gc.enable()


def _excess(history: Callable[[Site], None], kind: str) -> set[str]:
    """Return the names of the figures in which the old server needs too much."""
    # the first run also imports modules, and fills their caches
    list(_measure(history, kind, 1))
    young, old = ([*_measure(history, kind, between)] for between in (1, BLOCK - 1))
    return {name for costs in zip(young, old, strict=True) for name in _too_large(*costs)}


@pytest.fixture(autouse=True)
def _only_streams_count(monkeypatch: pytest.MonkeyPatch) -> None:
    # the Raft log, MQTT's cache of messages and the log of deliveries have bounds of their own
    monkeypatch.setattr("pubsub.jetstream.consumers.receivers.MAX_REMEMBERED", 16)
    monkeypatch.setattr(host, "HostLimits", partial(HostLimits, entries=16))
    monkeypatch.setattr(queues, "_CACHE", 16 * _KIB)
    write = TestDisk.write

    def write_copy(disk: TestDisk, descriptor: int, data: bytes, offset: int) -> None:
        """The disk keeps what is not synced, which would count as memory of the server."""
        write(disk, descriptor, bytes(memoryview(data)), offset)

    monkeypatch.setattr(TestDisk, "write", write_copy)


@pytest.mark.parametrize(
    ("history", "kind"),
    [
        *((hot_and_cold, kind) for kind in ("file", "memory", "replicas")),
        *((each, "file") for each in (even, expiring, ring, queue, order_per_key, mqtt, restore)),
        *((each, "memory") for each in (subject_per_job, turns, priorities)),
        (mirror, "file"),
        (mirror, "memory"),
        (catch_up, "replicas"),
    ],
)
def test_an_old_server_needs_no_more_than_a_young_one(history: Any, kind: str) -> None:
    assert _excess(history, kind) == set()


def test_a_server_that_keeps_its_history_is_noticed() -> None:
    def keep_all(site: Site) -> None:
        site.stream()
        site.write([_frame(b"S.%d" % each) for each in range(LIVE * site.between)])

    assert _excess(keep_all, "file") == {*Costs._fields}


def _in_sqlite(between: int) -> Costs:
    """A queue with a subject for each job. Simulated servers have no SQLite."""
    database = Sqlite()
    stream = database.create()
    tracemalloc.start()
    try:
        for _ in range(LIVE):
            stream.append(1, b"stuck.%d" % stream.last_seq, b"", b"")
            for left in range(between, 0, -_BATCH):
                subjects = (b"S.%d" % stream.last_seq for _ in range(min(left, _BATCH)))
                seqs = [stream.append(1, each, b"", bytes(50)) for each in subjects]
                assert database.settle(stream.commit()) is None
                for seq in seqs:
                    stream.remove(seq)
        assert database.settle(stream.commit()) is None
        allocated = _allocated()
    finally:
        tracemalloc.stop()
    database.settle(database.store.close())
    with database.directory as directory:
        return Costs(*allocated, sum(each.stat().st_size for each in Path(directory).rglob("*")))


def test_an_old_queue_in_sqlite_needs_no_more_than_a_young_one() -> None:
    assert _too_large(_in_sqlite(1), _in_sqlite(BLOCK // 2)) == set()
