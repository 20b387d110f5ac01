"""A replica behind a long or narrow link catches up, whatever clients do. Time is simulated."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from functools import partial
from random import Random
from typing import Any

import pytest

from pubsub.consensus import compaction, host, requests
from pubsub.consensus.limits import HostLimits
from pubsub.jetstream.replicas import pieces
from tests.jetstream.replicas.recovering import converge, logged, replica_of
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine
slow = partial(pytest.param, marks=pytest.mark.slow)

#: seconds in each direction
DELAY = 0.04
PIECE = 8192


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    monkeypatch.setattr(host, "HostLimits", partial(HostLimits, entries=16))
    monkeypatch.setattr(pieces, "LARGEST", PIECE)
    with Cluster() as started:
        yield started


class Load:
    """A client of the leader that repeats one of its methods, twenty times a second.

    :ivar longest: the most seconds that an answer has taken.
    """

    def __init__(self, cluster: Cluster, name: str) -> None:
        self._scheduler = cluster.scheduler
        self._connection = cluster.client(cluster.leader_of()).connection
        self._step, self.is_over, self.longest = getattr(self, name), False, 0.0
        self._repeat(0)

    def _repeat(self, number: int) -> None:
        if not self.is_over:
            self._step(number)
            self._scheduler.after(0.05, self._repeat, number + 1)

    def _ask(self, subject: str, body: Any, *headers: str, then: Callable[..., Any] = id) -> None:
        def answered(message: Any) -> None:
            self.longest = max(self.longest, self._scheduler.now - began)
            assert b'"error"' not in message.payload
            then(message)

        began = self._scheduler.now
        self._connection.request(subject, json.dumps(body).encode(), headers, answered)

    def idle(self, number: int) -> None:
        pass

    def writes(self, number: int) -> None:
        self._ask(f"S.{number % 7}", number)

    def erasures(self, number: int) -> None:
        def erase(ack: Any) -> None:
            request = "$JS.API.STREAM.MSG.DELETE.S", {"seq": ack.json["seq"]}
            self._scheduler.after(0.4, self._ask, *request)

        self._ask("S.a", "confidential", then=erase)

    def purges(self, number: int) -> None:
        self.writes(number)
        self._ask("$JS.API.STREAM.PURGE.S", {"keep": 3})

    def rollups(self, number: int) -> None:
        self._ask(f"S.{number % 7}", number, f"Nats-Rollup: {'sub' if number % 9 else 'all'}")

    def work(self, number: int) -> None:
        self._ask("S.a", number, f"Nats-Msg-Id: {number}")
        self._ask("$JS.API.CONSUMER.MSG.NEXT.S.c", 1, then=lambda got: self._ack(got.reply))

    def _ack(self, subject: str) -> None:
        self._connection.publish(subject)

    def consumers(self, number: int) -> None:
        config = {"stream_name": "S", "config": {"durable_name": f"c{number}"}}
        self._ask(f"$JS.API.CONSUMER.CREATE.S.c{number}", config)
        if number >= 5:
            self._connection.request(f"$JS.API.CONSUMER.DELETE.S.c{number - 5}", b"", (), id)


def is_current(machine: Machine, name: str = "S") -> bool:
    replica = replica_of(machine, name)
    return bool(
        replica and replica.group and not replica.health.problem and replica.group.is_current
    )


def returns_under(cluster: Cluster, name: str, **config: Any) -> Load:
    """Restart a distant follower, which has to become current, and to stay so without a copy."""
    cluster.client().stream(**config)
    cluster.client().consumer()
    far = cluster.others(cluster.leader_of())[0]
    load = Load(cluster, name)
    cluster.advance(0.2)
    far.crash()
    cluster.links(far, delay=DELAY)
    cluster.advance(1.5)
    far.start()
    cluster.until(lambda: is_current(far), 5)
    assert not cluster.scheduler.run(1.5, lambda: replica_of(far).health.problem)
    assert far.meta.host.statistics()["restores"]
    return load


@pytest.mark.parametrize("storage", ["file", slow("memory")])
@pytest.mark.parametrize(
    ("name", "config"),
    [
        ("erasures", {}),
        slow("purges", {}),
        slow("rollups", {"allow_rollup_hdrs": True}),
        slow("writes", {"max_msgs_per_subject": 1}),
        slow("writes", {"max_msgs": 2}),
        slow("work", {"retention": "workqueue"}),
        slow("consumers", {}),
    ],
)
def test_replica_catches_up_under_a_steady_load(
    cluster: Cluster, name: str, config: dict[str, Any], storage: str
) -> None:
    returns_under(cluster, name, storage=storage, **config).is_over = True
    cluster.advance(2)
    converge(cluster)
    files = [file for machine in cluster for file in machine.disk.tree.values() if file]
    assert not any(b"confidential" in file.data for file in files)


def test_erasures_that_do_not_wait_keep_it_behind(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(compaction, "_COPY_TICKS", 0)
    with pytest.raises(AssertionError, match="is false for 5 s"):
        returns_under(cluster, "erasures", storage="memory")


@pytest.mark.parametrize("end", ["power_cut", slow("stop")])
def test_leader_that_ends_while_an_erasure_waits_completes_it(cluster: Cluster, end: str) -> None:
    def has_it() -> bool:
        return any(b"confidential" in file.durable for file in leader.disk.tree.values() if file)

    cluster.client().stream()
    leader = cluster.leader_of()
    cluster.others(leader)[0].slow_syncs()
    cluster.client(leader).publish("S.a", b"confidential")
    cluster.client(leader).request("STREAM.MSG.DELETE.S", {"seq": 1})
    cluster.advance(1)
    assert has_it()
    getattr(leader, end)()
    cluster.until(lambda: not leader.is_up)
    if end == "power_cut":
        leader.start()
        cluster.advance(1)
    assert not has_it()


def test_message_that_was_only_in_the_log_of_an_absent_replica_is_erased(cluster: Cluster) -> None:
    def has_it() -> bool:
        return any(b"confidential" in file.data for file in away.disk.tree.values() if file)

    cluster.client().stream()
    client = cluster.client(cluster.leader_of())
    away = cluster.others(client.machine)[0]
    client.begin("S.a", b"confidential")
    cluster.until(has_it)
    away.crash()
    client.publish("S.a")
    client.request("STREAM.MSG.DELETE.S", {"seq": 1})
    cluster.advance(1)
    away.start()
    converge(cluster)
    assert not has_it()


def copy_time(cluster: Cluster, sizes: list[int], name: str, rate: float = 0) -> float:
    """The seconds in which a wiped server copies messages. Its leader must not be disturbed."""
    cluster.client().stream()
    leader = cluster.leader_of()
    far = cluster.others(leader)[0]
    far.wipe()
    for at in range(0, len(sizes), 100):
        answers = [cluster.client(leader).begin("S.a", bytes(n)) for n in sizes[at : at + 100]]
        cluster.until(partial(all, answers))
    cluster.advance(2)
    cluster.links(delay=DELAY, rate=rate)
    hosted, load = replica_of(leader).hosted, Load(cluster, name)
    far.start()
    store = cluster.until(lambda: replica_of(far) and replica_of(far).store)
    began, load.longest = cluster.scheduler.now, 0
    while store.last_seq < len(sizes):
        cluster.advance(0.02)
        assert cluster.scheduler.now < began + 60
        assert not rate or leader.meta.host.statistics()["queued_bytes"] < rate + 2 * pieces.LARGEST
    assert replica_of(leader).hosted is hosted
    assert load.longest < 6 * DELAY
    assert not logged(cluster, "has no quorum")
    return cluster.scheduler.now - began


#: Each fills about 250 pieces, which take 20 s one after the other.
SIZES = {
    "equal": [2000] * 1000,
    "mixed": Random(1).choices([100, 1000, 20_000], [20, 10, 1], k=2000),
    "growing": [10] * 1000 + [4000] * 500,
    "shrinking": [20_000] * 50 + [500] * 2000,
}


@pytest.mark.parametrize("name", ["writes", slow("idle")])
@pytest.mark.parametrize("sizes", [slow("equal"), "mixed", slow("growing"), slow("shrinking")])
def test_copy_takes_few_round_trips(cluster: Cluster, sizes: str, name: str) -> None:
    assert copy_time(cluster, SIZES[sizes], name) < 3


@pytest.mark.slow
def test_long_copy_of_an_idle_stream_keeps_its_leader(
    cluster: Cluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(requests, "_GAIN", 0)
    assert copy_time(cluster, SIZES["equal"], "idle") > 10


@pytest.mark.parametrize("name", ["writes", slow("idle")])
def test_copy_fills_a_narrow_link(cluster: Cluster, name: str) -> None:
    assert copy_time(cluster, SIZES["equal"], name, rate=400_000) < 7.5
