"""A new subscription ends up with the current retained message, whichever way is slow."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import permutations

import pytest

from pubsub.cluster.round_trips import SynchronizedConnection
from pubsub.mqtt.channel import NEARBY
from pubsub.mqtt.clients import replacements
from pubsub.mqtt.names import RETAINED_STREAM, STATE_STREAM
from tests.mqtt.device import PUBACK, PUBCOMP, PUBLISH, PUBREC, PUBREL, text
from tests.simulation.cluster import Cluster
from tests.simulation.machine import Machine
from tests.simulation.mqtt.connection import PORT, MqttConnection
from tests.support.needs.engine import needs_engine

pytestmark = needs_engine


class Client:
    """A client of MQTT 3.1.1.

    :ivar got: the payloads by topic.
    """

    def __init__(self, cluster: Cluster, machine: Machine, name: str, clean: bool = True) -> None:
        self.got: dict[str, list[bytes]] = {}
        self.packets = 0
        self._withheld: list[tuple[int, bytes]] | None = None
        hello = text("MQTT") + bytes([4, 0xC0 | clean << 1, 0, 0]) + text(name)
        self.connection = MqttConnection(machine, hello + text("A") + text("secret"), self._got)
        cluster.until(lambda: self.packets)

    def _got(self, first: int, body: bytes) -> None:
        self.packets += 1
        if first >> 4 == PUBREL:
            self.connection.send(PUBCOMP << 4, body)
        elif first >> 4 == PUBLISH:
            end, qos = 2 + body[1], first >> 1 & 3
            self.got.setdefault(body[2:end].decode(), []).append(body[end + 2 * bool(qos) :])
            answer = (PUBACK if qos == 1 else PUBREC) << 4, body[end : end + 2]
            if qos and self._withheld is not None:
                self._withheld.append(answer)
            elif qos:
                self.connection.send(*answer)

    def stall(self) -> None:
        self._withheld = []

    def go_on(self) -> None:
        answers, self._withheld = self._withheld, None
        for each in answers or ():
            self.connection.send(*each)

    def publish(self, topic: str, payload: bytes, qos: int, retain: bool = True) -> None:
        head = text(topic) + b"\0\1" * bool(qos)
        self.connection.send(PUBLISH << 4 | qos << 1 | retain, head + payload)

    def subscribe(self, wanted: str, qos: int) -> None:
        self.connection.send(0x82, b"\0\1" + text(wanted) + bytes([qos]))


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    others = {*NEARBY}
    seed, replicas = getattr(request, "param", (1, 3))
    block = f"mqtt {{ port: {PORT}, stream_replicas: {replicas}, max_ack_pending: 4 }}"
    with Cluster(seed=seed, more=block) as cluster:
        cluster.settle()
        for machine in cluster:
            Client(cluster, machine, machine.name, clean=False).publish("first", b"x", 1)
            cluster.advance(2)
        yield cluster
    for key in NEARBY.keys() - others:
        del NEARBY[key]


def _notes(machine: Machine) -> int:
    found = machine.server.mqtt.broker.account("A").replacements
    return len(found._notes) + len(found._older)


def _is_watching(machine: Machine) -> bool:
    found = machine.server.mqtt.broker.account("A").replacements
    return bool(found.link.subscriptions() or found._wide.subscriptions())


def _delay(cluster: Cluster, source: Machine, target: Machine, seconds: float) -> None:
    cluster.network.shape(source.address, target.address, seconds, 0.0)


@pytest.mark.parametrize("clean", [True, False])
def test_the_last_message_is_the_current_one(cluster: Cluster, clean: bool) -> None:
    """Each topic is replaced at another moment of the subscription."""
    leader, topics = cluster.leader_of(RETAINED_STREAM), range(24)
    far, near = cluster.others(leader)
    cases = [(*way, qos) for way in permutations((far, near)) for qos in range(4)]
    for number, (source, target, qualities) in enumerate(cases):
        old_qos, new_qos = divmod(qualities, 2)
        sender = Client(cluster, source, "sender")
        device = Client(cluster, target, f"device{number}", clean)
        for topic in topics:
            sender.publish(f"{number}/{topic}", b"old", old_qos)
        cluster.advance(0.2)
        cluster.links(leader, delay=0.01)
        device.subscribe(f"{number}/+", 2)
        for topic in topics:
            cluster.advance(0.008)
            sender.publish(f"{number}/{topic}", b"new", new_qos)
        cluster.advance(1)
        cluster.links()
        assert len(device.got) == len(topics)
        for got in device.got.values():
            assert got in ([b"new"], [b"old", b"new"], [b"new", b"new"]), (number, device.got)
        assert not _is_watching(target)
        assert not _notes(target)


@pytest.mark.parametrize("cluster", [(1, 3), (2, 1)], indirect=True)
@pytest.mark.parametrize("slow", ["interest", "copy"])
def test_no_replacement_is_missed(cluster: Cluster, slow: str) -> None:
    """The publisher's server learns of the subscription late, or its copy for the stream is late.
    Half of the topics have had no retained message."""
    leader, topics = cluster.leader_of(RETAINED_STREAM), range(24)
    for number, (source, target) in enumerate(permutations(cluster, 2)):
        sender = Client(cluster, source, "sender")
        kinds = [(True, 0), (True, 1), (False, 0), (False, 1)]
        devices = [
            (Client(cluster, target, f"device{number}-{clean}-{qos}", clean), qos)
            for clean, qos in kinds
        ]
        for topic in topics[::2]:
            sender.publish(f"{number}/{topic}", b"old", 0)
        cluster.advance(0.2)
        _delay(cluster, *((target, source) if slow == "interest" else (source, leader)), 0.1)
        for topic in topics:
            sender.publish(f"{number}/{topic}", b"new", topic // 2 % 2)
            cluster.advance(0.008)
            if topic == 3:
                for device, qos in devices:
                    device.subscribe(f"{number}/+", qos)
        cluster.advance(1.5)
        cluster.links()
        for device, _ in devices:
            last = [device.got.get(f"{number}/{topic}", [b""])[-1] for topic in topics]
            assert last == [b"new"] * len(topics), (source, target, leader)


def test_a_message_after_suback_arrives_once(cluster: Cluster) -> None:
    source, target = cluster.others(cluster.leader_of(RETAINED_STREAM))
    sender, device = Client(cluster, source, "sender"), Client(cluster, target, "device")
    _delay(cluster, target, source, 0.1)
    device.subscribe("t/+", 0)
    cluster.until(lambda: device.packets == 2)
    sender.publish("t/a", b"passing", 0, retain=False)
    sender.publish("t/b", b"kept", 0)
    cluster.advance(1)
    assert device.got == {"t/a": [b"passing"], "t/b": [b"kept"]}


@pytest.mark.parametrize("fault", ["pause", "power_cut", "crash"])
def test_a_silent_member_is_waited_for_once(cluster: Cluster, fault: str) -> None:
    leaders = cluster.leader_of(RETAINED_STREAM), cluster.leader_of(STATE_STREAM)
    silent = cluster.others(*leaders)[0]
    (machine,) = cluster.others(leaders[0], silent)
    first, second = Client(cluster, machine, "first"), Client(cluster, machine, "second")
    getattr(silent, fault)()
    # half a second at the subscriber's server, and at the leader
    for device, seconds in (first, 1.1), (second, 0.1):
        device.subscribe("first", 0)
        cluster.advance(seconds)
        assert device.got == {"first": [b"x"]}


def test_a_fleet_shares_its_round_trips(cluster: Cluster) -> None:
    """Nor does a distant member limit the number of answers in a second."""
    cluster.patch.setattr("pubsub.mqtt.clients.retained._FEW", 0)
    far, near = cluster.others(cluster.leader_of(RETAINED_STREAM))
    devices = [Client(cluster, near, f"device{number}") for number in range(200)]
    pings, synchronize = [], SynchronizedConnection.synchronize
    cluster.patch.setattr(
        SynchronizedConnection, "synchronize", lambda self: pings.append(1) or synchronize(self)
    )
    cluster.links(far, delay=0.1)
    near.pause()
    for device in devices:
        device.subscribe("first", 0)
    cluster.advance(0.01)
    near.pause(False)
    cluster.advance(0.5)
    assert all(device.got == {"first": [b"x"]} for device in devices)
    assert 4 <= len(pings) <= 20


@pytest.mark.parametrize("wanted", ["#", "+/+"])
def test_the_watch_is_no_responder(cluster: Cluster, wanted: str) -> None:
    machine = cluster["n2"]
    sender, device = Client(cluster, machine, "sender"), Client(cluster, machine, "device", False)
    for topic in range(8):
        sender.publish(f"t/{topic}", b"old", 1)
    sender.publish("$own/a", b"old", 1)
    cluster.advance(0.1)
    device.stall()
    device.subscribe(wanted, 1)
    device.subscribe("$own/+", 1)
    cluster.advance(0.1)
    assert _is_watching(machine)
    (answer,) = cluster.client(machine).send("$nobody.here")
    assert answer.headers[0] == "NATS/1.0 503"
    # a filter that names such a topic is still watched
    sender.publish("$own/a", b"new", 0)
    cluster.advance(0.1)
    device.go_on()
    cluster.advance(1)
    assert device.got["$own/a"] == [b"new"]
    assert not _is_watching(machine)


@pytest.mark.parametrize("qos", [1, 2])
def test_a_queued_message_is_left_out_only_for_a_replacement(cluster: Cluster, qos: int) -> None:
    sender = Client(cluster, cluster["n1"], "sender")
    device = Client(cluster, cluster["n2"], "device", clean=False)
    for topic in "0123abcd":
        sender.publish(f"t/{topic}", b"old", qos)
        cluster.advance(0.1)
        sender.connection.send(PUBREL << 4 | 2, b"\0\1")
    device.stall()
    device.subscribe("t/+", 2)
    cluster.advance(20)
    sender.publish("t/a", b"new", 0)
    sender.publish("t/b", b"", 0)
    sender.publish("t/c", b"passing", 0, retain=False)
    cluster.advance(0.1)
    device.go_on()
    cluster.advance(1)
    got = [device.got[f"t/{topic}"] for topic in "abcd"]
    assert got == [[b"new"], [b""], [b"passing", b"old"], [b"old"]]
    assert not _is_watching(cluster["n2"])


def test_a_backlog_is_no_replacement(cluster: Cluster) -> None:
    sender = Client(cluster, cluster["n1"], "sender")
    device = Client(cluster, cluster["n2"], "device", clean=False)
    device.subscribe("t/+", 1)
    device.stall()
    cluster.advance(0.1)
    for topic in "0123a":
        sender.publish(f"t/{topic}", b"kept", 1)
    cluster.advance(0.1)
    device.subscribe("t/a", 1)
    cluster.advance(0.1)
    device.go_on()
    cluster.advance(1)
    assert device.got["t/a"] == [b"kept", b"kept"]


def test_the_notes_are_bounded_and_end_with_the_client(cluster: Cluster) -> None:
    cluster.patch.setattr(replacements, "_NOTES", 5)
    machine = cluster["n2"]
    sender, device = Client(cluster, machine, "sender"), Client(cluster, machine, "device", False)
    for topic in range(8):
        sender.publish(f"t/{topic}", b"old", 1)
    cluster.advance(0.1)
    device.stall()
    device.subscribe("t/#", 1)
    cluster.advance(0.1)
    for topic in range(100):
        sender.publish(f"t/more/{topic}", b"x", 0)
    cluster.advance(0.1)
    assert 5 <= _notes(machine) <= 10
    device.connection.leave(silently=False)
    cluster.advance(0.1)
    assert not _is_watching(machine)
    assert not _notes(machine)


def test_the_watch_ends_if_the_store_drops_a_message(cluster: Cluster) -> None:
    machine = cluster["n2"]
    sender, device = Client(cluster, machine, "sender"), Client(cluster, machine, "device", False)
    sender.publish("t/a", b"old", 1)
    cluster.advance(0.1)
    cluster.patch.setattr("pubsub.mqtt.store.queues.Queues.put", lambda *arguments: None)
    device.subscribe("t/#", 1)
    cluster.advance(1)
    assert _is_watching(machine)
    cluster.advance(10)
    assert not _is_watching(machine)
