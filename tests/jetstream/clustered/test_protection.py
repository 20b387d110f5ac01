"""Protected streams, on one server and on three. Each rejected request works once the protection
has ended."""

from __future__ import annotations

import pytest

from tests.monitor.clustered.probes import reload
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

KEY = "pubsub.protected"
ON, OFF = {KEY: "true"}, {KEY: "false"}
HOUR = 3600 * 10**9


@pytest.fixture(params=[1, pytest.param(3, marks=needs_engine)])
def cluster(request):
    with Cluster(request.param) as cluster:
        yield cluster
        assert not cluster.failures


def create(cluster, name="S", **config):
    client = cluster.client()
    client.stream(name, num_replicas=len(cluster.machines), metadata=ON, **config)
    client.consumer(stream=name)
    for _ in range(3):
        client.publish(f"{name}.a")
    return client


def info(client, name="S"):
    return client.request(f"STREAM.INFO.{name}")


def error(answer):
    return answer.get("error", {}).get("description", "")


def api(verb, **body):
    return lambda client: client.request(verb, body or None)


def update(**fields):
    return lambda client: client.request("STREAM.UPDATE.S", info(client)["config"] | fields)


def consumer(**fields):
    config = {"durable_name": "c", "ack_policy": "explicit", **fields}
    return api("CONSUMER.CREATE.S.c", stream_name="S", config=config)


def rollup(subject, kind, *headers):
    return lambda client: client.publish(subject, b"", f"Nats-Rollup: {kind}", *headers)


ROLLUPS, INTEREST = {"allow_rollup_hdrs": True, "allow_atomic": True}, {"retention": "interest"}
BATCH = "Nats-Batch-Id: b", "Nats-Batch-Sequence: 1", "Nats-Batch-Commit: 1"
PER_SUBJECT = {"discard": "new", "max_msgs_per_subject": 3, "discard_new_per_subject": True}
REJECTED = [
    ({}, api("STREAM.DELETE.S"), "deletion"),
    *(({}, api("STREAM.PURGE.S", filter=each), "purging") for each in ("", ">", "*.*", "S.a")),
    ({}, api("STREAM.PURGE.S", seq=4), "purging"),
    ({}, api("STREAM.PURGE.S", seq=99, filter="S.>"), "purging"),
    ({"max_msgs": 9}, update(max_msgs=8), "max_msgs"),
    ({}, update(max_bytes=999, max_age=HOUR), "max_bytes, max_age"),
    ({}, update(max_msgs_per_subject=1, metadata={}), "max_msgs_per_subject"),
    ({}, update(**INTEREST), "retention"),
    ({"discard": "new", "max_msgs": 3}, update(discard="old"), "discard"),
    (PER_SUBJECT, update(discard_new_per_subject=False), "discard_new_per_subject"),
    ({}, update(subject_delete_marker_ttl=HOUR), "allow_rollup_hdrs, allow_msg_ttl"),
    ({}, update(metadata=OFF, max_msgs=1), "also changing max_msgs"),
    ({}, update(metadata=OFF | {"a": "b"}), "other metadata"),
    (ROLLUPS, rollup("S.b", "ALL"), "rollup"),
    (ROLLUPS, rollup("S.>", "sub"), "rollup"),
    (ROLLUPS, rollup("S.b", "all", *BATCH), "rollup"),
    (INTEREST, api("CONSUMER.DELETE.S.c"), "interest"),
    (INTEREST, api("CONSUMER.RESET.S.c", seq=4), "interest"),
    (INTEREST, consumer(filter_subject="S.b"), "interest"),
    (INTEREST, consumer(inactive_threshold=HOUR), "expiry"),
    (INTEREST, update(consumer_limits={"inactive_threshold": HOUR}), "consumer_limits"),
]


def test_no_request_empties_a_protected_stream(cluster):
    scaling = [({}, update(num_replicas=1), "num_replicas")] * (len(cluster.machines) > 1)
    for config, request, reason in REJECTED + scaling:
        client = create(cluster, **config)
        before, text = info(client), error(request(client))
        assert reason in text
        assert f'only sets the metadata {KEY} to "false"' in text
        after = info(client)
        assert (after["config"], after["state"]) == (before["config"], before["state"])
        assert not error(update(metadata=OFF)(client))
        assert not error(request(client))
        client.request("STREAM.DELETE.S")


