"""Bounds the work for the packets that a persistent session leaves behind in its socket.

A connection is read to its end after a reset, since devices send their packets and close at once.
A flood leaves megabytes there, which take minutes if each packet waits for its own commit. The
excess was never acknowledged, so MQTT lets the client rely on none of it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from twisted.logger import LogLevel

from pubsub.health.overloads import OverloadEvent

if TYPE_CHECKING:
    from pubsub.mqtt.clients.protocol import MqttProtocol

__all__ = ["LeftoverBudget"]

#: The bytes of SUBSCRIBE and UNSUBSCRIBE, and the least that a packet counts: 128 short packets.
_FILTER_BYTES, _PACKET_BYTES = 32 * 1024, 256
#: The pauses for the commits of messages: the default ``receive_maximum``, as one with QoS 2 can
#: take its own. A client of MQTT 3 does not learn of a lower one.
_PAUSES = 1024


class LeftoverBudget:
    """The work that was done for one connection since its reset."""

    __slots__ = ("_filter_bytes", "_has_skipped", "_pauses")

    def __init__(self) -> None:
        self._filter_bytes = self._pauses = 0
        self._has_skipped = False

    def admits_filters(self, client: MqttProtocol, size: int) -> bool:
        """Count a SUBSCRIBE or UNSUBSCRIBE; return whether it is processed."""
        if self._filter_bytes < _FILTER_BYTES:
            self._filter_bytes += max(size, _PACKET_BYTES)
            return True
        if not self._has_skipped:
            self._has_skipped = True
            _report(client, "SUBSCRIBE and UNSUBSCRIBE packets")
        return False

    def admits_messages(self, client: MqttProtocol) -> bool:
        """Count a pause for commits; return whether the next packets are read."""
        self._pauses += 1
        if self._pauses <= max(_PAUSES, client.context.options.mqtt.receive_maximum):
            return True
        _report(client, "unacknowledged messages")
        return False


def _report(client: MqttProtocol, packets: str) -> None:
    text = f"MQTT is overloaded: it skips the remaining {packets} of a client that has gone"
    client.log(LogLevel.warn, text)
    event = OverloadEvent(text, client.identity.account)
    client.context.registry.overloads.add("mqtt_packets", event, sender=client)
