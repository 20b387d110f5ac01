"""What an operator may change in the stream that has the sessions."""

from __future__ import annotations

from typing import Any

from tests.mqtt.conftest import Site, Start


def _update(site: Site, **changes: object) -> Any:
    nats = site.nats()
    config = nats.request("$JS.API.STREAM.INFO.$MQTT_state")["config"]
    return nats.request("$JS.API.STREAM.UPDATE.$MQTT_state", config | changes)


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
