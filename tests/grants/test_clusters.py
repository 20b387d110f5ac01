"""Grants hold wherever the stream is, on simulated servers."""

from __future__ import annotations

import json

import pytest

from pubsub.client import login_notices
from pubsub.config.build import configure
from pubsub.jetstream.api import labelled
from pubsub.jetstream.routing import router
from tests.grants.clusters import _begin, _payloads
from tests.jetstream.clustered.topologies import _edit, _link_by_gateways, _turn_off
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine

_IMPORTER = """I { imports: [{ service: { account: A, subject: "$JS.API.>" } }]
  users: [{ user: i, password: secret, permissions { streams { S { read: ">" } } } }] }
  A { exports: [{ service: "$JS.API.>" }],"""


def _use(cluster, machine):
    user, name, own = cluster.client(machine, "a"), machine.name, [b"S.a.1", b"S.a.2", b"S.a.3"]
    assert user.request("STREAM.NAMES")["streams"] == ["S"]
    assert user.request("STREAM.MSG.GET.S", {"seq": 1})["error"]["code"] == 403
    for denied in (user.send("$JS.API.DIRECT.GET.S", b'{"seq":1}'), user.pull(name="audit")):
        assert [each.headers[0][:12] for each in denied] == ["NATS/1.0 403"]
    assert _payloads(user.send("$JS.API.DIRECT.GET.S", b'{"seq":1,"batch":9}')) == own
    user.consumer(name)
    first, second = user.pull({"batch": 2}, name)
    assert [each.headers for each in user.send(first.reply)] == [[]]
    user.connection.publish(second.reply)
    if not machine.server.jetstream:
        # Each of its requests enters the cluster at any server, and can overtake the last one.
        cluster.advance(0.1)
    assert user.request(f"CONSUMER.INFO.S.{name}")["ack_floor"]["consumer_seq"] == 2
    pushed = user.listen(f"_INBOX.{name}")
    user.consumer(f"push-{name}", deliver_subject=f"_INBOX.{name}")
    cluster.advance(0.5)
    assert _payloads(pushed) == own
    assert _payloads(user.send("$JS.API.DIRECT.GET.S.S.a.1")) == own[:1]


def _grant(machine, read):
    """Give the user other grants on one server, which closes its connection."""
    _edit(machine, r"read: .*?, consume", f"read: {json.dumps(read)}, consume")
    options = configure(text=machine.config, flags={"dont_listen": True}).options
    with machine.process.entered():
        machine.server.apply_reload(machine.server.prepare_reload(options))


def _change_roles(cluster, machine):
    """Own and shared push consumers continue, although the client only subscribes again."""
    admin, user = cluster.client("n1"), cluster.client(machine, "a")
    own, inbox, work = user.listen("_INBOX.own"), user.listen("_INBOX.x"), user.listen("work", "q")
    shared = {"deliver_subject": "work", "deliver_group": "q", "filter_subject": "S.a.>"}
    for client in (admin, user):
        client.consumer("shared", deliver_policy="new", **shared)
    for name, subject in ("live", "_INBOX.own"), ("inbox", "_INBOX.x"):
        user.consumer(name, deliver_subject=subject, deliver_policy="new", ack_policy="none")
    for read in (["S.a.>", "S.b.>"], ["S.a.>"]):
        _grant(machine, read)
        cluster.advance(0.5)
        for name in "ba":
            admin.publish(f"S.{name}.9", name.encode())
        assert user.connection.is_open
        cluster.advance(1)
        assert own, "stalled"
        user.send(work[-1].reply)
    assert [*map(_payloads, (own, inbox, work))] == [[b"b", b"a", b"a"], [b"a"] * 2, [b"a"] * 2]
    assert admin.request("CONSUMER.INFO.S.shared")["num_ack_pending"] == 0


def test_push_consumers_stall_without_the_notice_of_a_login(monkeypatch):
    monkeypatch.setattr(login_notices, "LOGIN", b"nobody.")
    with Cluster(2, start=False) as cluster:
        _begin(cluster, num_replicas=1)
        with pytest.raises(AssertionError, match="stalled"):
            _change_roles(cluster, cluster["n2"])


def test_ids_and_requested_filters_outlast_roles_leaders_and_restarts():
    with Cluster(3, start=False) as cluster:
        _begin(cluster)
        leader = cluster.leader_of()
        machine = cluster.others(leader)[0]
        admin, user = cluster.client(machine), cluster.client(machine, "a")

        def sequences():
            return [c.publish("S.d7.1", b"d", "Nats-Msg-Id: 1")["seq"] for c in (user, admin)]

        user.consumer(deliver_policy="new")
        assert sequences() == [5, 6]
        _change_roles(cluster, machine)
        _grant(machine, [f"S.d{number}.>" for number in range(3000)])
        leader.crash()
        cluster.advance(10)
        assert sequences() == [5, 6]
        for each in cluster.others(leader):
            each.crash()
        for each in cluster:
            each.start()
        cluster.settle()
        assert sequences() == [5, 6]
        while cluster.leader_of() is machine:
            admin.request("STREAM.LEADER.STEPDOWN.S")
            cluster.settle()
        assert _payloads(user.pull({"batch": 9})) == [b"d", b"d"]


