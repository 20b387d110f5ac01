"""A burst pauses its publisher in proportion to its bytes, and no other connection."""

from __future__ import annotations

from math import inf
from types import SimpleNamespace

import pytest
from twisted.internet.task import Clock

from pubsub.cluster.round_trips import SynchronizedConnection
from pubsub.config.options import Options
from pubsub.connection import backpressure, base
from pubsub.connection.backpressure import MIN_RATE, PROGRESS_TIMEOUT, FullSignals, RemoteQueues
from pubsub.connection.deadlines import Deadlines
from pubsub.connection.kinds import ROUTE
from pubsub.health.conditions import PUBLISHERS_SLOWED
from pubsub.interfaces import ServerPeer
from pubsub.jetstream.replicas import leadership
from pubsub.monitor.healthz import HealthzOptions, findings
from pubsub.steps import complete
from tests.client.conftest import Peer, Server
from tests.simulation.client import Client, Connection
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

STEP = 65536
MESSAGE = b"PUB x %d\r\n%b\r\n" % (STEP, bytes(STEP))


@pytest.fixture
def server() -> Server:
    return Server().start(Options(), max_pending=100 * STEP)


def behind(server: Server, subject: bytes = b"x", percent: int = 76) -> Peer:
    reader = server.connect()
    reader.send(b"SUB %b 1\r\n" % subject)
    reader.transport.producer.pauseProducing()
    reader.protocol.link.write(bytes(percent * STEP))
    return reader


def pause_after(server: Server, count: int) -> float:
    """The simulated seconds for which so many messages pause their publisher."""
    writer, began = server.connect(), server.clock.seconds()
    writer.send(MESSAGE * count)
    while writer.paused:
        server.clock.advance(0.001)
    return server.clock.seconds() - began


@pytest.mark.parametrize(("count", "readers"), [(2, 1), (10, 1), (10, 3)])
def test_the_pause_is_proportional_to_the_bytes_and_is_counted(server, count, readers):
    for _ in range(readers):
        behind(server)
    seconds, totals = pause_after(server, count), server.context.registry.totals
    assert seconds == pytest.approx(count * STEP / MIN_RATE, abs=0.004)
    assert (totals.publisher_pauses, totals.publisher_pause_seconds) == (1, seconds)
    assert not server.context.registry.pauses


@pytest.mark.parametrize("end", ["drains", "closes"])
def test_the_pause_ends_when_the_queue_has_room(server, end):
    reader = behind(server)
    ends = {"drains": reader.transport.producer.resumeProducing, "closes": reader.lost}
    server.clock.callLater(0.02, ends[end])
    assert pause_after(server, 10) == pytest.approx(0.02, abs=0.005)


@pytest.mark.parametrize(
    ("subject", "percent", "blocked"), [(b"x", 60, 0), (b">", 76, 0), (b"x", 76, 2)]
)
def test_no_publisher_waits_for_a_short_queue_a_watcher_or_a_stopped_reader(
    server, subject, percent, blocked
):
    behind(server, subject, percent)
    server.clock.advance(blocked * PROGRESS_TIMEOUT)
    assert pause_after(server, 10) < 0.004


@pytest.mark.parametrize(
    ("subject", "percent", "blocked"), [(b"x", 60, 0), (b"x", 76, 0), (b">", 76, 0), (b"x", 76, 2)]
)
def test_each_pause_names_its_reader_and_its_publisher(server, log, subject, percent, blocked):
    server.context.overloads.identify = lambda account, sender: "the writer"
    reader = behind(server, subject, percent)
    server.clock.advance(blocked * PROGRESS_TIMEOUT)
    is_paused = bool(pause_after(server, 10))
    assert is_paused == (percent > 75)
    text = (
        f"Publishers are slowed down by the client {reader.protocol.label()};"
        " the busiest publisher is the writer"
    )
    assert [each.text for each in server.context.overloads.recent()] == log == [text] * is_paused


