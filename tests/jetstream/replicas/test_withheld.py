"""Messages that a deny list withholds stall no consumer, on whichever server its subscriber is."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from pubsub.jetstream.consumers.delivery import Sender
from tests.simulation.client import Client
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

USERS = """
{user: worker, password: secret, permissions {subscribe {deny: S.secret}, publish: [">", "$JS.>"]}}
{user: watcher, password: secret, permissions {subscribe {deny: S.secret}, publish: none}}
{user: A,"""


@pytest.fixture(params=["native", "python"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    more = "router: python" if request.param == "python" else ""
    with Cluster(3, more=more, start=False) as cluster:
        for machine in cluster:
            machine.config = machine.config.replace("{user: A,", USERS)
            machine.start()
        cluster.settle()
        cluster.client().stream()
        for subject in [*["S.secret"] * 5, *["S.open"] * 3]:
            cluster.client().publish(subject)
        yield cluster
        assert cluster.failures == []


def restricted(cluster: Cluster, user: str = "worker", *, is_local: bool = False) -> Client:
    leader = cluster.leader_of()
    client = cluster.client(leader if is_local else cluster.others(leader)[0], user)
    client.listen("S.*")
    return client


@pytest.mark.parametrize("is_local", [False, True])
@pytest.mark.parametrize("is_push", [False, True])
def test_only_delivered_messages_count_as_in_flight(cluster, is_local, is_push):
    worker = restricted(cluster, is_local=is_local)
    worker.consumer(max_ack_pending=2, deliver_subject="push" * is_push)
    got = worker.listen("push") if is_push else worker.pull(100)
    cluster.advance(1)
    assert [each.subject for each in got] == ["S.open"] * 2
    # one that no longer exists leaves no extra room
    assert worker.request("STREAM.MSG.DELETE.S", {"seq": 1})["success"]
    assert len(got) == 2
    worker.send(got[0].reply)
    cluster.until(lambda: len(got) == 3, 1)


@pytest.mark.parametrize("is_control", [False, True])
def test_retries_leave_pulls_for_new_messages_and_lose_nothing(cluster, monkeypatch, is_control):
    if is_control:
        monkeypatch.setattr(Sender, "_postpone_withheld", lambda *_: False)
    worker, other, got = restricted(cluster), cluster.client(), []
    worker.consumer(max_ack_pending=2, ack_wait=2 * 10**9)
    for _ in range(12):
        for each in worker.pull({"batch": 1, "expires": 10**9}):
            if each.reply:
                got.append(each.subject)
                worker.send(each.reply)
    assert got == ["S.open"] * (0 if is_control else 3)
    if not is_control:
        rest = other.pull(100)
        assert len(rest) <= 2
        for number in range(5):
            other.send(cluster.until(lambda: rest[number:])[0].reply)  # noqa: B023
        assert [each.subject for each in rest] == ["S.secret"] * 5
        assert other.request("CONSUMER.INFO.S.c")["ack_floor"]["stream_seq"] == 8


@pytest.mark.parametrize(("user", "pattern"), [("worker", ">"), ("watcher", "push")])
def test_a_client_that_only_watches_lifts_no_limit(cluster, user, pattern):
    restricted(cluster, user).listen(pattern)
    got = cluster.client().listen("push")
    cluster.client().consumer(max_ack_pending=1, deliver_subject="push")
    cluster.advance(1)
    assert len(got) == 1
