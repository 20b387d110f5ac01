"""Only those subjects below ``$MQTT.`` are closed that servers use."""

from __future__ import annotations

import pytest

from tests.cluster.network import Network

TOKENS = ["msgs", "rmsgs", "store", "JSA", "pub", "sub", "sess", "qos2", "out", "deliver"]
CLOSED = ["$MQTT.state", *(f"$MQTT.{token}.a" for token in TOKENS)]
OPEN = ["$MQTT.status", "$MQTT.states", "$MQTT.state.a", "$MQTT.msgs", "$MQTT.bridge.msgs.a"]


@pytest.mark.parametrize("pattern", [">", "$MQTT.>"])
@pytest.mark.parametrize("subjects", [OPEN + CLOSED, CLOSED + OPEN])
def test_wildcard_gets_only_the_subjects_of_applications(backend, pattern, subjects):
    """Both orders, since a router may share a result between subjects that begin alike."""
    node = Network(backend).node("a")
    client = node.client()
    client.send(f"SUB {pattern} 1")
    for subject in subjects * 3:
        node.router.publish("$G", subject.encode(), b"", b"", b"")
    node.router.flush()
    assert [line.split()[1] for line in client.received() if line] == OPEN * 3


def test_client_uses_the_other_subjects_in_every_way(backend):
    client = Network(backend).node("a").client()
    client.send("SUB ask 0")
    for subject in OPEN + CLOSED:
        client.send(
            f"SUB {subject} 1", f"PUB {subject} 0", "", f"PUB ask {subject} 0", "", "UNSUB 1"
        )
        expected = [f"MSG {subject} 1 0", "", f"MSG ask 0 {subject} 0", ""]
        assert client.received() == (expected if subject in OPEN else [])