def test_ordinary_requests_work_and_keep_the_protection(cluster):
    client = create(cluster, max_msgs=9, **ROLLUPS)
    client.stream(num_replicas=len(cluster.machines), max_msgs=9, **ROLLUPS)
    for request, left in (
        (update(max_msgs=10, description="more", metadata={}), 3),
        (api("STREAM.PURGE.S", seq=2), 2),
        (api("STREAM.PURGE.S", keep=1), 1),
        (rollup("S.a", "sub"), 1),
        (rollup("S.b", "sub"), 2),
        (api("STREAM.PURGE.S", filter="*.a"), 1),
        (api("CONSUMER.DELETE.S.c"), 1),
        (api("STREAM.MSG.DELETE.S", seq=5, no_erase=True), 0),
    ):
        assert (error(request(client)), info(client)["state"]["messages"]) == ("", left)
    assert "must be" in error(update(metadata={KEY: "yes"})(client))
    assert client.refused("STREAM.CREATE.T", {"name": "T", "metadata": {KEY: "True"}}) == 10052
    for name in ("KV_b", "OBJ_b"):
        create(cluster, name)
        assert client.refused(f"STREAM.PURGE.{name}", {"filter": f"{name}.>"}) == 10110
        assert client.request(f"STREAM.PURGE.{name}", {"filter": f"{name}.a"})["purged"] == 3
    cluster.leader_of().restart()
    cluster.settle()
    cluster.leader_of()
    assert client.refused("STREAM.DELETE.S") == 10050
    assert not any("without effect" in line for line in cluster.log)


def test_the_rollup_of_an_origin_does_not_empty_a_protected_copy(cluster):
    client = create(cluster, **ROLLUPS)
    update(metadata=OFF)(client)
    for name, metadata in ("P", ON), ("U", OFF):
        client.stream(name, num_replicas=1, sources=[{"name": "S"}], metadata=metadata, **ROLLUPS)
    cluster.advance(2)
    rollup("S.a", "all")(client)
    cluster.advance(1)
    assert [info(client, name)["state"]["messages"] for name in "PU"] == [4, 1]


def test_the_protection_of_a_mirror_ends_although_its_origin_has_changed(cluster):
    client = cluster.client()
    origin = client.stream("O", num_replicas=1)["config"]
    client.stream(num_replicas=1, subjects=[], mirror={"name": "O"}, metadata=ON)
    assert not error(client.request("STREAM.UPDATE.O", origin | {"allow_direct": True}))
    assert not error(update(metadata=OFF)(client))
    assert info(client)["config"]["mirror_direct"]


def test_one_protected_stream_keeps_all_streams_of_its_account(cluster):
    client, operator = create(cluster), cluster.client("n1", "SYS")
    client.stream("A", num_replicas=1)
    for old, new in ("enabled", "disabled"), ("disabled", "enabled"):
        assert "stream S is protected" in error(operator.request("ACCOUNT.PURGE.A"))
        for machine in cluster:
            machine.config = machine.config.replace(
                f"A {{ jetstream: {old}", f"A {{ jetstream: {new}"
            )
            reload(machine)
        cluster.advance(2)
    cluster.leader_of()
    assert client.request("STREAM.NAMES")["streams"] == ["A", "S"]
    update(metadata=OFF)(client)
    assert operator.request("ACCOUNT.PURGE.A")["initiated"]
    assert not client.request("STREAM.NAMES")["streams"]


@needs_engine
def test_a_stream_is_protected_while_its_server_is_down():
    with Cluster() as cluster:
        cluster.client().stream(num_replicas=1, metadata=ON)
        header = "Pubsub-Delete-Offline: true"
        for machine in cluster:
            assert cluster.client(machine).refused("STREAM.DELETE.S", None, header) == 10050
        (home := cluster.leader_of()).crash()
        cluster.advance(15)
        client = cluster.client(cluster.others(home)[0])
        assert header in error(client.request("STREAM.DELETE.S"))
        assert client.request("STREAM.DELETE.S", None, header)["success"]


def test_an_offline_stream_of_a_single_server_needs_the_header_too():
    with Cluster(1) as cluster:
        client, header = create(cluster), "Pubsub-Delete-Offline: true"
        assert client.refused("STREAM.DELETE.S", None, header) == 10050
        with cluster["n1"].process.entered():
            cluster["n1"].server.jetstream.accounts["A"].take_offline("S", "a corrupt consumer")
        cluster.advance(1)
        assert header in error(client.request("STREAM.DELETE.S"))
        assert client.request("STREAM.DELETE.S", None, header)["success"]


def test_purges_and_deletions_of_whole_streams_are_logged_with_their_client(cluster):
    client = create(cluster)
    for request, action in (
        (api("STREAM.DELETE.S"), ""),
        (api("STREAM.PURGE.S", filter="S.a", keep=2), ""),
        (update(metadata=OFF), ""),
        (api("STREAM.PURGE.S", filter="S.*"), "purged of 2 messages"),
        (api("STREAM.PURGE.S"), "purged of 0 messages"),
        (api("STREAM.DELETE.S"), "deleted"),
    ):
        cluster.log.clear()
        request(client)
        lines = [line for line in cluster.log if " by client " in line]
        assert len(lines) == bool(action)
        assert all(f"A > S was {action} by client acc='A' user=" in line for line in lines)
