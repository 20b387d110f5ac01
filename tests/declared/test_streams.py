"""Streams, consumers and buckets in the configuration."""

from __future__ import annotations

import re
import sys
import time
from contextlib import ExitStack, closing, contextmanager

import pytest
from nats.js.errors import APIError
from zope.interface.verify import verifyObject

from pubsub.config.build import configure
from pubsub.declared.changes import EntryChange, stream_loss
from pubsub.declared.part import DeclaredStreams, DeclaredStreamsPlugin
from pubsub.embed import serve
from pubsub.errors import ConfigError, PubSubError
from pubsub.jetstream.declarations import read_declared
from pubsub.part_interfaces import IReportingPart, IServerPartPlugin
from pubsub.server import PubSubServer
from pubsub.testing.child import ChildServer
from tests.auth.jwt.world import UNLIMITED, World
from tests.monitor.clustered import probes
from tests.monitor.dashboard.page import Application
from tests.mqtt.device import Nats
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.support.needs.engine import needs_engine
from tests.support.overload import Overload
from tests.support.pages import health, page, page_text
from tests.support.patience import wait_for
from tests.support.ports import free_port

SECOND = 10**9
ORDERS = 'streams { S { subjects: ["S.>"], %s, consumers { c { %s } } } }\n'


def declared(text):
    return read_declared(configure(path="f", text=f"jetstream: enabled\n{text}").options)


def test_fields_have_the_units_of_the_configuration():
    stream, bucket = declared("""
        accounts { A { jetstream: enabled, buckets { b { history: 5, ttl: 1d12h } } } }
        streams { S { account: A, Max_Bytes: 1KB, consumer_limits { inactive_threshold: "5m" }
          sources: [{ name: O, opt_start_time: 2026-01-02T03:04:05Z }]
          consumers { c { backoff: [1s, "250ms"] } } } }
    """)
    assert (stream.account, stream.config["max_bytes"]) == ("A", 1024)
    assert stream.config["consumer_limits"] == {"inactive_threshold": 300 * SECOND}
    assert stream.consumers["c"]["backoff"] == [SECOND, SECOND // 4]
    assert (bucket.config["name"], bucket.config["max_age"]) == ("KV_b", 36 * 3600 * SECOND)
    verifyObject(IServerPartPlugin, DeclaredStreamsPlugin())
    verifyObject(IReportingPart, DeclaredStreams(configure().options, None))


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ("streams { S {} }\nstreams { T {} }", "f:3:1: streams would replace the block at f:2"),
        ("buckets { b { account: A }, b { account: B } }", "for several accounts, write b: ["),
        ("streams { S { consumers { c {}, c {} } } }", "c would replace the entry at f:2"),
        ("streams { S { num_replicas: 3 } }, leafnodes { port: 1 }", "needs a cluster"),
        ('streams { S { max_bytes: "10GB" } }', "max_bytes: expected a whole number without"),
        ("streams { S { subjects: a } }", "subjects: expected a list"),
        ("streams { S { metadata { a: 1 } } }", "metadata: expected text in quotes"),
        ("streams { S { mirror { opt_start_time: now } } }", "opt_start_time: expected a time"),
        ("streams { S {}, T { subjects: [S] } }", "overlap with those of S"),
        ('streams { S { protected: "true" } }', "f:2:15: protected: expected true or false"),
        ('streams { S { metadata { "pubsub.protected": "1" } } }', 'must be "true" or "false"'),
        ('buckets { b { protected: true, metadata { "pubsub.protected": "" } } }', "contradicts"),
        ('buckets { b { max_keys_per_prefix: "5" } }', "f:2:15: max_keys_per_prefix: expected a"),
        ("buckets { b { max_keys_per_prefix: 0 } }", "max_keys_per_prefix must be a whole number"),
        ("streams { S { max_keys_per_prefix: 5 } }", "max_keys_per_prefix needs a bucket"),
        ("streams: 5", "f:2:1: streams must be a block"),
        ("streams { S { max_ag: 1h } }", 'f:2:15: unknown field "max_ag"; did you mean max_age?'),
        ("streams { S { max_age: 5m } }", "f:2:15: max_age must be a duration"),
        ("streams { S { max_age: 5x } }", "f:2:15: max_age: time: unknown unit"),
        ("streams { S { storage: tape } }", "f:2:15: storage: unknown value 'tape'"),
        ("streams { S { placement { tag: x } } }", 'f:2:27: unknown field "tag"'),
        ("streams { S { sealed: true } }", "f:2:15: S: sealed cannot be set"),
        ("streams { S { num_replicas: 9 } }", "f:2:11: S: maximum replicas"),
        ('streams { "a.b" {} }', "f:2:11: a.b: stream name"),
        ('streams { S { consumers { "a b" {} } } }', "f:2:27: a b: "),
        ("streams { S { consumers { c { idle_heartbeat: 1s } } } }", "f:2:27: c: "),
        ('streams { S { subjects: ["a.*"] }, T { subjects: [a.b] } }', "overlap with those of S"),
        ("streams { KV_b {} }, buckets { b {} }", "two entries"),
        ("buckets { b { history: 65 } }", "f:2:11: b: a bucket needs"),
        ("streams { S { account: B } }", "there is no account B"),
        ("accounts { A { streams { S {} } } }", "f:2:26: S: the account A has no JetStream"),
        ("accounts { A {} }, streams { S {} }", "the global account has no JetStream"),
        ("accounts { A { streams { S { account: B } } } }", "f:2:30: account must be"),
        ("jetstream: disabled, streams { S {} }", "the server has no JetStream"),
    ],
)
def test_a_mistake_has_its_position(text, error):
    with pytest.raises(ConfigError) as raised:
        declared(text)
    assert error in str(raised.value)


