"""Each rule for subjects holds for each kind of message, and each kind of subscriber."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack
from typing import NamedTuple

import pytest

from tests.mqtt.conftest import Site
from tests.mqtt.device import Device, LastWill, text
from tests.support.patience import wait_for
from tests.support.ports import free_port

_HUB = """router: {router}, jetstream {{ domain: hub }}, leafnodes {{ listen: 127.0.0.1:{port} }}
accounts {{
  A {{ jetstream: on, exports: [{{stream: "out.>"}}], mappings {{ "old.*": "new.$1" }}
      users: [{{user: a, password: secret}}, {{user: limited, password: secret, permissions {{
          publish {{ deny: "secret.>" }}, subscribe {{ deny: "hidden.>" }} }} }}] }}
  B {{ jetstream: on, users: [{{user: b, password: secret}}]
      imports: [{{stream: {{account: A, subject: "out.>"}}, prefix: a}}] }}
}}"""
_EDGE = """router: {router}, jetstream {{ domain: edge }}
authorization {{ user: a, password: secret }}
leafnodes {{ remotes: [{{url: "nats://a:secret@127.0.0.1:{port}"
    deny_exports: ["local.>"], deny_imports: ["central.>"]}}] }}"""
_STREAMS = {
    "KEEPS": {"subjects": ["kept.>"]},
    "PASSES": {"subjects": ["in.>"], "republish": {"src": "in.>", "dest": "again.>"}},
}
#: those of them that wait for an offline session
_KINDS, _QUEUED = ("qos0", "qos1", "qos2", "retained", "request", "will"), slice(1, None)


class Rule(NamedTuple):
    """What becomes of the messages on a topic. Publisher and subscribers are "server user"."""

    topic: str
    arrives_as: str | None
    publisher: str = "hub a"
    subscribers: str = "hub a"
    #: by a stream, which makes no copy for sessions or retained messages
    republished_as: str | None = None


_RULES = {
    "none": Rule("open/x", "open/x"),
    "publish-denied": Rule("secret/x", None, publisher="hub limited"),
    "subscribe-denied": Rule("hidden/x", None, subscribers="hub limited"),
    "to-the-hub": Rule("up/x", "up/x", publisher="edge a"),
    "to-the-leaf": Rule("down/x", "down/x", subscribers="edge a"),
    "deny_exports": Rule("local/x", None, publisher="edge a"),
    "deny_imports": Rule("central/x", None, subscribers="edge a"),
    "mapped": Rule("old/x", "new/x"),
    "imported": Rule("out/x", "a/out/x", subscribers="hub b"),
    "not-exported": Rule("own/x", None, subscribers="hub b"),
    "stored": Rule("kept/x", "kept/x"),
    "republished": Rule("in/x", "in/x", republished_as="again/x"),
}


@pytest.fixture(scope="module", params=["auto", "python"])
def sites(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[dict[str, Site]]:
    found, port = {}, free_port()
    with ExitStack() as stack:
        for name, form in (("hub", _HUB), ("edge", _EDGE)):
            config = form.format(router=request.param, port=port)
            found[name] = site = Site(tmp_path_factory.mktemp(name), free_port(), config, "")
            stack.callback(site.close)
            site.server.start()
        for name, fields in _STREAMS.items():
            created = (
                found["hub"]
                .nats("a")
                .request(f"$JS.API.STREAM.CREATE.{name}", fields | {"name": name})
            )
            assert "error" not in created
        yield found


def _has_probe(device: Device) -> bool:
    return any(device.receive().topic.endswith("probe") for _ in range(device.unread()))


def _until_markers(device: Device, name: str, markers: set[bytes]) -> list[tuple[str, str]]:
    """The topic and kind of each message of a case, up to markers that have taken each way."""
    found = []
    while markers:
        message = device.receive()
        markers = markers - {message.payload}
        case, _, kind = message.payload.decode().partition(" ")
        if case == name:
            found.append((message.topic, kind))
    return sorted(found)


@pytest.mark.parametrize("name", _RULES)
def test_each_subscriber_gets_what_is_meant_for_it(sites: dict[str, Site], name: str) -> None:
    rule = _RULES[name]

    def connect(place: str, role: str, version: int = 4, **fields: object) -> Device:
        server, user = place.split()
        return sites[server].device(
            f"{name}-{role}", version, user=user, password="secret", **fields
        )

    def subscriber(role: str, topic_filter: str = "#", **fields: object) -> Device:
        device = connect(rule.subscribers, role, **fields)
        assert device.subscribe(topic_filter, options=2) == [2]
        return device

    def payload(kind: str) -> bytes:
        return f"{name} {kind}".encode()

    subscriber("offline", clean=False).leave()
    live = {
        "clean": subscriber("clean"),
        "persistent": subscriber("persistent", clean=False),
        "shared": subscriber("shared", f"$share/{name}/#"),
    }
    sender = connect(rule.publisher, "sender", 5)
    # Other servers learn of subscriptions in their order, and this one was the last.
    wait_for(
        lambda: sender.publish("out/probe", qos=0) or _has_probe(live["shared"]), "the interest"
    )

    for qos in range(3):
        sender.publish(rule.topic, payload(f"qos{qos}"), qos)
    sender.publish(rule.topic, payload("retained"), retain=True)
    sender.publish(rule.topic, payload("request"), properties=b"\x08" + text("answer"))
    connect(rule.publisher, "dying", will=LastWill(rule.topic, payload("will"), 1)).close()
    connect(rule.publisher, "dying").leave()
    markers = [f"end-{name}-{qos}".encode() for qos in (0, 1)]
    sender.publish("out/end", markers[1], retain=True)
    sender.publish("out/end", markers[0], 0)

    def on(topic: str | None, *kinds: str) -> list[tuple[str, str]]:
        return sorted((topic, kind) for kind in kinds if topic)

    for role, device in live.items():
        expected = sorted(on(rule.arrives_as, *_KINDS) + on(rule.republished_as, *_KINDS))
        assert _until_markers(device, name, {*markers}) == expected, role
        device.leave()
    offline = connect(rule.subscribers, "offline", clean=False)
    assert _until_markers(offline, name, {markers[1]}) == on(rule.arrives_as, *_KINDS[_QUEUED])
    # retained messages come in the order in which they were stored
    late = subscriber("late")
    assert _until_markers(late, name, {markers[1]}) == on(rule.arrives_as, "retained")
    for device in (offline, late):
        device.leave()
    if name == "stored":
        state = sites["hub"].nats("a").request("$JS.API.STREAM.INFO.KEEPS")["state"]
        assert state["messages"] == len(_KINDS)


@pytest.mark.parametrize("place", ["hub", "edge"])
def test_a_response_topic_gets_no_answer_of_a_stream(sites: dict[str, Site], place: str) -> None:
    topic, service = f"audit-{place}", sites["hub"].nats("a")
    config = {"name": topic, "subjects": [topic], "max_msgs": 1, "discard": "new"}
    assert "error" not in service.request(f"$JS.API.STREAM.CREATE.{topic}", config)
    wait_for(lambda: topic in str(sites["edge"].page("leafz?subs=1")), "the interest")
    service.subscribe(topic)
    device = sites[place].device("caller", 5, user="a", password="secret")
    device.subscribe("response")
    # stored, a duplicate, and refused
    for key in "aab":
        properties = b"\x08" + text("response") + b"\x26" + text("Nats-Msg-Id") + text(key)
        device.publish(topic, qos=0, properties=properties)
    reply = [service.receive()[1] for _ in range(3)][-1]
    assert sites["hub"].nats("a").request(topic, headers="Nats-Msg-Id: a")["duplicate"]
    service.publish(reply, own := b'{"stream":"video","seq":1,"url":"x"}')
    assert device.payloads(1) == [own]
