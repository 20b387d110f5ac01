"""Servers with JetStream form one cluster, and never a second one."""

from __future__ import annotations

import json
from typing import Any

import pytest

from pubsub.consensus import library
from pubsub.consensus.interfaces import LogFailed
from pubsub.errors import ConfigError
from pubsub.jetstream.catalog.founding import Founding
from pubsub.jetstream.catalog.meta import Report
from pubsub.jetstream.catalog.presence import Hello, Presence
from pubsub.jetstream.catalog.records import ServerRecord
from pubsub.jetstream.catalog.snapshot import MetaMembership
from pubsub.jetstream.replicas import raft_log
from pubsub.parts.jetstream import Streams
from tests.jetstream.catalog.kit import formed, health, logged, meta_of, reload, route, stored
from tests.simulation.client import NO_RESPONDERS
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

FOUNDS = "Bootstrapping JetStream cluster"


@pytest.mark.parametrize("pause", [0.0, 0.003, 2.4])
@pytest.mark.parametrize("order", ["123", "321"])
def test_servers_that_start_in_any_order_form_one_group_at_once(order: str, pause: float) -> None:
    with Cluster(3, seed=int(order), start=False) as cluster:
        for number in order:
            cluster.advance(pause)
            assert not logged(cluster, FOUNDS)
            cluster[f"n{number}"].start()
        # the first request already finds the cluster
        assert len(cluster.client(f"n{order[-1]}").stream()["cluster"]["replicas"]) == 2
        formed(cluster, seconds=0.5)
        assert logged(cluster, FOUNDS) == ["n1"]
        assert [health(each) for each in cluster] == [""] * 3
        assert not logged(cluster, "suspended")


@pytest.mark.slow
def test_servers_that_know_only_a_seed_form_one_group() -> None:
    with Cluster(5, start=False) as cluster:
        for machine in cluster:
            route(machine, *([] if machine.name == "n5" else [5]))
            machine.start()
        assert len(meta_of(formed(cluster)).catalog.servers) == 5


@pytest.mark.slow
def test_wiped_servers_that_start_first_wait_for_the_one_that_may_know_better() -> None:
    with Cluster(5) as cluster:
        cluster.client().stream(num_replicas=5)
        cluster.client().publish("S.a")
        for machine in cluster:
            machine.crash()
        for name in ("n1", "n2"):
            cluster[name].wipe()
            cluster[name].start()
        cluster.advance(8)
        assert logged(cluster, FOUNDS) == ["n1"]
        text = "it has not reached 192.0.2.3:6222, 192.0.2.4:6222, 192.0.2.5:6222"
        assert text in health(cluster["n1"])
        assert logged(cluster, text) == ["n1", "n2"]
        assert cluster.client().refused("STREAM.INFO.S") == 10008
        for machine in cluster.others("n1", "n2"):
            machine.start()
        formed(cluster)
        cluster.leader_of()
        assert (stored(cluster, "n1"), logged(cluster, FOUNDS)) == (1, ["n1"])


def test_a_wiped_server_that_is_alone_acknowledges_nothing() -> None:
    with Cluster(3) as cluster:
        cluster.client().stream()
        cluster.client().publish("S.a")
        for machine in cluster:
            machine.crash()
        cluster["n1"].wipe()
        cluster["n1"].start()
        (answer,) = cluster.client().send("$JS.API.STREAM.CREATE.S", b'{"name": "S"}')
        assert answer.headers[0] == NO_RESPONDERS
        cluster.advance(6)
        assert logged(cluster, "waits for one of 192.0.2.2:6222, 192.0.2.3:6222") == ["n1"]
        for machine in cluster.others("n1"):
            machine.start()
        formed(cluster)
        assert stored(cluster, "n1") == 1


def test_a_route_that_closes_before_any_announcement_does_not_let_it_serve_alone() -> None:
    with Cluster(3) as cluster:
        cluster.client().stream()
        for machine in cluster:
            machine.crash()
        cluster["n1"].wipe()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(Presence, "announce", lambda *_: None)
            cluster["n2"].start()
            cluster["n1"].start()
            cluster.advance(0.5)
            cluster["n2"].crash()
        cluster.advance(3)
        (answer,) = cluster.client().send("$JS.API.STREAM.INFO.S")
        assert (answer.payload, answer.headers[:1]) == (b"", [NO_RESPONDERS])
        for machine in cluster.others("n1"):
            machine.start()
        formed(cluster)
        assert stored(cluster, "n1") == 0


