"""Parses the packets of clients, and builds those of the server.

A *body* is a packet without its first byte and its length. ``version`` is the protocol level: 3 for
MQTT 3.1, 4 for 3.1.1, or 5. Each parser raises ``MqttFault`` for what the standard forbids.
"""

from __future__ import annotations

from collections.abc import Generator, Iterable
from typing import NamedTuple

from pubsub.wire.mqtt.fields import FieldReader, is_text, prefixed, varint
from pubsub.wire.mqtt.properties import Properties, Property, read_properties, write_properties
from pubsub.wire.mqtt.reasons import MqttFault, Reason, malformed, protocol_error
from pubsub.wire.mqtt.topics import is_topic

__all__ = [
    "AUTH", "CONNACK", "CONNECT", "DISCONNECT", "DUP", "MAX_FILTERS", "NO_LOCAL", "PINGREQ",
    "PINGRESP", "PUBACK", "PUBCOMP", "PUBLISH", "PUBREC", "PUBREL", "RETAIN", "RETAIN_AS_PUBLISHED",
    "SUBACK", "SUBSCRIBE", "UNSUBACK", "UNSUBSCRIBE", "Connect", "Publish", "Subscribe",
    "Unsubscribe", "Will", "acknowledgement", "auth", "check_first_byte", "connack",
    "connect_version", "disconnect", "name_of", "parse_acknowledgement", "parse_auth",
    "parse_connect", "parse_disconnect", "parse_length", "parse_publish", "parse_subscribe",
    "parse_unsubscribe", "publish_head", "suback", "unsuback",
]  # fmt: skip

#: The types: the upper half of the first byte.
CONNECT, CONNACK, PUBLISH, PUBACK, PUBREC, PUBREL, PUBCOMP = range(1, 8)
SUBSCRIBE, SUBACK, UNSUBSCRIBE, UNSUBACK, PINGREQ, PINGRESP, DISCONNECT, AUTH = range(8, 16)
_NAMES = (
    "type 0", "CONNECT", "CONNACK", "PUBLISH", "PUBACK", "PUBREC", "PUBREL", "PUBCOMP", "SUBSCRIBE",
    "SUBACK", "UNSUBSCRIBE", "UNSUBACK", "PINGREQ", "PINGRESP", "DISCONNECT", "AUTH",
)  # fmt: skip
#: The flags of PUBLISH. The QoS is between them.
DUP, RETAIN = 8, 1
#: The options of a subscription. The QoS is below them, and Retain Handling above.
NO_LOCAL, RETAIN_AS_PUBLISHED = 4, 8

#: In one packet. Parsing so many takes about 10 ms.
MAX_FILTERS = 10_000
#: a third of a millisecond
_FILTERS_IN_A_STEP = 256

_PROTOCOLS = {b"MQIsdp": (3,), b"MQTT": (4, 5)}
_CLEAN, _WILL, _WILL_QOS, _WILL_RETAIN, _PASSWORD, _USERNAME = 2, 4, 24, 32, 64, 128

#: The reason codes that a client may send.
_OF_PUBLISH = frozenset(b"\x00\x10\x80\x83\x87\x90\x91\x97\x99")
_OF_RELEASE = frozenset(b"\x00\x92")
_OF_AUTH = frozenset(b"\x00\x18\x19")
#: The client leaves anyway, and each code but 0 lets its will be published.
_OF_DISCONNECT = frozenset(range(256))

#: The codes of CONNACK before MQTT 5.
_RETURN_CODES: dict[int, int] = {
    Reason.SUCCESS: 0,
    Reason.UNSUPPORTED_PROTOCOL_VERSION: 1,
    Reason.CLIENT_IDENTIFIER_NOT_VALID: 2,
    Reason.SERVER_UNAVAILABLE: 3,
    Reason.SERVER_BUSY: 3,
    Reason.QUOTA_EXCEEDED: 3,
    Reason.USE_ANOTHER_SERVER: 3,
    Reason.CONNECTION_RATE_EXCEEDED: 3,
    Reason.BAD_USER_NAME_OR_PASSWORD: 4,
    Reason.NOT_AUTHORIZED: 5,
    Reason.BANNED: 5,
    # MQTT 3 has no code for a refused will; this one is nats-server's
    Reason.QOS_NOT_SUPPORTED: 0x10,
}


