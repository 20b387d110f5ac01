"""Ways around the grants that lead through other servers, other streams, or shared names."""

from __future__ import annotations

from functools import partial

import pytest

from pubsub.grants.rights import Grants
from pubsub.interfaces import Identity, PeerKind, ServiceRoute
from pubsub.router.on_behalf import is_marked
from pubsub.router.requester_info import with_requester_info
from pubsub.stamps.headers import with_stamps
from pubsub.wire.headers import get_header
from tests.client.restricted import pub, site, user  # noqa: F401 (a fixture)
from tests.grants.clusters import _begin, _payloads
from tests.grants.shop import ALLOW, User, shop
from tests.jetstream.clustered.topologies import _edit, _turn_off
from tests.router.importing import Prefix
from tests.router.recording import Recorder
from tests.simulation.cluster import Cluster
from tests.support.needs.engine import needs_engine

DEAD = "pubsub.dead_letter_subject"
ONCE = "Nats-Schedule: @at 2020-01-01T00:00:00Z", "Nats-Schedule-Target: S.a.2"
RENAME = {"src": "S.b.>", "dest": "S.a.>"}
EMPTY = "Nats-Expected-Last-Subject-Sequence: 0"


@pytest.mark.parametrize("way", ["mapping", "import", "two imports"])
@pytest.mark.parametrize("inbox", [b"", Grants("a", ALLOW, ()).inbox], ids=["other", "restricted"])
def test_another_server_does_not_rename_a_message_into_a_request(site, way, inbox):  # noqa: F811
    router, subject, mapper = site.router, b"API.STREAM.PURGE.S", Prefix(b"$JS.")
    if way == "mapping":
        router.set_mapper("$G", mapper)
    else:
        router.set_service_imports("$G", [ServiceRoute(subject, "A")])
        last = ServiceRoute(b"API.>", "B", mapper=mapper)
        router.set_service_imports("$G" if way == "import" else "A", [last])
    seen = site.watch(b"$JS.>", "$G" if way == "mapping" else "B")
    leaf = router.attach(Recorder("", []), PeerKind.LEAF, 99, "$G")
    leaf.feed(b"LMSG %b %b_INBOX.r 0\r\n\r\n" % (subject, inbox))
    assert len(seen) == (not inbox)


@pytest.mark.parametrize(
    "headers", [b"", b"A: " + b"nats-request-info" * 100], ids=["none", "lost"]
)
@pytest.mark.parametrize("identity", [user(), Identity("admin")], ids=["restricted", "other"])
def test_imports_on_two_servers_still_show_a_restricted_user(site, identity, headers):  # noqa: F811
    site.router.set_service_imports("$G", [ServiceRoute(b"$JS.API.>", "B")])
    seen = site.watch(b"$JS.>", "B")
    site.login(identity).send(pub(b"$JS.API.DIRECT.GET.KV_b.$KV.b.a.1", b"_INBOX.r", headers) * 3)
    marks = [is_marked(with_requester_info(each[2], b"{}")) for each in seen]
    assert marks == [identity.user == "a"] * 3


@pytest.mark.parametrize("start", [b"", b"NATS/1.0\r", b"NATS/1.0\r\nPubsub-User: a\r"])
@pytest.mark.parametrize("name", [b"Nats-Rollup", b"Nats-Msg-Id", b"Nats-TTL"])
def test_header_that_only_the_stamps_of_a_hub_reveal_is_checked(site, start, name):  # noqa: F811
    block = b"%b%b: all\r\nPubsub-User: a\r\n\r\n" % (start, name)
    assert (get_header(block, name), get_header(with_stamps(block, b""), name)) == (None, b"all")
    seen = site.watch(b"$KV.>")
    site.login(user()).send(b"HPUB $KV.b.a.1 %d %d\r\n%b\r\n" % (len(block), len(block), block))
    assert len(seen) == (name == b"Nats-TTL")


def test_repeated_line_gets_one_prefix(site):  # noqa: F811
    seen, ann = site.watch(b">"), site.login(user())
    ann.send(pub(b"$KV.b.a.1", b"_INBOX.r") * 4 + pub(b"$JS.API.INFO", b"_INBOX.r") * 4)
    assert [each[1] for each in seen] == [ann.protocol.restriction.inbox + b"_INBOX.r"] * 8


