"""A leader that was replaced while it stalled delivers nothing."""

from __future__ import annotations

import pytest

from pubsub.jetstream.streams.commits import Commits
from tests.consensus.kit import needs_engine
from tests.simulation.cluster import Cluster

pytestmark = needs_engine

_NEXT = "$JS.API.CONSUMER.MSG.NEXT.S.c"


@pytest.mark.parametrize("doubts", [True, False])
def test_a_message_that_was_acknowledged_to_the_successor_does_not_come_again(
    monkeypatch: pytest.MonkeyPatch, doubts: bool
) -> None:
    if not doubts:
        monkeypatch.setattr(Commits, "is_in_doubt", False)
    with Cluster() as cluster:
        cluster.client().stream()
        cluster.client().consumer()
        old = cluster.leader_of()
        cluster.client(old).publish("S.a", b"job")
        cluster.advance(0.2)
        old.pause()
        cluster.partition(old)
        client = cluster.client(cluster.leader_of())
        (job,) = client.send(_NEXT)
        assert client.send(job.reply)
        late = cluster.client(old).begin(_NEXT)
        old.pause(False)
        cluster.advance(5)
        assert [each.payload for each in late if each.payload] == ([] if doubts else [b"job"])