#: mosquitto sets this bit in the protocol level of a bridge with MQTT 3 (``try_private``).
_BRIDGE = 0x80


class Will(NamedTuple):
    """The message to publish when a connection ends without DISCONNECT."""

    topic: bytes
    payload: bytes
    qos: int
    retain: bool
    properties: Properties


class Connect(NamedTuple):
    """A CONNECT packet."""

    version: int
    client_id: bytes
    clean: bool
    #: seconds; 0 for none
    keepalive: int
    username: bytes | None
    password: bytes | None
    will: Will | None
    properties: Properties
    #: The client is a broker that forwards messages.
    is_bridge: bool = False


class Publish(NamedTuple):
    """A PUBLISH packet, without its flags."""

    #: may be empty if there is a topic alias
    topic: bytes
    #: 0 with QoS 0
    packet_id: int
    properties: Properties
    payload: bytes


class Subscribe(NamedTuple):
    """A SUBSCRIBE packet."""

    packet_id: int
    #: each with its byte of options
    filters: list[tuple[bytes, int]]
    #: the Subscription Identifier; 0 for none
    identifier: int


class Unsubscribe(NamedTuple):
    """An UNSUBSCRIBE packet."""

    packet_id: int
    filters: list[bytes]


def name_of(kind: int) -> str:
    """The name of a type of packets."""
    return _NAMES[kind]


# --- from clients -----------------------------------------------------------------------


def parse_length(start: bytes, max_packet: int) -> tuple[int, int] | None:
    """Where the body of a packet begins and ends, from up to five bytes; None if too few."""
    if start[0] < 0x10:
        raise protocol_error("there are no packets of type 0")
    size = 0
    for at, byte in enumerate(start[1:]):
        size |= (byte & 0x7F) << 7 * at
        if byte < 0x80:
            end = at + 2 + size
            if end > max_packet:
                detail = f"a packet of {end} bytes exceeds the limit of {max_packet}"
                raise MqttFault(Reason.PACKET_TOO_LARGE, detail)
            return at + 2, end
    if len(start) > 4:
        raise malformed("the length of a packet has too many bytes")
    return None


def check_first_byte(first: int, body: bytes, version: int) -> None:
    """Check that a client may send this type, with these flags."""
    kind, flags = first >> 4, first & 15
    if kind == PUBLISH:
        valid = flags >> 1 in (0, 1, 2, 5, 6)
    else:
        # MQTT 3.1 leaves these bits free.
        is_oldest = body.startswith(b"\0\6MQIsdp") if kind == CONNECT else version == 3
        valid = is_oldest or flags == (2 if kind in (PUBREL, SUBSCRIBE, UNSUBSCRIBE) else 0)
    if not valid and kind != CONNACK:
        raise malformed(f"{name_of(kind)} has the flags {flags:04b}")
    if kind in (CONNACK, SUBACK, UNSUBACK, PINGRESP) or (kind == AUTH and version < 5):
        raise protocol_error(f"a client cannot send {name_of(kind)}")


def connect_version(body: bytes) -> int:
    """The version in which to answer a CONNECT, even an invalid one."""
    if body.startswith(b"\0\6MQIsdp"):
        return 5 if sum(body[8:9]) & ~_BRIDGE > 5 else 4
    return 5 if body.startswith(b"\0\4MQTT") and sum(body[6:7]) & ~_BRIDGE >= 5 else 4


