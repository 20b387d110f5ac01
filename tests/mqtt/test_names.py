"""Every legal topic and client id works, and every packet of the announced size."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from pubsub.embed import serve
from pubsub.wire.mqtt import topics
from tests.mqtt.conftest import Site, Start
from tests.mqtt.device import Device, text
from tests.support.patience import wait_for

_NAMES = (
    "*", ">", "a", "a b", " ", "/", ".", "a.b", "a/b", "a//b", "../..", "/2A", "%20", '"<b>\\',
    "$x", "\ufeff\u00a0\u2028\U0010fffd", "/" * 2047, " ." * 13_000, "x" * 65_400,
)  # fmt: skip


def _check_names(port: int, version: int) -> None:
    """Each name is a client id, and the topic of the only message for that session."""
    for name in _NAMES:
        with closing(Device(port, version).connect(name, clean=False)) as device:
            assert (device.code, device.subscribe(name)) == (0, [1])
    with closing(Device(port, version).connect("sender")) as sender:
        assert not any(sender.publish(name, retain=True) for name in _NAMES)
    for name in _NAMES:
        with closing(Device(port, version).connect(name, clean=False)) as device:
            assert (device.receive().topic, device.unread()) == (name, 0), "only its own"
            device.subscribe(name)
            assert device.receive()[:4] == (name, b"x", 1, True)


@pytest.mark.parametrize(("router", "version"), [("auto", 3), ("python", 4), ("auto", 5)])
def test_awkward_topics_and_client_ids_work(start: Start, router: str, version: int) -> None:
    site = start(f"router: {router}")
    _check_names(site.port, version)


def test_the_check_finds_a_level_that_becomes_a_wildcard(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delitem(topics._FILTER_TOKENS, b"*")
    mqtt = {"listen": "127.0.0.1:-1", "js_api_timeout": "30s"}
    with (
        serve(jetstream={"store_dir": str(tmp_path)}, mqtt=mqtt) as server,
        pytest.raises(AssertionError, match="only its own"),
    ):
        _check_names(int(server.listeners["mqtt"][0].rpartition(":")[2]), 4)


def test_the_longest_topics_are_delivered_but_not_stored(site: Site) -> None:
    device, longest = site.device("x" * 65_535, 5), " " * 65_535
    assert (device.subscribe(longest), device.publish(longest)) == ([1], 0)
    assert device.receive().topic == longest
    assert device.publish(longest, retain=True) == 0x80
    assert device.publish("x" * 65_401, retain=True) == 0
    session = site.session("a")
    session.subscribe("#")
    assert session.receive()[:3] == ("x" * 65_401, b"x", 0)
    assert [device.publish(each) for each in (longest, "x" * 65_400)] == [0x80, 0]
    site.crash()
    assert site.session("a").receive().topic == "x" * 65_400


def test_long_topics_close_no_link(start: Start, free_port: Callable[[], int]) -> None:
    address = f"127.0.0.1:{free_port()}"
    hub = start(f"jetstream {{domain: hub}}, leafnodes {{listen: {address}}}")
    leaf = start(f'leafnodes {{remotes: [{{url: "nats://{address}"}}]}}')
    device, sender = hub.device(version=5), leaf.device()
    assert device.subscribe("x" * 65_535, "x" * 61_000, "+/end") == [0x8F, 1, 1]
    wait_for(lambda: "*.end" in str(leaf.page("leafz?subs=1")))
    sender.publish("x" * 65_000 + "/end")
    sender.publish("x" * 61_000)
    assert device.receive().topic == "x" * 61_000
    assert "does not reach all subscribers" in leaf.server.log


@pytest.mark.parametrize("router", ["auto", "python"])
def test_characters_for_which_clients_disconnect_reach_none(start: Start, router: str) -> None:
    site = start(f"router: {router}")
    bystander, nats = site.device(version=5), site.nats()
    bystander.subscribe("#")
    for character in "\x01\x1f\x7f\x9f\ufdd0\ufdef\ufffe\U0001ffff":
        site.device(character, 5, code=0x85)
        for topic, value in ((character, ""), ("t", character)):
            device = site.device(version=5)
            device.offer(topic, b"", 0, properties=b"\x26" + text("k") + text(value))
            assert device.end() == 0x81
        nats.publish(f"a{character}", b"")
        nats.publish("plain", b"", headers=f"k: {character}")
        assert bystander.receive()[::6] == ("plain", b"")


def test_a_packet_of_the_announced_size_is_accepted(start: Start) -> None:
    device = start("max_payload: 4096").session("a", 5)
    size = int.from_bytes(device.properties.partition(b"\x27")[2][:4], "big")
    properties = b"\1\1\2\0\0\1\0\3" + text("a/b") + b"\x08" + text("r") + b"\x09" + text(bytes(64))
    payload = bytes(size - 108 - len(properties))
    device.subscribe("#", options=2)
    assert device.publish("t" * 100, payload, 2, retain=True, properties=properties) == 0
    assert device.payloads(1) == [payload]
    device.offer("t" * 100, payload + b"!", 2, properties=properties)
    assert device.end() == 0x95
