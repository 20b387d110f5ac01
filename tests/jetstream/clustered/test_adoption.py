"""Servers that had streams of their own become a cluster, and no copy is merged or deleted."""

from __future__ import annotations

import errno
import re
from collections.abc import Callable, Iterator

import pytest

from pubsub.jetstream.store.server_records import OwnRecord
from tests.jetstream.catalog.kit import health, route
from tests.jetstream.clustered.looking import (
    clustered,
    config,
    holders,
    kept_aside,
    messages,
    problems,
)
from tests.simulation.client import NO_RESPONDERS, Client
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.disk import TestDisk


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster(3, start=False) as cluster:
        yield cluster
        print(*(line for line in cluster.log if " rid:" not in line), sep="\n")  # noqa: T201


def _alone(cluster: Cluster, machine: Machine, use: Callable[[Client], object]) -> None:
    """Use a server without its cluster block."""
    joined = machine.config
    machine.config = re.sub(r"cluster \{.*\n", "", joined)
    machine.start()
    use(cluster.client(machine))
    machine.stop()
    cluster.until(lambda: not machine.is_up)
    machine.config = joined


def _filled(*payloads: bytes, name: str = "S", subject: str = "S.a") -> Callable[[Client], None]:
    def fill(client: Client) -> None:
        client.stream(name, subject, num_replicas=1)
        client.consumer(stream=name)
        for payload in payloads:
            client.publish(subject, payload)

    return fill


def _start(cluster: Cluster) -> Client:
    for each in cluster:
        each.start()
    cluster.settle()
    cluster.advance(1)
    return cluster.client("n3")


def test_a_unique_name_is_adopted_in_place_and_can_be_scaled(cluster: Cluster) -> None:
    _alone(cluster, cluster["n2"], _filled(b"one"))
    client = _start(cluster)
    assert client.publish("S.a")["seq"] == 2
    assert holders(cluster) == [cluster["n2"]]
    assert "error" not in client.request("STREAM.UPDATE.S", config())
    cluster["n2"].wipe()
    cluster.leader_of()
    assert client.request("CONSUMER.INFO.S.c")["num_pending"] == 2


def test_a_running_server_keeps_its_streams_when_others_appear(cluster: Cluster) -> None:
    cluster["n2"].config = re.sub(r", routes: \[.*\]", "", cluster["n2"].config)
    cluster["n2"].start()
    client = cluster.client("n2")
    _filled(b"one")(client)
    client.stream("M", num_replicas=1, storage="memory")
    client.publish("M.a")
    cluster["n1"].start()
    cluster["n3"].start()
    cluster.settle()
    cluster.advance(1)
    assert [cluster.client("n1").publish(subject)["seq"] for subject in ("S.a", "M.a")] == [2, 2]


def test_one_of_equal_copies_is_adopted(cluster: Cluster) -> None:
    for each in cluster:
        _alone(cluster, each, _filled(b"one", b"two"))
    client = _start(cluster)
    assert client.publish("S.a")["seq"] == 3
    (home,) = holders(cluster)
    assert [len(kept_aside(each)) for each in cluster.others(home)] == [1, 1]
    assert [health(each) for each in cluster] == ["", "", ""]


def test_different_copies_are_offline(cluster: Cluster) -> None:
    for each, first in zip(cluster, (b"one", b"one", b"uno"), strict=True):
        _alone(cluster, each, _filled(first, b"two"))
    client = _start(cluster)
    for _ in range(2):
        error = client.request("STREAM.INFO.S")["error"]
        assert error["err_code"] == 10194
        assert "n1, n2, n3" in error["description"]
        assert "pubsub-admin choose -c CONFIGURATION A S" in error["description"]
        assert client.refused("STREAM.CREATE.S", config()) == 10194
        assert "pubsub-admin" in client.request("STREAM.LIST")["offline"]["S"]
        assert [each.headers[0] for each in client.send("S.a")] == [NO_RESPONDERS]
        assert [len(problems(each)) for each in cluster] == [1, 1, 1]
        assert holders(cluster) == [*cluster]
        for each in cluster:
            each.restart()
        cluster.advance(5)
    _choose(cluster, cluster["n3"])
    assert client.request("STREAM.MSG.GET.S", {"seq": 1})["message"]["data"] == "dW5v"
    assert [len(kept_aside(each)) for each in cluster] == [1, 1, 0]
    assert [health(each) for each in cluster] == ["", "", ""]


