"""All servers have one catalog, whatever happens to a minority of them."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator
from typing import Any

import pytest
from twisted.python.failure import Failure
from zope.interface.verify import verifyObject

from pubsub.consensus.interfaces import INetwork, IStateMachine
from pubsub.errors import ConfigError
from pubsub.jetstream.catalog import meta, writes
from pubsub.jetstream.catalog.quota import Quota
from pubsub.jetstream.catalog.records import Change, Confirm, Delete, StreamRecord
from pubsub.jetstream.catalog.state import Conflict
from pubsub.jetstream.errors import ApiError
from pubsub.values.levels import LEVEL
from tests.jetstream.catalog.kit import formed, health, logged, meta_of, stored
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

CATALOG, MEMBERSHIP = "/store/pubsub/catalog", "/store/pubsub/membership"
#: no server of the cluster, so that the records have no effect
ELSEWHERE = 7


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(3) as cluster:
        formed(cluster)
        yield cluster


def record(name: str, *subjects: str) -> StreamRecord:
    config = json.dumps({"name": name, "subjects": subjects or [name]}).encode()
    return StreamRecord("B", name, 1, config, wanted=(ELSEWHERE,), present=(ELSEWHERE,))


def write(machine: Machine, change: Change, max_streams: int = -1) -> list[Any]:
    """Propose a change; return the list that will have its outcome."""
    outcome: list[Any] = []
    with machine.process.entered():
        done = meta_of(machine).write(change, Quota(max_streams))
    done.addBoth(lambda it: outcome.append(it.value if isinstance(it, Failure) else it))
    return outcome


def outcomes(cluster: Cluster, pending: list[list[Any]]) -> Counter[str]:
    cluster.until(lambda: all(pending))
    cluster.advance(0.1)
    return Counter(
        str(each.problem.number) if isinstance(each, ApiError) else type(each).__name__
        for (each,) in pending
    )


def contents(machine: Machine) -> Any:
    numbers, records = meta_of(machine).catalog.contents()
    return numbers["version"], sorted(map(repr, records))


def test_the_interfaces_are_implemented(cluster: Cluster) -> None:
    assert verifyObject(IStateMachine, meta_of(cluster["n1"]))
    assert verifyObject(
        INetwork, cluster["n1"].server.part("jetstream").replication.founding.presence
    )


def test_concurrent_creations_share_entries_and_none_is_tried_again(cluster: Cluster) -> None:
    before = meta_of(cluster["n1"]).position.index
    pending = [write(each, record(f"{each.name}{n}")) for n in range(300) for each in cluster]
    assert outcomes(cluster, pending) == {"NoneType": 900}
    assert meta_of(cluster["n1"]).position.index == before + 3
    assert contents(cluster["n1"]) == contents(cluster["n2"]) == contents(cluster["n3"])


def test_of_changes_that_exclude_each_other_one_succeeds(cluster: Cluster) -> None:
    pending = [write(each, record("S")) for each in cluster]
    assert outcomes(cluster, pending) == {"NoneType": 1, "Conflict": 2}
    pending = [write(each, record(each.name, "a.*", each.name)) for each in cluster]
    assert outcomes(cluster, pending) == {"NoneType": 1, "10065": 2}
    pending = [write(each, record(f"T{each.name}"), max_streams=3) for each in cluster]
    assert outcomes(cluster, pending) == {"NoneType": 1, "10027": 2}


def test_a_tombstone_names_an_incarnation_and_stays_until_it_is_confirmed(cluster: Cluster) -> None:
    machine = cluster["n2"]
    changes: list[Change] = [record("S"), Delete("B", "S", 2), Delete("B", "S", 1), record("S")]
    pending = [write(machine, change) for change in changes]
    outcomes(cluster, pending)
    assert [isinstance(each, Conflict) for (each,) in pending] == [False, True, False, True]
    machine.stop()
    cluster.until(lambda: not machine.is_up)
    machine.start()
    formed(cluster)
    assert meta_of(machine).catalog.is_deleted("B", "S", 1)
    outcomes(cluster, [write(machine, Confirm("B", "S", 1, ELSEWHERE))])
    assert [meta_of(each).catalog.tombstones for each in cluster] == [{}] * 3


def test_an_entry_that_arrives_again_after_a_deletion_has_no_effect(cluster: Cluster) -> None:
    leader, machine = cluster["n1"], cluster["n2"]
    bodies: list[bytes] = []
    group = meta_of(leader).group
    propose = group.propose
    cluster.patch.setattr(group, "propose", lambda body: bodies.append(body) or propose(body))
    for change in (record("S"), Delete("B", "S", 1), Confirm("B", "S", 1, ELSEWHERE)):
        assert outcomes(cluster, [write(machine, change)]) == {"NoneType": 1}
    with leader.process.entered():
        propose(bodies[0])
    cluster.advance(0.1)
    assert meta_of(machine).catalog.find("B", "S") is None


@pytest.mark.parametrize("moment", [0.0, 0.001, 0.003])
def test_a_change_outlasts_the_loss_of_the_leader(cluster: Cluster, moment: float) -> None:
    pending = [write(cluster["n2"], record("S"))]
    cluster.advance(moment)
    cluster["n1"].power_cut()
    assert outcomes(cluster, pending) == {"NoneType": 1}


def test_without_a_quorum_a_change_fails_and_tells_whether_it_was_sent(cluster: Cluster) -> None:
    cluster.partition("n1")
    for is_sent in (True, False):
        (outcome,) = cluster.until((lambda it: lambda: it)(write(cluster["n1"], record("S"))), 6)
        assert (type(outcome), outcome.is_uncertain) == (writes.Unavailable, is_sent)
    cluster.heal()
    formed(cluster)
    assert outcomes(cluster, [write(cluster["n1"], record("T"))]) == {"NoneType": 1}


def test_a_wiped_server_fetches_the_catalog_in_pieces(cluster: Cluster) -> None:
    cluster.patch.setattr(meta, "_PIECE", 1000)
    outcomes(cluster, [write(cluster["n1"], record(f"S{number}")) for number in range(200)])
    cluster["n3"].wipe()
    cluster["n3"].start()
    formed(cluster)
    assert contents(cluster["n3"]) == contents(cluster["n1"])
    assert meta_of(cluster["n3"]).catalog.account("B").subjects.selecting("S7") == {"S7"}
    assert len(meta_of(cluster["n1"]).group.members.replicas) == 3


def stop_all(cluster: Cluster) -> None:
    for machine in cluster:
        machine.stop()
    cluster.until(lambda: not any(each.is_up for each in cluster))


def flip(machine: Machine, path: str, at: int) -> None:
    file = machine.disk.file(path)
    file.data[at] ^= 2
    file.durable[at] ^= 2


@pytest.mark.parametrize(
    ("paths", "at"),
    [([CATALOG], -1), ([CATALOG], 15), ([MEMBERSHIP], 0), ([CATALOG, MEMBERSHIP], 20)],
)
def test_damaged_files_of_a_majority_are_fetched_again(
    cluster: Cluster, paths: list[str], at: int
) -> None:
    for name, replicas in zip("STUV", (3, 1, 1, 1), strict=True):
        cluster.client().stream(name, num_replicas=replicas)
        cluster.client().publish(f"{name}.a")
    stop_all(cluster)
    for machine in cluster.others("n3"):
        for path in paths:
            flip(machine, path, at)
        machine.start()
    cluster.advance(3)
    assert logged(cluster, f"{paths[-1]} is unreadable") == ["n1", "n2"]
    assert meta_of(cluster["n1"]).is_known == (CATALOG not in paths)
    cluster["n3"].start()
    formed(cluster)
    assert [stored(cluster, "n1", name) for name in "STUV"] == [1] * 4
    stop_all(cluster)
    cluster["n1"].start()
    assert logged(cluster, "is unreadable").count("n1") == len(paths)


def test_after_the_loss_of_all_catalogs_a_rescue_finds_the_streams(cluster: Cluster) -> None:
    for name, replicas in (("S", 3), ("T", 1)):
        cluster.client().stream(name, num_replicas=replicas)
        cluster.client().publish(f"{name}.a")
    stop_all(cluster)
    for machine in cluster:
        flip(machine, CATALOG, -1)
        machine.start()
    cluster.advance(6)
    assert "META.RESCUE" in health(cluster["n1"])
    cluster.client("n1", "SYS").send("$JS.API.META.RESCUE", b'{"quorum_needed": 2}')
    formed(cluster)
    assert [stored(cluster, "n1", name) for name in "ST"] == [1, 1]


def test_a_catalog_of_a_later_release_is_left_alone(cluster: Cluster, logged_failures: Any) -> None:
    machine = cluster["n1"]
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(meta_of(cluster["n1"]).catalog, "level", LEVEL + 1)
        cluster.client().stream()
        stop_all(cluster)
    before = machine.disk.copy_of(CATALOG)
    machine.start()
    cluster.advance(1)
    assert f"has format {LEVEL + 2}, which needs a later release" in cluster.failures.pop()
    assert machine.disk.copy_of(CATALOG) == before
    logged_failures.flush(ConfigError)


def test_an_entry_of_a_later_release_stops_the_catalog_visibly(cluster: Cluster) -> None:
    cluster.client().stream()
    with cluster["n1"].process.entered():
        meta_of(cluster["n1"]).group.propose(b"[2,1,0,[]]")
    cluster.advance(1)
    assert all("its format 2 needs a later release" in health(each) for each in cluster)
    assert cluster.client().publish("S.a")["seq"] == 1


def test_streams_work_after_a_restart_without_a_meta_leader() -> None:
    with Cluster(5, more="server_tags: [{name}]") as cluster:
        client = cluster.client()
        client.stream("S", placement={"tags": ["!n4", "!n5"]})
        client.stream("T", num_replicas=1, placement={"tags": ["n2"]})
        cluster.advance(2)
        for machine in cluster:
            machine.power_cut()
        for name in ("n1", "n2"):
            cluster[name].start()
        # the route of the account may come after that of the system account
        cluster.advance(2)
        for name in "ST":
            cluster.leader_of(name)
            assert client.publish(f"{name}.a")["seq"] == stored(cluster, "n1", name) == 1
        assert not meta_of(cluster["n1"]).leader


def test_the_catalog_is_encrypted_as_soon_as_the_store_is(cluster: Cluster) -> None:
    cluster.client().stream()
    stop_all(cluster)
    for _ in range(2):
        for machine in cluster:
            if "key:" not in machine.config:
                machine.config = machine.config.replace(
                    "jetstream {", f'jetstream {{ key: "{"k" * 32}"'
                )
            machine.start()
        formed(cluster)
        assert stored(cluster, "n1") == 0
        for path in (CATALOG, MEMBERSHIP):
            # the cipher of the first frame
            assert cluster["n1"].disk.copy_of(path).partition(b"\n")[2][5] & 15 == 1
        stop_all(cluster)
    assert logged(cluster, "replicated without TLS") == sorted(["n1", "n2", "n3"] * 2)
    assert not logged(cluster, "unreadable")


def test_a_snapshot_that_cannot_be_written_is_reported_until_one_is(cluster: Cluster) -> None:
    machine = cluster["n3"]
    outcomes(cluster, [write(machine, record("S"))])

    def refuse(*_: object) -> None:
        raise OSError(28, "No space left on device")

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(machine.disk, "rename", refuse)
        with machine.process.entered():
            meta_of(machine).sync().addErrback(lambda failure: failure.trap(OSError))
        cluster.advance(0.1)
        assert health(machine) == "the catalog cannot be written: No space left on device"
        assert outcomes(cluster, [write(machine, record("T"))]) == {"NoneType": 1}
    cluster.until(lambda: not health(machine), 3)


def test_frames_ignore_max_payload_and_reach_no_client() -> None:
    with Cluster(3, more="max_payload: 2048") as cluster:
        seen = [
            cluster.client(each, "SYS").listen(it) for each in cluster for it in (">", "$NRG.>")
        ]
        subjects = [f"subject.{number}" for number in range(5000)]
        formed(cluster)
        assert outcomes(cluster, [write(cluster["n2"], record("S", *subjects))]) == {"NoneType": 1}
        cluster.advance(2)
        tokens = {message.subject.partition(".")[0] for each in seen for message in each}
        assert "$SYS" in tokens
        assert "$NRG" not in tokens


def test_no_stream_import_of_the_system_account_leads_to_the_servers() -> None:
    with Cluster(2, start=False) as cluster:
        for machine in cluster:
            imports = ", ".join(
                f'{{stream: {{account: A, subject: "{name}.>"}}, to: "${name}.>"}}'
                for name in ("NRG", "OWN")
            )
            machine.config = machine.config.replace("SYS { ", f"SYS {{ imports: [{imports}], ")
            machine.config = machine.config.replace("A { ", 'A { exports: [{stream: ">"}], ')
            machine.start()
        formed(cluster)
        got: list[Any] = []
        with cluster["n1"].process.entered():
            server = cluster["n1"].server.security.access.internal_client("SYS")
            for subject in (b"$NRG.a", b"$OWN.a"):
                server.subscribe(subject, got.append)
        for name in ("NRG", "OWN"):
            cluster.client().connection.publish(f"{name}.a")
        cluster.advance(0.1)
        assert [message.subject for message in got] == [b"$OWN.a"]