def test_consume_grant_does_not_open_an_own_consumer_of_that_name():
    world = shop()
    owner, worker = User(world), User(world, "w", ["$GRANT.CONSUME.S.mine"])
    owner.create()
    pull = "$JS.API.CONSUMER.MSG.NEXT.S.mine"
    ack = owner.send(pull)[0].reply
    assert [each.headers[0][:12] for each in worker.send(pull)] == ["NATS/1.0 403"]
    for body in (b"", b"+NXT", b"+TERM", b"-WITHHELD"):
        assert [each.headers[0][:12] for each in worker.send(ack, body)] == ["NATS/1.0 503"]
        world.client().publish(ack.encode(), body)
    world.advance()
    assert owner.request("CONSUMER.INFO.S.mine")["num_ack_pending"] == 1


@pytest.mark.parametrize(
    ("subject", "headers"),
    [
        ("S.a.1", ["Nats-Rollup: sub"]),
        ("S.a.1", ONCE),
        ("S.a.new", [*ONCE, EMPTY]),
        ("S.a.new", ["Nats-Scheduler: S.a.plan", "Nats-Schedule-Next: purge"]),
    ],
)
def test_publish_permission_adds_one_message_and_removes_none(subject, headers):
    assert "error" in User(shop()).send(subject, b"", "Nats-Expected-Stream: S", *headers)[0].json


@pytest.mark.parametrize("header", ["Nats-Rollup: all", "Nats-Expected-Last-Msg-Id: x"])
def test_grant_for_a_bucket_does_not_apply_to_another_stream_with_its_subjects(header):
    world, name = shop(), "Nats-Expected-Stream:"
    world.stream("ALL", subjects=["$KV.C.>", "other"], allow_rollup_hdrs=True)
    world.publish("other", b"", "Nats-Msg-Id: secret")
    ann = User(world, allow=["$GRANT.WRITE.KV_C.>", "$GRANT.READ.KV_C.>", "$GRANT.WRITE.KV_B.>"])
    own, real = f"{name} KV_C", f"{name} ALL"
    for more in ([], [own], [name, own], [own, real], [real, own], [own.lower(), real]):
        assert "secret" not in str(ann.send("$KV.C.k", b"", header, *more)[0].json["error"])


@pytest.mark.parametrize("kind", ["sub", "all"])
def test_rollup_removes_nothing_of_others_from_a_stream_that_sources_the_bucket(kind):
    world = shop()
    world.stream("ALL", sources=[{"name": "KV_B"}], allow_rollup_hdrs=True)
    world.publish("ALL.other", b"")
    ann = User(world, allow=["$GRANT.WRITE.KV_B.>"])
    (answer,) = ann.send("$KV.B.k", b"", f"Nats-Rollup: {kind}", "Nats-Expected-Stream: KV_B")
    world.advance(3)
    assert "message" in world.request("STREAM.MSG.GET.ALL", {"last_by_subj": "ALL.other"})
    assert ("error" in answer.json) == (kind == "all")


def test_dead_letters_end_with_the_permission():
    world = shop()
    ann, letters = User(world), world.listen("dead.a")
    assert ann.create(metadata={DEAD: "dead.a"}, max_deliver=1)["error"]["code"] == 403
    ann.create(metadata={DEAD: "dead.a"})
    ack = ann.send("$JS.API.CONSUMER.MSG.NEXT.S.mine")[0].reply
    revoked = User(world, deny=["dead.a"])
    revoked.send(ack, b"+TERM")
    assert not letters
    assert "error" not in revoked.create()


def test_dead_letter_subject_of_a_shared_consumer_stays():
    world = shop()
    ann = User(world, allow=["$GRANT.READ.S.>", "$GRANT.CONSUME.S.C", "dead.*"])
    world.consumer("C", metadata={DEAD: "dead.all"})
    for metadata in ({}, {DEAD: "dead.a"}):
        assert ann.create("C", metadata=metadata)["error"]["code"] == 403
    assert "error" not in ann.create("C", metadata={DEAD: "dead.all"}, max_deliver=3)


def test_body_does_not_widen_a_get_of_one_subject():
    ann = User(shop())
    for body in ({"seq": 3}, {"last_by_subj": "S.b.1"}, {"multi_last": [">"]}, {"batch": 9}):
        assert not _payloads(ann.send("$JS.API.DIRECT.GET.S.S.a.1", body))


