"""The faults of MQTT clients that depend on the state of their link, for both routers."""

from __future__ import annotations

from pubsub.errors import ClientFault, go_quote
from pubsub.router.mqtt_keepers import is_over_quota
from pubsub.wire.mqtt.packets import name_of
from pubsub.wire.mqtt.reasons import (
    MqttFault,
    NotCommitted,
    NotKept,
    OverQuota,
    Reason,
    protocol_error,
)
from pubsub.wire.mqtt.topics import MAX_LEVELS

__all__ = ["bad_alias", "check_levels", "not_committed", "not_kept", "too_large", "wrong_packet"]


def bad_alias(alias: int, highest: int) -> MqttFault:
    """A topic alias is out of range, or has no topic yet."""
    if 0 < alias <= highest:
        return protocol_error(f"the topic alias {alias} has no topic")
    return MqttFault(Reason.TOPIC_ALIAS_INVALID, f"topic alias {alias}; the highest is {highest}")


def check_levels(subject: bytes) -> None:
    """Refuse the subject of a topic with too many levels."""
    if subject.count(b".") >= MAX_LEVELS:
        raise MqttFault(Reason.TOPIC_NAME_INVALID, f"a topic has more than {MAX_LEVELS} levels")


def wrong_packet(kind: int, packet_id: int) -> MqttFault:
    """A packet does not continue the exchange that has its id."""
    return protocol_error(f"unexpected {name_of(kind)} with the packet id {packet_id}")


def too_large(subject: bytes) -> ClientFault:
    """A message is left out, as the standard requires. The client is not told."""
    return ClientFault(
        f"A message on {go_quote(subject[:256])} exceeds the client's Maximum Packet Size,"
        " and is left out; further ones are not logged for this connection"
    )


def not_committed(cause: bytes, closes: bool) -> ClientFault:
    """A message was not stored. ``cause`` can be the answer of a stream."""
    detail = f"a message was not stored: {go_quote(cause[:256])}"
    if is_over_quota(cause):
        return OverQuota(detail, closes)
    return MqttFault(Reason.UNSPECIFIED_ERROR, detail) if closes else NotCommitted(detail)


def not_kept(cause: bytes) -> ClientFault:
    """A keeper refuses a message for good, and the client would repeat it without an answer."""
    detail = go_quote(cause[:256])
    return NotKept(f"A message is acknowledged, but a stream refuses it for good: {detail}")
