"""A leader that was replaced while it stalled or was cut off delivers nothing."""

from __future__ import annotations

from unittest import mock

import pytest

from pubsub.jetstream.replicas.leadership import Leadership
from pubsub.jetstream.streams.commits import Commits
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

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


@pytest.mark.parametrize("was_delivered", [True, False])
@pytest.mark.parametrize("waits", [True, False])
def test_a_quick_successor_waits_until_a_leader_that_is_cut_off_has_stopped_delivering(
    monkeypatch: pytest.MonkeyPatch, waits: bool, was_delivered: bool
) -> None:
    if not waits:
        monkeypatch.setattr(Commits, "take_over", lambda *_: None)
    with Cluster() as cluster:
        cluster.client().stream()
        cluster.client().consumer()
        old = cluster.leader_of()
        behind = cluster.client(old)
        behind.publish("S.a", b"job")
        jobs = behind.send(_NEXT) if was_delivered else []
        behind.publish("S.a", b"next")
        cluster.partition(old)
        for other in cluster.others(old):
            cluster.network.reset(old.address, other.address)
        (new,) = cluster.until(lambda: {*cluster.serving()} - {old})
        client = cluster.client(new)
        (job,) = jobs or client.send(_NEXT)
        assert client.send(job.reply)
        behind.begin(job.reply, b"-NAK")
        late = behind.begin(_NEXT)
        cluster.advance(5)
        assert [each.payload for each in late if each.payload] == ([] if waits else [b"job"])


def test_a_confirmation_from_before_a_stall_allows_no_delivery(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    with Cluster() as cluster:
        cluster.client().stream()
        cluster.client().consumer()
        old = cluster.leader_of()
        cluster.client(old).publish("S.a", b"job")
        cluster.advance(1)
        unread = []
        with monkeypatch.context() as patch:
            patch.setattr(Leadership, "_confirmed", lambda *given: unread.append(given))
            late = cluster.client(old).begin(_NEXT)
            cluster.until(lambda: unread)
        cluster.partition(old)
        cluster.advance(1)
        Leadership._confirmed(*unread[0])
        cluster.advance(5)
        assert [each.payload for each in late if each.payload] == []


def test_a_leader_whose_commits_are_always_slow_delivers(monkeypatch: pytest.MonkeyPatch) -> None:
    def slow(method):
        return lambda self, *given: self._clock.callLater(0.7, method, self, *given)

    monkeypatch.setattr(Commits, "_ended", slow(Commits._ended))
    monkeypatch.setattr(Commits, "_confirmed", slow(Commits._confirmed))
    with Cluster() as cluster:
        client = cluster.client()
        client.stream()
        client.consumer()
        client.publish("S.a", b"job")
        assert [each.payload for each in client.send(_NEXT)] == [b"job"]


def test_the_first_leader_of_a_stream_waits_for_no_predecessor() -> None:
    with Cluster() as cluster, mock.patch.object(Commits, "take_over") as take_over:
        cluster.client().stream()
        take_over.assert_not_called()