def test_announcements_that_are_malformed_are_ignored() -> None:
    sound = json.loads(Hello("A", ServerRecord("x"), Report(), MetaMembership(1, 1)).encode())
    assert Hello.decode(json.dumps([*sound, "of a later release"]).encode()) is not None
    broken = [None, {}, sound[:2], ["a.b", *sound[1:]], [sound[0], ["server", 5], *sound[2:]]]
    broken += [[*sound[:at], [["x"]], *sound[at + 1 :]] for at in range(len(sound))]
    assert {Hello.decode(json.dumps(each).encode()) for each in broken} == {None}
    assert Hello.decode(b"[" * 100_000) is None


def test_a_route_that_never_connects_is_named_until_a_reload_removes_it() -> None:
    with Cluster(3, start=False) as cluster:
        route(cluster["n2"], 1, 3, 9)
        for machine in cluster:
            machine.start()
        cluster.advance(6)
        assert "it has not reached 192.0.2.9:6222" in health(cluster["n2"])
        assert "n2 cannot reach all servers" in health(cluster["n1"])
        route(cluster["n2"], 1, 3)
        reload(cluster["n2"])
        formed(cluster, seconds=2)


def two_clusters(cluster: Cluster, *filled: str) -> None:
    """Let n1 and n2, and n3 and n4, form clusters; those of some servers get a stream."""
    for number, other in ((1, 2), (2, 1), (3, 4), (4, 3)):
        route(cluster[f"n{number}"], other)
        cluster[f"n{number}"].start()
    for half in (cluster.machines[:2], cluster.machines[2:]):
        formed(cluster, half)
    for name in filled:
        cluster.client(name).stream(name, num_replicas=2)
        cluster.client(name).publish(f"{name}.a")
    route(cluster["n2"], 1, 3)
    reload(cluster["n2"])


@pytest.mark.parametrize("filled", [(), ("n1",), pytest.param(("n3",), marks=pytest.mark.slow)])
def test_of_two_clusters_that_meet_one_without_streams_yields(filled: tuple[str, ...]) -> None:
    with Cluster(4, start=False) as cluster:
        two_clusters(cluster, *filled)
        assert len(meta_of(formed(cluster)).catalog.servers) == 4
        for name in filled:
            assert [stored(cluster, each, name) for each in cluster] == [1] * 4


def test_two_clusters_with_streams_refuse_until_they_are_separated() -> None:
    with Cluster(4, start=False) as cluster:
        two_clusters(cluster, "n1", "n3")
        cluster.advance(3)
        assert "n3, n4 belong to another JetStream cluster" in health(cluster["n1"])
        assert "n1, n2 belong to another JetStream cluster" in health(cluster["n4"])
        assert cluster.serving("n1") == cluster.serving("n3") == []
        cluster.partition("n1", "n2")
        for name in ("n1", "n3"):
            cluster.leader_of(name)
            assert (stored(cluster, name, name), health(cluster[name])) == (1, "")


@pytest.mark.parametrize("how", ["start", "reload"])
def test_one_server_among_plain_ones_needs_no_group_until_a_second_appears(how: str) -> None:
    with Cluster(3, seed=2, jetstream="enabled: false", start=False) as cluster:
        one, two, three = cluster
        one.config = one.config.replace("enabled: false", "")
        for machine in cluster:
            machine.start()
        cluster.settle()
        cluster.client(three).stream(num_replicas=1)
        cluster.client(three).publish("S.a")
        assert meta_of(one) is None
        assert "raft" not in one.disk.list("/store/pubsub")
        two.config = two.config.replace("enabled: false", "")
        two.restart() if how == "start" else reload(two)
        formed(cluster, [one, two], seconds=3)
        assert cluster.leader_of() is one
        assert [stored(cluster, each) for each in cluster] == [1] * 3


def test_a_member_stays_one_when_it_starts_alone(logged_failures: Any) -> None:
    with Cluster(3) as cluster:
        cluster.client().stream()
        for machine in cluster:
            machine.crash()
        cluster["n1"].start()
        cluster.advance(12)
        assert cluster.serving() == []
        assert cluster.client().refused("STREAM.CREATE.T", {"name": "T"}) == 10008
        cluster["n1"].config = cluster["n1"].config.replace("cluster {", "# cluster {")
        cluster["n1"].restart()
        cluster.advance(1)
        assert "/store/pubsub belongs to a cluster" in cluster.failures.pop()
        logged_failures.flush(ConfigError)


