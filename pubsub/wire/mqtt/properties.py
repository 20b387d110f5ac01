"""The properties of MQTT 5 (section 2.2.2): one table, which reading and writing follow."""

from __future__ import annotations

import enum
from typing import Any, NamedTuple

from pubsub.wire.mqtt.fields import FieldReader, prefixed, varint
from pubsub.wire.mqtt.reasons import MqttFault, Reason, malformed, protocol_error
from pubsub.wire.mqtt.topics import is_topic

__all__ = ["MAX_USER_PROPERTIES", "Properties", "Property", "read_properties", "write_properties"]

#: In one packet. Python reads so many in about two milliseconds.
MAX_USER_PROPERTIES = 1024


class Property(enum.IntEnum):
    """The identifier of a property."""

    PAYLOAD_FORMAT_INDICATOR = 0x01
    MESSAGE_EXPIRY_INTERVAL = 0x02
    CONTENT_TYPE = 0x03
    RESPONSE_TOPIC = 0x08
    CORRELATION_DATA = 0x09
    SUBSCRIPTION_IDENTIFIER = 0x0B
    SESSION_EXPIRY_INTERVAL = 0x11
    ASSIGNED_CLIENT_IDENTIFIER = 0x12
    SERVER_KEEP_ALIVE = 0x13
    AUTHENTICATION_METHOD = 0x15
    AUTHENTICATION_DATA = 0x16
    REQUEST_PROBLEM_INFORMATION = 0x17
    WILL_DELAY_INTERVAL = 0x18
    REQUEST_RESPONSE_INFORMATION = 0x19
    RESPONSE_INFORMATION = 0x1A
    SERVER_REFERENCE = 0x1C
    REASON_STRING = 0x1F
    RECEIVE_MAXIMUM = 0x21
    TOPIC_ALIAS_MAXIMUM = 0x22
    TOPIC_ALIAS = 0x23
    MAXIMUM_QOS = 0x24
    RETAIN_AVAILABLE = 0x25
    USER_PROPERTY = 0x26
    MAXIMUM_PACKET_SIZE = 0x27
    WILDCARD_SUBSCRIPTION_AVAILABLE = 0x28
    SUBSCRIPTION_IDENTIFIER_AVAILABLE = 0x29
    SHARED_SUBSCRIPTION_AVAILABLE = 0x2A


#: The values are integers or bytes; that of USER_PROPERTY is a list of names with their values.
Properties = dict[Property, Any]

#: The types. Those of integers with a fixed size are that size.
_FLAG, _SHORT, _LONG, _VARINT, _TEXT, _BINARY, _PAIRS = 1, 2, 4, 5, 6, 7, 8


class _Row(NamedTuple):
    kind: int
    #: where a client may use the property; user properties are allowed everywhere
    places: tuple[str, ...] = ()
    may_be_zero: bool = True


