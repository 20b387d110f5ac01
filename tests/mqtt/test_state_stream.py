"""What an operator may change in the stream that has the sessions."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from twisted.internet.defer import maybeDeferred
from twisted.internet.task import Clock

from pubsub.jetstream.store.files.store import FileStore
from tests.mqtt.conftest import Site, Start
from tests.mqtt.device import PUBACK, LastWill
from tests.support.overload import Overload
from tests.support.patience import wait_for


def _update(site: Site, stream: str = "$MQTT_state", **changes: object) -> Any:
    nats = site.nats()
    config = nats.request(f"$JS.API.STREAM.INFO.{stream}")["config"]
    return nats.request(f"$JS.API.STREAM.UPDATE.{stream}", config | changes)


def test_no_update_removes_sessions_or_mixes_other_messages_in(site: Site) -> None:
    for name in "ab":
        site.offline(name, "t")
    site.device().publish("t", b"kept")
    changes = {
        "max_msgs": 1,
        "max_msgs_per_subject": 1,
        "max_age": 3600 * 10**9,
        "max_msg_size": 1,
        "retention": "interest",
        "subjects": ["s.*"],
        "sources": [{"name": "OTHER"}],
        "subject_transform": {"src": ">", "dest": "s.>"},
        "republish": {"src": ">", "dest": "copy.>"},
        "sealed": True,
    }
    answers = [_update(site, **{name: value}) for name, value in changes.items()]
    assert "error" not in _update(site, description="ours", compression="s2")
    site.crash()
    for name in "ab":
        device = site.session(name)
        assert device.present
        assert device.payloads(1) == [b"kept"]
    assert all("MQTT sessions" in each["error"]["description"] for each in answers)


def test_no_update_brings_replaced_retained_messages_back(site: Site) -> None:
    device = site.device()
    device.publish("t/a", b"old", retain=True)
    changes = [
        {"discard": "new", "discard_new_per_subject": True},
        {"discard_new_per_subject": False, "max_msgs_per_subject": -1},
        {"max_msgs_per_subject": 2},
    ]
    answers = [_update(site, "$MQTT_rmsgs", **each) for each in changes]
    assert "error" not in _update(site, "$MQTT_rmsgs", max_age=3600 * 10**9)
    device.publish("t/a", b"new", retain=True)
    device.publish("t/b", b"last", retain=True)
    device.subscribe("t/+")
    assert device.payloads(2) == [b"new", b"last"]
    assert all("retained MQTT" in each["error"]["description"] for each in answers)


@pytest.mark.parametrize(
    "change",
    [{"retention": "interest"}, {"subject_transform": {"src": ">", "dest": "other.>"}}],
    ids=["retention", "transform"],
)
def test_no_update_loses_confirmed_retained_messages(site: Site, change: Any) -> None:
    device = site.device()
    answer = _update(site, "$MQTT_rmsgs", **change)
    assert device.publish("t", b"kept", retain=True) == 0
    last = {"last_by_subj": "$MQTT.rmsgs.t"}
    assert "message" in site.nats().request("$JS.API.STREAM.MSG.GET.$MQTT_rmsgs", last)
    assert "retained MQTT" in answer["error"]["description"]


@pytest.mark.parametrize(
    ("name", "field", "harmful", "right"),
    [("$MQTT_state", "max_age", 3600 * 10**9, 0), ("$MQTT_rmsgs", "max_msgs_per_subject", 2, 1)],
)
def test_a_stored_harmful_configuration_shows_until_it_is_updated(
    site, name, field, harmful, right
):
    site.offline("a", "t")
    site.device().publish("t", b"kept", retain=True)
    directory = site.page("jsz")["config"]["store_dir"]
    assert site.is_healthy()
    assert "needs an update" not in site.server.log
    site.server.stop()
    clock = Clock()
    store = FileStore(directory, clock, maybeDeferred)
    for _, stream in store.recover():
        if stream.name == name:
            stream.update(json.dumps(json.loads(stream.config) | {field: harmful}).encode())
        stream.commit()
        stream.close()
        clock.advance(0)
    store.close()
    clock.advance(0)
    site.server.start()
    assert site.session("a").payloads(1) == [b"kept"]
    assert f"{name}: its configuration needs an update" in site.server.log
    assert not site.is_healthy()
    assert "error" not in _update(site, name, **{field: right})
    assert site.is_healthy()


def test_max_bytes_refuses_new_messages_and_removes_none(site: Site) -> None:
    site.offline("a", "t")
    assert "error" not in _update(site, max_bytes=25_000)
    sender, payload = site.device(version=5), bytes(10_000)
    assert [sender.publish("t", payload) for _ in range(3)] == [0, 0, 0x80]
    assert "error" not in _update(site, max_bytes=1000)
    site.crash()
    site.session("new", 5, code=0x97)
    device = site.session("a")
    assert device.present
    assert device.payloads(2) == [payload] * 2


def test_a_full_stream_is_reported_and_can_be_drained(site: Site) -> None:
    sender, payload = site.device(version=5), bytes(10_000)
    sender.publish("config", payload, retain=True)
    site.offline("short", "other")
    site.offline("forgotten", "t")
    assert "error" not in _update(site, max_bytes=45_000)
    assert [sender.publish("t", payload) for _ in range(4)] == [0] * 4
    wait_for(lambda: '4 messages, for the client id "forgotten"' in site.server.log, "the warning")
    assert (site.is_healthy(), sender.publish("t", payload)) == (True, 0x80)
    wait_for(lambda: not site.is_healthy(), "the report")
    device = site.session("forgotten")
    queued = [device.receive(acknowledge=False) for _ in range(4)]
    assert device.subscribe("config") == [1]
    assert device.receive()[:4] == ("config", payload, 0, True)
    for message in queued:
        device.answer(PUBACK, message.packet_id)
    wait_for(site.is_healthy, "space")
    assert sender.publish("t", payload) == 0


def test_an_account_that_requires_max_bytes_creates_the_streams_itself(start: Start) -> None:
    account = "jetstream { max_bytes_required: true }, users: [{user: u, password: secret}]"
    site = start(f"accounts {{ A {{ {account} }} }}, no_auth_user: u")
    for name, fields in {
        "$MQTT_state": {"subjects": ["$MQTT.state"], "deny_delete": True, "deny_purge": True},
        "$MQTT_rmsgs": {"subjects": ["$MQTT.rmsgs.>"], "max_msgs_per_subject": 1},
    }.items():
        config = {"name": name, "max_bytes": 100_000, **fields}
        assert "error" not in site.nats("u").request(f"$JS.API.STREAM.CREATE.{name}", config)
    site.offline("a", "t")
    assert site.device().publish("t", b"kept", retain=True) == 0
    assert site.session("a").payloads(1) == [b"kept"]


def test_the_stream_cannot_be_created_so_that_a_purge_removes_sessions(site: Site) -> None:
    nats, subject = site.nats(), "$JS.API.STREAM.CREATE.$MQTT_state"
    config = {"subjects": ["$MQTT.state"], "deny_delete": True, "deny_purge": True}
    for name, value in {
        "deny_delete": False,
        "deny_purge": False,
        # these two turn ``deny_purge`` off
        "allow_msg_schedules": True,
        "subject_delete_marker_ttl": 10**9,
    }.items():
        answer = nats.request(subject, {"name": "$MQTT_state", **config, name: value})
        assert "MQTT sessions" in answer["error"]["description"]


def test_an_imported_message_does_not_displace_sessions(start: Start) -> None:
    site = start("""no_auth_user: a, accounts {
        A { jetstream: enabled, users: [{user: a, password: secret}]
            imports: [{stream: {account: B, subject: x}, to: "$MQTT.state"}] }
        B { users: [{user: b, password: secret}], exports: [{stream: x}] }
    }""")
    site.offline("a", "t")
    assert "error" not in _update(site, max_bytes=1000)
    other, nats = site.nats("b"), site.nats()
    other.publish("x", bytes(950))
    last = "$JS.API.STREAM.MSG.GET.$MQTT_state", {"last_by_subj": "$MQTT.state"}
    wait_for(lambda: "message" in nats.request(*last), "the imported message")
    site.crash()
    assert site.session("a").present


def test_a_full_stream_keeps_its_sessions_under_a_new_leader(cluster: list[Site]) -> None:
    site, _, leader = sorted(cluster, key=lambda each: "sessions" in each.figures())
    site.offline("a", "t")
    assert site.device().publish("t", bytes(2000)) == 0
    assert "error" in _update(site, max_msgs=1)
    assert "error" not in _update(site, max_bytes=1000)
    assert site.device(version=5, will=LastWill("will")).publish("t") == 0x80
    wait_for(lambda: "will is only in memory" in leader.server.log, "the line")
    leader.server.kill()
    wait_for(site.has_sessions, "the next leader")
    assert site.session("a").payloads(1) == [bytes(2000)]


def test_the_rules_hold_on_a_server_without_an_mqtt_port(start: Start) -> None:
    """It may be the hub or the meta leader of servers that have one."""
    nats = start(mqtt=None).nats()
    for name, subject in {"$MQTT_state": "$MQTT.state", "$MQTT_rmsgs": "$MQTT.rmsgs.>"}.items():
        config = {"name": name, "subjects": [subject]}
        answer = nats.request(f"$JS.API.STREAM.CREATE.{name}", config)
        assert "the stream of" in answer["error"]["description"]
    nats.request("$JS.API.STREAM.CREATE.S", {"name": "S"})
    for subject, is_refused in {
        "$MQTT.msgs.a": True,
        "$MQTT.state": True,
        "$MQTT.a": False,
    }.items():
        consumer = {"stream_name": "S", "config": {"deliver_subject": subject}}
        assert ("error" in nats.request("$JS.API.CONSUMER.CREATE.S", consumer)) == is_refused


def test_first_client_waits_while_the_streams_are_refused(start: Start, tmp_path: Path) -> None:
    overload = Overload(tmp_path, every=2)
    overload.refuse("stream_create .*")
    site = start(command=overload.command)
    site.offline("a", "t")
    assert len({*overload.refused}) == 2
    assert site.is_healthy()
    assert "unavailable" not in site.server.log


def test_a_longer_overload_fails_no_probe(start: Start, tmp_path: Path) -> None:
    overload = Overload(tmp_path)
    overload.refuse()
    site = start(mqtt="js_api_timeout: 1s", command=overload.command)
    site.device()
    wait_for(lambda: "MQTT sessions are unavailable" in str(site.page("healthz")), "the warning")
    overload.end()
    wait_for(site.has_sessions, "the sessions")