@pytest.mark.parametrize(("is_native", "processed"), [(True, 1), (False, 10)])
def test_the_rest_of_a_read_from_a_plain_socket_waits(server, is_native, processed):
    behind(server)
    writer = server.connect()
    writer.protocol.native = is_native
    writer.send(MESSAGE * 10)
    assert writer.protocol.link.counters().in_msgs == processed
    server.clock.pump([0.002] * 200)
    assert (writer.protocol.link.counters().in_msgs, writer.paused) == (10, False)


def test_a_signal_covers_one_subscription_while_its_queue_is_full():
    clock, share = Clock(), 0.5
    remote = RemoteQueues(clock.seconds)
    signals = FullSignals(Deadlines(clock), remote.received)
    for _ in range(10):
        signals.add(lambda: share, "A", b"a.*")
        clock.advance(0.4)
        ((queue, _),) = remote.matching("A", b"a.b")
        assert queue.fill() == 1
    assert remote.matching("B", b"a.b") == remote.matching("A", b"b.b") == []
    share = 0.1
    clock.advance(0.01)
    assert (queue.fill(), bool(remote), clock.getDelayedCalls()) == (0, False, [])


@pytest.mark.parametrize(("share", "is_signalled"), [(0.65, False), (0.7, True)])
def test_a_client_slows_other_workers_only_when_it_is_almost_full(share, is_signalled):
    sent = []
    FullSignals(Deadlines(Clock()), sent.append).add(lambda: share, "A", b"x", is_local=True)
    assert sent == [b"full,41,78,client"] * is_signalled


def test_signals_are_validated_and_bounded_and_expire():
    clock = Clock()
    remote = RemoteQueues(clock.seconds)
    assert not any(map(remote.received, [b"full,,", b"full,,6", b"full,,zz", b"path,"]))
    for number in range(256):
        assert remote.received(b"full,%02x,3e" % number)
    assert not remote.matching("z", b"a")
    ((queue, _),) = remote.matching("0", b"a")
    clock.advance(3)
    assert queue.fill() == 0


def burst(cluster: Cluster, writer: Connection, subject: str, count: int) -> None:
    """Publish up to 100 MB/s, but no faster than the server reads."""
    if not writer.transport.pending_bytes:
        writer.publish(subject, bytes(100_000))
        count -= 1
    if count:
        cluster.scheduler.after(0.001, burst, cluster, writer, subject, count)


@pytest.fixture(params=["native", "python", "control"])
def mode(request, monkeypatch):
    # the compiled router measures this on the real clock
    monkeypatch.setattr(base, "PROGRESS_TIMEOUT", inf)
    if request.param == "control":
        monkeypatch.setattr(backpressure, "MIN_RATE", inf)
    return request.param


@needs_engine
@pytest.mark.parametrize("slow", ["local reader", "remote reader", "route"])
def test_a_burst_closes_no_reader_and_no_route(mode, slow):
    limit = "1MB" if slow == "route" else "8MB"
    more = f"max_pending: {limit}, stall_remote_publishers: {slow == 'remote reader'}\n"
    with Cluster(2, more=more + "router: python" * (mode == "python")) as it:
        reader = Client(it["n1" if slow == "local reader" else "n2"], "A")
        got, connection = reader.listen("x"), reader.connection
        others, writer = it.client("n2").listen("y"), Client(it["n1"], "A").connection
        it.advance(0.1)
        if slow == "route":
            it.links(rate=5e6)
        else:
            connection.transport.pauseProducing()
        burst(it, writer, "x", 120)
        it.advance(0.3)
        it.client("n1").connection.publish("y")
        it.advance(0.05)
        assert others or slow == "route"
        with connection.process.entered():
            connection.transport.resumeProducing()
        it.advance(4)
        assert (len(got) == 120) == (mode != "control")
        assert it.failures == []
        causes = {
            "local reader": ["by the client", ""],
            "remote reader": ["by a queue behind the route", "by the client"],
            "route": ["by the route", ""],
        }
        for machine, cause in zip(it, causes[slow], strict=True):
            found = slowed_by(machine)
            assert cause in found if cause else not found


