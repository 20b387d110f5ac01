"""The subjects on which servers exchange the sessions and messages of MQTT.

Clients receive none of that. The other subjects below ``$MQTT.`` belong to applications.
"""

from __future__ import annotations

__all__ = ["ALL_MESSAGES", "COPIES", "is_for_mqtt", "split_carrier"]

#: The prefixes for the copies of a message: for persistent sessions, and as a retained message.
COPIES = (b"$MQTT.msgs.", b"$MQTT.rmsgs.")
#: How a session store subscribes to all copies. Unlike ``$MQTT.msgs.>``, this form is meant only
#: for the servers that use the store: see :mod:`pubsub.mqtt.store.interest`.
ALL_MESSAGES = (b"$MQTT.msgs.*", b"$MQTT.msgs.*.>")
_CARRIERS = (*COPIES, b"$MQTT.pub.")

_OURS = (b"msgs", b"JSA", b"rmsgs", b"store", b"pub")
#: A nats-server can be a member of the cluster, or its hub.
_OF_NATS_SERVER = (b"sub", b"sess", b"qos2", b"out", b"deliver")
_PREFIXES = tuple(b"$MQTT.%b." % token for token in (*_OURS, *_OF_NATS_SERVER))


def split_carrier(subject: bytes) -> tuple[bytes, bytes]:
    """The prefix of a subject that carries a message for another subject, or ``b""``; and that
    other subject, whose rules apply to the message."""
    cut = subject.index(b".", 6) + 1 if subject.startswith(_CARRIERS) else 0
    return subject[:cut], subject[cut:]


def is_for_mqtt(subject: bytes) -> bool:
    """Whether servers use a subject, or all that match a pattern."""
    return subject[:6] == b"$MQTT." and (subject.startswith(_PREFIXES) or subject == b"$MQTT.state")
