"""``ack_wait`` for a clean session of MQTT 3, whose messages are in no store."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pubsub.wire.mqtt.packets import DUP

if TYPE_CHECKING:
    from pubsub.mqtt.clients.protocol import MqttProtocol

__all__ = ["Repeats"]

#: Looks at the copies within ``ack_wait``. A repeat is late by at most the time between two.
_LOOKS = 4


class Repeats:
    """Sends the unacknowledged messages and PUBRELs of a link again."""

    __slots__ = ("_client", "_pause", "_seen")

    def __init__(self, client: MqttProtocol, ack_wait: float) -> None:
        self._client, self._pause = client, ack_wait / _LOOKS
        #: by packet id, a copy and how often it was seen; ``None`` while no look is planned
        self._seen: dict[int, tuple[object, int]] | None = None
        client.mqtt.copies = {}

    def watch(self) -> None:
        """Look at the copies until there are none."""
        if self._seen is None:
            self._seen = {}
            self._client.context.deadlines.add(self._pause, Repeats._look, self)

    def _look(self) -> None:
        client, link, before = self._client, self._client.link, self._seen or {}
        if link is None or client.closed_state is not None or not client.mqtt.copies:
            self._seen = None
            return
        # a client that has not read the first copy gets no second one
        mqtt, is_reading, self._seen = client.mqtt, not link.pending_bytes, {}
        for packet_id, copy in [*mqtt.copies.items()]:
            known, looks = before.get(packet_id, (None, 0))
            looks = looks if known is copy else 0
            if looks >= _LOOKS and is_reading:
                subject, payload, flags, token = mqtt.copies.pop(packet_id)
                if subject:
                    mqtt.send(subject, b"", payload, flags | DUP, (), token, packet_id)
                else:
                    mqtt.release(packet_id, token)
                looks = 0
            self._seen[packet_id] = mqtt.copies.get(packet_id), looks + 1
        link.flush()
        client.context.deadlines.add(self._pause, Repeats._look, self)
