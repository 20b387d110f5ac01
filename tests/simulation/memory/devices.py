"""The rows for the features of MQTT. Devices of a round connect to all servers in turn."""

from __future__ import annotations

import struct
from collections.abc import Iterable
from typing import Any

from tests.mqtt.device import (
    CONNACK,
    PUBACK,
    PUBCOMP,
    PUBREC,
    PUBREL,
    SUBACK,
    Device,
    LastWill,
    expiry,
    text,
)
from tests.simulation.memory.app import EACH, FIRST, App
from tests.simulation.mqtt.connection import MqttConnection

_DAY = 86400


class _Device(Device):
    """The device of other tests, on the simulated network. It has sent CONNECT."""

    def __init__(self, app: App, number: int, version: int = 5, **fields: Any) -> None:
        self._app, self.version, self._early = app, version, []
        self._machine = app.cluster.machines[number % len(app.cluster.machines)]
        self._packets: list[tuple[int, bytes]] = []
        self.request(**{"client_id": f"d{number}", "user": "A", "password": "secret", **fields})

    def send(self, first: int, body: bytes = b"") -> None:
        if first == 0x10:
            got = self._packets
            self._connection = MqttConnection(self._machine, body, lambda *e: got.append(e))
        else:
            self._connection.send(first, body)

    def read(self) -> tuple[int, bytes]:
        return self._app.take(self._packets, 1)[0]

    def close(self) -> None:
        self._connection.leave(silently=False)


def _connect(app: App, numbers: Iterable[int], *filters: str, **fields: Any) -> list[_Device]:
    """Connect devices together, and subscribe with QoS 2; ``{}`` is the number of each."""
    devices = {number: _Device(app, number, **fields) for number in numbers}
    for number, device in devices.items():
        assert device.expect(CONNACK)[1] == 0
        for each in filters:
            head = b"\0\1" + device._properties(b"")
            device.send(0x82, head + text(each.format(number)) + b"\2")
    for device in devices.values():
        assert all(device.expect(SUBACK)[-1] == 2 for _ in filters)
    return [*devices.values()]


def _publish(
    device: Device, topics: Iterable[str], flags: int = 2, payload: bytes = b"x", **more: Any
) -> None:
    """Publish messages together, with all their steps."""
    ids = []
    for number, topic in enumerate(topics, 1):
        device.offer(topic, payload, flags, number, **more)
        ids.append(number)
    for number in ids:
        assert sum(device.expect(PUBREC if flags & 4 else PUBACK)[2:3]) < 0x80
        if flags & 4:
            device.answer(PUBREL, number)
    for _ in ids if flags & 4 else ():
        device.expect(PUBCOMP)


def _receive(device: Device, count: int) -> None:
    """Acknowledge messages together."""
    messages = [device.receive(acknowledge=False) for _ in range(count)]
    for each in messages:
        device.answer(PUBACK if each.qos == 1 else PUBREC, each.packet_id)
    for _ in (each for each in messages if each.qos == 2):
        device.send(0x70, device.expect(PUBREL)[:2])


def _close(app: App, devices: Iterable[Device]) -> None:
    for device in devices:
        device.close()
    app.cluster.advance(0.02)


def qos_1_and_2_for_a_session(app: App) -> None:
    (reader,) = _connect(app, [1], "a/#", clean=False)
    (writer,) = _connect(app, [2], clean=False)
    for numbers in app.rounds():
        for flags in (2, 4):
            _publish(writer, (f"a/{n}" for n in numbers), flags)
            _receive(reader, EACH)


def clean_sessions_and_topic_aliases(app: App) -> None:
    (reader,) = _connect(app, [1], "a/+", properties=struct.pack(">BH", 0x22, 4))
    (old,) = _connect(app, [3], "a/+", version=4)
    (writer,) = _connect(app, [2])
    for numbers in app.rounds():
        _publish(writer, (f"a/{n}" for n in numbers), properties=struct.pack(">BH", 0x23, 1))
        _receive(reader, EACH)
        _receive(old, EACH)


def shared_subscriptions(app: App) -> None:
    (steady,) = _connect(app, [1], "$share/g/a/#", clean=False)
    (writer,) = _connect(app, [2])
    for numbers in app.rounds():
        # each leaves with some messages, and ends a group of its own
        visitors = _connect(app, numbers[:3], "$share/g/a/#", "$share/{}/a/#")
        _publish(writer, (f"a/{n}" for n in numbers))
        _close(app, visitors)
        _receive(steady, EACH)


def retained_messages(app: App) -> None:
    (writer,) = _connect(app, [2])
    lifetime = struct.pack(">BI", 2, _DAY)
    _publish(writer, ["first"], 3, properties=struct.pack(">BI", 2, _DAY - 1000))
    # a deletion is stored for five seconds, and removed by a later sweep
    for numbers in app.rounds(rest=7):
        _publish(writer, (f"a/{n % EACH}" for n in numbers), 3, properties=lifetime)
        for payload in (b"x", b""):
            _publish(writer, (f"b/{n}" for n in numbers), 3, payload)
        readers = _connect(app, numbers[:3], "a/#")
        for reader in readers:
            _receive(reader, EACH)
        _close(app, readers)


def messages_for_an_absent_session(app: App) -> None:
    _close(app, _connect(app, [1], "a/#", clean=False))
    (writer,) = _connect(app, [2])
    for numbers in app.rounds():
        _publish(writer, (f"a/{n}" for n in numbers), properties=struct.pack(">BI", 2, _DAY))
        (reader,) = _connect(app, [1], clean=False)
        _receive(reader, EACH)
        reader.ping()
        _close(app, [reader])


def sessions_with_wills_that_resume(app: App) -> None:
    will = LastWill("wills", qos=1, properties=struct.pack(">BI", 0x18, _DAY // 2))
    for _ in app.rounds():
        fields = {"will": will, "properties": expiry(_DAY), "keepalive": 60_000}
        devices = _connect(app, range(EACH), "a/{}", clean=False, **fields)
        # the others are taken over
        _close(app, devices[::2])


def sessions_that_expire_and_publish_wills(app: App) -> None:
    wills = app.client.listen("wills")
    will = LastWill("wills", qos=1, properties=struct.pack(">BI", 0x18, _DAY))
    for numbers in app.rounds(rest=2):
        _close(app, _connect(app, numbers, "a/{}/#", clean=False, will=will, properties=expiry(1)))
    assert len(wills) == 10 * FIRST * EACH


def clean_devices_that_come_and_go(app: App) -> None:
    for numbers in app.rounds():
        devices = _connect(app, numbers, "a/{}/+", will=LastWill("wills"), version=4)
        for device in devices[::2]:
            device.send(0xE0)
        _close(app, devices[1::2])