def parse_connect(body: bytes) -> Connect:
    """Parse CONNECT. The caller decides about an empty client id."""
    fields = FieldReader(body)
    versions, (version, flags, high, low) = _PROTOCOLS.get(fields.binary()), fields.take(4)
    if versions is None:
        raise malformed("the protocol is not MQTT")
    if is_bridge := version - _BRIDGE in (3, 4):
        version -= _BRIDGE
    if version not in versions:
        raise MqttFault(Reason.UNSUPPORTED_PROTOCOL_VERSION, f"unknown protocol level {version}")
    keepalive = high << 8 | low
    if (
        (version > 3 and flags & 1)
        or flags & _WILL_QOS == _WILL_QOS
        or (version > 3 and flags & (_WILL_QOS | _WILL_RETAIN) and not flags & _WILL)
        or (version < 5 and flags & (_USERNAME | _PASSWORD) == _PASSWORD)
    ):
        raise malformed(f"CONNECT has the flags {flags:08b}")
    properties = _properties(fields, version, "CONNECT")
    if properties and (
        Property.AUTHENTICATION_DATA in properties
        and Property.AUTHENTICATION_METHOD not in properties
    ):
        raise protocol_error("CONNECT has authentication data without a method")
    client_id = fields.binary()
    if not is_text(client_id):
        reason = Reason.CLIENT_IDENTIFIER_NOT_VALID if version == 5 else Reason.MALFORMED_PACKET
        raise MqttFault(reason, "the client id is not UTF-8, or has a control character")
    will = _will(fields, version, flags) if flags & _WILL else None
    # In MQTT 3.1, the length of the packet overrules these two flags.
    username = fields.text() if flags & _USERNAME and (version > 3 or fields) else None
    password = fields.binary() if flags & _PASSWORD and (version > 3 or fields) else None
    fields.finish()
    clean = bool(flags & _CLEAN)
    return Connect(
        version, client_id, clean, keepalive, username, password, will, properties, is_bridge
    )


def _will(fields: FieldReader, version: int, flags: int) -> Will:
    properties = _properties(fields, version, "will")
    topic = fields.text()
    if not is_topic(topic):
        raise MqttFault(Reason.TOPIC_NAME_INVALID, "the will's topic is empty, or has a wildcard")
    return Will(topic, fields.binary(), flags >> 3 & 3, bool(flags & _WILL_RETAIN), properties)


def _properties(fields: FieldReader, version: int, place: str) -> Properties:
    return read_properties(fields, place) if version == 5 else {}


def _packet_id(fields: FieldReader, reason: Reason = Reason.PROTOCOL_ERROR) -> int:
    """The standard names no reason code for the id 0; ours are those of mosquitto."""
    packet_id = fields.number(2)
    if not packet_id:
        raise MqttFault(reason, "the packet id is 0")
    return packet_id


def parse_publish(first: int, body: bytes, version: int) -> Publish:
    """Parse PUBLISH."""
    fields = FieldReader(body)
    topic = fields.text()
    if topic and not is_topic(topic):
        raise malformed("the topic of PUBLISH has a wildcard")
    packet_id = _packet_id(fields) if first & 6 else 0
    properties = _properties(fields, version, "PUBLISH")
    if properties and Property.SUBSCRIPTION_IDENTIFIER in properties:
        raise protocol_error("the PUBLISH of a client has a subscription identifier")
    if not topic and Property.TOPIC_ALIAS not in properties:
        raise protocol_error("PUBLISH has no topic")
    return Publish(topic, packet_id, properties, fields.rest())


def parse_acknowledgement(kind: int, body: bytes, version: int) -> tuple[int, int]:
    """The packet id and the reason of PUBACK, PUBREC, PUBREL or PUBCOMP."""
    fields = FieldReader(body)
    packet_id = _packet_id(fields)
    allowed = _OF_PUBLISH if kind <= PUBREC else _OF_RELEASE
    return packet_id, _outcome(fields, version, "acknowledgement", allowed)[0]


def _outcome(
    fields: FieldReader, version: int, place: str, allowed: frozenset[int]
) -> tuple[int, Properties]:
    """The end of a packet, where the reason and the properties are optional."""
    reason = fields.number(1) if fields and version == 5 else 0
    properties = _properties(fields, version, place) if fields else {}
    fields.finish()
    if reason not in allowed:
        raise protocol_error(f"{place} has the reason code {reason:#04x}")
    return reason, properties


def _filter(fields: FieldReader, earlier: int) -> bytes:
    if earlier == MAX_FILTERS:
        raise MqttFault(Reason.QUOTA_EXCEEDED, f"more than {MAX_FILTERS} filters in a packet")
    text = fields.text()
    if not text:
        raise malformed("a filter is empty")
    return text