def test_included_files_lose_no_entries():
    def names(text):
        files = {"a": b"streams { A {} }", "b": b"streams { B {} }", "c": b"C {}", "d": b"D {}"}
        loaded = configure(path="f", text=text, read_file=files.__getitem__)
        return [each.name for each in loaded.options.streams]

    assert names("streams {\ninclude c\ninclude d\n}") == ["C", "D"]
    assert names("include a\ninclude a\n") == ["A"]
    assert names("streams { S: [{ account: A }, { account: B }] }") == ["S", "S"]
    with pytest.raises(ConfigError, match="b:1:1: streams would replace the block at a:1"):
        names("include a\ninclude b\ninclude b\n")


@contextmanager
def running(directory, text):
    """Yield a function that reloads a server with other entries, and a client."""
    path = directory / "server.conf"
    path.write_text(text)
    store = {"store_dir": directory}
    with serve(path, jetstream=store, http_port=-1) as server:

        def reload(text):
            path.write_text(text)
            server.submit(PubSubServer.reload).result()
            wait_for(lambda: not health(server), "the streams")

        with closing(Application(server.url)) as app:
            yield reload, app


def test_changes_are_applied_but_no_message_is_lost(tmp_path, caplog):
    def config():
        return app.api("STREAM.INFO.S")["config"]

    with running(tmp_path, "") as (reload, app):
        reload(ORDERS % ("max_age: 30d", "ack_wait: 5s") + "buckets { b { history: 2 } }")
        assert app(app(app.js.key_value("b")).put("k", b"v")) == 1
        for _ in range(3):
            app(app.js.publish("S.a"))
        app.api("STREAM.UPDATE.S", **{**config(), "description": "by hand"})
        reload(ORDERS % ("max_msgs: 3", "ack_wait: 9s"))
        expected = config()
        assert [*map(expected.get, ("max_age", "max_msgs", "description"))] == [0, 3, "by hand"]
        assert app.api("CONSUMER.INFO.S.c")["config"]["ack_wait"] == 9 * SECOND
        for change in (
            "max_msgs: 2", "max_bytes: 9", "max_msgs_per_subject: 2", "retention: interest",
            "storage: memory",
        ):  # fmt: skip
            caplog.clear()
            reload(ORDERS % (change, "ack_wait: 9s"))
            assert (config(), app.messages("S")) == (expected, 3)
            assert "$G > S is not changed" in caplog.text
        with pytest.raises(ConfigError, match="max_ag"):
            reload(ORDERS % ("max_ag: 1s", ""))
        reload("")
        assert (app.messages("S"), app.messages("KV_b")) == (3, 1)
    with running(tmp_path, ORDERS % ("max_age: 30d", "")) as (_, app):
        assert (config()["max_age"], app.messages("S")) == (30 * 86_400 * SECOND, 3)