def test_a_reload_takes_a_member_away_and_brings_it_back() -> None:
    with Cluster(3, jetstream="enabled: true") as cluster:
        cluster.client().stream()
        machine = cluster.leader_of()
        for count, (old, new) in enumerate((("true", "false"), ("false", "true")), 1):
            machine.config = machine.config.replace(f"enabled: {old}", f"enabled: {new}")
            reload(machine)
            cluster.advance(4)
            assert cluster.client(machine).publish("S.a")["seq"] == count
            assert stored(cluster, machine) == count
        formed(cluster)
        assert (logged(cluster, "suspended"), cluster.failures) == ([], [])


@pytest.mark.parametrize("name", ["", "server_name: other"])
def test_a_server_stays_the_same_member_with_a_generated_or_another_name(name: str) -> None:
    with Cluster(3, start=False) as cluster:
        one = cluster["n1"]
        if not name:
            one.config = one.config.replace("server_name: n1", "")
        for machine in cluster:
            machine.start()
        formed(cluster)
        cluster.client().stream()
        keys = set(meta_of(one).catalog.servers)
        one.config = one.config.replace("server_name: n1", name)
        one.restart()
        meta = meta_of(formed(cluster))
        assert set(meta.catalog.servers) == keys
        info = cluster.client().request("STREAM.INFO.S")["cluster"]
        names = {info["leader"], *(each["name"] for each in info["replicas"])}
        assert names == {one.server.name, "n2", "n3"}


def test_a_second_server_with_one_name_is_told_so_and_replaces_nothing() -> None:
    with Cluster(3) as cluster:
        cluster.client().stream()
        replica = meta_of(cluster["n3"]).group.replica
        twin = cluster.add()
        twin.config = twin.config.replace("server_name: n4", "server_name: n3")
        twin.start()
        cluster.advance(8)
        assert "another server of its domain has the name 'n3'" in health(twin)
        assert replica in meta_of(formed(cluster, cluster.others(twin))).group.members.voters
        assert [health(each) for each in cluster.others(twin)] == [""] * 3
        assert cluster.client("n3").publish("S.a")["seq"] == 1


def test_a_member_that_cannot_open_its_log_tries_again() -> None:
    def refuse(*_: object, **__: object) -> None:
        raise LogFailed("No space left on device")

    with Cluster(3) as cluster:
        cluster.client().stream()
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(raft_log, "RaftLog", refuse)
            cluster["n2"].restart()
            cluster.advance(3)
        assert "No space left on device" in health(cluster["n2"])
        formed(cluster, seconds=3)
        assert (stored(cluster, "n2"), health(cluster["n2"])) == (0, "")
        assert logged(cluster, "No space left on device") == ["n2"]


def test_without_the_library_servers_say_how_to_get_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(library, "_PATH", library._PATH.with_name("absent.so"))
    with Cluster(2, start=False) as cluster:
        one, two = cluster
        one.start()
        cluster.client().stream(num_replicas=1)
        assert health(one) == ""
        two.start()
        cluster.advance(2)
        assert logged(cluster, str(library.missing())) == ["n1", "n2"]
        assert str(library.missing()) in health(one)
        assert cluster.serving() == []
        two.crash()
        assert cluster.leader_of() is one


def test_without_a_system_account_two_servers_are_rivals() -> None:
    with Cluster(2, start=False, more="no_sys_acc: true") as cluster:
        for machine in cluster:
            machine.config = machine.config.replace("system_account: SYS", "")
            machine.start()
        cluster.advance(2)
        assert all("and a system account" in health(each) for each in cluster)


@pytest.mark.slow
def test_servers_of_two_domains_in_one_cluster_form_two_groups() -> None:
    with Cluster(4, start=False, jetstream="domain: one") as cluster:
        for machine in cluster:
            if machine.name > "n2":
                machine.config = machine.config.replace("domain: one", "domain: two")
            machine.start()
        for half in (cluster.machines[:2], cluster.machines[2:]):
            servers = meta_of(formed(cluster, half)).catalog.servers.values()
            assert sorted(each.name for each in servers) == [each.name for each in half]
        cluster.advance(2)
        assert cluster.client("n1", "SYS").request("META.LEADER.STEPDOWN")["success"]
        assert len(logged(cluster, "is the meta leader")) == 3


