"""A device that connects once, with a will and a short session."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

from tests.mqtt.device import CONNACK, expiry, sized, text
from tests.simulation.mqtt.connection import MqttConnection
from tests.simulation.mqtt.model import WILLS

if TYPE_CHECKING:
    from tests.simulation.machine import Machine
    from tests.simulation.mqtt.simulation import MqttSimulation

__all__ = ["Visitor"]


class Visitor:
    """It subscribes and acknowledges nothing, so the store has messages until its session expires.

    :param seconds: its Session Expiry Interval.
    :param delay: that of its will.
    """

    def __init__(
        self, simulation: MqttSimulation, machine: Machine, seconds: int = 0, delay: int = 0
    ) -> None:
        self._simulation = simulation
        self.will = b"visitor %d" % simulation.count()
        simulation.trace(f"{self.will!r} connects to {machine}, expiry {seconds}, delay {delay}")
        hello = text("MQTT") + b"\x05\xce\x00\x00" + sized(expiry(seconds)) + text(self.will)
        hello += sized(struct.pack(">BI", 0x18, delay)) + text(WILLS) + text(self.will)
        self.connection = MqttConnection(machine, hello + text("A") + text("secret"), self._got)

    def _got(self, first: int, body: bytes) -> None:
        if first >> 4 == CONNACK and not body[1]:
            self._simulation.wills.accepted[self.will] = self.connection
            self.connection.send(0x82, b"\x00\x01\x00" + text("a/0") + b"\x01")

    def vanish(self) -> None:
        """Close without DISCONNECT."""
        self._simulation.trace(f"{self.will!r} vanishes")
        self.connection.leave(silently=False)

    def disconnect(self) -> None:
        """Withdraw the will."""
        del self._simulation.wills.accepted[self.will]
        self.connection.send(0xE0, b"")
