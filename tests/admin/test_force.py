"""pubsub-admin on the stores of a simulated cluster that has lost its quorum."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest import mock

import pytest

from pubsub.admin.main import main
from pubsub.jetstream.store.files.stream import FileStream
from tests.jetstream.catalog.kit import health
from tests.jetstream.replicas.recovering import (
    converge,
    damage,
    logged,
    lost_and_found,
    payloads,
    publish,
    published,
    replica_of,
    segments,
    stop,
    text,
    use_short_logs,
)
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.disk import TestDisk
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

#: runs a command on the store of a stopped machine; returns its exit code and its output
Admin = Callable[..., tuple[int, str]]


@pytest.fixture
def admin(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> Admin:
    def run(machine: Machine, *arguments: str) -> tuple[int, str]:
        assert not machine.is_up
        shutil.rmtree(tmp_path / "store", ignore_errors=True)
        for path, file in sorted(machine.disk.tree.items()):
            copy = tmp_path / path[1:]
            copy.mkdir() if file is None else copy.write_bytes(file.data)
        config = tmp_path / "server.conf"
        config.write_text(machine.config.replace('"/store"', f'"{tmp_path}/store"'))
        code = main([arguments[0], "-c", str(config), *arguments[1:]])
        disk = machine.disk = TestDisk()
        for each in sorted((tmp_path / "store").rglob("*")):
            path = f"/{each.relative_to(tmp_path)}"
            disk.make_directory(path) if each.is_dir() else disk.replace(path, each.read_bytes())
        disk.sync_all()
        return code, "".join(capsys.readouterr())

    return run


def files_of(machine: Machine) -> dict[str, bytes]:
    return {path: bytes(file.data) for path, file in machine.disk.tree.items() if file}


def fill(cluster: Cluster) -> None:
    cluster.client().stream()
    cluster.client().consumer()
    publish(cluster, 1, 20)
    # the acknowledgements have waited only for a quorum
    cluster.advance(0.05)


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    with Cluster() as started:
        fill(started)
        yield started


def cut_all(cluster: Cluster) -> None:
    """Cut the power, so that only the Raft logs have the last changes."""
    for machine in cluster:
        for path in segments(machine):
            machine.disk.file(path).pending.clear()
        machine.power_cut()


@pytest.mark.parametrize("options", ["", "key: 'a key that is long enough for a test'"])
@pytest.mark.slow
def test_last_server_goes_on_with_all_that_was_acknowledged(admin: Admin, options: str) -> None:
    with Cluster(jetstream=options) as cluster:
        fill(cluster)
        last = cluster.others(cluster.leader_of())[0]
        cut_all(cluster)
        code, output = admin(last, "force", "--streams")
        assert code == 0
        assert "last sequence 20, 20 messages, 1 consumers" in output
        assert "1 streams; servers: n1, n2, n3" in output
        assert "Data that exists only on other servers is lost" in output
        last.start()
        publish(cluster, 21, 24)
        assert cluster.client(last).pull()[0].payload == text(1)
        cluster.client(last).stream("T", num_replicas=1)
        for machine in cluster.others(last):
            machine.wipe()
            machine.start()
        assert payloads(converge(cluster)) == published(24)


def test_servers_that_return_join_the_new_groups_and_keep_their_copies(
    cluster: Cluster, admin: Admin
) -> None:
    last, *others = cluster
    last.power_cut()
    client = cluster.client(cluster.leader_of())
    assert client.publish("S.a", b"only the others have this")["seq"] == 21
    cut_all(cluster)
    assert admin(last, "force", "--streams")[0] == 0
    last.start()
    publish(cluster, 21, 24)
    for machine in others:
        machine.start()
    assert payloads(converge(cluster)) == published(24)
    assert [len(lost_and_found(machine)) for machine in cluster] == [0, 1, 1]
    assert ["21 messages from" in health(machine) for machine in cluster] == [False, True, True]
    assert len({machine.server.jetstream.cluster.meta.membership for machine in cluster}) == 1
    last.crash()
    publish(cluster, 25, 28)


@pytest.mark.slow
def test_one_stream_is_forced_while_the_catalog_has_a_quorum(admin: Admin) -> None:
    with Cluster(5) as cluster:
        fill(cluster)
        last, *gone = (machine for machine in cluster if replica_of(machine))
        for machine in (last, *gone):
            machine.power_cut()
        assert admin(last, "choose", "A", "S")[0] == 0
        last.start()
        publish(cluster, 21, 24)
        for machine in gone:
            machine.start()
        assert payloads(converge(cluster)) == published(24)


def test_dry_run_shows_the_positions_and_changes_nothing(cluster: Cluster, admin: Admin) -> None:
    cluster["n1"].power_cut()
    publish(cluster, 21, 24)
    index = replica_of(cluster.leader_of()).group.applied.index
    cut_all(cluster)
    before = [*map(files_of, cluster)]
    behind, ahead, _ = (admin(each, "force", "--streams", "--dry-run")[1] for each in cluster)
    assert "last sequence 20" in behind
    assert f"index {index}, last sequence 24" in ahead
    assert "Nothing was changed" in ahead
    assert [*map(files_of, cluster)] == before


@pytest.mark.slow
def test_interrupted_choice_leaves_no_replica_and_can_be_repeated(
    cluster: Cluster, admin: Admin
) -> None:
    machine, group = cluster["n1"], replica_of(cluster["n1"]).group_id
    cut_all(cluster)
    with mock.patch.object(FileStream, "drop_position", side_effect=KeyboardInterrupt):
        assert admin(machine, "choose", "A", "S")[0] == 1
    left = machine.disk
    code, output = admin(machine, "choose", "A", "S")
    assert (code, "20 messages" in output) == (0, True)
    machine.disk = left
    machine.start()
    assert cluster.until(lambda: replica_of(machine)).group_id != group


def test_wrong_requests_are_refused(cluster: Cluster, admin: Admin, tmp_path: Path) -> None:
    stop(cluster, cluster["n1"])
    code, output = admin(cluster["n1"], "choose", "A", "T")
    assert (code, "has no stream T of account A" in output) == (1, True)
    code, output = admin(cluster["n1"], "import", str(tmp_path))
    assert (code, "belongs to a cluster" in output) == (1, True)
    for name in ("catalog", "membership"):
        cluster["n1"].disk.remove(f"/store/pubsub/{name}")
    code, output = admin(cluster["n1"], "force")
    assert (code, "belongs to no cluster" in output) == (1, True)


def test_repair_leaves_a_replica_to_the_others(
    admin: Admin, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_short_logs(monkeypatch)
    with Cluster() as cluster:
        fill(cluster)
        publish(cluster, 21, 80)
        machine = cluster["n1"]
        stop(cluster, machine)
        damage(machine, 3)
        code, output = admin(machine, "verify")
        assert (code, "A > S is a replica that lacks 1 message: 3" in output) == (3, True)
        assert "the server rebuilds it" in admin(machine, "repair")[1]
        machine.start()
        cluster.until(lambda: logged(cluster, "n1 The replica of stream A > S is being rebuilt"))
        assert payloads(converge(cluster)) == published(80)


def test_export_has_the_messages_of_the_raft_log(
    cluster: Cluster, admin: Admin, tmp_path: Path
) -> None:
    machine = cluster.others(cluster.leader_of())[0]
    cut_all(cluster)
    (stream,) = json.loads(admin(machine, "list", "--json")[1])["streams"]
    assert stream["messages"] < 20
    assert "/" in stream["replica"]
    code, output = admin(machine, "export", str(tmp_path / "nats"))
    assert (code, "A > S: 20 messages, 1 consumer" in output) == (0, True)
    config = json.loads((tmp_path / "nats/jetstream/A/streams/S/meta.inf").read_text())
    assert config["num_replicas"] == 1


@pytest.mark.parametrize("jetstream", ["", 'encryption_key: "0123456789abcdef0123456789abcdef"'])
def test_verify_reads_the_raft_log_and_the_catalog(admin: Admin, jetstream: str) -> None:
    with Cluster(3, jetstream=jetstream) as cluster:
        fill(cluster)
        converge(cluster)
        machine = cluster["n3"]
        stop(cluster, machine)
        assert admin(machine, "verify") == (
            0,
            "1 stream with 20 readable messages: no damage found\n",
        )
        for name, places, words in [
            ("raft/00000001.raft", [12], "the Raft log is lost, since write"),
            ("raft-head", [20, 532], "raft-head is damaged"),
            ("catalog", [40], "catalog is unreadable"),
        ]:
            whole = files_of(machine)[path := f"/store/pubsub/{name}"]
            for at in places:
                machine.disk.file(path).data[at] ^= 1
            before = files_of(machine)
            code, output = admin(machine, "verify")
            assert (code, words in output, "lost+found" in output) == (3, True, False), output
            assert files_of(machine) == before
            machine.disk.replace(path, whole)
