"""The streams and subjects that MQTT uses in each account."""

from __future__ import annotations

from pubsub.values.digests import short_hash
from pubsub.values.mqtt_streams import RETAINED_STREAM, STATE_STREAM

__all__ = [
    "LONGEST_QUEUED",
    "MESSAGES",
    "PUBLISH",
    "RETAINED",
    "RETAINED_STREAM",
    "SERVERS",
    "STATE_STREAM",
    "address",
]

#: The prefixes for the copies of a message, as in nats-server: with QoS 1 or 2, and with RETAIN.
MESSAGES = b"$MQTT.msgs."
RETAINED = b"$MQTT.rmsgs."
#: NATS clients publish here like MQTT clients.
PUBLISH = b"$MQTT.pub."
#: Answers to a server. MQTT clients cannot subscribe to them, unlike to ``_INBOX.``.
SERVERS = b"$MQTT.JSA."

#: The longest subject of a message for a session. A stream takes 65,535 bytes, with the prefix.
LONGEST_QUEUED = 65_400


def address(domain: str, stream: str, created: str) -> bytes:
    """The subject for requests to the server that runs one of the streams.

    The arguments are fields of the stream's info. A hub and its leaf node may both have such a
    stream, even without domains; this way a server reaches the one that its JetStream API shows.
    """
    return b"$MQTT.store." + short_hash(f"{domain} {stream} {created}", 12)
