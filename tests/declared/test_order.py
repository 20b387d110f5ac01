"""The result of a declaration depends neither on early clients nor on the order of entries."""

from __future__ import annotations

import pytest

from pubsub.declared.part import DeclaredStreams
from tests.monitor.clustered.probes import reload, warnings
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

DELAYS = "pubsub.retry_delays"
CONSUMER = f'consumers {{ c {{ max_deliver: 4, metadata {{ "{DELAYS}": "1s" }} }} }}'


@pytest.fixture(params=[1, pytest.param(3, marks=needs_engine)])
def cluster(request):
    with Cluster(request.param) as cluster:
        yield cluster
        assert not cluster.failures


def declare(cluster, **streams):
    shared = f"account: A, num_replicas: {len(cluster.machines)}"
    entries = ", ".join(f"{name} {{ {shared}, {text} }}" for name, text in streams.items())
    for machine in cluster:
        machine.config = machine.config.partition("\nstreams {")[0] + f"\nstreams {{ {entries} }}"
        reload(machine)
    cluster.advance(3)


def create_consumer(client, stream, action):
    config = {"durable_name": "c", "ack_policy": "explicit"}
    body = {"stream_name": stream, "config": config, "action": action}
    answer = client.request(f"CONSUMER.CREATE.{stream}.c", body)
    return answer.get("error", {}).get("err_code")


def retries(client, stream):
    config = client.request(f"CONSUMER.INFO.{stream}.c")["config"]
    return config["max_deliver"], config["metadata"].get(DELAYS)


def test_an_early_client_is_answered_as_if_the_declaration_had_come_first(cluster, monkeypatch):
    client, size = cluster.client(), len(cluster.machines)
    client.stream("OLD", num_replicas=size)
    streams = {"S": f"retention: workqueue, {CONSUMER}", "T": "protected: true", "OLD": CONSUMER}
    with monkeypatch.context() as patch:
        patch.setattr(DeclaredStreams, "start", lambda _: None)
        declare(cluster, **streams)
    assert client.refused("STREAM.INFO.S") == 10059
    assert client.refused("STREAM.CREATE.S", {"name": "S"}) == 10058
    config = client.request("STREAM.INFO.S")["config"]
    assert (config["retention"], config["num_replicas"]) == ("workqueue", size)
    same = client.request("STREAM.CREATE.T", {"name": "T", "num_replicas": size})
    assert same["config"]["metadata"]["pubsub.protected"] == "true"
    assert create_consumer(client, "OLD", "create") == 10148
    assert retries(client, "S") == retries(client, "OLD") == (4, "1s")
    client.publish("S", b"job")
    assert [job.payload for job in client.pull()] == [b"job"]
    declare(cluster, **streams)
    assert not any(map(warnings, cluster))


def test_a_deleted_consumer_returns_as_declared_only_on_a_protected_stream(cluster):
    declare(cluster, P=f"protected: true, {CONSUMER}", U=CONSUMER)
    client = cluster.client()
    for stream, expected in ("P", (4, "1s")), ("U", (-1, None)):
        assert client.request(f"CONSUMER.DELETE.{stream}.c")["success"]
        for _ in ("one worker", "another that has found no consumer"):
            assert create_consumer(client, stream, "") is None
            assert retries(client, stream) == expected
    assert create_consumer(client, "P", "update") is None
    assert retries(client, "P") == (-1, None)


def test_entries_that_depend_on_later_ones_apply_in_one_reload(cluster):
    queue = 'retention: workqueue, subjects: ["q.*"], protected: true'
    declare(cluster, A="subjects: [a]", B="subjects: [b]", Q=f"{queue}, consumers {{ old {{}} }}")
    cluster.client().publish("q.new")
    split = f"""{queue}, consumer_limits {{ max_ack_pending: 5 }}, consumers {{
        new {{ filter_subject: q.new, max_ack_pending: 5 }}
        old {{ filter_subject: q.old, max_ack_pending: 5 }} }}"""
    declare(cluster, N="subjects: [a]", A="subjects: [b]", B="subjects: [c]", Q=split)
    assert not any(map(warnings, cluster))
    assert not [line for line in cluster.log if "not changed" in line or "cannot be" in line]
    assert [cluster.client().publish(each)["stream"] for each in "abc"] == ["N", "A", "B"]
    assert cluster.client().request("CONSUMER.INFO.Q.new")["num_pending"] == 1