def _choose(cluster: Cluster, machine: Machine) -> None:
    """Mark a copy as ``pubsub-admin choose`` does."""
    home = clustered(machine).homes.find("A", "S")
    assert home is not None
    assert home.copy is not None
    assert home.copy.store is not None
    with machine.process.entered():
        OwnRecord.CHOSEN.put(home.copy.store)
    machine.stop()
    cluster.until(lambda: not machine.is_up)
    machine.start()
    cluster.advance(5)


@pytest.mark.slow
def test_a_late_copy_takes_a_replicated_stream_offline(cluster: Cluster) -> None:
    late = cluster.add()
    _alone(cluster, late, _filled(b"old"))
    for each in cluster.others(late):
        each.start()
    cluster.settle()
    cluster.client().stream()
    late.start()
    cluster.advance(5)
    assert cluster.client().refused("STREAM.INFO.S") == 10194
    assert (cluster.serving(), len(holders(cluster))) == ([], 4)
    _choose(cluster, late)
    assert (messages(cluster.client()), sum(len(kept_aside(each)) for each in cluster)) == (1, 3)


def test_a_stream_with_the_subjects_of_another_waits_for_them(cluster: Cluster) -> None:
    _alone(cluster, cluster["n1"], _filled(b"one"))
    _alone(cluster, cluster["n2"], _filled(b"one", name="T"))
    client = _start(cluster)
    served = client.publish("S.a")["stream"]
    other = "T" if served == "S" else "S"
    assert "overlap" in client.request(f"STREAM.INFO.{other}")["error"]["description"]
    client.request(f"STREAM.UPDATE.{served}", config(served, subjects=["else"], num_replicas=1))
    cluster.advance(1)
    assert (client.publish("S.a")["stream"], messages(client, other)) == (other, 2)


@pytest.mark.slow
def test_replicas_are_adopted_when_the_catalog_is_lost(cluster: Cluster) -> None:
    client = _start(cluster)
    client.stream()
    client.publish("S.a")
    for each in cluster:
        each.stop()
    cluster.until(lambda: not any(each.is_up for each in cluster))
    for each in cluster:
        for name in "catalog", "membership":
            each.disk.remove(f"/store/pubsub/{name}")
    _start(cluster)
    cluster.advance(5)
    assert client.publish("S.a")["seq"] == 2
    assert holders(cluster) == [*cluster]


@pytest.mark.parametrize("has_offered", [True, False])
def test_only_a_catalog_that_knows_a_replica_lets_it_be_deleted(
    cluster: Cluster, has_offered: bool
) -> None:
    client = _start(cluster)
    client.stream()
    client.publish("S.a")
    leaving = cluster.others(cluster.leader_of())[0]
    meta = clustered(leaving).meta
    found = meta.catalog.find("A", "S")
    assert found is not None
    rest = tuple(key for key in found.wanted if key != meta.server)
    with leaving.process.entered():
        # as after a rescue with a catalog that has missed a move
        meta.catalog.servers[meta.server] = meta.catalog.servers[meta.server]._replace(
            adopted=has_offered
        )
        meta.catalog.account("A").records["S"] = found._replace(
            group=0, present=rest[:1], wanted=rest
        )
        home = clustered(leaving).homes.find("A", "S")
        assert home is not None
        home.wake()
    cluster.advance(0.3)
    assert (leaving in holders(cluster), len(kept_aside(leaving))) == (False, int(not has_offered))


# copies of one incarnation, as the imported replicas of nats-server are


def _clone(source: Machine, target: Machine) -> None:
    disk = target.disk = TestDisk()
    for path, file in sorted(source.disk.tree.items()):
        if file is not None:
            disk.replace(path, bytes(file.data))
        elif not disk.is_directory(path):
            disk.make_directory(path)
    disk.sync_all()


def _replicas(cluster: Cluster, best: Machine) -> Machine:
    """Give all servers one message, and one of them two. Another one, which is the result, has the
    only consumer ``own``, and the furthest progress of ``c``."""

    def consume(client: Client) -> None:
        client.consumer("own")
        client.pull(name="own")
        client.send(client.pull()[0].reply)

    _alone(cluster, best, _filled(b"one"))
    for each in cluster.others(best):
        _clone(best, each)
    _alone(cluster, best, lambda client: client.publish("S.a", b"two"))
    _alone(cluster, cluster.others(best)[0], consume)
    return cluster.others(best)[0]


