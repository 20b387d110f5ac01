"""Three hosts with three cluster members each, whose replicas ``unique_tag`` keeps apart."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest

from pubsub.mqtt.names import RETAINED_STREAM, STATE_STREAM
from tests.mqtt.device import CONNACK, PUBACK, PUBLISH, SUBACK, text
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.simulation.mqtt.connection import PORT, MqttConnection
from tests.support.needs.engine import needs_engine

pytestmark = [needs_engine, pytest.mark.slow]

STREAMS = ("S", STATE_STREAM, RETAINED_STREAM)
HOSTS = range(3)


class Device:
    """An MQTT client with a persistent session."""

    def __init__(self, cluster: Cluster, machine: Machine, name: str) -> None:
        self._cluster = cluster
        self._packets: dict[int, list[bytes]] = {}
        hello = text("MQTT") + b"\x04\xc0\x00\x00" + text(name) + text("A") + text("secret")
        self.connection = MqttConnection(
            machine,
            hello,
            lambda first, body: self._packets.setdefault(first >> 4, []).append(body),
        )
        assert self.receive(CONNACK)[1] == 0

    def receive(self, kind: int) -> bytes:
        body: bytes = self._cluster.until(lambda: self._packets.get(kind)).pop(0)
        return body

    def subscribe(self) -> Device:
        self.connection.send(0x82, b"\x00\x01" + text("t") + b"\x01")
        assert self.receive(SUBACK) == b"\x00\x01\x01"
        return self

    def retain(self, payload: bytes) -> None:
        self.connection.send(0x33, text("t") + b"\x00\x01" + payload)
        self.receive(PUBACK)


def members(cluster: Cluster, host: int) -> list[Machine]:
    return cluster.machines[3 * host : 3 * host + 3]


@contextlib.contextmanager
def three_hosts(jetstream: str) -> Iterator[Cluster]:
    """Their disks differ, so free space alone would put each stream on a single host."""
    with Cluster(9, jetstream=jetstream, start=False) as cluster:
        for host in HOSTS:
            for each in members(cluster, host):
                each.config = each.config.replace("file_store: 1GB", f"file_store: {100 << host}MB")
                each.config += f'server_tags: ["host:{host}"]\n'
                each.config += f"mqtt {{ host: {each.address}, port: {PORT} }}\n"
                each.start()
        cluster.settle()
        cluster.client().stream()
        cluster.client().consumer()
        Device(cluster, cluster["n1"], "first").retain(b"")
        yield cluster


@contextlib.contextmanager
def without(cluster: Cluster, host: int) -> Iterator[None]:
    """Cut the power of a host, and give the others time for their elections."""
    for each in members(cluster, host):
        each.power_cut()
    cluster.advance(5)
    yield
    for each in members(cluster, host):
        each.start()
    cluster.settle()


def unavailable(cluster: Cluster) -> list[str]:
    return [stream for stream in STREAMS if not cluster.serving(stream)]


def test_streams_the_catalog_and_mqtt_survive_the_loss_of_any_host() -> None:
    with three_hosts('unique_tag: "host:"') as cluster:
        for host in HOSTS:
            victim, survivor = members(cluster, host)[0], members(cluster, (host + 1) % 3)[0]
            payload, client = b"before %d" % host, cluster.client(survivor)
            Device(cluster, victim, f"offline{host}").subscribe().connection.leave(silently=False)
            Device(cluster, victim, f"sender{host}").retain(payload)
            assert cluster.client(victim).publish("S.a", payload)["seq"] == 2 * host + 1
            with without(cluster, host):
                assert unavailable(cluster) == []
                assert client.publish("S.a", b"after")["seq"] == 2 * host + 2
                for expected in (payload, b"after"):
                    (message,) = client.pull()
                    assert message.payload == expected
                    assert client.send(message.reply, b"+ACK")

                # This needs the meta group. Streams from earlier outages have got their replica.
                client.stream(f"T{host}")
                for earlier in range(host + 1):
                    assert client.publish(f"T{earlier}.a")["seq"] == host - earlier + 1

                resumed = Device(cluster, survivor, f"offline{host}")
                assert resumed.receive(PUBLISH).endswith(payload)
                new = Device(cluster, survivor, f"new{host}").subscribe()
                assert new.receive(PUBLISH).endswith(payload)
                new.retain(b"")
            cluster.advance(2)


def test_without_the_option_each_stream_is_lost_with_one_host() -> None:
    lost = []
    with three_hosts("") as cluster:
        for host in HOSTS:
            cluster.until(lambda: not unavailable(cluster))
            with without(cluster, host):
                lost += unavailable(cluster)
    assert sorted(lost) == sorted(STREAMS)