_TABLE: dict[int, _Row] = {
    Property.PAYLOAD_FORMAT_INDICATOR: _Row(_FLAG, ("PUBLISH", "will")),
    Property.MESSAGE_EXPIRY_INTERVAL: _Row(_LONG, ("PUBLISH", "will")),
    Property.CONTENT_TYPE: _Row(_TEXT, ("PUBLISH", "will")),
    Property.RESPONSE_TOPIC: _Row(_TEXT, ("PUBLISH", "will")),
    Property.CORRELATION_DATA: _Row(_BINARY, ("PUBLISH", "will")),
    Property.SUBSCRIPTION_IDENTIFIER: _Row(_VARINT, ("PUBLISH", "SUBSCRIBE"), may_be_zero=False),
    Property.SESSION_EXPIRY_INTERVAL: _Row(_LONG, ("CONNECT", "DISCONNECT")),
    Property.ASSIGNED_CLIENT_IDENTIFIER: _Row(_TEXT),
    Property.SERVER_KEEP_ALIVE: _Row(_SHORT),
    Property.AUTHENTICATION_METHOD: _Row(_TEXT, ("CONNECT", "AUTH")),
    Property.AUTHENTICATION_DATA: _Row(_BINARY, ("CONNECT", "AUTH")),
    Property.REQUEST_PROBLEM_INFORMATION: _Row(_FLAG, ("CONNECT",)),
    Property.WILL_DELAY_INTERVAL: _Row(_LONG, ("will",)),
    Property.REQUEST_RESPONSE_INFORMATION: _Row(_FLAG, ("CONNECT",)),
    Property.RESPONSE_INFORMATION: _Row(_TEXT),
    Property.SERVER_REFERENCE: _Row(_TEXT, ("DISCONNECT",)),
    Property.REASON_STRING: _Row(_TEXT, ("acknowledgement", "DISCONNECT", "AUTH")),
    Property.RECEIVE_MAXIMUM: _Row(_SHORT, ("CONNECT",), may_be_zero=False),
    Property.TOPIC_ALIAS_MAXIMUM: _Row(_SHORT, ("CONNECT",)),
    Property.TOPIC_ALIAS: _Row(_SHORT, ("PUBLISH",)),
    Property.MAXIMUM_QOS: _Row(_FLAG),
    Property.RETAIN_AVAILABLE: _Row(_FLAG),
    Property.USER_PROPERTY: _Row(_PAIRS),
    Property.MAXIMUM_PACKET_SIZE: _Row(_LONG, ("CONNECT",), may_be_zero=False),
    Property.WILDCARD_SUBSCRIPTION_AVAILABLE: _Row(_FLAG),
    Property.SUBSCRIPTION_IDENTIFIER_AVAILABLE: _Row(_FLAG),
    Property.SHARED_SUBSCRIPTION_AVAILABLE: _Row(_FLAG),
}


def read_properties(packet: FieldReader, place: str) -> Properties:
    """Read the properties of a client, with their length.

    :param place: the name of the packet, ``"will"`` or ``"acknowledgement"``.
    """
    fields = FieldReader(packet.take(packet.varint()))
    found: Properties = {}
    while fields:
        number = fields.number(1)
        if number == Property.USER_PROPERTY:
            pairs = found.setdefault(Property.USER_PROPERTY, [])
            pairs.append((fields.text(), fields.text()))
            if len(pairs) > MAX_USER_PROPERTIES:
                detail = f"more than {MAX_USER_PROPERTIES} user properties"
                raise MqttFault(Reason.QUOTA_EXCEEDED, detail)
            continue
        row = _TABLE.get(number)
        if row is None or place not in row.places:
            raise malformed(f"{place} cannot have the property {number:#04x}")
        key, value = Property(number), _read_value(fields, row.kind)
        if key in found:
            raise protocol_error(f"{place} has {key.name} twice")
        if (
            (row.kind == _FLAG and value > 1)
            or not (value or row.may_be_zero)
            or (key == Property.RESPONSE_TOPIC and not is_topic(value))
        ):
            raise protocol_error(f"{place} has an invalid {key.name}")
        found[key] = value
    return found


def _read_value(fields: FieldReader, kind: int) -> Any:
    if kind <= _LONG:
        return fields.number(kind)
    if kind == _VARINT:
        return fields.varint()
    return fields.text() if kind == _TEXT else fields.binary()


def write_properties(properties: Properties | None) -> bytes:
    """Properties in their order, with their length. SUBSCRIPTION_IDENTIFIER is a sequence here."""
    parts = []
    for key, value in (properties or {}).items():
        kind = _TABLE[key].kind
        if kind == _PAIRS:
            parts += [b"%c%b%b" % (key, prefixed(name), prefixed(text)) for name, text in value]
        elif kind == _VARINT:
            parts += [b"%c%b" % (key, varint(each)) for each in value]
        elif kind <= _LONG:
            parts.append(b"%c%b" % (key, value.to_bytes(kind, "big")))
        else:
            parts.append(b"%c%b" % (key, prefixed(value)))
    data = b"".join(parts)
    return varint(len(data)) + data
