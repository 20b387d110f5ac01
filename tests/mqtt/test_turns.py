"""No client delays the others, whatever it brings. Time is simulated: it passes with each call that
the server makes, so the length of a turn is a number of calls."""

from __future__ import annotations

import struct
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from math import inf
from typing import Any

import pytest
from twisted.internet.protocol import connectionDone
from twisted.internet.testing import StringTransport

from pubsub.jetstream import service_writer
from pubsub.mqtt.clients import store_channel, subscriptions
from pubsub.mqtt.clients.protocol import MqttProtocol
from pubsub.mqtt.clients.store_channel import StoreChannel
from pubsub.mqtt.store import queues, retained, service
from pubsub.steps import NOTICEABLE
from pubsub.wire.mqtt import packets
from tests.mqtt.device import CONNACK, PUBACK, PUBLISH, SUBACK, UNSUBACK, sized, text
from tests.simulation.cluster import Cluster

#: The seconds of a call of a Python or built-in function, with the code around it.
_CALL = 0.5e-6


class Client:
    """Its packets arrive in one read each; it counts those that it gets."""

    def __init__(self, server: Server, name: str, flags: int = 2, will: bytes = b"") -> None:
        self._process = server.process
        self._got: Counter[int] = Counter()
        self._transport = StringTransport()
        with self._process.entered():
            self.protocol = MqttProtocol(self._process.server.mqtt._tcp)
            self.protocol.makeConnection(self._transport)
        head = text("MQTT") + bytes([4, 0xC0 | flags, 0, 0])
        self.send(0x10, head + text(name) + will + text("A") + text("secret"))

    def send(self, first: int, *bodies: bytes) -> None:
        data = b"".join(bytes([first]) + sized(body) for body in bodies)
        self._process.arrive(self.protocol.dataReceived, data)

    def count(self, kind: int) -> int:
        data, at = self._transport.value(), 0
        self._transport.clear()
        while at < len(data):
            self._got[data[at] >> 4] += 1
            size = data[at + 1]
            at += 2 + size if size < 128 else 3 + size - 128 + 128 * data[at + 2]
        return self._got[kind]


class Server:
    """One server.

    :ivar longest: the seconds of the longest turn that was timed.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.process = cluster, cluster["n1"].process
        self.longest, self._calls = 0.0, 0
        cluster.scheduler.after_turn = self._turn_ended

    def _called(self, frame: object, event: str, argument: object) -> None:
        if event in ("call", "c_call") and self.cluster.scheduler.running is not None:
            self._calls += 1
            self.cluster.scheduler.now += _CALL

    def _turn_ended(self, reactor: object) -> None:
        self.longest, self._calls = max(self.longest, self._calls * _CALL), 0

    def wait(self, client: Client, kind: int, count: int = 1, *, timed: bool = False) -> None:
        sys.setprofile(self._called if timed else None)
        try:
            self.cluster.until(lambda: client.count(kind) >= count)
        finally:
            sys.setprofile(None)

    def client(self, name: str, flags: int = 2, wanted: str = "") -> Client:
        self.wait(client := Client(self, name, flags), CONNACK)
        if wanted:
            client.send(0x82, b"\0\1" + text(wanted) + b"\1")
            self.wait(client, SUBACK)
        return client

    def fill(self, flags: int, count: int) -> None:
        sender = self.client("sender")
        for first in range(1, count, 500):
            numbers = range(first, first + 500)
            sender.send(0x30 | flags, *(text(f"t/{n}") + struct.pack(">Hx", n) for n in numbers))
            self.wait(sender, PUBACK, numbers[-1])


@pytest.fixture(params=["nearby", pytest.param("remote", marks=pytest.mark.slow)])
def server(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Iterator[Server]:
    """A remote store and its server encode their operations, here in the same turns."""
    monkeypatch.setattr(store_channel, "NEARBY", channels := {})
    monkeypatch.setattr(service, "NEARBY", channels if request.param == "nearby" else {})
    with Cluster(1, more="mqtt { port: 1883, max_ack_pending: 65535 }") as cluster:
        yield Server(cluster)
        assert not cluster.failures


def retained_messages(server: Server) -> None:
    server.fill(3, 2000)
    for client in (server.client("clean"), server.client("persistent", 0)):
        client.send(0x82, b"\0\1" + text("#") + b"\1")
        server.wait(client, PUBLISH, 2000, timed=True)


def a_backlog(server: Server) -> None:
    # the compiled loops take the same runs, but make no calls that could be counted
    server.cluster.patch.setattr(service_writer, "is_compiled_store", lambda store: False)
    server.client("a", 0, "#").send(0xE0, b"")
    server.fill(2, 7000)
    server.wait(Client(server, "a", 0), PUBLISH, 7000, timed=True)


def many_filters(server: Server) -> None:
    filters, client = [text(f"f/{n}/+") for n in range(packets.MAX_FILTERS)], server.client("a", 0)
    client.send(0x82, b"\0\1" + b"\1".join(filters) + b"\1")
    server.wait(client, SUBACK, timed=True)
    # the router ends subscriptions in slices of its own clock, which is not simulated
    client.send(0xE0, b"")
    server.cluster.advance(0.1)
    server.wait(client := Client(server, "a", 0), CONNACK, timed=True)
    client.send(0xA2, b"\0\1" + b"".join(filters))
    server.wait(client, UNSUBACK, timed=True)


def many_wills(server: Server) -> None:
    watcher = server.client("watcher", 0, "#")
    fleet = [Client(server, f"d{n}", 0x2E, text(f"w/{n}") + text("x")) for n in range(500)]
    server.wait(fleet[-1], CONNACK)
    # the reactor limits the events of a turn; here even more end before the first will
    with server.process.entered():
        for client in fleet:
            client.protocol.connectionLost(connectionDone)
    server.wait(Client(server, "newcomer"), CONNACK, timed=True)
    assert watcher.count(PUBLISH) < 100, "a CONNECT waits behind the wills"
    server.wait(watcher, PUBLISH, 500, timed=True)


def _check(server: Server, work: Callable[[Server], None]) -> None:
    work(server)
    assert 0 < server.longest < NOTICEABLE, "others wait for a turn"


@pytest.mark.parametrize("work", [retained_messages, a_backlog, many_filters, many_wills])
def test_no_turn_is_long_with(server: Server, work: Callable[[Server], None]) -> None:
    _check(server, work)


def _will_in_line(channel: StoreChannel, client_id: bytes, will: Any, cid: int) -> None:
    channel.send(store_channel._Will(will, cid, inf, client_id))


def _in_one_part(session: Any, items: Any, act: Any, then: Any) -> None:
    session.client.pause_input(session.client.WAITING)
    act(items)
    then()


@pytest.mark.slow
@pytest.mark.parametrize("server", ["nearby"], indirect=True)
@pytest.mark.parametrize(
    ("work", "fault"),
    [
        (retained_messages, (retained, "_PAGE", 10**6)),
        (a_backlog, (queues, "_RUN", 10**6)),
        (many_filters, (packets, "_FILTERS_IN_A_STEP", 10**6)),
        (many_filters, (subscriptions, "_each_part", _in_one_part)),
        (many_wills, (store_channel, "TURN", 100)),
        (many_wills, (StoreChannel, "send_will", _will_in_line)),
    ],
)
def test_work_in_one_piece_is_found(server: Server, work: Any, fault: Any) -> None:
    server.cluster.patch.setattr(*fault)
    with pytest.raises(AssertionError, match=r"others wait|waits behind"):
        _check(server, work)