def test_followers_mirrors_and_changes_of_the_leader():
    with Cluster(4, start=False) as cluster:
        _turn_off(cluster["n4"])
        admin = _begin(cluster, metadata=(local := {"pubsub.reads": "local"}))
        admin.stream("M", subjects=[], mirror={"name": "S"}, allow_direct=True, metadata=local)
        cluster.advance(2)
        for each in cluster:
            _use(cluster, each)
        user, before, answers = cluster.client("n2", "a"), cluster.leader_of(), []
        admin.begin("$JS.API.STREAM.LEADER.STEPDOWN.S")
        for _ in range(50):
            answers.append(user.begin("$JS.API.DIRECT.GET.S", b'{"seq":2}'))
            cluster.advance(0.001)
        cluster.advance(2)
        assert cluster.leader_of() is not before
        assert [*map(_payloads, answers)] == [[b"S.a.1"]] * 50
        (dead := cluster.leader_of()).crash()
        cluster.advance(10)
        one, other = cluster.others(dead, "n4")
        user = cluster.client(one, "a")
        assert _payloads(user.pull(name="n1")) == [b"S.a.3"]
        other.crash()
        cluster.advance(30)
        assert "config" in cluster.client(one).request("CONSUMER.INFO.S.audit")
        assert user.refused("CONSUMER.INFO.S.audit") == 10008


def test_gateways(monkeypatch):
    with Cluster(4, start=False) as cluster:
        _link_by_gateways(cluster, "EEWP")
        _turn_off(cluster["n4"])
        _begin(cluster, num_replicas=2)
        for name in ("n3", "n4"):
            _use(cluster, cluster[name])
        _change_roles(cluster, cluster["n4"])
        # The label of an imported request cannot send the answer to any other subject.
        monkeypatch.setattr(labelled, "get_header", lambda *_: b"S.b.2")
        (answer,) = cluster.client("n4", "a").send("$JS.API.DIRECT.GET.S", b'{"seq":2}')
        assert answer.headers == ["NATS/1.0 503"]


@pytest.mark.parametrize("domain", ["", "hub"])
def test_leaf_node(domain):
    with Cluster(2, jetstream=domain and f"domain: {domain}", start=False) as cluster:
        default = f'\ndefault_js_domain {{ A: "{domain}" }}\n'
        for each in cluster:
            each.config += f"leafnodes {{ host: {each.address}, port: 7422 }}"
            each.config += "" if domain else default
        leaf = cluster.add()
        remote = '{url: "nats://A:secret@192.0.2.2:7422", account: A}'
        _edit(leaf, r"cluster \{.*", f"leafnodes {{ remotes: [{remote}] }}{default}")
        _turn_off(leaf)
        _edit(leaf, "jetstream: enabled,", "")
        _begin(cluster, num_replicas=2)
        _use(cluster, leaf)
        _change_roles(cluster, leaf)


@pytest.mark.parametrize("knows_grants", [True, False])
def test_server_without_jetstream_probes_its_cluster(monkeypatch, knows_grants):
    if not knows_grants:
        find = router.find_row
        monkeypatch.setattr(router, "find_row", lambda s: None if b"GRANTED" in s else find(s))
    with Cluster(3, start=False) as cluster:
        _turn_off(cluster["n3"])
        for each in cluster:
            _edit(each, r"A \{", _IMPORTER)
        _begin(cluster, num_replicas=1)
        for user in ("a", "i"):
            answers = cluster.client("n3", user).begin("$JS.API.STREAM.INFO.S")
            cluster.advance(2)
            assert [b"does not serve" in each.payload for each in answers] == [not knows_grants]


def test_wildcard_in_a_subject_does_not_pass_for_a_granted_token():
    with Cluster(2, start=False) as cluster:
        for each in cluster:
            permissions = 'streams { S { read: "S.*" } }, publish: "S.*"'
            user = f"{{user: w, password: secret, permissions {{ {permissions} }} }}"
            _edit(each, r"users: \[", f"users: [{user}, ")
        admin, user = (
            _begin(cluster, num_replicas=1, allow_rollup_hdrs=True),
            cluster.client("n1", "w"),
        )
        assert user.send("$JS.API.DIRECT.GET.S.S.>")[0].headers == [
            "NATS/1.0 404 Message Not Found"
        ]
        assert user.publish("S.>", b"", "Nats-Rollup: sub")["error"]["code"] == 403
        assert admin.request("STREAM.INFO.S")["state"]["messages"] == 4
