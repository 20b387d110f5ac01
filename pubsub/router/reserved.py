"""The subjects on which servers exchange the sessions and messages of MQTT.

Clients receive none of that. The other subjects below ``$MQTT.`` belong to applications.
"""

from __future__ import annotations

__all__ = ["is_for_mqtt"]

_OURS = (b"msgs", b"JSA", b"rmsgs", b"store", b"pub")
#: A nats-server can be a member of the cluster, or its hub.
_OF_NATS_SERVER = (b"sub", b"sess", b"qos2", b"out", b"deliver")
_PREFIXES = tuple(b"$MQTT.%b." % token for token in (*_OURS, *_OF_NATS_SERVER))


def is_for_mqtt(subject: bytes) -> bool:
    """Whether servers use a subject, or all that match a pattern."""
    return subject[:6] == b"$MQTT." and (subject.startswith(_PREFIXES) or subject == b"$MQTT.state")
