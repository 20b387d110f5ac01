"""In a cluster, too, a request whose file operation fails leaves one state."""

from __future__ import annotations

import itertools

import pytest
from twisted.internet.defer import succeed

from pubsub.jetstream.store.files import disk as disks
from pubsub.jetstream.store.files.store import FileStore
from tests.jetstream.failed_operations import REQUESTS, archive, fill, seen
from tests.simulation.cluster import Cluster
from tests.support.failing_disk import AFFECTED, Failing
from tests.support.thorough import THOROUGH

#: The operation that each run fails. Thorough runs fail them all, at half a second for each.
USUAL = {
    "create": 5,
    "update": 1,
    "restore": 13,
    "delete": 8,
    "create consumer": 1,
    "update consumer": 1,
    "delete consumer": 1,
    "purge account": 7,
}


def check(name: str, replicas: int, number: int, error: str, *, lasts: bool) -> bool:
    """Fail the same operation on each server; return whether there were so many."""
    archive()
    with Cluster(3) as cluster:
        cluster.patch.setattr(disks, "_ATTEMPTS", 1)
        client = cluster.client()
        client.patience = 30
        fill(client, num_replicas=replicas)
        before = seen(client)
        faults = [Failing(machine.disk, overlay=True) for machine in cluster]
        for each in faults:
            # the Raft log has its own tests
            each.fail(number, error, lasts=lasts, outside="/store/pubsub/raft")
            cluster.scheduler.after(3.5, each.heal)
        if name == "purge account":
            answer = cluster.client(account="SYS").request("ACCOUNT.PURGE.A")
        else:
            answer = REQUESTS[name](client, num_replicas=replicas)
        # replicas write their files after the answer
        if not cluster.scheduler.run(2, lambda: any(each.failed for each in faults)):
            return False
        case = f"{error} at {number}, {[each.failed for each in faults]}, {lasts=}: {answer}"
        for each in faults:
            each.heal()
        shown = seen(client)
        assert (shown == before) == ("error" in answer), case
        for machine, each in zip(cluster, faults, strict=True):
            machine.crash()
            each.heal()
        for machine in cluster:
            machine.start()
        cluster.settle()
        cluster.advance(2)
        for stream in shown:
            cluster.leader_of(stream)
        assert seen(client) == shown, case
        paths = [path for machine in cluster for path in machine.disk.tree]
        for stream in {"S", "N"} - shown.keys():
            assert not [path for path in paths if f"/{stream}." in path], f"files stay: {case}"
        assert not cluster.failures
    return True


@pytest.mark.parametrize("replicas", [1, 3])
@pytest.mark.parametrize("name", USUAL)
def test_a_failed_file_operation_leaves_one_state(name: str, replicas: int) -> None:
    faults = [*itertools.product(AFFECTED, (True, False))]
    for number in itertools.count(1) if THOROUGH else [USUAL[name]]:
        error, lasts = faults[(number + replicas) % len(faults)]
        if not check(name, replicas, number, error, lasts=lasts):
            assert number > USUAL[name]
            break


@pytest.mark.parametrize("is_guarded", [True, False])
def test_a_server_confirms_a_deletion_only_when_its_copy_cannot_return(is_guarded: bool) -> None:
    with Cluster(3) as cluster:
        if not is_guarded:
            cluster.patch.setattr(FileStore, "finish_removals", lambda *_: succeed(None))
        client, machine = cluster.client(), cluster["n2"]
        fill(client)
        faults = Failing(machine.disk)
        faults.fail(1, "ENOSPC", lasts=True, outside="/store/pubsub/raft")
        assert client.request("STREAM.DELETE.S")["success"]
        assert bool(machine.meta.catalog.tombstones) == is_guarded
        faults.heal()
        fill(client)
        cluster.advance(3)
        assert not machine.meta.catalog.tombstones
        assert len(machine.disk.list("/store/pubsub/streams/A")) == 1