def test_a_protected_stream_takes_each_change_that_removes_no_message(cluster):
    base, client = 'subjects: ["S.*"], protected: true', cluster.client()
    declare(cluster, S=base)
    for subject in "aabb":
        client.publish(f"S.{subject}")
    for change, is_rejected in (
        ("max_msgs: 4, max_bytes: 1MB, discard: new", False),
        ("max_msgs: 3, discard: new", True),
        ("max_msgs: 9, max_age: 1h, max_msgs_per_subject: 2", False),
        ("max_msgs_per_subject: 1", True),
        ("allow_msg_ttl: true, allow_msg_schedules: true", False),
    ):
        declare(cluster, S=f"{base}, {change}")
        expected = {("change_rejected", "S")} if is_rejected else set()
        assert all(warnings(machine) == expected for machine in cluster), change
        assert client.request("STREAM.INFO.S")["state"]["messages"] == 4
    config = client.request("STREAM.INFO.S")["config"]
    assert client.refused("STREAM.UPDATE.S", config | {"max_msgs": 9}) == 10052
    late = config | {"max_msgs": 3}
    assert client.refused("STREAM.UPDATE.S", late, "Pubsub-Declared: true") == 10052


def test_copied_ttls_do_not_begin_to_work_in_a_protected_stream(cluster):
    origin, copy = "allow_msg_ttl: true", "protected: true, sources: [{ name: O }]"
    declare(cluster, O=origin, S=copy)
    cluster.client().publish("O", b"", "Nats-TTL: 1h")
    cluster.advance(2)
    declare(cluster, O=origin, S=f"{copy}, allow_msg_ttl: true")
    assert any("against this change of allow_msg_ttl" in line for line in cluster.log)


def test_a_protected_interest_stream_takes_a_wider_filter(cluster):
    base = 'subjects: ["S.*"], protected: true, retention: interest'
    for subject in "S.a", "S.*":
        declare(cluster, S=f'{base}, consumers {{ c {{ filter_subject: "{subject}" }} }}')
        cluster.client().publish("S.a")
    info = cluster.client().request("CONSUMER.INFO.S.c")
    assert (info["config"]["filter_subject"], info["num_pending"]) == ("S.*", 2)


def test_a_swap_is_rejected_and_leaves_each_subject_with_its_owner(cluster):
    for one, other in "ab", "ba":
        consumers = f"x {{ filter_subject: q.{one} }}, y {{ filter_subject: q.{other} }}"
        queue = f'retention: workqueue, subjects: ["q.*"], consumers {{ {consumers} }}'
        declare(cluster, A=f"subjects: [{one}]", B=f"subjects: [{other}]", Q=queue)
    assert all(warnings(each) == {("change_rejected", n) for n in "ABQ"} for each in cluster)
    client = cluster.client()
    assert [client.publish(each)["stream"] for each in ("a", "b", "q.a")] == [*"ABQ"]
    assert client.request("CONSUMER.INFO.Q.x")["num_pending"] == 1


def test_a_consumer_gets_the_earlier_jobs_of_a_new_filter(cluster):
    queue, client = 'retention: workqueue, subjects: ["S.*"], protected: true', cluster.client()
    declare(cluster, S=f"{queue}, consumers {{ c {{ filter_subject: S.a }} }}")
    for subject in "S.b", "S.a":
        client.publish(subject)
    assert client.pull()
    declare(cluster, S=f"{queue}, consumers {{ c {{ filter_subject: S.b }} }}")
    info = client.request("CONSUMER.INFO.S.c")
    assert (info["num_pending"], info["num_ack_pending"]) == (1, 1)