def test_a_rejected_change_is_a_warning_until_it_is_taken_back(tmp_path):
    def warnings():
        return [each["condition"] for each in page(server, "healthz").get("warnings", ())]

    with running(tmp_path, ORDERS % ("storage: file", "")):
        pass
    path = tmp_path / "server.conf"
    path.write_text(ORDERS % ("storage: memory", ""))
    with serve(path, jetstream={"store_dir": tmp_path}, http_port=-1) as server:
        assert warnings() == ["change_rejected"]
        server.submit(PubSubServer.reload).result()
        assert warnings() == ["change_rejected"]
        path.write_text(ORDERS % ("storage: file", ""))
        server.submit(PubSubServer.reload).result()
        wait_for(lambda: not health(server), "the entry")
        assert warnings() == []


def test_protected_buckets_work_down_to_their_last_key_and_object(tmp_path):
    with running(tmp_path, "buckets { b { protected: true } }") as (_, app):
        keys, objects = app(app.js.key_value("b")), app(app.js.create_object_store("o"))
        config = app.api("STREAM.INFO.OBJ_o")["config"]
        app.api("STREAM.UPDATE.OBJ_o", **config | {"metadata": {"pubsub.protected": "true"}})
        for remove in (keys.delete, keys.purge):
            app(keys.put("k", b"v"))
            app(remove("k"))
            app(objects.put("k", b"v"))
        app(keys.purge_deletes(olderthan=-1))
        app(objects.delete("k"))
        assert (app.messages("KV_b"), app.messages("OBJ_o")) == (0, 1)
        for delete, name in (app.js.delete_key_value, "b"), (app.js.delete_object_store, "o"):
            with pytest.raises(APIError, match="protected"):
                app(delete(name))


def test_a_client_library_can_overwrite_and_delete_at_the_quota(tmp_path):
    with running(tmp_path, "buckets { b { max_keys_per_prefix: 1 } }") as (reload, app):
        keys = app(app.js.key_value("b"))
        app(keys.put("ann.k", b"v"))
        for number, remove in enumerate([keys.delete, keys.purge] * 3):
            app(keys.create(f"bob.{number}", b"v"))
            app(keys.put(f"bob.{number}", b"w"))
            with pytest.raises(APIError, match="max_keys_per_prefix"):
                app(keys.put("bob.more", b"v"))
            app(remove(f"bob.{number}"))
        assert (app(keys.keys()), app.messages("KV_b")) == (["ann.k"], 2)
        reload("buckets { b {} }")
        app(keys.put("ann.more", b"v"))


@pytest.mark.parametrize(("quota", "applied"), [(1, []), (2, ["KV_b"]), (3, ["S", "KV_b"])])
def test_a_reload_applies_a_quota_that_no_prefix_exceeds(tmp_path, monkeypatch, quota, applied):
    monkeypatch.setattr("pubsub.declared.part._SUBJECTS_PER_TURN", 1)
    entries = """
        streams { S { subjects: ["S.>"], protected: true, %s } }
        buckets { b { history: 5, %s } }
    """
    with running(tmp_path, entries % ("", "")) as (reload, app):
        for key in ("ann.a", "ann.a", "ann.b", "bob.a", "eve"):
            app(app.js.publish(f"S.{key}"))
            app(app.js.publish(f"$KV.b.{key}"))
        metadata = f'"pubsub.max_msgs_per_prefix": "{quota}", "pubsub.prefix_tokens": "2"'
        reload(entries % (f"metadata {{ {metadata} }}", f"max_keys_per_prefix: {quota}"))
        for name in ("S", "KV_b"):
            found = app.api(f"STREAM.INFO.{name}")["config"]["metadata"]
            assert any(key.endswith("_per_prefix") for key in found) == (name in applied)
            assert app.messages(name) == 5