@pytest.mark.parametrize("seed", [0, pytest.param(1, marks=pytest.mark.slow)])
def test_clusters_behind_gateways_form_one_group(seed: int) -> None:
    remotes = '{name: C, url: "nats://192.0.2.1:7222"}, {name: D, url: "nats://192.0.2.4:7222"}'
    with Cluster(6, seed, start=False) as cluster:
        for number, machine in enumerate(cluster, 1):
            name, first = ("C", 1) if number <= 3 else ("D", 4)
            route(machine, *range(first, first + 3))
            machine.config = machine.config.replace("name: C", f"name: {name}")
            machine.config += (
                f"gateway {{ name: {name}, host: {machine.address}, port: 7222, "
                "allow_anonymous: true, "
                f"gateways: [{remotes}] }}"
            )
            machine.start()
        formed(cluster, seconds=6)
        assert logged(cluster, FOUNDS) == ["n1"]
        assert cluster.client("n5").stream()["cluster"]["name"] == "D"
        assert (
            cluster.client("n5").stream("T", placement={"cluster": "C"})["cluster"]["name"] == "C"
        )
        assert cluster.client("n2").publish("S.a")["seq"] == stored(cluster, "n3") == 1
        assert not logged(cluster, "suspended")


@pytest.mark.slow
@pytest.mark.parametrize("calls", range(60))
def test_a_power_cut_of_the_founder_at_any_moment_leaves_one_cluster(calls: int) -> None:
    with Cluster(3, seed=calls, start=False) as cluster:
        one = cluster["n1"]
        one.start()
        cluster.advance(0.5)
        one.crash_at(calls)
        for machine in cluster.others(one):
            machine.start()
        cluster.advance(1)
        one.restart()
        formed(cluster)
        cluster.client().stream()


def without_replication(cluster: Cluster, machine: Machine) -> None:
    """Start a server as one of an earlier release."""
    replicate = Streams._replicate

    def unless_earlier(part: Any, service: Any) -> None:
        if part._access.server_name != machine.name:
            replicate(part, service)

    cluster.patch.setattr(Streams, "_replicate", unless_earlier)
    machine.start()


@pytest.mark.parametrize("size", [1, 3])
def test_a_server_of_an_earlier_release_is_a_rival_until_it_stops(size: int) -> None:
    with Cluster(size) as cluster:
        cluster.client().stream(num_replicas=size)
        earlier = cluster.add()
        without_replication(cluster, earlier)
        cluster.advance(5)
        for machine in cluster.others(earlier):
            assert f"cannot form one system with that of {earlier.name} " in health(machine)
        assert (cluster.serving(), bool(health(earlier))) == ([], True)
        earlier.crash()
        cluster.until(lambda: not health(cluster["n1"]), 5)
        assert "error" not in cluster.client("n1").request("INFO")
        cluster.leader_of()
        assert (cluster.client().publish("S.a")["seq"], health(cluster["n1"])) == (1, "")


@pytest.mark.slow
def test_a_cluster_goes_on_beside_a_new_server_that_is_only_silent() -> None:
    with Cluster(3) as cluster:
        cluster.client().stream()
        cluster.patch.setattr(Founding, "start", lambda self: self.stop())
        late = cluster.add()
        late.start()
        cluster.until(lambda: len(cluster["n1"].server.cluster.members.remotes) == 3)
        late.pause()
        cluster.advance(8)
        assert (cluster.client().publish("S.a")["seq"], health(cluster["n1"])) == (1, "")


def test_a_cluster_goes_on_if_statistics_overtake_the_announcements_after_a_cut() -> None:
    with Cluster(3) as cluster:
        cluster.client().stream()
        held, announce = [True], Presence.announce
        cluster.patch.setattr(
            Presence,
            "announce",
            lambda self, hello: (held and hello.record.name == "n3") or announce(self, hello),
        )
        cluster.partition("n3")
        cluster.until(lambda: len(cluster["n1"].server.cluster.members.remotes) == 1, 300)
        cluster.advance(2)
        cluster.heal()
        cluster.until(lambda: len(cluster["n1"].server.cluster.members.remotes) == 2)
        cluster.advance(8)
        assert cluster.client().publish("S.a")["seq"] == 1
        held.clear()
        cluster.settle()
        assert not logged(cluster, "suspended")


def test_a_cluster_goes_on_if_statistics_overtake_a_first_announcement() -> None:
    with Cluster(3) as cluster:
        held, announce = [True], Presence.announce
        late = cluster.add()
        cluster.patch.setattr(
            Presence,
            "announce",
            lambda self, hello: (held and hello.record.name == "n4") or announce(self, hello),
        )
        late.start()
        cluster.until(lambda: len(cluster["n1"].server.cluster.members.remotes) == 3)
        late.pause()
        cluster.advance(4)
        late.pause(False)
        cluster.advance(1.1)
        held.clear()
        cluster.settle()
        assert [line for line in cluster.log if "JetStream is suspended" in line] == []
