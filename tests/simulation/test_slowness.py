"""Slow disks and narrow links, with the real sizes of frames and windows."""

from __future__ import annotations

import math
from functools import partial
from random import Random
from typing import Any

import pytest
from twisted.internet.defer import execute

from pubsub.consensus import host
from pubsub.consensus.limits import HostLimits
from tests.monitor.clustered.pages import error, metrics
from tests.simulation.cluster import Cluster
from tests.simulation.machine import READS, WRITES, Machine
from tests.simulation.trials import Trial
from tests.support import blocking
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

_RAFT, _STREAMS = "/store/pubsub/raft", "/store/pubsub/streams"
_slow = partial(pytest.param, marks=pytest.mark.slow)


def _lead(cluster: Cluster, machine: Machine) -> None:
    """Give a server the meta group and the streams of a trial."""
    body = {"placement": {"preferred": machine.name}}
    if not machine.meta.leads:
        cluster.client(machine, "SYS").request("META.LEADER.STEPDOWN", body)
    for name in "PROBE", "BULK":
        if cluster.leader_of(name, "B") is not machine:
            cluster.client(machine, "B").request(f"STREAM.LEADER.STEPDOWN.{name}", body)
    cluster.advance(1)
    assert _leaderships(machine) == 3


def _leaderships(machine: Machine) -> Any:
    return machine.meta.host.statistics()["leaderships"]


def _problems(machine: Machine) -> str:
    """The error of ``/healthz``, with which the metric agrees."""
    text = error(machine)
    assert [*metrics(machine)["pubsub_store_disk_slow"].values()] == [bool(text)]
    return text


def _logged(cluster: Cluster, text: str) -> list[str]:
    return [line.split()[1] for line in cluster.log if text in line]


def _publish_for(cluster: Cluster, machine: Machine, seconds: int) -> list[Any]:
    answers = []
    for _ in range(2 * seconds):
        answers.append(cluster.client(machine, "B").begin("PROBE.a"))
        cluster.advance(0.5)
    return answers


# disks


@pytest.mark.parametrize(
    ("seconds", "under", "problem"),
    [
        (math.inf, "", "the disk hangs: a sync of the Raft log"),
        (math.inf, _STREAMS, "the disk hangs: a sync of streams"),
        _slow(2.0, _RAFT, "the disk is slow"),
        (0.15, "", "the disk is slow"),
    ],
)
def test_a_server_with_a_bad_disk_leads_nothing_until_it_has_recovered(
    seconds: float, under: str, problem: str
) -> None:
    with Cluster(3) as cluster:
        trial = Trial(cluster, Random(1), 0)
        bad, (one, other) = trial.leader, cluster.others(trial.leader)
        _lead(cluster, bad)
        bad.slow_syncs(seconds, under)
        if under == _STREAMS:
            cluster.client(one, "B").publish("PROBE.a")
            jobs = bad.server.jetstream.stores["file"]._group._jobs
            cluster.until(lambda: any(job.logs[0].sync for job in jobs))
        # a handover waits for the syncs of its last commits
        answers = _publish_for(cluster, one, 9 + (0 if seconds == math.inf else int(4 * seconds)))
        assert _leaderships(bad) == 0
        assert seconds == math.inf or all(answers), "a disk that works finishes what is under way"
        trial.require_progress(bad)

        body = {"placement": {"preferred": bad.name}}
        cluster.client(one, "B").request("STREAM.LEADER.STEPDOWN.PROBE", body)
        for name, replicas in ("X", 1), ("Y", 1), ("Z", 1), ("R", 3):
            cluster.client(one if name == "X" else bad).stream(name, num_replicas=replicas)
            assert cluster.leader_of(name) is not bad
        for client in cluster.client(one), cluster.client(bad):
            assert len(client.request("STREAM.LIST")["streams"]) == 4
            assert client.request("INFO")["streams"] == 4
            client.consumer(stream="R")
            assert "seq" in client.publish("R.a")
        assert cluster.client(bad).request("STREAM.DELETE.R")["success"]
        assert not cluster.scheduler.run(20, lambda: _leaderships(bad))
        assert problem in _problems(bad)
        assert one.meta.is_slow(bad.meta.server), "its reactor does not wait for the disk"
        assert _problems(one) == _problems(other) == ""

        bad.slow_syncs(0)
        cluster.advance(14)
        assert _problems(bad) == ""
        assert (
            _logged(cluster, "hands over its") == _logged(cluster, "no longer slow") == [bad.name]
        )
        _lead(cluster, bad)