def parse_subscribe(body: bytes, version: int) -> Generator[None, None, Subscribe]:
    """Parse SUBSCRIBE in steps; ``topics.parse_filter`` checks the wildcards."""
    fields = FieldReader(body)
    packet_id = _packet_id(fields, Reason.MALFORMED_PACKET)
    properties = _properties(fields, version, "SUBSCRIBE")
    filters: list[tuple[bytes, int]] = []
    while fields or not filters:
        text, options = _filter(fields, len(filters)), fields.take(1)[0]
        if options & 3 == 3 or options >= (0x30 if version == 5 else 3):
            raise malformed(f"a subscription has the options {options:08b}")
        if options & NO_LOCAL and text.startswith(b"$share/"):
            raise protocol_error("a shared subscription has No Local")
        filters.append((text, options))
        if not len(filters) % _FILTERS_IN_A_STEP:
            yield
    return Subscribe(packet_id, filters, properties.get(Property.SUBSCRIPTION_IDENTIFIER, 0))


def parse_unsubscribe(body: bytes, version: int) -> Generator[None, None, Unsubscribe]:
    """Parse UNSUBSCRIBE in steps."""
    fields = FieldReader(body)
    packet_id = _packet_id(fields, Reason.MALFORMED_PACKET)
    _properties(fields, version, "UNSUBSCRIBE")
    filters: list[bytes] = []
    while fields or not filters:
        filters.append(_filter(fields, len(filters)))
        if not len(filters) % _FILTERS_IN_A_STEP:
            yield
    return Unsubscribe(packet_id, filters)


def parse_disconnect(body: bytes, version: int) -> tuple[int, Properties]:
    """Parse DISCONNECT."""
    if not body:
        return 0, {}
    return _outcome(FieldReader(body), version, "DISCONNECT", _OF_DISCONNECT)


def parse_auth(body: bytes) -> tuple[int, Properties]:
    """Parse AUTH."""
    return _outcome(FieldReader(body), 5, "AUTH", _OF_AUTH)


# --- to clients -------------------------------------------------------------------------


def _packet(kind: int, body: bytes) -> bytes:
    return b"%c%b%b" % (kind << 4 | (2 if kind == PUBREL else 0), varint(len(body)), body)


def connack(
    version: int, reason: int, session_present: bool = False, properties: Properties | None = None
) -> bytes:
    """CONNACK; ``b""`` if this version has no code for the reason, and only closes."""
    if version == 5:
        return _packet(CONNACK, b"%c%c%b" % (session_present, reason, write_properties(properties)))
    if reason not in _RETURN_CODES:
        return b""
    return b"\x20\2%c%c" % (session_present and version == 4, _RETURN_CODES[reason])


def publish_head(
    flags: int, topic: bytes, packet_id: int, properties: Properties | None, size: int
) -> bytes:
    """PUBLISH up to its payload of ``size`` bytes. Before MQTT 5, ``properties`` is None."""
    fields = prefixed(topic)
    if flags & 6:
        fields += packet_id.to_bytes(2, "big")
    if properties is not None:
        fields += write_properties(properties)
    return b"%c%b%b" % (PUBLISH << 4 | flags, varint(len(fields) + size), fields)


def acknowledgement(kind: int, packet_id: int, reason: int = 0) -> bytes:
    """PUBACK, PUBREC, PUBREL or PUBCOMP; with a ``reason`` only in MQTT 5."""
    return _packet(kind, packet_id.to_bytes(2, "big") + (b"%c" % reason if reason else b""))


def suback(version: int, packet_id: int, reasons: Iterable[int]) -> bytes:
    """SUBACK, from the reasons of MQTT 5."""
    codes = b"\0" + bytes(reasons) if version == 5 else bytes(min(each, 0x80) for each in reasons)
    return _packet(SUBACK, packet_id.to_bytes(2, "big") + codes)


def unsuback(version: int, packet_id: int, reasons: Iterable[int]) -> bytes:
    """UNSUBACK, which has the reasons only in MQTT 5."""
    codes = b"\0" + bytes(reasons) if version == 5 else b""
    return _packet(UNSUBACK, packet_id.to_bytes(2, "big") + codes)


def disconnect(reason: int, properties: Properties | None = None) -> bytes:
    """DISCONNECT, which a server sends only in MQTT 5."""
    rest = write_properties(properties) if properties else b""
    return _packet(DISCONNECT, b"%c%b" % (reason, rest))


def auth(reason: int, properties: Properties) -> bytes:
    """An AUTH packet."""
    return _packet(AUTH, b"%c%b" % (reason, write_properties(properties)))