def slowed_by(machine) -> str:
    """The warnings of ``/healthz`` about publishers, which fail no check."""
    with machine.process.entered():
        found = complete(findings(machine.server, HealthzOptions()))
    return " ".join(each.text for each in found if each.condition is PUBLISHERS_SLOWED)


@needs_engine
@pytest.mark.parametrize("router", ["", "router: python"])
def test_a_slow_client_of_another_server_does_not_delay_a_feed(router):
    with Cluster(2, more=f"max_pending: 8MB\n{router}") as it:
        slow, got = Client(it["n2"], "A"), it.client("n1").listen("x")
        slow.listen("x")
        it.advance(0.1)
        slow.connection.transport.pauseProducing()
        burst(it, Client(it["n1"], "A").connection, "x", 120)
        it.advance(0.3)
        assert len(got) == 120
        assert not it["n1"].server.registry.totals.publisher_pauses
        assert any("Slow Consumer" in line for line in it.log)


@pytest.mark.parametrize(
    ("signal", "to_worker", "passed_on"),
    [(b"", False, True), (b"", True, True), (b",client", False, False), (b",client", True, True)],
)
def test_the_signal_of_a_client_stays_among_the_workers(server, signal, to_worker, passed_on):
    remote, sent = RemoteQueues(server.clock.seconds), []
    link = SynchronizedConnection(server.context, server.context.registry)
    link.kind, link.signal = ROUTE, sent.append
    link.link = SimpleNamespace(peer=ServerPeer(worker=to_worker))
    remote.received(b"full,41,78" + signal)
    remote.report(link, STEP, "A", b"x")
    assert sent == [b"full,41,78" + signal] * passed_on


@needs_engine
@pytest.mark.parametrize("at", ["leader", "follower"])
def test_a_burst_does_not_overflow_the_queue_of_a_stream(mode, at, monkeypatch):
    more = "router: python" * (mode == "python")
    with Cluster(3, jetstream="max_buffered_size: 6MB", more=more) as it:
        it.client().stream(num_replicas=3, storage="memory")
        leader = it.leader_of()
        client = it.client(leader if at == "leader" else it.others(leader)[0])
        it.links(delay=0.01)
        # as if the replicas were behind
        monkeypatch.setattr(leadership, "MOST_UNCOMMITTED", -1)
        burst(it, client.connection, "S.a", 100)
        it.advance(0.35)
        monkeypatch.setattr(leadership, "MOST_UNCOMMITTED", 2**23)
        it.advance(3)
        stored = client.request("STREAM.INFO.S")["state"]["messages"]
        assert (stored == 100) == (mode != "control")
        assert "by the stream A > S" in slowed_by(leader)


@needs_engine
@pytest.mark.parametrize("at", ["leader", "follower"])
@pytest.mark.parametrize("limit", ["128MB", "-1"])
def test_a_small_memory_limit_pauses_earlier_but_refuses_nothing(limit, at, monkeypatch):
    with Cluster(3, more=f"memory_limit: {limit}") as it:
        it.client().stream(num_replicas=3)
        leader = it.leader_of()
        client = it.client(leader if at == "leader" else it.others(leader)[0])
        monkeypatch.setattr(leadership, "MOST_UNCOMMITTED", -1)
        # twice the 4 MiB that the queue should stay below
        burst(it, client.connection, "S.a", 80)
        it.advance(2)
        monkeypatch.setattr(leadership, "MOST_UNCOMMITTED", 2**23)
        it.advance(3)
        assert client.request("STREAM.INFO.S")["state"]["messages"] == 80
        assert ("by the stream A > S" in slowed_by(leader)) == (limit != "-1")
