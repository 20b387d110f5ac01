"""One user's sessions and retained messages leave room for those of others."""

from __future__ import annotations

import pytest

from pubsub.mqtt.channel import BOUNDS_USERS
from pubsub.mqtt.clients import retained
from pubsub.mqtt.names import STATE_STREAM
from pubsub.mqtt.store import readings
from tests.mqtt.inside import _running
from tests.support.patience import wait_for

QUOTA = 0x97
_OWN = '{ publish: ["d.{{name()}}.>", "$GRANT.NONE"], subscribe: "d.{{name()}}.>" }'
USERS = f"""authorization {{ timeout: 30, users: [
  {{ user: ann, password: secret, permissions {_OWN} }}
  {{ user: bob, password: secret, permissions {_OWN} }}
  {{ user: admin, password: secret }}
] }}
"""
RETAINED = """streams { "$MQTT_rmsgs" {
  subjects: ["$MQTT.rmsgs.>"], max_msgs_per_subject: 1, discard: new, max_msgs: 5
  metadata { "pubsub.max_msgs_per_prefix": "2", "pubsub.prefix_tokens": "4" }
} }"""


def _visit(site, user, client_id, version=5, **fields):
    """The code of CONNACK."""
    fields.setdefault("clean", False)
    device = site.open(version).connect(client_id, user=user, password="secret", **fields)
    if not device.code:
        device.leave()
    return device.code


def _warnings(site, query=""):
    found = site.page(f"healthz?{query}").get("warnings", ())
    assert all(each["condition"] == "limit_reached" for each in found)
    return " ".join(each["warning"] for each in found)


@pytest.mark.parametrize("workers", [1, 2])
def test_sessions_count_from_before_a_reload_and_a_crash_until_they_end(start, workers):
    config = f"{USERS}workers: {workers}"
    site = start(config)
    assert [_visit(site, "ann", name) for name in "abc"] == [0] * 3
    site.server.reload(site.config(config, "max_sessions_per_user: 2"))
    assert _visit(site, "ann", "d") == QUOTA
    # the other workers of a killed server keep its ports for a moment
    (site.crash if workers == 1 else site.server.restart)()
    assert [_visit(site, "ann", "d", version) for version in (4, 5)] == [3, QUOTA]
    assert 'user "ann" was rejected: max_sessions_per_user (2)' in site.server.log
    assert site.page("varz")["limit_rejections"] == {"max_sessions_per_user": 2}
    assert _warnings(site) == ""
    # what adds no session still works
    assert _visit(site, "ann", "a") == _visit(site, "ann", "d", clean=True) == 0
    assert _visit(site, "ann", "a", clean=True, properties=b"\x11\0\0\1\0") == 0
    assert _visit(site, "bob", "a") == 0
    assert [_visit(site, "admin", f"{'0' * 32}:{name}") for name in "abc"] == [0] * 3
    for name, code in ("a", QUOTA), ("b", 0):
        assert _visit(site, "ann", name, clean=True) == 0
        assert _visit(site, "ann", "d") == code


def test_the_limit_of_a_leaf_node_applies_on_a_hub_without_mqtt(start, free_port):
    port = free_port()
    hub = start(f"jetstream {{ domain: hub }}, leafnodes {{ listen: 127.0.0.1:{port} }}", None)
    remote = f'leafnodes {{ remotes: [{{ url: "nats://127.0.0.1:{port}" }}] }}'
    limits = "js_domain: hub, max_sessions: 2, max_sessions_per_user: 1"
    leaf = start(USERS + remote, limits, jetstream=False)
    wait_for(lambda: _visit(leaf, "ann", "a") == 0, "the session store")
    assert (_visit(leaf, "ann", "b"), _warnings(hub)) == (QUOTA, "")
    assert _visit(leaf, "bob", "a") == 0
    assert "max_sessions (2) is reached" in _warnings(hub)
    assert _visit(leaf, "bob", "a", clean=True) == 0
    assert _warnings(hub) == ""