def test_an_update_without_metadata_keeps_a_declared_quota(tmp_path):
    def quotas(name, **changes):
        config = app.api(f"STREAM.INFO.{name}")["config"]
        if changes:
            config = app.api(f"STREAM.UPDATE.{name}", **config | changes)["config"]
        return [value for key, value in config["metadata"].items() if key.endswith("_per_prefix")]

    key, entries = "pubsub.max_keys_per_prefix", "buckets { b { %s }, own {} }"
    with running(tmp_path, entries % "max_keys_per_prefix: 2") as (reload, app):
        assert quotas("KV_b", metadata=None) == quotas("KV_b", metadata={"a": "b"}) == ["2"]
        assert quotas("KV_b", metadata={key: "3"}) == quotas("KV_own", metadata={key: "3"}) == ["3"]
        assert quotas("KV_own", metadata=None) == []
        reload(entries % "")
        assert quotas("KV_b") == []


def test_a_filter_does_not_release_waiting_messages(tmp_path):
    with running(tmp_path, ORDERS % ("retention: interest", "")) as (reload, app):
        app(app.js.publish("S.a"))
        reload(ORDERS % ("retention: interest", "filter_subject: S.b"))
        assert (app.messages("S"), app.api("CONSUMER.INFO.S.c")["num_pending"]) == (1, 1)


def test_omitted_fields_stay_and_a_rollback_restores_the_others(tmp_path):
    def configs():
        found = [app.api(each)["config"] for each in ("STREAM.INFO.S", "CONSUMER.INFO.S.c")]
        for config in found:
            config["metadata"] = {k: v for k, v in config["metadata"].items() if "." not in k}
        return found

    def history():
        return app.api("STREAM.INFO.KV_b")["config"]["max_msgs_per_subject"]

    with running(tmp_path, "") as (reload, app):
        app.stream("S", metadata={"by hand": "1"}, consumer_limits={"max_ack_pending": 7})
        app(app.js.add_consumer("S", durable_name="c", ack_policy="all"))
        app(app.js.create_key_value(bucket="b", history=10))
        before, first = configs(), ORDERS % ("storage: file", "")
        reload(first + "buckets { b {} }")
        assert (configs(), history()) == (before, 10)
        fields = """backoff: [1s], pause_until: 2200-01-01T00:00:00Z
            priority_policy: pinned_client, priority_groups: [g]"""
        reload(ORDERS % ('max_age: 9s, metadata { "a b": "2" }, consumer_limits {}', fields))
        stream, consumer = configs()
        assert stream["metadata"] == {"by hand": "1", "a b": "2"}
        assert (consumer["ack_wait"], consumer["pause_until"][:4]) == (SECOND, "2200")
        for text, expected in ("history: 1", 1), ("history: 5", 5), ("", 1):
            reload(f"{first} buckets {{ b {{ {text} }} }}")
            assert (configs(), history()) == (before, expected)


def test_the_marks_of_0_2_0_are_understood():
    (old,), (new,) = declared("buckets { b {} }"), declared("buckets { b { description: x } }")
    fields = "allow_direct allow_rollup_hdrs deny_delete discard max_msgs_per_subject name subjects"
    marks = {"pubsub-config.entries": "GNe1X159", "pubsub-config.fields": fields}
    config = {**old.defaults, **old.config, "max_msgs_per_subject": 10, "metadata": marks}
    assert EntryChange(config, old.config, old.defaults).is_applied
    assert EntryChange(config, new.config, new.defaults).result("n")["max_msgs_per_subject"] == 10


def test_a_change_does_not_let_a_consumer_expire(tmp_path):
    with running(tmp_path, ORDERS % ("retention: interest", "")) as (reload, app):
        before = app.api("CONSUMER.INFO.S.c")["config"]
        for stream, consumer in (
            ("", "inactive_threshold: 1h"),
            (", consumer_limits { inactive_threshold: 1h }", "description: inherits"),
        ):
            reload(ORDERS % (f"retention: interest{stream}", consumer))
            assert app.api("CONSUMER.INFO.S.c")["config"] == before