@pytest.mark.parametrize(
    "best", ["n3", *(pytest.param(n, marks=pytest.mark.slow) for n in ("n1", "n2"))]
)
@pytest.mark.parametrize("is_imported", [True, False])
def test_the_copy_that_continues_the_others_gets_their_consumers(
    cluster: Cluster, best: str, is_imported: bool
) -> None:
    """The servers start one by one. Only those with imported replicas know that more will come."""
    _replicas(cluster, cluster[best])
    for each in cluster:
        assert bool(cluster.serving()) == (each.name != "n1" and not is_imported)
        if is_imported:
            assert all("more of 3 servers" in health(one) for one in cluster if one.is_up)
            each.disk.replace("/store/pubsub/imported", b"3\n")
        route(each, 1)
        each.start()
        cluster.advance(6)
    client = cluster.client()
    assert (holders(cluster), client.publish("S.a")["seq"]) == ([cluster[best]], 3)
    assert client.request("CONSUMER.INFO.S.c")["ack_floor"]["stream_seq"] == 1
    assert client.request("CONSUMER.INFO.S.own")["num_ack_pending"] == 1
    assert "error" not in client.request("STREAM.UPDATE.S", config())
    cluster.advance(2)
    assert (holders(cluster), [*map(health, cluster)]) == ([*cluster], ["", "", ""])


def _mark_imported(cluster: Cluster, replicas: int, **fields: object) -> None:
    """Give the first server a stream that is marked as ``pubsub-admin import`` does."""

    def fill(client: Client) -> None:
        _filled(b"one")(client)
        assert "error" not in client.request("STREAM.UPDATE.S", config(num_replicas=1, **fields))
        service = first.server.jetstream
        with first.process.entered():
            store = service.accounts["A"].streams["S"].stream.store
            if replicas:
                OwnRecord.FORMER_REPLICAS.put(store, b'{"num_replicas":%d}' % replicas)

    _alone(cluster, first := cluster["n1"], fill)


def _imported(cluster: Cluster, replicas: int, **fields: object) -> Client:
    _mark_imported(cluster, replicas, **fields)
    for each in cluster.others(cluster["n1"]):
        _clone(cluster["n1"], each)
    client = _start(cluster)
    cluster.advance(3)
    return client


@pytest.mark.parametrize("fields", [{}, {"sealed": True}])
def test_an_imported_stream_gets_its_replicas_back(cluster: Cluster, fields: dict) -> None:
    _imported(cluster, 3, **fields)
    assert (holders(cluster), [*map(health, cluster)]) == ([*cluster], ["", "", ""])
    cluster.leader_of().wipe()
    assert cluster.client(cluster.leader_of()).request("CONSUMER.INFO.S.c")["num_pending"] == 1


def test_a_stream_without_the_mark_keeps_one_replica(cluster: Cluster) -> None:
    _imported(cluster, 0)
    assert len(holders(cluster)) == 1


@pytest.mark.parametrize("former", [3, 5])
def test_scaling_by_hand_ends_the_return_to_former_replicas(cluster: Cluster, former: int) -> None:
    client = _imported(cluster, former)
    cluster.advance(25)
    assert len(holders(cluster)) == (3 if former == 3 else 1)
    assert sum("its former number" in health(each) for each in cluster) == (former == 5)
    for replicas in (2, 1):
        assert "error" not in client.request("STREAM.UPDATE.S", config(num_replicas=replicas))
        cluster.advance(12)
        assert [*map(health, cluster)] == ["", "", ""]
    (holder,) = holders(cluster)
    assert not OwnRecord.FORMER_REPLICAS.get(clustered(holder).homes.find("A", "S").copy.store)
    assert sum("its former number" in line for line in cluster.log) == (former == 5)


def test_an_imported_stream_waits_for_a_server_that_joins_later(cluster: Cluster) -> None:
    late = cluster["n3"]
    _mark_imported(cluster, 3)
    for each in cluster.others(late):
        each.start()
    cluster.advance(20)
    assert holders(cluster) == [cluster["n1"]]
    late.start()
    cluster.advance(20)
    assert (holders(cluster), health(cluster["n1"])) == ([*cluster], "")


