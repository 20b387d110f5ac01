"""Each finding of Jepsen's analysis of nats-server 2.12.1, with real processes.

The numbers are those of nats-server's issues. Every scenario checks that no acknowledged message is
lost, that all replicas are equal, and that the history of a bucket is linearizable.
``python -m tests.crash.cluster`` mixes these faults with others.
"""

from __future__ import annotations

import shutil
import sys

import pytest

from tests.crash.clients import Totals
from tests.crash.cluster import faults, requests
from tests.crash.cluster.requests import Unknown
from tests.crash.cluster.scenario import Scenario
from tests.crash.lab import Broken
from tests.crash.recording import build_recorder
from tests.crash.requests import Refused
from tests.linearizability.checker import needs_go
from tests.support.needs.engine import needs_engine

pytestmark = [
    pytest.mark.skipif(sys.platform != "linux", reason="uses LD_PRELOAD"),
    pytest.mark.skipif(shutil.which("cc") is None, reason="needs a C compiler"),
    needs_engine,
    needs_go,
]


@pytest.fixture
def cluster(tmp_path):
    return lambda **sizes: Scenario(tmp_path, build_recorder(), 1, Totals(), **sizes)


def survives(scenario, *happenings):
    scenario.run(happenings)
    assert scenario.totals["messages checked"]
    assert scenario.totals["key-value operations judged"]
    return scenario.totals


def test_7564_power_cut_of_all_servers_loses_nothing(cluster):
    survives(cluster(), faults.power_cut_of_all)


def test_power_cut_is_noticed_if_disks_ignore_syncs(cluster, monkeypatch):
    async def ignore_syncs(scenario):
        for machine in scenario.machines:
            machine.storage.control.ignored_syncs = 1
        await scenario.progress(50)
        monkeypatch.setattr(requests, "RECOVERY", 5.0)

    with pytest.raises(Broken):
        cluster().run([ignore_syncs, faults.power_cut_of_all])


@pytest.mark.slow
def test_7567_power_cut_of_one_server_and_a_pause_split_no_brain(cluster):
    survives(cluster(), faults.power_cut_of_the_only_witness)


@pytest.mark.slow
def test_7549_damaged_segments_on_a_minority_lose_nothing(cluster):
    assert survives(cluster(), faults.damage_of_segments)["damaged files"]


@pytest.mark.slow
def test_7556_damaged_catalog_on_two_of_five_deletes_no_stream(cluster):
    async def damaged_catalog(scenario):
        await faults.damage(scenario, lambda path: "catalog" in path, all_down=True)

    assert survives(cluster(servers=5, replicas=5), damaged_catalog)["damaged files"] >= 2


@pytest.mark.slow
def test_7545_changes_of_members_amid_kills_and_partitions_lose_nothing(cluster):
    survives(cluster(servers=4), faults.peer_removal, faults.scaling)


@pytest.mark.slow
def test_replica_cut_back_to_a_single_stream_is_set_aside_and_loses_nothing(cluster):
    async def cut_back(scenario):
        await faults.scale(scenario, 1)
        (machine,) = await scenario.members(scenario.workloads[0])
        await scenario.progress()

        async def segments():
            await faults.crash(scenario, [machine])
            paths = machine.files(lambda path: "/LOG." in path and path.endswith(".log"))
            return {path: machine.storage.file(path) for path in paths}

        sizes = {path: len(file.data.rstrip(b"\0")) for path, file in (await segments()).items()}
        await scenario.heal()
        await faults.scale(scenario, 3)
        for workload in scenario.workloads:
            await scenario.members(workload)
        await scenario.progress()
        for path, file in (await segments()).items():
            file.truncate(sizes.get(path, 0))
            file.sync()
        machine.may_set_aside = True

    scenario = cluster()
    survives(scenario, cut_back)
    notice = "LOG: the cluster does not use this server's copy, and may lack"
    assert sum(notice in each.server.log for each in scenario.machines) == 1


@pytest.mark.slow
def test_6888_killed_servers_keep_the_stream(cluster):
    survives(cluster(), faults.kill_of_a_leader, faults.kill_of_some)


@pytest.mark.slow
def test_step_down_beside_a_stalled_route_stores_nothing_twice(cluster):
    survives(cluster(), faults.step_down_beside_a_stalled_route)


@pytest.mark.slow
def test_leader_without_a_quorum_neither_acknowledges_nor_reads(cluster):
    """The analysis found a promise of linearizability and availability at once."""

    async def alone(scenario):
        leader, *_ = await scenario.members(scenario.workloads[2])
        faults.isolate(scenario, [leader])
        with pytest.raises((Refused, Unknown)):
            await scenario.clients.ask("KV.probe", b"new", through=leader.number)
        with pytest.raises((Refused, Unknown)):
            await scenario.clients.api("STREAM.MSG.GET.KV", through=leader.number, next_by_subj=">")
        await scenario.progress()

    survives(cluster(), alone)
