"""Each server has the streams that the catalog assigns to it, whatever happens on the way."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from tests.jetstream.backups.copies import back_up
from tests.jetstream.catalog.kit import reload
from tests.jetstream.clustered.looking import (
    ask,
    clustered,
    code,
    config,
    holders,
    kept_aside,
    messages,
    problems,
    record,
)
from tests.jetstream.world import World
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.disk import SmallDisk


def _assert_consistent(cluster: Cluster) -> None:
    """The disks, the Raft logs and the configuration in force are what the catalog says."""
    found = record(cluster["n1"])
    wanted = sorted(found.wanted) if found else []
    assert sorted(clustered(each).meta.server for each in holders(cluster)) == wanted
    assert [problems(each) + kept_aside(each) for each in cluster] == [[]] * len(cluster.machines)
    for each in cluster:
        meta = clustered(each).meta
        assert meta.host is not None
        assert len(meta.host.groups) == 1 + (len(wanted) > 1 and meta.server in wanted)
        assert not meta.host.closed_groups()
        assert not meta.catalog.tombstones
    if found is not None:
        assert (sorted(found.present), found.founding, found.origin) == (wanted, 0, None)
        assert cluster.client().request("STREAM.INFO.S")["config"]["num_replicas"] == len(wanted)


@pytest.mark.parametrize("storage", ["file", pytest.param("memory", marks=pytest.mark.slow)])
def test_a_stream_is_scaled_while_it_is_written(storage: str) -> None:
    with Cluster(5) as cluster:
        client = cluster.client()
        client.stream(num_replicas=1, storage=storage)
        client.consumer()
        sent = []
        for replicas in 3, 5, 2, 1, 3, 1:
            update = ask(client, "STREAM.UPDATE.S", config(num_replicas=replicas, storage=storage))
            while not update:
                sent.append(client.begin("S.a"))
                cluster.advance(0.004)
            assert len(update[0].json["cluster"].get("replicas", [])) == replicas - 1
            cluster.advance(0.2)
            if storage == "file":
                _assert_consistent(cluster)
        assert [answer.json["seq"] for (answer,) in sent] == [*range(1, len(sent) + 1)]
        assert client.request("CONSUMER.INFO.S.c")["num_pending"] == len(sent)


@pytest.mark.parametrize("replicas", [1, pytest.param(2, marks=pytest.mark.slow)])
def test_a_stream_moves_to_its_new_placement(replicas: int) -> None:
    with Cluster(4, start=False) as cluster:
        for each, tag in zip(cluster, ("old", "old", "new", "new"), strict=True):
            each.config += f"server_tags: [{tag}]"
            each.start()
        cluster.settle()
        client = cluster.client()

        def placed(tag: str, count: int = replicas) -> dict[str, Any]:
            return config(num_replicas=count, placement={"tags": [tag]})

        client.stream(**placed("old"))
        client.publish("S.a")
        assert client.refused("STREAM.UPDATE.S", placed("none")) == 10005
        assert client.refused("STREAM.UPDATE.S", placed("new", 3)) == 10123
        moving = [ask(client, "STREAM.UPDATE.S", placed(tag)) for tag in ("new", "old")]
        cluster.advance(3)
        assert [*map(code, moving)] == [0, 10124]
        assert {each.name for each in holders(cluster)} <= {"n3", "n4"}
        assert client.publish("S.a")["seq"] == messages(client) == 2
        _assert_consistent(cluster)


def test_a_stream_is_created_while_a_minority_is_away(cluster: Cluster) -> None:
    cluster["n3"].crash()
    cluster.advance(3)
    cluster.client().stream()
    assert cluster.client().publish("S.a")["seq"] == 1
    assert cluster.client().refused("STREAM.CREATE.T", config("T", num_replicas=5)) == 10005
    cluster["n3"].start()
    cluster.advance(3)
    _assert_consistent(cluster)


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_stream_is_deleted_and_created_again_while_its_leader_is_dead(
    cluster: Cluster, replicas: int
) -> None:
    cluster.client().stream(num_replicas=replicas)
    cluster.client().publish("S.a")
    dead = cluster.leader_of()
    client = cluster.client(cluster.others(dead)[0])
    dead.crash()
    cluster.advance(0.01)
    assert client.request("STREAM.DELETE.S")["success"]
    client.stream(num_replicas=replicas)
    assert client.publish("S.b", b"new")["seq"] == 1
    dead.start()
    cluster.advance(4)
    assert cluster.client(dead).publish("S.b")["seq"] == 2
    _assert_consistent(cluster)


def test_a_stream_is_created_although_a_minority_cannot_store_it() -> None:
    with Cluster(3, start=False) as cluster:
        cluster["n3"].disk = disk = SmallDisk(2**28)
        for each in cluster:
            each.start()
        cluster.settle()
        disk.fill()
        client = cluster.client()
        for name, replicas in zip("STUVWX", (1, 1, 1, 3, 3, 3), strict=True):
            client.stream(name, num_replicas=replicas)
            assert client.publish(f"{name}.a")["seq"] == 1


@pytest.mark.parametrize("replicas", [pytest.param(1, marks=pytest.mark.slow), 3])
def test_streams_wait_while_their_account_has_no_jetstream(cluster: Cluster, replicas: int) -> None:
    client = cluster.client()
    client.stream(num_replicas=replicas)
    client.publish("S.a")
    for before, after in ("enabled", "disabled"), ("disabled", "enabled"):
        for each in cluster:
            each.config = each.config.replace(
                f"A {{ jetstream: {before}", f"A {{ jetstream: {after}"
            )
            reload(each)
        cluster.advance(3)
        if after == "disabled":
            assert (client.refused("STREAM.INFO.S"), cluster.serving()) == (10039, [])
    assert client.publish("S.a")["seq"] == 2
    _assert_consistent(cluster)


def test_a_copy_without_a_tombstone_is_kept(cluster: Cluster) -> None:
    client = cluster.client()
    client.stream(num_replicas=1)
    client.publish("S.a")
    home = cluster.leader_of()
    home.crash()
    earlier = copy.deepcopy(home.disk)
    home.start()
    cluster.settle()
    assert client.request("STREAM.DELETE.S")["success"]
    cluster.advance(1)
    home.crash()
    home.disk = earlier
    home.start()
    cluster.advance(10)
    assert (holders(cluster), len(kept_aside(home)), cluster.serving()) == ([], 1, [])


def test_the_system_account_purges_an_account(cluster: Cluster) -> None:
    cluster.client().stream()
    cluster.client().stream("T", num_replicas=1)
    cluster.client("n1", "B").stream()
    away = cluster.leader_of("T")
    away.crash()
    cluster.advance(3)
    other = cluster.others(away)[0]
    assert cluster.client(other, "SYS").request("ACCOUNT.PURGE.A")["initiated"]
    assert cluster.client(other).request("STREAM.NAMES")["total"] == 0
    away.start()
    cluster.advance(3)
    assert holders(cluster) + holders(cluster, "T") == []
    assert cluster.client(other, "B").request("STREAM.NAMES")["streams"] == ["S"]


def test_a_wiped_server_gets_its_replicas_back_and_reports_its_single_streams(
    cluster: Cluster,
) -> None:
    client = cluster.client()
    client.stream()
    client.stream("T", num_replicas=1)
    client.publish("S.a")
    client.publish("T.a")
    wiped = cluster.leader_of("T")
    wiped.wipe()
    wiped.start()
    cluster.advance(8)
    replica = clustered(wiped).homes.replica("A", "S")
    assert replica is not None
    assert replica.store is not None
    assert replica.store.messages == 1
    error = client.request("STREAM.INFO.T")["error"]
    assert (error["err_code"], "lost its data" in error["description"]) == (10194, True)
    assert ["lost its data" in text for text in problems(wiped)] == [True]
    assert client.refused("STREAM.CREATE.T", config("T", num_replicas=1)) == 10194
    assert client.request("STREAM.LIST")["missing"] == ["T"]
    assert client.request("STREAM.DELETE.T")["success"]
    client.stream("T", num_replicas=1)
    assert problems(wiped) == []


@pytest.mark.parametrize(("replicas", "restarted", "left"), [(1, 1, 0), (3, 2, 1), (3, 3, 0)])
def test_a_stream_in_memory_goes_on_with_what_is_left(
    cluster: Cluster, replicas: int, restarted: int, left: int
) -> None:
    client = cluster.client()
    created = client.stream(num_replicas=replicas, storage="memory")["created"]
    client.publish("S.a")
    leader = cluster.leader_of()
    for each in [leader, *cluster.others(leader)][:restarted]:
        each.restart()
    cluster.advance(8)
    assert client.publish("S.a")["seq"] == left + 1
    info = client.request("STREAM.INFO.S")
    assert (info["created"] == created) == bool(left)
    assert [each["current"] for each in info["cluster"].get("replicas", [])] == [True] * (
        replicas - 1
    )


_CHANGES = {
    "create": (0, "STREAM.CREATE.S", config()),
    "create one": (0, "STREAM.CREATE.S", config(num_replicas=1)),
    "scale up": (1, "STREAM.UPDATE.S", config(subjects=["S.a"])),
    "scale down": (3, "STREAM.UPDATE.S", config(num_replicas=1)),
    "delete": (3, "STREAM.DELETE.S", None),
}


def _is_changing(machine: Machine) -> bool:
    return clustered(machine).homes.find("A", "S") is not None


@pytest.mark.parametrize("change", _CHANGES)
@pytest.mark.parametrize(
    "calls", [5, *(pytest.param(n, marks=pytest.mark.slow) for n in (1, 3, *range(8, 40, 3)))]
)
def test_a_crash_during_a_change_leaves_a_consistent_stream(change: str, calls: int) -> None:
    before, api, body = _CHANGES[change]
    with Cluster(3, seed=calls) as cluster:
        if before:
            cluster.client().stream(num_replicas=before)
            cluster.client().publish("S.a")
        answers = ask(cluster.client(), api, body)
        if before:
            (victim,) = cluster.serving()
        else:
            (victim,) = cluster.until(lambda: [*filter(_is_changing, cluster)])
        victim.crash_at(calls)
        sent = []
        for _ in range(20 * bool(before)):
            sent.append(cluster.client(cluster.others(victim)[0]).begin("S.a"))
            cluster.advance(0.003)
        cluster.advance(0.3)
        victim.disk.last_call = 2**63
        victim.restart()
        cluster.advance(12)
        _assert_consistent(cluster)
        exists = record(victim) is not None
        if answers and not code(answers):
            assert exists == (change != "delete")
        if exists and before:
            acknowledged = [got[0].json["seq"] for got in sent if got and got[0].payload]
            assert messages(cluster.client()) >= max(acknowledged, default=1)
        assert exists or not before or change == "delete"


def test_the_creation_of_a_lost_founder_is_undone(cluster: Cluster) -> None:
    ask(cluster.client(), "STREAM.CREATE.S", config())
    found = cluster.until(lambda: (each := record(cluster["n1"])) and each.group and each)
    (founder,) = (each for each in cluster if clustered(each).meta.server == found.founding)
    founder.crash()
    other = cluster.others(founder)[0]
    cluster.until(lambda: record(other) is None)
    cluster.client(other).stream()
    assert cluster.client(other).publish("S.a")["seq"] == 1


def test_the_catalog_gets_the_configuration_in_force(cluster: Cluster) -> None:
    client = cluster.client()
    client.stream()
    right = record(cluster["n1"])
    assert right is not None
    with cluster["n1"].process.entered():
        # as an update does whose leader is lost before the stream has stored it
        wrong = right._replace(config=right.config.replace(b"S.\\u003e", b"other"))
        assert wrong != right
        clustered(cluster["n1"]).meta.write(wrong)
    cluster.advance(1)
    assert record(cluster["n1"]) == right._replace(version=right.version + 2)


@pytest.mark.parametrize("replicas", [1, 3])
def test_a_backup_is_restored_and_backed_up_again(cluster: Cluster, replicas: int) -> None:
    world = World()
    world.stream()
    world.consumer()
    world.publish("S.a", b"saved")
    archive = back_up(world)[0]
    client = cluster.client("n2")
    body = {"config": config(num_replicas=replicas)}
    subjects = [client.request("STREAM.RESTORE.S", body)["deliver_subject"] for _ in range(2)]
    assert [len(client.send(subject, archive)) for subject in subjects] == [1, 1]
    assert [code(client.send(subject)) for subject in subjects] == [0, 10130]
    assert client.publish("S.a")["seq"] == 2
    assert client.refused("STREAM.RESTORE.S", body) == 10130
    assert client.refused("STREAM.RESTORE.T", {"config": config("T", subjects=["S.a"])}) == 10065
    cluster.advance(2)
    _assert_consistent(cluster)
    if replicas > 1:
        cluster.leader_of().restart()
        cluster.settle()
    assert client.request("CONSUMER.INFO.S.c")["num_pending"] == 2
    chunks = client.listen("backup")
    assert client.request("STREAM.SNAPSHOT.S", {"deliver_subject": "backup"})["state"]["messages"]
    assert cluster.until(lambda: chunks)[0].payload
