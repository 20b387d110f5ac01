"""Servers that all came back empty bootstrap a new cluster, which never supersedes the old one."""

from __future__ import annotations

import pytest

from pubsub.jetstream.catalog import founding
from pubsub.jetstream.catalog.founding import Founding
from pubsub.parts.replication import Replication
from tests.jetstream.catalog.kit import formed, health, logged, meta_of, route, stored
from tests.simulation.cluster import Cluster
from tests.simulation.surroundings import running
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

ANEW = "bootstrap a new, empty cluster"
STORE = "/store/pubsub"


@pytest.fixture(autouse=True)
def _short_wait(monkeypatch):
    monkeypatch.setattr(founding, "_EMPTY", 1.0)


def unmount_all_but(cluster, last):
    """Store a message, and let the other servers come back empty and hear of their cluster."""
    cluster.client().stream()
    cluster.client().publish("S.a")
    old = meta_of(cluster[last]).membership
    for machine in cluster.others(last):
        machine.unmount()
    for machine in cluster.others(last):
        machine.start()
    cluster.until(lambda: all(each.meta and each.meta.membership == old for each in cluster))
    return old


def unmount_all(cluster):
    old = unmount_all_but(cluster, "n3")
    cluster["n3"].unmount()
    cluster["n3"].start()
    return old


def remove(machine, *names):
    """Remove files and directories from the store of a stopped server."""
    for path in [*machine.disk.tree]:
        if path.removeprefix(f"{STORE}/").split("/")[0] in names:
            del machine.disk.tree[path]


def damage_catalog(machine):
    machine.disk.tree[f"{STORE}/catalog"].data[0] ^= 1


def notices(cluster):
    return [path for each in cluster for path in each.disk.tree if "set-aside" in path]


@pytest.mark.parametrize("fills", [False, True])
def test_volumes_that_return_one_at_a_time_bring_their_streams_back(fills):
    with Cluster(3) as cluster:
        old = unmount_all(cluster)
        new = meta_of(formed(cluster)).membership
        assert (new.cluster != old.cluster, new.generation) == (True, 0)
        assert logged(cluster, ANEW) == ["n1"]
        assert cluster.client().refused("STREAM.INFO.S") == 10059
        if fills:
            cluster.client().stream()
            assert [cluster.client().publish("S.new")["seq"] for _ in "ab"] == [1, 2]
        for machine in cluster:
            machine.mount()
            machine.start()
            cluster.advance(2)
            if fills and machine.name != "n3":
                assert all("return all of them" in health(each) for each in cluster)
                assert cluster.serving() == []
        assert meta_of(formed(cluster)).membership == old
        cluster.leader_of()
        assert (
            cluster.client().request("STREAM.MSG.GET.S", {"seq": 1})["message"]["subject"] == "S.a"
        )
        assert (stored(cluster, "n3"), notices(cluster)) == (1, [])


@pytest.mark.parametrize("kept", ["catalog", "damaged catalog", "raft", "streams", ""])
def test_any_data_on_one_server_prevents_a_new_cluster(kept):
    with Cluster(3) as cluster:
        unmount_all_but(cluster, "n3")
        cluster["n3"].crash()
        if kept == "damaged catalog":
            damage_catalog(cluster["n3"])
        files = {"catalog": ["catalog"], "raft": ["raft", "raft-head"]}
        files["streams"] = ["streams", "manifest", "journal"]
        files.pop(kept.removeprefix("damaged "), None)
        remove(cluster["n3"], *(name for names in files.values() for name in names))
        cluster["n3"].start()
        cluster.advance(5)
        assert logged(cluster, ANEW) == ["n1"] * (not kept)


@pytest.mark.parametrize("remembers", [True, False])
def test_empty_servers_wait_for_one_that_has_shown_data_although_their_routes_lack_it(remembers):
    with Cluster(3) as cluster:
        if not remembers:
            cluster.patch.setattr(Founding, "_note_holders", lambda _: None)
        for machine in cluster.others("n3"):
            route(machine, 1, 2)
        unmount_all_but(cluster, "n3")
        cluster.advance(2)
        assert "pubsub-admin force" in health(cluster["n1"])
        cluster["n3"].stop()
        cluster.advance(8)
        assert logged(cluster, ANEW) == ["n1"] * (not remembers)
        if remembers:
            assert "it has not reached n3" in health(cluster["n1"])
            cluster["n3"].wipe()
            cluster["n3"].start()
            formed(cluster)
            assert logged(cluster, ANEW) == ["n1"]


