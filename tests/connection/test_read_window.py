"""Unpaced pulls and direct gets wait at their client, and their answers close no link."""

from __future__ import annotations

from math import inf

import pytest
from twisted.internet.task import Clock, deferLater

from pubsub.cluster.round_trips import SynchronizedConnection
from pubsub.connection import read_window
from pubsub.connection.backpressure import READS, RemoteQueues
from pubsub.connection.read_window import ReadWindow
from pubsub.values.jetstream import REPORTED_READS
from tests.simulation.client import Client
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine


def test_clients_beyond_the_window_go_on_in_their_order():
    clock, delays = Clock(), iter(range(1, 100))
    window = ReadWindow(clock.seconds, lambda: deferLater(clock, next(delays)), lambda _: 0, 0.001)
    fills = [window.add() for _ in range(12)]
    for waiting in 4, 2, 1, 0:
        assert [fill() for fill in fills] == [0] * (12 - waiting) + [1] * waiting
        clock.advance(1)


@pytest.mark.parametrize("is_transferring", [False, True])
def test_no_client_waits_for_a_silent_server(is_transferring):
    clock = Clock()
    window = ReadWindow(clock.seconds, lambda: deferLater(clock, 9), lambda _: is_transferring, 0)
    clock.advance(100)
    *_, fill = (window.add() for _ in range(12))
    assert fill()
    clock.advance(3)
    assert fill() == window.add()() == is_transferring


def test_the_window_grows_to_fill_a_long_link():
    clock = Clock()
    window = ReadWindow(clock.seconds, lambda: deferLater(clock, 0.1), lambda _: 0, 0.1)
    fill, sent = window.add(), 0
    for _ in range(2000):
        if not fill():
            fill, sent = window.add(), sent + REPORTED_READS
        clock.advance(0.001)
    # A fixed window would allow about 20,000.
    assert sent > 100_000


def test_reads_and_messages_have_separate_signals():
    for pattern in READS, b">":
        remote = RemoteQueues(Clock().seconds)
        remote.received(b"full,," + pattern.hex().encode())
        assert bool(remote.matching("A", READS)) == (pattern == READS)
        assert bool(remote.matching("A", b"$JS.a.READS")) == (pattern != READS)


@needs_engine
@pytest.mark.parametrize(
    ("api", "mode"),
    [
        ("DIRECT.GET.S.S.a", "native"),
        ("CONSUMER.MSG.NEXT.S.c", "python"),
        ("DIRECT.GET.S.S.a", "control"),
    ],
)
def test_a_flood_at_a_follower_delays_no_other_client_and_loses_nothing(api, mode, monkeypatch):
    if mode == "control":
        monkeypatch.setattr(read_window, "_MIN_WINDOW", inf)
    with Cluster(3, more="router: python" * (mode == "python")) as it:
        it.client().stream(storage="memory", allow_direct=True)
        it.client().consumer()
        leader = it.leader_of()
        follower = it.others(leader)[0]
        flooder, others = Client(follower, "A"), it.client(leader).listen("y")
        got, connection = flooder.listen("in"), flooder.connection
        body = b'{"no_wait":true}' * ("NEXT" in api)

        def flood(left: int) -> None:
            if not connection.transport.pending_bytes:
                for _ in range(100):
                    connection.publish(f"$JS.API.{api}", body, reply="in")
                left -= 100
            if left:
                it.scheduler.after(0.001, flood, left)

        # Simulated work takes no time, so a narrow link stands for a busy leader.
        it.links(rate=5e5)
        flood(8000)
        it.advance(0.1)
        it.client(follower).connection.publish("y")
        it.advance(0.35)
        assert bool(others) == (mode != "control")
        it.until(lambda: len(got) == 8000, 5)
        assert (it.leader_of(), it.failures) == (leader, [])


@needs_engine
@pytest.mark.parametrize(
    ("body", "rate", "outcome"),
    [
        (b'{"seq":1}', 5e6, "answered"),
        (b'{"seq":1,"batch":1}', 5e6, "answered"),
        (b'{"seq":1}', 5e5, "answered late"),
        (b'{"seq":1}', 5e6, "control"),
    ],
)
def test_long_answers_wait_for_their_route(body, rate, outcome, monkeypatch):
    if outcome == "control":
        monkeypatch.setattr(SynchronizedConnection, "is_reply_path_full", lambda _: False)
    with Cluster(3, more="max_pending: 1MB") as it:
        it.client().stream(num_replicas=1, storage="memory", allow_direct=True)
        it.client().publish("S.a", bytes(50_000))
        leader = it.leader_of()
        client = it.client(it.others(leader)[0])
        it.links(rate=rate)
        sent = [client.begin("$JS.API.DIRECT.GET.S", body) for _ in range(200)]
        it.advance(0.1)
        local = it.client(leader).begin("$JS.API.DIRECT.GET.S", body)
        it.advance(0.1)
        assert local[0].payload
        it.advance(21 if outcome == "answered late" else 3)
        assert all(sent) == (outcome != "control")
        assert all(got[0].payload for got in sent if got)
