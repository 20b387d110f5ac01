"""The reason codes of MQTT 5 (section 2.4), and the faults that carry one."""

from __future__ import annotations

import enum

from pubsub.errors import ClientFault, ClosedState

__all__ = [
    "MqttFault",
    "NotCommitted",
    "NotKept",
    "OverQuota",
    "Reason",
    "malformed",
    "protocol_error",
]


class Reason(enum.IntEnum):
    """The outcome of an operation; from 0x80 on, a failure."""

    SUCCESS = 0x00
    GRANTED_QOS_1 = 0x01
    GRANTED_QOS_2 = 0x02
    DISCONNECT_WITH_WILL_MESSAGE = 0x04
    NO_MATCHING_SUBSCRIBERS = 0x10
    NO_SUBSCRIPTION_EXISTED = 0x11
    CONTINUE_AUTHENTICATION = 0x18
    RE_AUTHENTICATE = 0x19
    UNSPECIFIED_ERROR = 0x80
    MALFORMED_PACKET = 0x81
    PROTOCOL_ERROR = 0x82
    IMPLEMENTATION_SPECIFIC_ERROR = 0x83
    UNSUPPORTED_PROTOCOL_VERSION = 0x84
    CLIENT_IDENTIFIER_NOT_VALID = 0x85
    BAD_USER_NAME_OR_PASSWORD = 0x86
    NOT_AUTHORIZED = 0x87
    SERVER_UNAVAILABLE = 0x88
    SERVER_BUSY = 0x89
    BANNED = 0x8A
    SERVER_SHUTTING_DOWN = 0x8B
    BAD_AUTHENTICATION_METHOD = 0x8C
    KEEP_ALIVE_TIMEOUT = 0x8D
    SESSION_TAKEN_OVER = 0x8E
    TOPIC_FILTER_INVALID = 0x8F
    TOPIC_NAME_INVALID = 0x90
    PACKET_IDENTIFIER_IN_USE = 0x91
    PACKET_IDENTIFIER_NOT_FOUND = 0x92
    RECEIVE_MAXIMUM_EXCEEDED = 0x93
    TOPIC_ALIAS_INVALID = 0x94
    PACKET_TOO_LARGE = 0x95
    MESSAGE_RATE_TOO_HIGH = 0x96
    QUOTA_EXCEEDED = 0x97
    ADMINISTRATIVE_ACTION = 0x98
    PAYLOAD_FORMAT_INVALID = 0x99
    RETAIN_NOT_SUPPORTED = 0x9A
    QOS_NOT_SUPPORTED = 0x9B
    USE_ANOTHER_SERVER = 0x9C
    SERVER_MOVED = 0x9D
    SHARED_SUBSCRIPTIONS_NOT_SUPPORTED = 0x9E
    CONNECTION_RATE_EXCEEDED = 0x9F
    MAXIMUM_CONNECT_TIME = 0xA0
    SUBSCRIPTION_IDENTIFIERS_NOT_SUPPORTED = 0xA1
    WILDCARD_SUBSCRIPTIONS_NOT_SUPPORTED = 0xA2


class MqttFault(ClientFault):
    """Ends the connection of an MQTT client; MQTT 5 tells it the ``reason``."""

    closed_state: ClosedState | None = ClosedState.PROTOCOL_VIOLATION

    def __init__(self, reason: Reason, detail: str = "") -> None:
        super().__init__(detail or reason.name.lower().replace("_", " "))
        self.reason = reason


class NotCommitted(ClientFault):
    """A message was not stored. The client has a reason code for it, and stays connected."""


class NotKept(ClientFault):
    """A message is acknowledged, although a stream refuses it for good."""


class OverQuota(MqttFault):
    """A quota has rejected a message. The stream logs that, at a limited rate.

    :param closes: the client can get no reason code for the message.
    """

    def __init__(self, detail: str, closes: bool) -> None:
        super().__init__(Reason.QUOTA_EXCEEDED, detail)
        if not closes:
            self.closed_state = None


def malformed(detail: str) -> MqttFault:
    """The fault for a packet that cannot be parsed."""
    return MqttFault(Reason.MALFORMED_PACKET, detail)


def protocol_error(detail: str) -> MqttFault:
    """The fault for a packet that can be parsed, but is not allowed."""
    return MqttFault(Reason.PROTOCOL_ERROR, detail)