@pytest.mark.parametrize("change", ["another message", "a gap"])
def test_a_longer_copy_that_lacks_a_message_has_to_be_chosen(cluster: Cluster, change: str) -> None:
    best = cluster["n3"]
    other = _replicas(cluster, best)
    _alone(cluster, best, lambda client: client.publish("S.a"))
    if change == "a gap":
        _alone(cluster, best, lambda client: client.request("STREAM.MSG.DELETE.S", {"seq": 1}))
    else:
        _alone(cluster, other, lambda client: client.publish("S.a", b"dos"))
    client = _start(cluster)
    assert ", 1, 3. Stop" in client.request("STREAM.INFO.S")["error"]["description"]
    _choose(cluster, best)
    assert client.request("CONSUMER.NAMES.S")["consumers"] == ["c", "own"]
    assert [*map(health, cluster)] == ["", "", ""]


@pytest.mark.slow
def test_consumers_that_cannot_be_passed_on_need_a_choice(cluster: Cluster) -> None:
    cluster.patch.setattr("pubsub.jetstream.replicas.comparison._MOST_PACKED", -1)
    _replicas(cluster, cluster["n3"])
    assert _start(cluster).refused("STREAM.INFO.S") == 10194
    _choose(cluster, cluster["n3"])
    assert messages(cluster.client()) == 2


# notices

NOTICES = "/store/pubsub/set-aside"


def _noticed(machine: Machine) -> list[str]:
    return [each.stream for each in machine.server.jetstream_problems() if NOTICES in each.text]


@pytest.mark.slow
def test_a_late_copy_of_a_stream_that_has_replicas_by_now_is_reported(cluster: Cluster) -> None:
    late = cluster.add()
    _replicas(cluster, late)
    for each in cluster.others(late):
        each.start()
    cluster.advance(3)
    assert "error" not in cluster.client().request("STREAM.UPDATE.S", config())
    late.start()
    cluster.advance(3)
    assert (messages(cluster.client()), _noticed(late)) == (1, ["S"])


def _wipe_the_seed(cluster: Cluster) -> Machine:
    """Let the only server of all ``routes`` return first, empty, and acknowledge a message."""
    seed = cluster["n1"]
    for each in cluster:
        route(each, 1)
    _start(cluster).stream()
    for each in cluster:
        each.crash()
    seed.wipe()
    seed.start()
    cluster.advance(2)
    _filled(b"one", name="T", subject="T.a")(cluster.client())
    return seed


def _return(cluster: Cluster) -> None:
    for each in cluster.others("n1"):
        each.start()
    cluster.advance(8)


def test_messages_that_are_set_aside_are_reported_until_the_operator_ends_that(
    cluster: Cluster,
) -> None:
    seed, client = _wipe_the_seed(cluster), cluster.client()
    _filled(b"one")(client)
    client.stream("EMPTY", num_replicas=1)
    client.stream("M", num_replicas=1, storage="memory")
    client.publish("M.a")
    _return(cluster)
    assert sorted(_noticed(seed)) == ["M", "S", "T"]
    seed.power_cut()
    paths = [f"{NOTICES}/{name}" for name in seed.disk.list(NOTICES)]
    seed.disk.replace(paths[0], b"damaged")
    seed.start()
    cluster.settle()
    assert (_noticed(seed), client.publish("S.a")["seq"]) == (["", "S", "T"], 1)
    for path in paths:
        assert f"remove {path}" in health(seed)
        seed.disk.remove(path)
        cluster.advance(1.5)
    assert (health(seed), len(kept_aside(seed))) == ("", 3)


@pytest.mark.slow
@pytest.mark.parametrize("place", ["/set-aside", "/streams/A/T."])
def test_a_failing_disk_hides_no_copy(cluster: Cluster, place: str) -> None:
    def refuse(name: str, path: str) -> None:
        if name in ("read", "make_directory") and place in path:
            raise OSError(errno.EIO, "Input/output error")

    seed = _wipe_the_seed(cluster)
    seed.crash()
    seed.disk.on_call = refuse
    seed.start()
    _return(cluster)
    assert [each.stream for each in seed.server.jetstream_problems()] == ["T"]
    assert bool(kept_aside(seed)) == bool(_noticed(seed)) == (place != "/set-aside")
    seed.disk.on_call = lambda name, path: None
    cluster.advance(2)
    assert (_noticed(seed), len(kept_aside(seed))) == (["T"], 1)
    assert ("unreadable files" in health(seed)) == (place != "/set-aside")
