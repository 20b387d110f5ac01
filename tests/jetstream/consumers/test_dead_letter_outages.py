"""A job that was given up is in its queue or in the stream of a hub, whatever the link does."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from pubsub.jetstream.consumers import dead_letters, progress
from pubsub.jetstream.consumers.dead_letter_target import DeadLetterTarget
from pubsub.jetstream.consumers.dead_letters import MOVE, SUBJECT, DeadLetters
from pubsub.jetstream.store.server_records import OwnRecord
from pubsub.jetstream.subscribers import Subscribers
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

# A simulated cluster chooses its own router and store.
pytestmark = [needs_engine, pytest.mark.parametrize("backend", ["python"], indirect=True)]

_HUB = """
server_name: hub
jetstream { domain: hub, store_dir: "/store", max_file_store: 1GB, max_memory_store: 1GB }
accounts { A { jetstream: enabled, users: [{user: A, password: secret}] } }
"""
_IMPORTING = """
jetstream { store_dir: "/store", max_file_store: 1GB, max_memory_store: 1GB }
accounts {
  A {
    jetstream: enabled, users: [{user: A, password: secret}]
    imports: [{service: {account: B, subject: D.a}}]
  }
  B { users: [{user: B, password: secret}], exports: [{service: D.a}] }
}
"""
_EXPORTING = """
jetstream { store_dir: "/store", max_file_store: 1GB, max_memory_store: 1GB }
accounts {
  A { jetstream: enabled, users: [{user: A, password: secret}], exports: [{stream: failed}] }
  B {
    jetstream: enabled, users: [{user: B, password: secret}]
    imports: [{stream: {account: A, subject: failed}, prefix: D}]
  }
}
"""
_LISTEN = "\nleafnodes { port: 7422 }"
_REMOTE = '\nleafnodes { remotes [{url: "nats://A:secret@192.0.2.%d:7422", account: A}] }'


class Site:
    """Three servers with the queue S, and a hub with the stream D.

    :param accepts: the hub is a leaf node of ``n1`` instead, and so behind a route for the others.
    """

    def __init__(self, cluster: Cluster, leader: str, accepts: bool, **metadata: str) -> None:
        self.cluster, self.hub = cluster, cluster.add()
        self.hub.config = _HUB + (_REMOTE % 1 if accepts else _LISTEN)
        for machine in cluster.others(self.hub):
            machine.config += _LISTEN if accepts else _REMOTE % 4
            machine.start()
        cluster.settle()
        self.client = cluster.client("n3")
        self.client.stream(retention="workqueue", num_replicas=3)
        self.lead(leader)
        self.configure(**metadata)
        self.hub.start()
        cluster.advance(4)
        cluster.client(self.hub).stream("D", num_replicas=1)
        cluster.advance(1)

    def configure(self, **metadata: str) -> None:
        metadata = {SUBJECT: "D.a", **metadata}
        self.client.consumer(max_deliver=1, max_ack_pending=1, metadata=metadata)

    def lead(self, name: str) -> None:
        if self.cluster.leader_of().name != name:
            self.client.request("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": name}})
            self.cluster.advance(1)
        assert self.cluster.leader_of().name == name

    def fail(self, answer: bytes = b"+TERM", seconds: float = 0.2) -> None:
        self.client.publish("S.a", b"job")
        self.client.connection.publish(self.client.pull()[0].reply, answer)
        self.cluster.advance(seconds)

    def cut(self, how: str) -> None:
        if how == "silent":
            self.cluster.partition(self.hub)
        else:
            self.hub.stop()
        self.cluster.advance(1)

    def mend(self) -> None:
        self.cluster.heal()
        if not self.hub.is_up:
            self.hub.start()
        self.cluster.advance(36)

    def queued(self) -> int:
        return int(self.client.request("STREAM.INFO.S")["state"]["messages"])

    def stored(self) -> int:
        return int(self.cluster.client(self.hub).request("STREAM.INFO.D")["state"]["messages"])

    def info(self) -> Any:
        return self.client.request("CONSUMER.INFO.S.c")

    def has_record(self) -> bool:
        account = self.cluster.leader_of().server.jetstream.accounts["A"]
        return bool(OwnRecord.DEAD_LETTER_STREAM.each(account.streams["S"].stream.store))


@contextmanager
def _site(leader: str = "n1", accepts: bool = False, **metadata: str) -> Iterator[Site]:
    with Cluster(3, start=False) as cluster:
        yield Site(cluster, leader, accepts, **metadata)


@pytest.mark.parametrize(("how", "answer"), [("silent", b"-NAK"), ("closed", b"+TERM")])
def test_next_leader_waits_for_a_stream_that_has_answered(how: str, answer: bytes) -> None:
    with _site() as site:
        site.fail(answer)
        site.client.listen("D.a")
        site.cut(how)
        site.lead("n2")
        for _ in range(2):
            site.fail(answer, 6)
        assert (site.queued(), site.info()["dead_letters"]["blocked"]) == (2, 2)
        site.mend()
        assert (site.queued(), site.stored()) == (0, 3)


def test_without_the_record_a_subscriber_lets_the_next_leader_lose_a_job(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(DeadLetterTarget, "remember_stream", lambda _: None)
    with _site() as site:
        site.fail()
        site.client.listen("D.a")
        site.cut("closed")
        site.fail(seconds=6)
        assert site.queued() == 0


@pytest.mark.parametrize("is_kept", [True, False])
def test_job_reaches_a_stream_that_was_away_from_the_start(
    is_kept: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not is_kept:
        monkeypatch.setattr(DeadLetters, "keeps", lambda *_: False)
    with _site() as site:
        site.cut("closed")
        site.fail()
        site.lead("n2")
        assert (site.queued(), site.info()["num_ack_pending"]) == (is_kept, 0)
        site.mend()
        assert (site.queued(), site.stored()) == (0, is_kept)


@pytest.mark.parametrize(("leader", "is_kept"), [("n1", True), ("n2", True), ("n1", False)])
def test_job_stays_if_a_link_is_silent_from_the_start(
    leader: str, is_kept: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if not is_kept:
        monkeypatch.setattr(Subscribers, "may_be_streams", lambda *_: False)
    with _site(leader, accepts=leader == "n2") as site:
        site.cut("silent")
        site.fail(seconds=6)
        site.hub.crash()
        site.mend()
        site.fail(seconds=1)
        assert (site.queued(), site.stored()) == (is_kept, 1)
        assert ("such as 1, were not moved" in str(site.info())) == is_kept


def test_move_waits_for_a_stream_that_has_never_answered() -> None:
    with _site(**{MOVE: "true"}) as site:
        site.client.listen("D.a")
        site.cut("closed")
        site.fail(seconds=6)
        assert site.queued() == 1
        site.mend()
        assert (site.queued(), site.stored()) == (0, 1)


def test_without_its_limit_of_blocked_letters_an_outage_stalls_the_queue(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(progress, "MAX_UNCOUNTED", 2)
    with _site() as site:
        site.fail()
        site.cut("closed")
        for _ in range(3):
            site.fail()
        site.client.publish("S.a", b"job")
        assert (site.queued(), site.client.pull()) == (4, [])


def test_long_outage_does_not_stall_the_queue(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in dead_letters, progress:
        monkeypatch.setattr(module, "MAX_UNCOUNTED", 2)
    with _site() as site:
        site.fail()
        site.cut("closed")
        for _ in range(6):
            site.fail()
        info = site.info()
        assert (site.queued(), info["num_ack_pending"], info["dead_letters"]["blocked"]) == (
            6,
            2,
            6,
        )
        site.mend()
        assert (site.queued(), site.stored()) == (0, 7)


def test_another_subject_may_have_a_plain_subscriber_on_another_server() -> None:
    with _site() as site:
        site.fail()
        assert site.has_record()
        letters = site.client.listen("other")
        site.cluster.client(site.hub).listen(">")
        site.configure(**{SUBJECT: "other"})
        site.fail(seconds=6)
        assert (len(letters), site.queued(), site.has_record()) == (1, 0, False)


def test_job_stays_if_a_service_of_another_account_is_silent() -> None:
    with Cluster(1, start=False) as cluster:
        (machine,) = cluster
        machine.config = _IMPORTING
        machine.start()
        cluster.advance(1)
        client = cluster.client()
        letters = cluster.client(account="B").listen("D.a")
        client.stream(retention="workqueue", num_replicas=1)
        client.consumer(metadata={SUBJECT: "D.a"})
        client.publish("S.a", b"job")
        client.connection.publish(client.pull()[0].reply, b"+TERM")
        cluster.advance(40)
        assert (len(letters), client.request("STREAM.INFO.S")["state"]["messages"]) == (1, 1)


@pytest.mark.parametrize(("is_stream", "is_kept"), [(True, True), (True, False), (False, False)])
def test_job_stays_if_a_stream_behind_a_stream_import_cannot_answer(
    is_stream: bool, is_kept: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    if is_stream and not is_kept:
        monkeypatch.setattr(Subscribers, "may_be_streams", lambda *_: False)
    with Cluster(1, start=False) as cluster:
        (machine,) = cluster
        machine.config = _EXPORTING
        machine.start()
        cluster.advance(1)
        client, importer = cluster.client(), cluster.client(account="B")
        letters = importer.listen("D.failed")
        if is_stream:
            importer.stream("D", num_replicas=1, max_msg_size=1)
        client.stream(retention="workqueue", num_replicas=1)
        client.consumer(metadata={SUBJECT: "failed"})
        client.publish("S.a", b"job")
        client.connection.publish(client.pull()[0].reply, b"+TERM")
        cluster.advance(40)
        assert (len(letters), client.request("STREAM.INFO.S")["state"]["messages"]) == (1, is_kept)


def test_record_ends_with_its_consumer() -> None:
    with _site() as site:
        site.fail()
        site.lead("n2")
        site.client.request("CONSUMER.DELETE.S.c")
        assert not site.has_record()
