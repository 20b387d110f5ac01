"""The limits of an account hold for the whole cluster, and those of a server lose nothing."""

from __future__ import annotations

import json
from typing import Any

from tests.jetstream.catalog.kit import health, logged, reload
from tests.simulation.client import Client
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

KB = b"x" * 1000


def limit(cluster: Cluster, limits: str) -> None:
    """Give the account ``A`` limits by a reload."""
    for machine in cluster:
        head, _, rest = machine.config.partition("A { jetstream: ")
        machine.config = f"{head}A {{ jetstream: {{{limits}}}{rest[rest.index(', users') :]}"
        reload(machine)


def fill(client: Client, subject: str = "S.a") -> tuple[int, int]:
    """Publish until a message is refused; return the number of the others, and the error code."""
    for count in range(100):
        if "error" in (answer := client.publish(subject, KB)):
            return count, answer["error"]["err_code"]
    raise AssertionError("no message was refused")


def create_at_once(cluster: Cluster, prefix: str, **config: Any) -> list[int]:
    """Let each server create a stream; return the error codes."""
    clients = [cluster.client(each) for each in cluster]
    assert all(client.connection for client in clients)
    answers = [
        client.begin(
            f"$JS.API.STREAM.CREATE.{prefix}{n}",
            json.dumps({"name": f"{prefix}{n}", **config}).encode(),
        )
        for n, client in enumerate(clients)
    ]
    cluster.until(lambda: all(answers))
    return sorted(each[0].json.get("error", {}).get("err_code", 0) for each in answers)


def test_servers_that_create_streams_at_once_do_not_exceed_a_limit_together() -> None:
    with Cluster(3) as cluster:
        limit(cluster, "max_file: 7000, max_streams: 4")
        assert create_at_once(cluster, "A", max_bytes=1000, num_replicas=3) == [0, 0, 10047]
        assert create_at_once(cluster, "B") == [0, 0, 10027]
        for machine in cluster:
            machine.restart()
        cluster.settle()
        limit(cluster, "max_file: 7000, max_streams: 9")
        cluster.advance(3)
        assert create_at_once(cluster, "C", max_bytes=600) == [0, 10047, 10047]


def test_the_bytes_of_a_stream_count_once_when_its_leader_changes() -> None:
    with Cluster(3) as cluster:
        limit(cluster, "max_file: 66000")
        client = cluster.client()
        client.stream()
        for _ in range(16):
            client.publish("S.a", KB)
        for _ in range(3):
            cluster.advance(1.5)
            assert client.request("STREAM.LEADER.STEPDOWN.S")["success"]
            assert "error" not in client.publish("S.a", KB)
        cluster.advance(1.5)
        cluster.leader_of("S").power_cut()
        client = cluster.client(cluster.leader_of("S"))
        assert fill(client) == (2, 10002)
        client.request("STREAM.PURGE.S")
        assert fill(client) == (21, 10002)


def test_the_bytes_of_a_stream_count_with_its_present_number_of_replicas() -> None:
    with Cluster(3) as cluster:
        client = cluster.client()
        config = client.stream(num_replicas=1)["config"]
        other = client.stream("T", num_replicas=1)
        assert other["cluster"]["leader"] != cluster.leader_of("S").name
        for _ in range(3):
            client.publish("S.a", KB)
        limit(cluster, "max_file: 13000")
        for replicas, fitting in (3, 3), (1, 9):
            client.request("STREAM.UPDATE.S", {**config, "num_replicas": replicas})
            cluster.advance(2)
            assert fill(client, "T.a") == (fitting, 10002)
            client.request("STREAM.PURGE.T")


def test_a_follower_above_its_limit_keeps_all_messages_and_lets_another_server_lead() -> None:
    with Cluster(3, start=False) as cluster:
        small = cluster["n3"]
        small.config = small.config.replace("max_file_store: 1GB", "max_file_store: 5000")
        for machine in cluster:
            machine.start()
        cluster.settle()
        cluster.advance(3)
        client = cluster.client()
        config = client.stream()["config"]
        assert client.refused("STREAM.UPDATE.S", {**config, "max_bytes": 6000}) == 10047
        assert cluster.leader_of("S") is not small
        for _ in range(10):
            client.publish("S.a", KB)
        cluster.advance(3)
        assert logged(cluster, "above max_file_store of 5000") == ["n3"]
        assert ["above max_file_store of 5000" in health(each) for each in cluster] == [0, 0, 1]

        client.request("STREAM.LEADER.STEPDOWN.S", {"placement": {"preferred": "n3"}})
        cluster.advance(1.5)
        assert client.publish("S.a", KB)["seq"] == 11
        assert logged(cluster, "A > S: this server is its leader").count("n3") == 1

        cluster.leader_of("S").wipe()
        cluster.advance(5)
        assert cluster.client(small).publish("S.a", KB)["seq"] == 12
        assert cluster.client(small).request("STREAM.INFO.S")["state"]["messages"] == 12
        cluster.client(small).request("STREAM.PURGE.S")
        cluster.advance(0.5)
        assert health(small) == ""