@pytest.mark.parametrize("lag", [0, 1])
def test_a_source_is_removed_only_when_all_is_copied(lag):
    info = {"config": {}, "state": {"messages": 0}, "sources": [{"name": "O", "lag": lag}]}
    assert bool(stream_loss(info, {})) == bool(lag)
    assert not stream_loss(info, {"sources": [{"name": "O"}]})


@pytest.mark.parametrize(
    "links", [{}, {"leafnodes": {"port": -1}}, {"cluster": {"name": "c", "port": -1}}], ids=str
)
def test_serve_fails_if_a_stream_cannot_be_created(links):
    with pytest.raises(PubSubError, match=r"S: .*insufficient storage"):
        serve(jetstream=True, server_name="n", streams={"S": {"max_bytes": 2**60}}, **links).start()


@needs_engine
@pytest.mark.parametrize("order", ["123", "321", "23"])
def test_a_rollback_by_restarts_takes_effect(order):
    def values():
        verbs = "STREAM.INFO.S", "CONSUMER.INFO.S.c"
        return {cluster.client("n2").request(each)["config"]["description"] for each in verbs}

    def deploy(number, value, how):
        machine = cluster[f"n{number}"]
        machine.config = re.sub(r"description: \w+", f"description: {value}", machine.config)
        how(machine)
        cluster.settle()
        cluster.advance(12)

    text = ORDERS % ("account: A, num_replicas: 3, description: old", "description: old")
    with Cluster(more=text) as cluster:
        cluster.advance(12)
        deploy(1, "new", Machine.restart)
        # outdated files in a rollout, such as with a new certificate
        deploy(2, "old", probes.reload)
        deploy(3, "old", Machine.restart)
        assert values() == {"new"}
        assert probes.warnings(cluster["n3"]) == {("change_rejected", "S")}
        for number in order:
            deploy(number, "old", Machine.restart)
        if "1" not in order:
            assert values() == {"new"}
            deploy(2, "old", probes.reload)
            assert values() == {"old"}
            assert probes.warnings(cluster["n1"]) == {("config_drift", "S")}
            deploy(1, "old", probes.reload)
        assert values() == {"old"}
        assert not any(map(probes.warnings, cluster))


def test_with_an_operator_an_entry_names_its_account(tmp_path):
    world = World(now=time.time())
    limits = {**UNLIMITED, "disk_storage": -1, "mem_storage": -1, "streams": 1, "consumer": -1}
    key = world.account.public_key
    config = f"""
        http_port: -1, operator: "{world.operator_jwt()}", resolver: MEMORY
        {"workers: 2" * (sys.platform == "linux")}
        resolver_preload {{
          {key}: "{world.account_jwt(limits=limits)}"
          {world.system.public_key}: "{world.account_jwt(world.system, name="SYS")}"
        }}
        streams {{ A {{ account: {key} }}, B {{ account: {key} }} }}
    """
    with ChildServer(tmp_path, config, jetstream=True) as server:
        wait_for(lambda: "> B': it is not as configured yet: maximum" in health(server), "an error")
        assert not health(server, "?js-server-only=true")
        server.reload(config.replace(f", B {{ account: {key} }}", ""))
        wait_for(lambda: not health(server, f"?account={key}&stream=A"), "the stream")
    for wrong in ("", "account: SHOP"):
        with pytest.raises(ConfigError, match="needs the public key"):
            declared(config.replace(f"account: {key}", wrong))


