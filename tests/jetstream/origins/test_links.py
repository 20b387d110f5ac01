"""A hub copies the stream of a site: over a narrow link, while it is full, and after a restore."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest

from pubsub.cluster.round_trips import SynchronizedConnection
from pubsub.connection.base import Connection
from pubsub.jetstream.origins import held
from pubsub.jetstream.origins.reader import OriginReader
from pubsub.jetstream.origins.rollback import RollbackCheck
from pubsub.jetstream.streams.epochs import StreamEpochs
from tests.jetstream.origins.pairs import _ORIGIN, Pair
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

each_retention = pytest.mark.parametrize("retention", ["limits", "workqueue"])


@pytest.fixture
def pair() -> Iterator[Pair]:
    with Cluster(2, start=False) as cluster:
        yield Pair(cluster)


#: each takes a long transfer for a failure
_IMPATIENT = {
    "silence": (OriginReader, "_probe", OriginReader._give_up),
    "pings": (SynchronizedConnection, "is_transferring", Connection.is_transferring),
    "writes": (SynchronizedConnection, "blocked_too_long", Connection.blocked_too_long),
}


@pytest.mark.parametrize("control", ["", *_IMPATIENT])
def test_large_messages_cross_a_narrow_and_long_link(pair: Pair, control: str) -> None:
    if control:
        pair.cluster.patch.setattr(*_IMPATIENT[control])
    for machine in pair.cluster:
        # the compiled router takes the time of a blocked write from the real clock
        machine.config += 'ping_interval: "3s", write_deadline: "2s", router: python'
    pair.cluster.links(delay=0.75, rate=32_000)
    pair.start("workqueue")
    pair.cluster.log.clear()
    pair.store(2, 600_000)
    pair.copy()
    pair.advance(48)
    assert (pair.copies == pair.sent) == (not control)
    assert control or pair.traffic.out_bytes < 1_250_000


@each_retention
def test_message_that_is_too_large_blocks_its_source_only(pair: Pair, retention: str) -> None:
    pair.hub.config += "max_payload: 50000"
    pair.start(retention)
    pair.store(5, 20_000)
    pair.store(1, 200_000)
    pair.store(5, 20_000)
    pair.copy()
    pair.advance(70)
    assert pair.copies == pair.sent[:5]
    assert "after sequence 5 does not arrive" in pair.error
    assert pair.warnings == ["copying_blocked"]
    assert pair.traffic.out_bytes < 450_000
    pair.hub.config = pair.hub.config.replace("50000", "200000")
    pair.hub.restart()
    pair.advance(8)
    assert (pair.copies, pair.error, pair.warnings) == (pair.sent, "", [])


@each_retention
def test_source_goes_on_when_a_large_message_is_deleted(pair: Pair, retention: str) -> None:
    pair.hub.config += "max_payload: 50000"
    pair.start(retention)
    pair.store(1, 200_000)
    pair.store(5, 20_000)
    pair.copy()
    pair.advance(30)
    pair.ask(pair.site, "MSG.DELETE.O", seq=1)
    pair.copy("UPDATE", description="retry")
    pair.advance(6)
    assert (pair.copies, pair.error) == (pair.sent[1:], "")


@each_retention
@pytest.mark.parametrize("has_budget", [True, False])
def test_full_hub_gets_each_message_once(pair: Pair, retention: str, has_budget: bool) -> None:
    if not has_budget:
        pair.cluster.patch.setattr(held, "_BUDGET", 0)
    pair.start(retention)
    pair.store(30, 10_000)
    pair.copy(discard="new", max_msgs=10)
    pair.advance(20)
    assert "message 11 is not stored" in pair.error
    assert pair.warnings == ["copying_blocked"]
    assert pair.traffic.out_bytes < 320_000
    assert pair.ask(pair.site, "INFO.O")["state"]["messages"] >= 20
    copies = []
    for _ in range(3):
        copies += pair.copies
        pair.ask(pair.hub, "PURGE.M")
        pair.advance(6)
    assert (copies, pair.error, pair.warnings) == (pair.sent, "", [])
    assert (pair.traffic.out_bytes < 320_000) == has_budget
    assert pair.ask(pair.site, "INFO.O")["state"]["messages"] == 30 * (retention == "limits")


@each_retention
@pytest.mark.parametrize("later", [2, 9])
@pytest.mark.parametrize("site", ["current", "older", "without a clock"])
def test_source_copies_the_new_messages_of_a_restored_site(
    pair: Pair, retention: str, later: int, site: str
) -> None:
    if site == "older":
        pair.cluster.patch.setattr(StreamEpochs, "_add_own", lambda _: None)
        pair.cluster.patch.setattr(RollbackCheck, "compare", lambda self, header: None)
    pair.start(retention)
    pair.copy()
    pair.store(3)
    image = pair.save()
    assert not pair.logged("was restored")
    pair.store(5)
    pair.restore(image, later, -8 if site == "without a clock" else 0)
    again = pair.sent[:3] * (site == "older" and retention == "limits")
    assert (pair.copies, pair.error) == (pair.sent[:8] + again + pair.sent[8:], "")
    how = (
        ", so copying restarts and may duplicate messages"
        if site == "older"
        else " up to sequence 3"
    )
    assert pair.logged(f"O at $JS.site.API was restored{how}") == 1


@pytest.mark.parametrize("is_restored", [True, False])
@pytest.mark.parametrize("has_epochs", [True, False])
def test_clock_that_went_back_long_ago_hides_no_restore(
    pair: Pair, is_restored: bool, has_epochs: bool
) -> None:
    if not has_epochs:
        pair.cluster.patch.setattr(StreamEpochs, "_add_own", lambda _: None)
    pair.start()
    pair.copy()
    pair.store(1)
    pair.site.skew = -3
    pair.store(2)
    image = pair.save()
    pair.store(5)
    pair.advance(3)
    pair.hub.crash()
    if is_restored:
        pair.site.crash()
        pair.site.disk = image
        pair.site.start()
    pair.store(9)
    # as a bucket replaces a value: the time at the hub's position cannot be compared
    pair.ask(pair.site, "MSG.DELETE.O", seq=8)
    if is_restored:
        del pair.sent[12]
        pair.sent[8:8] = [] if has_epochs else pair.sent[:3]
    pair.hub.start()
    pair.advance(8)
    assert (pair.copies, pair.logged("was restored")) == (pair.sent, is_restored)


@pytest.mark.parametrize("has_epochs", [True, False])
def test_clock_that_was_behind_for_a_while_is_no_restore(pair: Pair, has_epochs: bool) -> None:
    if not has_epochs:
        pair.cluster.patch.setattr(StreamEpochs, "_add_own", lambda _: None)
    pair.start()
    pair.copy()
    pair.advance(20)
    pair.save()
    pair.site.skew = -15
    pair.store(3)
    pair.site.skew = 0
    pair.advance(2)
    pair.ask(pair.site, "MSG.DELETE.O", seq=3)
    pair.hub.restart()
    pair.advance(8)
    assert (pair.copies, pair.logged("was restored")) == (pair.sent, 0)


@pytest.mark.parametrize("config", [{"max_msgs_per_subject": 1}, {"retention": "workqueue"}])
def test_mirror_of_a_restored_site_answers_no_gets(pair: Pair, config: dict[str, Any]) -> None:
    def answers() -> bool:
        service: Any = pair.hub.server.jetstream
        return any(
            b"GET.O" in each.subject for each in service.accounts["A"].streams["M"].own_entrances()
        )

    pair.start(**config)
    pair.copy(mirror=_ORIGIN, mirror_direct=True)
    pair.store(3)
    image = pair.save()
    pair.store(5)
    assert answers()
    pair.restore(image, 9)
    for _ in range(2):
        assert "the mirror has diverged" in pair.error
        assert "first save any messages that only it has" in pair.error
        assert (answers(), pair.warnings) == (False, ["copying_blocked"])
        assert pair.ask(pair.site, "INFO.O")["state"]["messages"] == config.get(
            "max_msgs_per_subject", 9
        )
        pair.hub.restart()
        pair.advance(8)


@each_retention
def test_idle_origin_can_send_few_heartbeats(pair: Pair, retention: str) -> None:
    pair.start(retention)
    pair.copy()
    pair.advance(15)
    assert pair.traffic.out_msgs > 10
    pair.copy("UPDATE", metadata={"pubsub.idle_heartbeat": "1m"})
    pair.store(1)
    pair.advance(5)
    before = pair.traffic
    pair.advance(180)
    assert (pair.traffic.out_msgs - before.out_msgs, pair.traffic.in_msgs) == (3, before.in_msgs)
    pair.save()
    pair.store(1)
    pair.advance(1)
    assert (pair.copies, pair.error) == (pair.sent, "")


@pytest.mark.parametrize("event", ["", "silent link", "hub restarts", "added again"])
def test_consumer_of_a_removed_source_is_deleted_when_its_site_returns(
    pair: Pair, event: str
) -> None:
    pair.start("interest")
    pair.copy(subjects=["m"])
    pair.advance(2)
    assert pair.ask(pair.site, "INFO.O")["state"]["consumer_count"] == 1
    if event == "silent link":
        pair.cluster.partition(pair.site)
    else:
        pair.site.crash()
    pair.advance(1)
    pair.copy("UPDATE", subjects=["m"], sources=[])
    assert pair.logged("a removed origin is not connected") == (event != "silent link")
    if event == "silent link":
        pair.site.power_cut()
        pair.cluster.heal()
    elif event:
        pair.hub.crash()
        pair.hub.start()
    if event == "added again":
        pair.copy("UPDATE", subjects=["m"])
    pair.advance(20)
    pair.site.start()
    pair.advance(5)
    assert pair.ask(pair.site, "INFO.O")["state"]["consumer_count"] == (event == "added again")
    pair.hub.restart()
    repeated = pair.cluster.client(pair.hub).listen("$JS.site.API.CONSUMER.DELETE.>")
    pair.advance(5)
    assert not repeated


@needs_engine
def test_each_replica_of_a_mirror_follows_a_late_start_and_a_gap() -> None:
    """The oracle cannot compare this, since such a mirror of nats-server stops."""
    with Cluster() as cluster:
        client = cluster.client()
        client.stream("O")
        for subject in "aaba":
            client.publish(f"O.{subject}")
        client.request("STREAM.MSG.DELETE.O", {"seq": 1})
        mirror = {"name": "O", "filter_subject": "O.a"}
        client.request("STREAM.CREATE.M", {"name": "M", "num_replicas": 3, "mirror": mirror})
        cluster.advance(3)
        for subject in "ba":
            client.publish(f"O.{subject}")
        cluster.advance(3)
        for server in cluster:
            if cluster.leader_of("M") is not server:
                client.request(
                    "STREAM.LEADER.STEPDOWN.M", {"placement": {"preferred": server.name}}
                )
                cluster.advance(3)
            assert cluster.leader_of("M") is server
            state = client.request("STREAM.INFO.M", {"deleted_details": True})["state"]
            assert (state["first_seq"], state["deleted"], state["last_seq"]) == (2, [3, 5], 6)


@needs_engine
def test_no_replica_of_a_diverged_mirror_answers_gets_until_it_is_promoted() -> None:
    with Cluster() as cluster:
        client, last = cluster.client(), {"last_by_subj": "O.key"}

        def answers() -> list[bytes]:
            cluster.advance(3)
            found = [cluster.client(each).send("$JS.API.DIRECT.GET.M.O.key")[0] for each in cluster]
            assert all(each.payload or "has diverged" in str(each.headers) for each in found)
            return [each.payload for each in found]

        client.stream("O")
        client.publish("O.key", b"old")
        local = {"allow_direct": True, "metadata": {"pubsub.reads": "local"}}
        config = {"name": "M", "num_replicas": 3, **local}
        client.request("STREAM.CREATE.M", config | {"mirror": {"name": "O"}})
        assert answers() == [b"old"] * 3
        client.request("STREAM.DELETE.O")
        client.stream("O")
        cluster.advance(15)
        assert answers() == [b""] * 3
        assert client.refused("STREAM.MSG.GET.M", last) == 10051
        assert "message" in client.request("STREAM.MSG.GET.M", {"seq": 1})
        client.request("STREAM.UPDATE.M", config)
        assert answers() == [b"old"] * 3


@each_retention
@pytest.mark.parametrize("watched", [">", "$JS.>"])
def test_source_resumes_at_once_while_somebody_watches(
    pair: Pair, retention: str, watched: str
) -> None:
    pair.start(retention)
    pair.store(3)
    pair.copy()
    pair.advance(3)

    def watch(machine: Any) -> None:
        machine.server.jetstream.accounts["A"].client.subscribe(watched.encode(), len)

    watch(pair.site)
    pair.hub.crash()
    pair.store(3)
    pair.hub.start()
    pair.advance(8)
    assert (pair.copies, pair.error) == (pair.sent, "")
    pair.site.crash()
    pair.hub.restart()
    pair.advance(1)
    watch(pair.hub)
    # a request for the consumer reaches only the watcher
    pair.advance(5)
    pair.site.start()
    pair.advance(1)
    pair.store(3)
    pair.advance(6)
    assert (pair.copies, pair.error) == (pair.sent, "")
