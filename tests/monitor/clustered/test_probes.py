"""Which checks fail on the members of a cluster, in routine operations and in incidents."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from types import SimpleNamespace
from typing import TYPE_CHECKING

import pytest

from pubsub.health.conditions import CHANGE_REJECTED, PART_FAILED, HealthCheck
from pubsub.jetstream.catalog import absences, operations
from pubsub.jetstream.replicas import lag_watch
from pubsub.monitor.dashboard.servers import own_server
from pubsub.store_interfaces import StoreProblem
from tests.jetstream.catalog.kit import formed, logged
from tests.jetstream.clustered.looking import clustered
from tests.monitor.clustered.pages import error, get
from tests.monitor.clustered.probes import reload, warnings
from tests.simulation.cluster import Cluster
from tests.support.finished import finished
from tests.support.needs.engine import needs_engine

if TYPE_CHECKING:
    from tests.simulation.machine import Machine

pytestmark = needs_engine


def failing(machine: Machine) -> dict[str, str]:
    """The condition by check."""
    pages = {each.name.lower(): get(machine, each.path) for each in HealthCheck}
    return {name: page["condition"] for name, (code, page) in pages.items() if code != 200}


def errors_within(cluster: Cluster, seconds: float, machines: Iterable[Machine]) -> set[str]:
    """Probe after each event."""
    seen: set[str] = set()
    cluster.scheduler.run(seconds, lambda: seen.update(map(error, machines)))
    return seen - {""}


def _request(verb: str, account: str = "A", **body: object) -> Callable[[Cluster], object]:
    data = json.dumps(body).encode() if body else b""
    return lambda cluster: cluster.client("n1", account).begin(f"$JS.API.{verb}", data)


ROUTINE: dict[str, Callable[[Cluster], object]] = {
    "step-down": _request("STREAM.LEADER.STEPDOWN.S"),
    "meta step-down": _request("META.LEADER.STEPDOWN", "SYS"),
    "creation": _request("STREAM.CREATE.T", name="T", num_replicas=3),
    "scaling down": _request("STREAM.UPDATE.T", name="T", num_replicas=1),
    "scaling up": _request("STREAM.UPDATE.T", name="T", num_replicas=3),
    "deletion": _request("STREAM.DELETE.T"),
}


def test_routine_operations_fail_no_probe(cluster: Cluster) -> None:
    for name, begin in ROUTINE.items():
        answers = begin(cluster)
        assert errors_within(cluster, 2, cluster) == set(), name
        assert "error" not in answers[0].json, name  # type: ignore[index]
    cluster.patch.setattr(lag_watch, "GRACE", 0)
    ROUTINE["step-down"](cluster)
    assert errors_within(cluster, 2, cluster), "the negative control"


@pytest.mark.parametrize("end", ["stop", "crash", "power_cut"])
def test_the_end_of_a_leader_fails_no_probe_of_the_others(cluster: Cluster, end: str) -> None:
    leader = formed(cluster)
    cluster.client().request("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": leader.name}})
    cluster.advance(1)
    getattr(leader, end)()
    assert errors_within(cluster, 12, cluster.others(leader)) == set()


def test_a_follower_fails_only_if_it_stays_behind(cluster: Cluster) -> None:
    machine = cluster.others(cluster.leader_of())[0]
    group = clustered(machine).homes.replicas()[0].group
    assert group is not None
    late = {"startup": "catching_up", "alert": "catching_up"}
    for seconds, expected in (8, {}), (8, {}), (12, late):
        with machine.process.entered():
            group.pause(True)
        cluster.client().publish("S.a")
        cluster.advance(seconds)
        assert failing(machine) == expected
        with machine.process.entered():
            group.pause(False)
        cluster.advance(2)
    assert failing(machine) == {}


@pytest.mark.slow
def test_streams_on_a_dead_server_are_warnings_on_the_others() -> None:
    streams = """streams { ONE { placement { tags: [n3] } }
        TWO { num_replicas: 2, placement { tags: ["!n1"] } } }"""
    with Cluster(3, more="server_tags: [{name}]", start=False) as cluster:
        *others, dead = cluster
        for machine in cluster:
            machine.config = machine.config.replace("A { ", f"A {{ {streams}, ")
            machine.start()
        cluster.until(lambda: all(each.is_ready and not error(each) for each in cluster))
        assert cluster.serving("ONE") == [dead]
        cluster.advance(2)
        reload(others[0])
        assert errors_within(cluster, 1, cluster) == warnings(others[0]) == set()

        dead.crash()
        reload(others[0])
        assert errors_within(cluster, 15, others) == set()
        assert ("stream_unavailable", "ONE") in warnings(others[0])
        assert warnings(others[1]) == {("stream_unavailable", "TWO")}
        assert "waits for n3" in error(others[1], "account=A&stream=TWO")

        new = "streams { NEW { placement { tags: [n3] } }, "
        others[1].config = others[1].config.replace("streams { ", new)
        others[1].restart()
        cluster.advance(20)
        assert [*map(failing, others)] == [{}, {}]
        assert {name for _, name in warnings(others[1])} == {"ONE", "TWO", "NEW"}
        dead.start()
        assert errors_within(cluster, 12, others) == set()
        assert [*map(warnings, cluster)] == [set()] * 3


def test_members_that_stay_offline_are_a_warning_until_they_are_removed() -> None:
    def texts(path: str = "/healthz") -> list[str]:
        code, page = get(cluster["n1"], path)
        assert code == 200
        assert {each["condition"] for each in page.get("warnings", ())} <= {"member_offline"}
        return [each["warning"] for each in page.get("warnings", ())]

    def remove(name: str) -> None:
        assert cluster.client("n1", "SYS").request("SERVER.REMOVE", {"peer": name})["success"]
        cluster.advance(2)

    with Cluster(5) as cluster:
        cluster.patch.setattr(absences, "_RESTART", 6)
        for name in ("n4", "n5"):
            cluster[name].stop()
        cluster.advance(5)
        assert texts() == [], "they may only be restarting"
        cluster.advance(5)
        (text,) = texts()
        assert "n4, n5. The meta group has 3 of 5 voters online, and can take 0 more fail" in text
        assert text.endswith("peer-remove n4; nats server cluster peer-remove n5")
        assert logged(cluster, text) == ["n1", "n2", "n3"]
        assert (failing(cluster["n1"]), texts("/healthz?js-meta-only=true")) == ({}, [text])
        remove("n5")
        assert "n4. The meta group has 3 of 4 voters online, and can take 0 more" in texts()[0]
        cluster["n4"].start()
        formed(cluster)
        assert texts() == []
        cluster.add().start()
        formed(cluster)
        cluster["n4"].crash()
        cluster.advance(9)
        assert "4 of 5 voters online, and can take 1 more failure. " in texts()[0]
        remove("n4")
        assert texts() == []


@pytest.mark.parametrize("is_empty", [False, True])
def test_a_server_that_starts_soon_after_its_removal_says_so_and_rejoins(is_empty: bool) -> None:
    with Cluster(4) as cluster:
        cluster.patch.setattr(operations, "_BARRED", 6 * 10**9)
        machine = cluster["n3"]
        machine.wipe() if is_empty else machine.crash()
        formed(cluster)
        assert cluster.client("n1", "SYS").request("SERVER.REMOVE", {"peer": "n3"})["success"]
        leader = formed(cluster)
        machine.start()
        cluster.advance(3)
        assert "It rejoins five minutes after its removal, without a restart" in error(machine)
        assert failing(machine) == {"startup": "jetstream_off", "alert": "jetstream_off"}
        # This follower misses the return, and its clock says that the ban is not over.
        late = cluster.others(leader, machine)[0]
        late.skew = -30
        cluster.block([leader], [late])
        cluster.until(lambda: machine.meta.is_current, 10)
        cluster.heal()
        cluster.until(lambda: not failing(machine), 10)


def test_a_slow_disk_passes_the_startup_probe_when_it_has_caught_up(cluster: Cluster) -> None:
    machine = cluster["n3"]
    machine.crash()
    cluster.advance(5)
    cluster.client().publish("S.a")
    machine.slow_syncs(0.2)
    machine.start()
    cluster.until(lambda: "startup" not in failing(machine))
    assert get(machine, "/jsz")[1]["messages"] == 2
    cluster.advance(10)
    assert failing(machine) == {"alert": "disk_slow"}


@pytest.mark.parametrize("count", [1, 3])
def test_full_disks_pass_the_startup_probe(cluster: Cluster, count: int) -> None:
    full = cluster.machines[-count:]
    for machine in full:
        machine.disk.is_full = True
    for _ in range(20):
        cluster.client().begin("S.a", b"x" * 100_000)
        cluster.advance(0.1)
    for machine in full:
        machine.restart()
    cluster.advance(15)
    for machine in full:
        assert failing(machine) in ({"alert": "disk_full"}, {"alert": "write_failed"})
    assert not any(map(failing, cluster.others(*full)))


def test_an_unknown_account_passes_the_startup_probe(cluster: Cluster) -> None:
    cluster.client().stream("ONE", num_replicas=1)
    for machine in cluster:
        machine.config = machine.config.replace("A {", "C {")
        machine.restart()
    cluster.advance(25)
    assert [*map(failing, cluster)] == [{"alert": "account_unknown"}] * 3


def test_a_part_needs_no_row_of_the_table(cluster: Cluster) -> None:
    machine = cluster["n1"]
    problems = [StoreProblem("no database"), CHANGE_REJECTED.problem("too small")]
    part = SimpleNamespace(is_busy=True, problems=lambda: problems)
    cluster.patch.setattr(machine.server, "reporting_parts", lambda: [part])
    assert failing(machine) == {"startup": "part_busy", "alert": "part_busy"}
    part.is_busy = False
    assert failing(machine) == {"alert": "part_failed"}
    assert machine.server.jetstream_problems()[0] == ("no database", "", "", False)
    with machine.process.entered():
        row = finished(own_server(machine.server))
    assert row["problems"] == [f"no database. {PART_FAILED.remedy}"]
    assert row["warnings"] == [f"too small. {CHANGE_REJECTED.remedy}"]