@needs_engine
@pytest.mark.parametrize(
    ("config", "update"),
    [
        ({"mirror": {"name": "S", "subject_transforms": [RENAME]}}, {}),
        ({"mirror": {"name": "S"}, "subject_transform": RENAME}, {}),
        ({"mirror": {"name": "S"}, "subject_transform": RENAME}, {"subject_transform": None}),
    ],
    ids=["of the mirror", "of the stream", "removed"],
)
def test_mirror_with_a_transform_does_not_answer_for_its_origin(config, update):
    with Cluster(3, start=False) as cluster:
        _turn_off(cluster["n3"])
        importer = """I {
          imports: [{service: {account: A, subject: "$JS.API.>"}}]
          users: [{user: i, password: secret, permissions { streams { S { read: "S.a.>" } } }}]
        }
        A { exports: [{service: "$JS.API.>", response_type: stream}], """
        for each in cluster:
            _edit(each, r"A \{ ", importer)
        admin = _begin(cluster, num_replicas=1)
        admin.publish("S.b.1", b"S.b.1")
        local = {"pubsub.reads": "local"}
        admin.stream("M", subjects=[], mirror_direct=True, num_replicas=1, metadata=local, **config)
        cluster.advance(3)
        updated = admin.request("STREAM.INFO.M")["config"] | update
        assert "error" not in admin.request("STREAM.UPDATE.M", updated)
        for name, expected in (("A", {b"S.a.1", b"S.b.1"}), ("a", {b"S.a.1"}), ("i", {b"S.a.1"})):
            clients = [cluster.client(each, name) for each in cluster] * 10
            found = {each.send("$JS.API.DIRECT.GET.S.S.a.1")[0].payload for each in clients}
            assert found == expected
        for each in cluster:
            get = partial(cluster.client(each, "i").request, "STREAM.MSG.GET.S")
            assert get({"seq": 1})["error"]["code"] == 403
            assert get({"seq": 2})["message"]["subject"] == "S.a.1"
            (got,) = cluster.client(each, "i").send("$JS.API.DIRECT.GET.S", b'{"seq":2}')
            assert (got.payload or got.headers) == (
                ["NATS/1.0 503"] if each.name == "n3" else b"S.a.1"
            )
        admin.request("STREAM.DELETE.S")
        for each in cluster:
            (got,) = cluster.client(each, "a").send("$JS.API.DIRECT.GET.S.S.a.1")
            assert got.headers == ["NATS/1.0 503"]


@needs_engine
@pytest.mark.parametrize("kind", ["atomic", "fast"])
def test_batches_with_the_same_id_are_separate(kind):
    name = "x" * 64

    def send(client, number, commits=False):
        if kind == "fast":
            reply = f"_INBOX.f.{name}.100.fail.{number}.{2 if commits else min(number - 1, 1)}.$FI"
            answers = client.listen(reply)
            client.connection.publish("S.a.1", b"", reply=reply)
            cluster.advance(0.1)
            return answers
        headers = [f"Nats-Batch-Id:{name}", f"Nats-Batch-Sequence: {number}"]
        headers += ["Nats-Batch-Commit: 1"] * commits
        return client.send("S.a.1", b"", headers)

    with Cluster(2, start=False) as cluster:
        for each in cluster:
            permissions = 'streams { S { read: "S.*" } }, publish: "S.>"'
            login = f"{{user: w, password: secret, permissions {{ {permissions} }} }}"
            _edit(each, r"users: \[", f"users: [{login}, ")
        admin = _begin(cluster, num_replicas=1, allow_atomic=True, allow_batched=True)
        ann = cluster.client("n2", "w")
        send(admin, 1)
        assert "error" in str(send(ann, 2))
        send(ann, 1)
        for client in (admin, ann):
            ack = send(client, 2, commits=True)[-1].json
            assert (ack["batch"], ack["count"]) == (name, 2)