def test_no_server_sends_the_new_operation_to_a_store_that_cannot_read_it(tmp_path, monkeypatch):
    permissions = {"publish": ["$GRANT.NONE"]}
    users = [{"user": "ann", "password": "secret", "permissions": permissions}]

    def announce(server):
        server.jetstream.accounts["$G"].streams[STATE_STREAM].service._announced = -1

    def code(client_id):
        with inside.device(client_id, 5, clean=False, user="ann", password="secret") as device:
            return device.code

    more = {"authorization": {"users": users, "timeout": 30}}
    with _running(tmp_path, {"max_sessions_per_user": 1}, **more) as inside:
        assert [code("a"), code("b")] == [0, QUOTA]
        account = inside.call(lambda server: server.mqtt.broker.account("$G"))
        # The store of an older hub does not announce this flag.
        for flag, name, expected in (0, "b", 0), (BOUNDS_USERS, "c", QUOTA):
            monkeypatch.setattr("pubsub.mqtt.store.service.BOUNDS_USERS", flag)
            inside.call(announce)
            wait_for(lambda flag=flag: account.channel.bounds_users == bool(flag))
            assert code(name) == expected
        assert account.lacks_bounds


def test_a_reload_gives_the_existing_retained_messages_a_quota(start):
    site = start(USERS)
    ann, bob, admin = (
        site.device(version=5, user=name, password="secret") for name in ("ann", "bob", "admin")
    )
    assert [ann.publish(f"d/ann/{name}", retain=True) for name in "abc"] == [0] * 3
    site.server.reload(site.config(USERS + RETAINED))
    nats = site.nats("admin")
    wait_for(lambda: nats.request("$JS.API.STREAM.INFO.$MQTT_rmsgs")["config"]["max_msgs"] == 5)
    assert ann.publish("d/ann/d", retain=True) == QUOTA
    assert ann.publish("d/ann/a", retain=True) == ann.publish("d/ann/b", b"", retain=True) == 0
    assert (bob.publish("d/bob/a", retain=True), _warnings(site)) == (0, "")
    assert admin.publish("d/other/a", retain=True) == 0
    assert "max_msgs is reached: new retained MQTT messages are rejected" in _warnings(site)
    assert _warnings(site, "js-server-only=true") == ""


def test_a_full_account_is_a_warning_until_it_has_room(start):
    account = (
        "{ jetstream: on, limits { max_connections: %d }, users: [{ user: %s, password: p }] }"
    )
    site = start(f"accounts {{ A {account % (1, 'a')}, B {account % (2, 'b')} }}")
    devices = [site.device(user=name, password="p") for name in "ab"]
    assert _warnings(site) == "max_connections (1) of account A is reached"
    assert _warnings(site, "account=B") == ""
    devices[0].leave()
    wait_for(lambda: not _warnings(site), "the end of the warning")


@pytest.mark.parametrize("is_pruned", [True, False])
def test_subscribing_again_and_leaving_accumulates_no_records(tmp_path, monkeypatch, is_pruned):
    # the client leaves before its server looks at the earlier readings again
    monkeypatch.setattr(retained, "_FIRST_PAUSE", 1000)
    monkeypatch.setattr(retained, "_LONGEST_PAUSE", 1000)
    monkeypatch.setattr(readings, "_SPARE", 0 if is_pruned else 1000)
    with _running(tmp_path, {"max_ack_pending": 1, "max_queued": 2000}) as inside:
        with inside.device("p") as device:
            for number in range(600):
                device.offer(f"{'ab'[number % 2]}/{number}", b"x", 1)
            device.publish("a/last", retain=True)
        with inside.device(clean=False) as device:
            # a full window stops the readings
            device.subscribe("w")
            device.publish("w")
            device.receive(acknowledge=False)
            for topic in "b", *"a" * 12:
                assert device.subscribe(f"{topic}/#") == [1]
            device.leave()
        state = inside.stream().service.state
        kept = inside.call(lambda server: state.readings.of(state.sessions[b"a"].name))
        assert (len(kept) <= 6) == is_pruned
        assert {filters[1] for _, filters, _ in kept} == {b"a.>", b"b.>"}
