"""A stream changes its leader while its messages take several turns to reach all subscribers."""

from __future__ import annotations

from collections import Counter
from types import SimpleNamespace

import pytest
from twisted.internet.task import Clock
from twisted.logger import capturedLogs

from pubsub.cluster.deliveries import InterruptedDeliveries
from pubsub.health.conditions import HANDOVER_FAILED, RecentProblems
from tests.jetstream.replicas.handovers import assert_clean, warnings
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine
from tests.support.thorough import rounds


def differences(cluster):
    """Publish on all servers during handovers; return what is lost, and what is stored twice."""
    operator, sent, is_over = cluster.client(), Counter(), False
    operator.stream()
    cluster.advance(1)

    def publish(connection, *_):
        if not is_over:
            sent[subject := f"S.{len(sent)}"] = 1
            connection.publish(subject)
            connection.request("nobody", b"", (), lambda _: publish(connection))

    connections = [cluster.client(each).connection for each in cluster]
    for connection in connections * 20:
        connection.subscribe("S.*", id)
    cluster.advance(0.1)
    for each in cluster:
        each.server.router.share_turns(each.process, 0.0, 1)
    for _ in range(3):
        is_over, old = False, cluster.leader_of()
        for each in connections:
            publish(each)
        done = operator.begin("$JS.API.STREAM.LEADER.STEPDOWN.S")
        cluster.until(lambda done=done: done)
        cluster.advance(0.02)
        is_over = True
        cluster.advance(1)
        assert cluster.leader_of() is not old
    state = operator.request("STREAM.INFO.S", {"subjects_filter": ">"})["state"]
    stored = Counter(state["subjects"])
    return [*(sent - stored)], [*(stored - sent)]


@needs_engine
@pytest.mark.parametrize("seed", range(rounds(1, 10)))
@pytest.mark.parametrize("more", ["", "router: python"])
def test_each_message_is_stored_once(more, seed):
    with Cluster(3, seed, more=more) as cluster:
        assert (differences(cluster), warnings(cluster)) == (([], []), [])
        assert_clean(cluster)


@needs_engine
def test_messages_are_lost_if_deliveries_stay_interrupted():
    with Cluster(3) as cluster:
        cluster.patch.setattr(InterruptedDeliveries, "complete", lambda _: None)
        assert differences(cluster)[0]


def test_all_calls_of_a_turn_share_a_budget_whose_end_is_logged():
    clock, steps = Clock(), []

    def advance():
        clock.rightNow += 0.008
        steps[-1] += 1
        return True

    recent = RecentProblems(clock.seconds)
    deliveries = InterruptedDeliveries(SimpleNamespace(advance_delivery=advance), clock, recent)
    with capturedLogs() as events:
        for _ in range(2):
            for _ in range(2):
                steps.append(0)
                deliveries.complete()
            clock.advance(0)
    assert (steps, len(events)) == ([4, 1, 4, 1], 1)
    assert [each.condition for each in recent.problems()] == [HANDOVER_FAILED]