@needs_engine
def test_label_on_a_request_of_max_payload_closes_no_link():
    with Cluster(2, start=False) as cluster:
        for each in cluster:
            each.config += f"max_payload: 8192\nleafnodes {{ host: {each.address}, port: 7422 }}"
            each.config += '\ndefault_js_domain { A: "" }\n'
        leaf = cluster.add()
        remote = '{url: "nats://A:secret@192.0.2.2:7422", account: A}'
        rest = f'leafnodes {{ remotes: [{remote}] }}\ndefault_js_domain {{ A: "" }}\n'
        _edit(leaf, r"cluster \{.*", f"max_payload: 8192\n{rest}")
        _turn_off(leaf)
        _edit(leaf, "jetstream: enabled,", "")
        _begin(cluster, num_replicas=1)
        for each in cluster:
            ann = cluster.client(each, "a")
            assert ann.send("$JS.API.STREAM.INFO.S", b"{}".ljust(8192))
            assert "config" in ann.request("STREAM.INFO.S")


@needs_engine
@pytest.mark.parametrize("group", ["", "workers"])
def test_wildcard_subscription_neither_shows_nor_takes_deliveries(group):
    with Cluster(3, start=False) as cluster:
        for each in cluster:
            permissions = 'streams { S { read: "S.a" } }, subscribe: ">"'
            login = f"{{user: w, password: secret, permissions {{ {permissions} }} }}"
            _edit(each, r"users: \[", f"users: [{login}, ")
        admin = _begin(cluster)
        spies = [cluster.client(each, "w") for each in cluster.others(cluster.leader_of())]
        seen = [each.listen(">", group) for each in spies]
        admin.stream("M", subjects=[], mirror={"name": "S"})
        admin.consumer("push", deliver_subject="_INBOX.p", deliver_group=group, ack_policy="none")
        admin.pull(name="audit")
        cluster.advance(2)
        worker = cluster.client(cluster.others(cluster.leader_of())[1])
        pushed = worker.listen("_INBOX.p", group)
        for _ in range(16):
            admin.publish("S.b.1")
        cluster.advance(1)
        assert {each.subject for got in seen for each in got} == {"S.b.1"}
        assert not [each for got in seen for each in got if each.reply.startswith("$JS")]
        assert len(pushed) == 20


@needs_engine
def test_wildcard_subscription_shows_no_answer_on_a_custom_inbox():
    with Cluster(2, start=False) as cluster:
        for each in cluster:
            permissions = 'streams { S { read: "S.a" } }, subscribe: ">"'
            login = f"{{user: w, password: secret, permissions {{ {permissions} }} }}"
            _edit(each, r"users: \[", f"users: [{login}, ")
        admin = _begin(cluster, num_replicas=2, republish={"src": "S.b.>", "dest": "mine.>"})
        seen = [cluster.client(each, "w").listen("mine.>") for each in cluster]
        answers = admin.listen("mine.r")
        cluster.advance(0.1)
        for api, body in (
            ("STREAM.MSG.GET.S", b'{"seq":1}'),
            ("STREAM.INFO.S", b'{"subjects_filter":">"}'),
            ("DIRECT.GET.S.S.b.1", b""),
            ("DIRECT.GET.S", b'{"seq":1,"batch":2}'),
            ("DIRECT.GET.S", b'{"multi_last":["S.b.>"]}'),
            ("CONSUMER.MSG.NEXT.S.audit", b""),
        ):
            admin.connection.publish(f"$JS.API.{api}", body, reply="mine.r")
        cluster.advance(1)
        admin.publish("S.b.2", b"republished")
        cluster.advance(1)
        assert len(_payloads(answers)) == 7
        assert [*map(_payloads, seen)] == [[b"republished"]] * 2


@needs_engine
def test_the_owners_server_reports_what_a_deny_list_withholds():
    with Cluster(3, start=False) as cluster:
        denying = """{user: d, password: secret, permissions {
            streams { S { read: "S.a.>" } }, subscribe { allow: "S.>", deny: "S.a.1" }
        }}, {user: A,"""
        for each in cluster:
            _edit(each, r"\{user: A,", denying)
        _begin(cluster)
        client = cluster.client(cluster.others(cluster.leader_of())[0], "d")
        client.listen("S.>")
        pushed = client.listen("_INBOX.d")
        client.consumer("own", deliver_subject="_INBOX.d", max_ack_pending=1)
        cluster.advance(1)
        assert _payloads(pushed) == [b"S.a.2"]
