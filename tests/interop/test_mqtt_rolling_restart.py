"""Clients of paho stay connected, and get each message once, while all replicas restart in turn."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import product
from threading import Event
from typing import Any

import pytest
from paho.mqtt import client as paho
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from tests.mqtt.conftest import Site, Start, cluster, start, unused_cluster  # noqa: F401  fixtures
from tests.support.patience import PATIENCE, wait_for

# ruff: noqa: F811


@contextmanager
def _client(site: Site, name: str, protocol: Any, is_clean: bool) -> Iterator[paho.Client]:
    properties, is_5 = Properties(PacketTypes.CONNECT), protocol == paho.MQTTv5
    properties.SessionExpiryInterval = 0 if is_clean else 3600
    client = paho.Client(
        paho.CallbackAPIVersion.VERSION2,
        name,
        None if is_5 else is_clean,
        protocol=protocol,
        reconnect_on_failure=False,
    )
    client.connect("127.0.0.1", site.port, properties=properties if is_5 else None)
    client.loop_start()
    try:
        wait_for(client.is_connected, "CONNACK")
        yield client
        assert client.is_connected()
    finally:
        client.disconnect()
        client.loop_stop()


def _subscribe(client: paho.Client, wanted: str, got: Callable[[int], object]) -> None:
    subscribed = Event()
    client.on_subscribe = lambda *_: subscribed.set()
    client.on_message = lambda _, __, message: got(int(message.payload))
    client.subscribe(wanted, 2)
    assert subscribed.wait(PATIENCE)


def _publish(client: paho.Client, over: Event) -> int:
    count = 0
    while not over.wait(0.02):
        sent = [client.publish("jobs", str(count + n), qos) for n, qos in enumerate((1, 2, 1))]
        sent[0].wait_for_publish(PATIENCE)
        count += len(sent)
    return count


@pytest.mark.slow
def test_paho_notices_no_rolling_restart(start: Start, cluster: list[Site]) -> None:
    ports = [site.page("varz")["cluster"]["cluster_port"] for site in cluster]
    routes = [f"nats://127.0.0.1:{port}" for port in ports]
    config = f"server_name: edge, cluster {{ name: C, listen: 127.0.0.1:-1, routes: {routes} }}"
    # the streams exist, so this server has no replica of them
    edge = start(config)

    def is_whole() -> bool:
        peers = {each["remote_id"] for each in edge.page("routez")["routes"]}
        return len(peers) == 3 and all(site.is_healthy() for site in cluster)

    wait_for(lambda: is_whole() and edge.has_sessions(), "the session store")
    received: dict[str, list[int]] = {}
    with ExitStack() as stack:
        kinds = product((paho.MQTTv311, paho.MQTTv5), (True, False), (True, False))
        for number, (protocol, is_clean, is_shared) in enumerate(kinds):
            client = stack.enter_context(_client(edge, name := f"c{number}", protocol, is_clean))
            wanted = f"$share/{is_clean}/jobs" if is_shared else "jobs"
            got = received.setdefault(wanted if is_shared else name, [])
            _subscribe(client, wanted, got.append)
        sender, over = stack.enter_context(_client(edge, "sender", paho.MQTTv311, True)), Event()
        sent = stack.enter_context(ThreadPoolExecutor(1)).submit(_publish, sender, over)
        stack.callback(over.set)
        for site in cluster:
            site.server.restart()
            wait_for(is_whole, "the cluster")
        over.set()
        count = sent.result()
        wait_for(lambda: all(len({*each}) == count for each in received.values()), "all messages")
    assert {len(each) for each in received.values()} == {count} != {0}
