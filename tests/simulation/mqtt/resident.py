"""A device that connects once, and relies on staying connected."""

from __future__ import annotations

import struct
from collections import Counter
from itertools import count
from typing import TYPE_CHECKING

from tests.mqtt.device import (
    CONNACK,
    PUBACK,
    PUBCOMP,
    PUBLISH,
    PUBREC,
    PUBREL,
    SUBACK,
    expiry,
    sized,
    text,
)
from tests.simulation.model import require
from tests.simulation.mqtt.connection import MqttConnection

if TYPE_CHECKING:
    from random import Random

    from tests.simulation.machine import Machine

__all__ = ["MANNERS", "Resident"]

#: How a device acknowledges: the seconds from which it chooses. A handover takes about 0.3.
MANNERS = {"at once": (0.0,), "late": (0.6,), "out of order": (0.0, 0.0, 0.003, 0.03, 0.6)}


class Resident:
    """It counts what it receives, and what was acknowledged to it, by payload.

    :param filters: those to subscribe to, all with ``qos``.
    """

    def __init__(
        self,
        machine: Machine,
        chance: Random,
        version: int,
        is_clean: bool,
        filters: tuple[str, ...] = (),
        qos: int = 0,
        manner: str = "at once",
    ) -> None:
        self._after, self._chance = machine.process.scheduler.after, chance
        self._version, self.filters, self.qos, self.delays = version, filters, qos, MANNERS[manner]
        self._kind = f"MQTT {version}, {'clean' if is_clean else 'persistent'}, {manner}, {machine}"
        self.client_id = f"resident{chance.getrandbits(48)}"
        self.is_ready = False
        self.received: Counter[bytes] = Counter()
        self.confirmed: set[bytes] = set()
        self._ids = count(1)
        #: by packet id, its own unanswered messages; and the ids that the server has in use
        self._open: dict[int, bytes] = {}
        self._in_flight: set[int] = set()
        self._window = chance.choice((5, 1000)) if version == 5 else 0xFFFF
        hello = text("MQTT") + struct.pack(">BBH", version, 0xC0 | is_clean << 1, 0)
        limit = struct.pack(">BH", 0x21, self._window)
        hello += self._properties(expiry(0 if is_clean else 600) + limit)
        hello += text(self.client_id) + text("A") + text("secret")
        self.connection = MqttConnection(machine, hello, self._got)

    def __str__(self) -> str:
        return f"{self.client_id} ({self._kind}, QoS {self.qos})"

    @property
    def is_busy(self) -> bool:
        return self.connection.is_open and bool(self._open or self._in_flight or not self.is_ready)

    def _properties(self, data: bytes = b"") -> bytes:
        return sized(data) if self._version == 5 else b""

    def _send(self, first: int, body: bytes) -> None:
        if self.connection.is_open:
            self.connection.send(first, body)

    def publish(self, topic: str, payload: bytes, qos: int) -> None:
        head = text(topic)
        if qos:
            self._open[packet_id := next(self._ids)] = payload
            head += struct.pack(">H", packet_id)
        self._send(PUBLISH << 4 | qos << 1, head + self._properties() + payload)

    def leave(self) -> None:
        self._send(0xE0, b"")

    def _got(self, first: int, body: bytes) -> None:
        kind, packet_id = first >> 4, int.from_bytes(body[:2], "big")
        if kind == CONNACK and self.filters:
            wanted = b"".join(text(each) + bytes([self.qos]) for each in self.filters)
            self._send(0x82, b"\xff\xff" + self._properties() + wanted)
        elif kind in (CONNACK, SUBACK):
            self.is_ready = body[-1] == self.qos if kind == SUBACK else not body[1]
        elif kind == PUBLISH:
            self._receive(first, body)
        elif kind == PUBREL:
            self._answer_later(PUBCOMP, packet_id)
        elif kind in (PUBACK, PUBREC, PUBCOMP):
            payload = self._open.pop(packet_id)
            if sum(body[2:3]) < 0x80:
                self.confirmed.add(payload)
                if kind == PUBREC:
                    self._open[packet_id] = payload
                    self._send(PUBREL << 4 | 2, body[:2])

    def _receive(self, first: int, body: bytes) -> None:
        at, qos = 2 + body[1], first >> 1 & 3
        require(not first & 8, 14, f"{self} gets DUP on its first connection")
        if qos:
            packet_id, at = int.from_bytes(body[at : at + 2], "big"), at + 2
            require(packet_id not in self._in_flight, 14, f"{self} gets an id that is in use")
            self._in_flight.add(packet_id)
            require(len(self._in_flight) <= self._window, 14, f"{self} gets too many messages")
            self._answer_later(PUBACK if qos == 1 else PUBREC, packet_id)
        self.received[body[at + (1 + body[at] if self._version == 5 else 0) :]] += 1

    def _answer_later(self, kind: int, packet_id: int) -> None:
        self._after(self._chance.choice(self.delays), self._answer, kind, packet_id)

    def _answer(self, kind: int, packet_id: int) -> None:
        if kind != PUBREC:
            self._in_flight.discard(packet_id)
        self._send(kind << 4, struct.pack(">H", packet_id))