@needs_engine
def test_a_new_cluster_forms_and_an_outdated_file_changes_nothing(tmp_path, caplog):
    ports = [free_port() for _ in range(3)]
    routes = [f"nats://127.0.0.1:{port}" for port in ports]

    def write(number, limit):
        (tmp_path / f"{number}.conf").write_text(
            ORDERS % (f"num_replicas: 3, max_msgs: {limit}", "")
        )

    def start(number):
        return stack.enter_context(
            serve(
                tmp_path / f"{number}.conf", server_name=f"n{number}", http_port=-1,
                jetstream={"store_dir": tmp_path / str(number)},
                cluster={"name": "c", "port": ports[number], "routes": routes},
            )
        )  # fmt: skip

    def limit():
        return app.api("STREAM.INFO.S")["config"]["max_msgs"]

    with ExitStack() as stack:
        for number in range(3):
            write(number, 10)
        servers = [start(0)]
        assert health(servers[0])
        servers += [start(1), start(2)]
        app = stack.enter_context(closing(Application(servers[0].url)))
        assert app.api("CONSUMER.INFO.S.c")["name"] == "c"
        write(0, 20)
        servers[0].submit(PubSubServer.reload).result()
        wait_for(lambda: limit() == 20, "the change")
        servers[2].stop()
        start(2)
        wait_for(lambda: "S keeps a later entry" in caplog.text, "the warning")
        assert limit() == 20
        write(0, 10)
        servers[0].submit(PubSubServer.reload).result()
        wait_for(lambda: limit() == 10, "the return")


def test_a_user_needs_no_right_to_create_a_stream_and_gains_none(tmp_path):
    (tmp_path / "f").write_text("""accounts {
        A { jetstream: enabled, streams { S {} }
            users: [{ user: a, password: secret, permissions { publish: S } }] }
        B { jetstream: enabled, users: [{ user: b, password: secret }] }
    }""")
    with serve(tmp_path / "f", jetstream=True) as server:
        with Nats(server.port, "a") as limited:
            limited.publish("$JS.API.STREAM.DELETE.S", b"")
            assert b"Permissions Violation" in limited.line()
            assert limited.request("S")["seq"] == 1
        with Nats(server.port, "b") as stranger:
            assert stranger.request("$JS.API.STREAM.INFO.S")["error"]["code"] == 404


def test_the_advisories_of_a_namesake_do_not_cross_a_leaf_connection():
    def crossed():
        return sum(each["out_msgs"] for each in page(hub, "leafz")["leafs"])

    port, shared = free_port(), {"streams": {"S": {}}, "http_port": -1}
    remotes = [{"url": f"nats://127.0.0.1:{port}"}]
    with (
        serve(jetstream={"domain": "hub"}, leafnodes={"port": port}, **shared) as hub,
        serve(jetstream={"domain": "e"}, leafnodes={"remotes": remotes}, **shared),
        Nats(hub.port) as client,
    ):
        wait_for(lambda: "STREAM.DELETED.S" in page_text(hub, "leafz?subs=1"), "its interest")
        before = crossed()
        assert client.request("$JS.API.STREAM.DELETE.S")["success"]
        assert client.request("$JS.e.API.STREAM.NAMES")["streams"] == ["S"]
        assert crossed() == before + 1


def test_a_leaf_node_creates_its_streams_in_its_own_domain():
    port = free_port()
    remotes = [{"url": f"nats://127.0.0.1:{port}"}]
    with (
        serve(jetstream={"domain": "hub"}, leafnodes={"port": port}, streams={"H": {}}) as hub,
        serve(jetstream={"domain": "e"}, leafnodes={"remotes": remotes}, streams={"E": {}}) as edge,
    ):
        for server, name in (hub, "H"), (edge, "E"):
            with Nats(server.port) as client:
                assert client.request("$JS.API.STREAM.NAMES")["streams"] == [name]


@pytest.mark.parametrize("kind", ["stream_info", "stream_update", "consumer_create"])
def test_overload_only_delays_a_change_and_fails_no_probe(tmp_path, kind):
    overload, text = Overload(tmp_path), "http: 127.0.0.1:-1\n" + ORDERS
    server = ChildServer(
        tmp_path, text % ("max_msgs: 1", "max_deliver: 1"), command=overload.command, jetstream=True
    )
    with server:
        overload.refuse(f"{kind} S")
        server.reload(text % ("max_msgs: 2", "max_deliver: 2"))
        wait_for(lambda: len(overload.refused) > 2, "the retries")
        for query in ("", "?js-enabled-only=true", "?js-server-only=true", "?account=$G&stream=S"):
            assert health(server, query) == ""
        overload.end()
        wait_for(lambda: "S > c is updated" in server.log, "the change")
        assert "S is updated" in server.log
        assert not re.search("cannot be created|is not changed", server.log)