def test_an_empty_server_of_an_earlier_release_counts_as_having_data():
    with Cluster(3) as cluster, pytest.MonkeyPatch.context() as patch:
        may_found = Founding._may_found

        def as_before(self):
            return not (running().machine.name == "n3" and self._was_member) and may_found(self)

        patch.setattr(Founding, "_may_found", as_before)
        unmount_all(cluster)
        cluster.advance(5)
        assert not logged(cluster, ANEW)
        patch.undo()
        formed(cluster)


def test_empty_servers_wait_for_each_gateway():
    remotes = '{name: C, url: "nats://192.0.2.1:7222"}, {name: D, url: "nats://192.0.2.3:7222"}'
    with Cluster(3, start=False) as cluster:
        for machine, name, routes in zip(cluster, "CCD", ([2], [1], []), strict=True):
            route(machine, *routes)
            machine.config = machine.config.replace("name: C", f"name: {name}") + (
                f"gateway {{ name: {name}, host: {machine.address}, port: 7222, "
                "allow_anonymous: true, "
                f"gateways: [{remotes}] }}"
            )
            machine.start()
        old = meta_of(formed(cluster)).membership
        for machine in cluster.others("n3"):
            machine.wipe()
        for machine in cluster.others("n3"):
            machine.start()
        cluster.until(lambda: all(each.meta and each.meta.membership == old for each in cluster))
        cluster["n3"].wipe()
        cluster.advance(8)
        assert "it has not reached n3, the gateway D" in health(cluster["n1"])
        assert not logged(cluster, ANEW)
        cluster["n3"].start()
        assert len(meta_of(formed(cluster)).catalog.servers) == 3


@pytest.mark.parametrize("counts_stores", [True, False])
def test_streams_beside_a_damaged_catalog_do_not_yield_to_an_empty_cluster(counts_stores):
    with Cluster(3) as cluster:
        old = unmount_all(cluster)
        formed(cluster)
        if not counts_stores:
            cluster.patch.setattr(Replication, "has_streams", lambda _: False)
        cluster["n1"].mount()
        damage_catalog(cluster["n1"])
        cluster["n1"].start()
        cluster.advance(3)
        assert {each.meta.membership == old for each in cluster} == {counts_stores}


@pytest.mark.parametrize("waits", [True, False])
def test_a_server_applies_its_log_before_it_yields_to_an_empty_cluster(waits):
    with Cluster(3, more="server_tags: [{name}]") as cluster:
        cluster.client().stream(num_replicas=1, placement={"tags": ["n3"]})
        cluster.advance(2)
        one, old = cluster["n1"], cluster["n1"].meta.membership
        for machine in cluster.others("n3"):
            machine.unmount()
        for machine in cluster.others("n3"):
            machine.start()
        cluster.advance(1)
        cluster["n3"].unmount()
        cluster["n3"].start()
        formed(cluster)
        if not waits:
            cluster.patch.setattr(Founding, "_may_find_streams", lambda *_: False)
        one.mount()
        one.start()
        # as if the entries had to be read from a slow disk
        group = one.meta.group
        group._is_fetching = True
        cluster.advance(2)
        with one.process.entered():
            group._fetched(group.committed)
        cluster.advance(2)
        assert {each.meta.membership == old for each in cluster} == {waits}


def test_servers_that_have_yielded_to_a_volume_bootstrap_again_when_that_is_lost():
    with Cluster(3) as cluster:
        old = unmount_all(cluster)
        formed(cluster)
        cluster["n3"].mount()
        cluster["n3"].start()
        cluster.until(lambda: all(each.meta.membership == old for each in cluster))
        cluster["n3"].wipe()
        cluster["n3"].start()
        formed(cluster)
        assert logged(cluster, ANEW) == ["n1", "n1"]
        cluster.client().stream()


@pytest.mark.slow
@pytest.mark.parametrize("calls", range(1, 30, 4))
def test_a_power_cut_of_the_founder_leaves_one_new_cluster(calls):
    with Cluster(3, seed=calls) as cluster:
        old, found = unmount_all(cluster), Founding._found_anew

        def found_and_fail(self, old):
            if len(cluster["n1"].processes) == 2:
                cluster["n1"].crash_at(calls)
            return found(self, old)

        cluster.patch.setattr(Founding, "_found_anew", found_and_fail)
        cluster.until(lambda: logged(cluster, ANEW))
        cluster.advance(1)
        cluster["n1"].disk.last_call = 2**63
        cluster["n1"].restart()
        assert meta_of(formed(cluster)).membership != old
        cluster.client().stream()
