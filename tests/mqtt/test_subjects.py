"""The rules for a subject hold for the copies that sessions and retained messages are made of."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.mqtt.conftest import Site, Start
from tests.patience import wait_for

routers = pytest.mark.parametrize("router", ["auto", "python"])


def _check_topics(
    source: Site, target: Site, sent: list[str], got: list[str], **login: str
) -> None:
    """Publish retained messages; a persistent session and a later subscriber get these topics."""
    sender, session = source.device(**login), target.session("session")
    session.subscribe("#")

    def has_interest() -> bool:
        sender.publish(sent[-1])
        return session.unread() > 0

    wait_for(has_interest, "the subscription")
    for topic in sent:
        assert sender.publish(topic, b"kept", retain=True) == 0
    live: list[str] = []
    while got[-1] not in live:
        message = session.receive()
        live += [message.topic] * (message.payload == b"kept")
    assert live == got
    late = target.device()
    late.subscribe("#")
    assert sorted(late.receive().topic for _ in got) == sorted(got)
    assert late.unread() == 0
    session.leave()


@pytest.mark.parametrize("rule", ["deny_exports", "deny_imports"])
def test_a_denied_topic_crosses_no_leaf_connection(
    start: Start, free_port: Callable[[], int], rule: str
) -> None:
    port = free_port()
    hub = start(f"jetstream {{ domain: hub }}, leafnodes {{ listen: 127.0.0.1:{port} }}")
    remote = f'{{url: "nats://127.0.0.1:{port}", {rule}: ["private.>"]}}'
    edge = start(f"jetstream {{ domain: edge }}, leafnodes {{ remotes: [{remote}] }}")
    source, target = (edge, hub) if rule == "deny_exports" else (hub, edge)
    _check_topics(source, target, ["private/a", "public/a"], ["public/a"])


@routers
def test_a_mapping_changes_the_topic(start: Start, router: str) -> None:
    site = start(f'router: {router}, mappings {{ "old.*": "new.$1" }}')
    _check_topics(site, site, ["old/a", "other"], ["new/a", "other"])


@routers
def test_an_import_brings_only_what_is_exported(start: Start, router: str) -> None:
    site = start(
        f"""router: {router}, no_auth_user: b
        accounts {{
          A {{ jetstream: on, users: [{{user: a, password: p}}], exports: [{{stream: "out.>"}}] }}
          B {{ jetstream: on, users: [{{user: b, password: p}}]
               imports: [{{stream: {{account: A, subject: "out.>"}}, prefix: a}}] }}
        }}"""
    )
    _check_topics(site, site, ["own", "out/x"], ["a/out/x"], user="a", password="p")


@routers
def test_each_kind_of_subscriber_gets_a_republished_message_once(start: Start, router: str) -> None:
    site = start(f"router: {router}")
    config = {"name": "S", "subjects": ["in.>"], "republish": {"src": "in.>", "dest": "out.>"}}
    assert "error" not in site.nats().request("$JS.API.STREAM.CREATE.S", config)
    filters = {site.device(): "out/+", site.session("a"): "out/+", site.device(): "$share/g/out/+"}
    for device, topic_filter in filters.items():
        device.subscribe(topic_filter)
    site.device().publish("in/a", b"21.5")
    for device in filters:
        assert (device.payloads(1), device.unread()) == ([b"21.5"], 0)