@pytest.mark.parametrize("is_in_reactor", [False, True])
def test_core_messages_pass_while_all_writes_hang(is_in_reactor: bool) -> None:
    with Cluster(3) as cluster:
        client = cluster.client("n1")
        client.stream("S")
        got = cluster.client("n2").listen("core")
        for machine in cluster:
            machine.slow_disk(WRITES)
            if is_in_reactor:
                machine.meta.log._threads._in_thread = execute
        answers = client.begin("S.a")
        cluster.advance(1)
        client.begin("core")
        cluster.advance(1)
        assert (len(got), answers) == (not is_in_reactor, [])
        for machine in cluster:
            machine.slow_disk(WRITES, 0)
        cluster.until(lambda: answers)
        assert ("consensus/log.py" in blocking.take()) == is_in_reactor


def test_a_follower_gets_uncached_entries_and_a_read_that_hangs_is_reported() -> None:
    with Cluster(3) as cluster:
        cluster.client().stream("S")
        leader = cluster.leader_of("S")
        away, client = cluster.others(leader)[0], cluster.client(leader)
        away.crash()
        cluster.settle()
        client.publish("S.a")
        leader.disk.has_cache = False
        leader.slow_disk(READS, under=_RAFT)
        away.start()
        cluster.advance(8)
        assert client.publish("S.a")["seq"] == 2
        assert "a read of the Raft log has taken" in _problems(leader)
        leader.slow_disk(READS, 0)
        cluster.advance(2)
        assert _problems(leader) == ""
        replicas = client.request("STREAM.INFO.S")["cluster"]["replicas"]
        assert [each["current"] for each in replicas] == [True, True]


@pytest.mark.parametrize("seconds", [_slow(0.3), 6.0])
def test_equally_slow_disks_move_no_leader(seconds: float) -> None:
    with Cluster(3) as cluster:
        trial = Trial(cluster, Random(1), 0)
        for number, machine in enumerate(cluster):
            machine.slow_syncs(seconds * (1 + number / 5))
        trial.require_calm(40)
        trial.mend()
        trial.require_calm()
        assert not _logged(cluster, "hands over its")


def test_servers_with_equally_slow_disks_elect_a_leader_at_the_first_attempt() -> None:
    with Cluster(3) as cluster:
        cluster.client().stream("S")
        leader = cluster.leader_of("S")
        for number, machine in enumerate(cluster):
            machine.slow_syncs(1 + number / 5)
        cluster.client(leader).publish("S.a")
        cluster.advance(3)
        (replica,) = cluster.others(leader)[0].server.jetstream.cluster.homes.replicas()
        term = replica.group.term
        leader.crash()
        cluster.until(cluster.serving, 10)
        assert replica.group.term == term + 1


@pytest.mark.parametrize("loses_a_follower_first", [False, True])
def test_a_slow_server_still_serves_in_a_quorum_that_needs_it(loses_a_follower_first: bool) -> None:
    with Cluster(3) as cluster:
        slow = Trial(cluster, Random(1), 0).leader
        if loses_a_follower_first:
            cluster.others(slow)[0].crash()
        slow.slow_syncs(1.0)
        _publish_for(cluster, slow, 10)
        assert slow.meta.host.is_slow
        if not loses_a_follower_first:
            cluster.leader_of("PROBE", "B").crash()
        assert (cluster.leader_of("PROBE", "B") is slow) == loses_a_follower_first
        assert "seq" in cluster.client(slow, "B").publish("PROBE.a")


