"""A batch that exceeds ``max_pending`` reaches a slow reader on any server."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from pubsub.connection.congestion import Congestion
from pubsub.jetstream.consumers import delivery
from pubsub.values.jetstream import HOLD_SECONDS
from tests.jetstream.world import Received
from tests.simulation.client import Client
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

COUNT, SIZE = 100, 50_000
python_only = pytest.mark.parametrize("cluster", ["python"], indirect=True)


@pytest.fixture(params=["native", "python"])
def cluster(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Cluster]:
    monkeypatch.setattr(delivery, "_LARGEST", SIZE)
    due_times = delivery.Sender.due_times
    # a simulated turn takes no time, so the whole batch would be in flight at once
    monkeypatch.setattr(
        delivery.Sender, "due_times", lambda self, now, soon: due_times(self, now + 0.002, soon)
    )
    more = "max_pending: 2MB\n" + "router: python" * (request.param == "python")
    with Cluster(3, more=more) as cluster:
        cluster.client().stream(num_replicas=1, storage="memory", allow_direct=True)
        for _ in range(COUNT):
            cluster.client().connection.publish("S.a", bytes(SIZE))
        cluster.advance(1)
        yield cluster
        assert cluster.failures == []


def stalled(
    cluster: Cluster, name: str = "c", *, is_local: bool = False, **config: Any
) -> tuple[Any, list[Received]]:
    """Request all messages, and read none for a second."""
    leader = cluster.leader_of()
    reader = Client(leader if is_local else cluster.others(leader)[0], "A")
    got, connection = reader.listen("S.a"), reader.connection
    connection.subscribe(f"in.{name}.*", got.append)
    cluster.advance(0.1)
    connection.transport.pauseProducing()
    cluster.client(leader).consumer(name, **config)
    if "deliver_subject" not in config:
        body = b'{"batch": 1000, "max_bytes": %d}' % (10**9 * is_local)
        connection.publish(f"$JS.API.CONSUMER.MSG.NEXT.S.{name}", body, reply=f"in.{name}.1")
    cluster.advance(1)
    return connection, got


def resume(cluster: Cluster, connection: Any) -> None:
    with connection.process.entered():
        connection.transport.resumeProducing()
    cluster.advance(1)


def undelivered(cluster: Cluster) -> int:
    return cluster.client(cluster.leader_of()).request("CONSUMER.INFO.S.c")["num_pending"]


@pytest.mark.parametrize(
    ("cluster", "is_control"),
    [("native", False), ("python", False), ("native", True)],
    indirect=["cluster"],
)
def test_a_reader_gets_its_whole_batch(cluster, monkeypatch, is_control):
    if is_control:
        monkeypatch.setattr(Congestion, "add", lambda *_: None)
    readers = [
        stalled(cluster),
        stalled(cluster, "ordered", ack_policy="none"),
        stalled(cluster, "push", deliver_subject="in.push.1"),
        stalled(cluster, "bytes", is_local=True),
    ]
    cluster.advance(HOLD_SECONDS - 2)
    for connection, got in readers:
        resume(cluster, connection)
        assert (len(got) == COUNT) == connection.is_open == (not is_control)


@python_only
def test_a_reader_without_progress_delays_no_other_and_is_disconnected(cluster):
    connection, _ = stalled(cluster)
    other, left = cluster.client(cluster.others(cluster.leader_of())[0]), undelivered(cluster)
    got = other.pull(20)
    cluster.advance(1)
    assert (len(got), undelivered(cluster)) == (20, left - 20)
    cluster.advance(15)
    resume(cluster, connection)
    assert not connection.is_open
    assert undelivered(cluster) == left - 20


@pytest.mark.parametrize(("pattern", "is_held"), [(">", False), ("in.>", True), ("*.a", True)])
def test_a_local_reader_is_waited_for_unless_it_only_watches(cluster, pattern, is_held):
    client = cluster.client(cluster.leader_of())
    slow, got = Client(client.machine, "A"), client.listen("in.a")
    slow.listen(pattern)
    slow.connection.transport.pauseProducing()
    connection = slow.connection
    client.consumer(deliver_subject="in.a")
    cluster.advance(1)
    assert (len(got) < COUNT) == is_held
    resume(cluster, connection)
    assert (len(got), connection.is_open) == (COUNT, is_held)


@pytest.mark.parametrize("places", [(0, 0), (1, 1), (0, 1)])
@pytest.mark.parametrize("is_late", [False, True])
def test_a_slow_member_does_not_delay_its_group(cluster, places, is_late):
    leader = cluster.leader_of()
    clients = [Client([leader, *cluster.others(leader)][at], "A") for at in places]
    got = [each.listen("in", "group") for each in clients]
    slow, fast = (each.connection for each in clients)
    slow.transport.pauseProducing()
    if is_late:
        fast.transport.pauseProducing()
    cluster.client().consumer(deliver_subject="in", deliver_group="group")
    cluster.advance(1)
    assert bool(undelivered(cluster)) == is_late
    resume(cluster, fast)
    assert undelivered(cluster) == 0
    resume(cluster, slow)
    assert len(got[0]) == COUNT - len(got[1]) < COUNT // 4


def test_a_batch_does_not_pile_up_before_a_slow_link(cluster):
    leader = cluster.leader_of()
    reader = cluster.client(cluster.others(leader)[0])
    reader.consumer()
    cluster.links(reader.machine, rate=1e6)
    got = reader.pull({"batch": COUNT, "max_bytes": 10**9})
    cluster.advance(1)
    assert undelivered(cluster) > COUNT // 4
    cluster.until(lambda: len(got) >= COUNT, 6)


@python_only
def test_a_hold_expires_and_bad_requests_are_ignored(cluster):
    client = cluster.client()
    client.consumer()
    client.pull(10)
    got = client.listen("in")
    cluster.advance(1)
    for payload in b"+ lost in", b"", b"- other in", b"? lost in", b"- lost in more":
        client.connection.publish("$JS.ACK.S.c.hold", payload)
    client.connection.publish("$JS.API.CONSUMER.MSG.NEXT.S.c", b"1", reply="in")
    cluster.advance(HOLD_SECONDS - 1)
    assert not got
    cluster.advance(2)
    assert len(got) == 1


@python_only
@pytest.mark.parametrize(("limit", "count"), [(0, 2 * 2**20 // SIZE + 1), (45 * SIZE, 45)])
def test_a_direct_batch_ends_at_max_pending_by_default(cluster, limit, count):
    client = cluster.client(cluster.leader_of())
    got = client.listen("in")
    body = b'{"seq": 1, "batch": %d, "max_bytes": %d}' % (COUNT, limit)
    client.connection.publish("$JS.API.DIRECT.GET.S", body, reply="in")
    cluster.advance(1)
    assert [len(each.payload) for each in got] == [SIZE] * count + [0]
