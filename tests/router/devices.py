"""MQTT clients of a :class:`~tests.router.recording.World`, and the packets that they send."""

from __future__ import annotations

from typing import Any

from zope.interface import implementer

from pubsub.errors import ClientFault
from pubsub.interfaces import IRouterBackend, LinkOptions, PeerKind, RouterSettings
from pubsub.router.mqtt_interfaces import IMqttHandler, MqttSettings
from pubsub.wire.mqtt.fields import prefixed, varint
from pubsub.wire.mqtt.topics import parse_filter
from tests.router.recording import Recorder, World

OPTIONS = LinkOptions(verbose=False, pedantic=False, headers=True, max_payload=100_000)
STORED = b'{"stream":"S","seq":1}'
REFUSED = b'{"error":{"code":503},"stream":"S","seq":0}'
PING, PONG = b"\xc0\0", b"\xd0\0"


def packet(first: int, body: bytes) -> bytes:
    return b"%c%b%b" % (first, varint(len(body)), body)


def publish(
    topic: bytes, payload: bytes = b"x", flags: int = 0, pid: int = 1, v5: bytes | None = None
) -> bytes:
    """PUBLISH; ``v5``: the properties of MQTT 5."""
    number = pid.to_bytes(2, "big") if flags & 6 else b""
    properties = b"" if v5 is None else varint(len(v5)) + v5
    return packet(0x30 | flags, prefixed(topic) + number + properties + payload)


def ack(first: int, pid: int = 1, rest: bytes = b"") -> bytes:
    return packet(first, pid.to_bytes(2, "big") + rest)


@implementer(IMqttHandler)
class Device(Recorder):
    """Records one entry for each acknowledgement: the lists depend on the division of the input."""

    mqtt: Any
    fleet: Fleet
    failure = b""

    def packet_received(self, first_byte: int, body: bytes) -> None:
        self._call("packet_received", first_byte, body)

    def take_failure(self) -> bytes:
        return self.failure

    def copy_kept(self) -> None:
        self._call("copy_kept")

    def congested(self, on: bool) -> None:
        self._call("congested", on)
        (self.link.pause_input if on else self.link.resume_input)()

    def acknowledged(self, events: list[tuple[int, int, int]]) -> None:
        for event in events or [()]:
            self._call("acknowledged", *event)

    def released(self, packet_ids: list[int]) -> None:
        for packet_id in packet_ids:
            self._call("released", packet_id)

    def reserve(self, packet_ids: list[int]) -> None:
        """Give a number at once, and only to the first id, which is the same for any division."""
        first, *others = packet_ids
        for each in others:
            del self.mqtt.reservations[each]
        self.mqtt.reservations[first] = first // 2 * 1000
        self._call("reserve", first)

    def fault(self, fault: ClientFault) -> None:
        if hasattr(fault, "reason"):
            self.log.append((self.name, "reason", fault.reason, fault.detail))
        super().fault(fault)

    def subscribe(self, text: bytes, options: int = 0, *more: Any) -> int:
        return self.mqtt.subscribe(parse_filter(text), options, *more)

    def say(self, data: bytes = b"") -> bytes:
        """Send; return all output since the last call."""
        self.link.feed(data)
        return self.fleet.output(self.name)


class Fleet(World):
    """Has a clock that stands still, and keepers that answer when they are told to.

    :ivar kept: subject, ticket, headers and payload of what the keepers have received.
    """

    def __init__(self, backend: IRouterBackend, settings: RouterSettings | None = None) -> None:
        super().__init__(backend, settings)
        self.now = 1000.0
        setattr(self.router, "clock" if backend.name == "python" else "monotonic", lambda: self.now)
        self.tickets = self.router.mqtt_tickets("$G", b"$MQTT.JSA.t")
        self.kept: list[tuple[bytes, ...]] = []

    def keep(self) -> None:
        """Begin to keep retained messages, those for sessions, and a stream on ``s.>``."""
        link = self.attach("keeper", kind=PeerKind.INTERNAL)
        self.peers["keeper"].on["message_received"] = lambda _, *rest: self.kept.append(rest)
        for subject in (b"s.>", b"$MQTT.msgs.>", b"$MQTT.rmsgs.>"):
            link.subscribe(subject, b"", subject)
        self.tickets.sessions, self.tickets.retained = b"$MQTT.msgs.", b"$MQTT.rmsgs."
        self.tickets.set_streams(lambda subject: subject.startswith(b"s."))

    def answer(self, place: int, text: bytes = STORED) -> None:
        self.router.publish("$G", self.kept[place][1], b"", b"", text)
        self.router.flush()

    def device(self, version: int = 4, **settings: Any) -> Device:
        """A client after CONNACK; with version 0, before CONNECT."""
        device = Device(f"d{len(self.peers)}", self.log)
        self.peers[device.name] = device
        device.fleet = self
        device.link = self.router.attach(device, PeerKind.CLIENT, len(self.peers), "$G")
        device.link.options = OPTIONS
        device.mqtt = self.router.mqtt_link(device.link, device, 200_000)
        if version:
            device.mqtt.start(MqttSettings(version, **settings), self.tickets)
        return device
