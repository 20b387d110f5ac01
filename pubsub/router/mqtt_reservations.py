"""Chooses the packet ids of a reservation; for both routers.

:mod:`pubsub.router.python.mqtt_tickets` has the theory. A reservation takes a commit, so it covers
the messages that wait in the input, too. It never covers an id that the client has not used, since
no PUBREL would end that reservation.
"""

from __future__ import annotations

from collections.abc import Container
from contextlib import suppress

from pubsub.wire.mqtt.fields import FieldReader
from pubsub.wire.mqtt.packets import DUP, PUBLISH, RETAIN
from pubsub.wire.mqtt.reasons import MqttFault

__all__ = ["LOOKAHEAD", "begin_reservation"]

#: The bytes and the packets that are searched, in about 0.1 ms.
LOOKAHEAD, _PACKETS = 64 * 1024, 64
_WITH_QOS_2 = PUBLISH << 4 | 2 << 1


def begin_reservation(
    reservations: dict[int, int], received: Container[int], packet_id: int, following: bytes
) -> list[int]:
    """Add a packet id, and the new ones in the input that follows its packet; return them."""
    found, packets = {packet_id: 0}, FieldReader(following)
    # The input may end anywhere. The parser reports a malformed packet when it gets there.
    with suppress(MqttFault):
        for _ in range(_PACKETS if following else 0):
            first, body = packets.number(1), FieldReader(packets.take(packets.varint()))
            if first & ~(DUP | RETAIN) == _WITH_QOS_2:
                body.binary()
                other = body.number(2)
                if other and other not in received and other not in reservations:
                    found[other] = 0
    reservations.update(found)
    return [*found]