@pytest.mark.parametrize("under", [_slow(_RAFT), _STREAMS])
def test_a_follower_whose_disk_hangs_takes_a_bounded_number_of_entries(
    under: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(host, "HostLimits", lambda: HostLimits(unsynced=16 << 10))
    with Cluster(3) as cluster:
        leader = Trial(cluster, Random(1), 0).leader
        follower, client = cluster.others(leader)[0], cluster.client(leader, "B")
        follower.slow_syncs(under=under)
        client.publish("PROBE.a")
        cluster.advance(16)
        before = follower.meta.host.statistics()["entries"]
        for _ in range(100):
            client.publish("PROBE.a")
        assert follower.meta.host.statistics()["entries"] - before <= 32
        follower.slow_syncs(0)
        cluster.advance(3)
        replicas = follower.server.jetstream.cluster.homes.replicas()
        assert {each.name: each.store.last_seq for each in replicas}["PROBE"] == 101


@pytest.mark.parametrize(("servers", "tells"), [(1, True), (1, False), _slow(3, True)])
def test_a_hanging_sync_of_a_stream_without_replicas_is_reported(servers: int, tells: bool) -> None:
    """:param tells: false for a store like that of a plugin, which does not tell its progress."""
    with Cluster(servers) as cluster:
        cluster.client().stream("S", num_replicas=1)
        machine = cluster.leader_of("S")
        if not tells:
            del machine.server.jetstream.stores["file"].sync_progress
        machine.slow_syncs(0.5)
        for _ in range(16):
            cluster.client(machine).publish("S.a")
        machine.slow_syncs()
        assert not _logged(cluster, "the disk hangs")
        answers = cluster.client(machine).begin("S.a")
        cluster.advance(6)
        assert "the disk hangs" in _problems(machine)
        machine.slow_syncs(0)
        cluster.advance(14)
        assert (_problems(machine), answers[0].json["seq"]) == ("", 17)
        for text in "JetStream: the disk hangs", "is responding again":
            assert _logged(cluster, text) == [machine.name]


# links


@pytest.mark.parametrize(
    ("bulk", "rate", "longest"),
    [
        ("upload", 2_500_000, 1.5),
        _slow("upload", 100_000, 6),
        ("large_message", 1_500_000, 1.5),
        _slow("large_message", 100_000, 6),
        ("core_traffic", 1_000_000, 6),
    ],
)
def test_bulk_data_on_narrow_links_causes_no_election(bulk: str, rate: int, longest: float) -> None:
    with Cluster(3, more="max_payload: 8MB") as cluster:
        trial = Trial(cluster, Random(1), rate)
        _lead(cluster, trial.leader)
        getattr(trial, bulk)()
        assert trial.require_calm() < longest


@pytest.mark.slow
def test_copying_a_stream_over_narrow_links_causes_no_election() -> None:
    with Cluster(3) as cluster:
        trial, client = Trial(cluster, Random(1), 0), cluster.client()
        config = client.stream("S", num_replicas=1)["config"]
        for _ in range(12):
            client.publish("S.a", bytes(500_000))
        trial.leader = cluster.leader_of("S")
        body = {"placement": {"preferred": trial.leader.name}}
        cluster.client(account="B").request("STREAM.LEADER.STEPDOWN.PROBE", body)
        cluster.advance(20)
        cluster.links(delay=0.005, rate=1_000_000)
        client.request("STREAM.UPDATE.S", config | {"num_replicas": 3})
        assert trial.require_calm(10) < 2
        followers = client.request("STREAM.INFO.S")["cluster"]["replicas"]
        assert [each["current"] for each in followers] == [True, True]


def test_a_leader_that_dies_behind_a_full_link_is_replaced_as_soon_as_any() -> None:
    with Cluster(3) as cluster:
        trial = Trial(cluster, Random(1), 1_000_000)
        trial.core_traffic()
        cluster.advance(3)
        trial.leader.power_cut()
        cluster.until(lambda: cluster.serving("PROBE", "B"), 3)


def test_entries_fill_a_long_and_wide_link() -> None:
    with Cluster(3) as cluster:
        cluster.client().stream("S")
        client = cluster.client(cluster.leader_of("S"))
        cluster.links(delay=0.04)
        answers = [client.begin("S.a", bytes(250_000)) for _ in range(48)]
        cluster.until(lambda: all(answers), 1)


def test_requests_and_new_streams_avoid_a_server_that_is_heard_but_does_not_hear() -> None:
    with Cluster(4) as cluster:
        cluster.client().stream("S")
        record, by_key = (
            cluster["n1"].meta.catalog.find("A", "S"),
            {m.meta.server: m for m in cluster},
        )
        (outsider,) = cluster.others(*(by_key[key] for key in record.wanted))
        deaf, client = by_key[record.wanted[0]], cluster.client(outsider)
        cluster.block(cluster.others(deaf), [deaf])
        cluster.advance(4)
        assert client.request("STREAM.INFO.S")["cluster"]["leader"] != deaf.name
        for name in "VWXYZ":
            client.stream(name, num_replicas=1)
