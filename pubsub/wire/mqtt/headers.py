"""The flags and properties of a message as NATS headers, and back.

``Nmqtt-Pub`` is always the first header and ``Nmqtt-Retain`` the second, so that delivering finds
them without a search. Text that a header cannot hold is percent-encoded.
"""

from __future__ import annotations

import re
from base64 import b64decode, b64encode
from urllib.parse import unquote_to_bytes

from pubsub.wire.mqtt.fields import MAX_STRING, is_text
from pubsub.wire.mqtt.properties import Properties, Property
from pubsub.wire.mqtt.topics import is_topic, to_topic

__all__ = [
    "correlation_line",
    "expires_at",
    "is_from_mqtt",
    "is_passed_on",
    "is_retained",
    "parse_reply",
    "qos_of",
    "reply_token",
    "retained_headers",
    "to_headers",
    "to_properties",
    "with_lines",
    "with_message_id",
]

_STARTS = [b"NATS/1.0\r\nNmqtt-Pub:%d\r\n" % qos for qos in range(3)]
_QOS = {start: qos for qos, start in enumerate(_STARTS)}
_START = len(_STARTS[0])
_RETAIN = b"Nmqtt-Retain:1\r\n"
_MESSAGE_ID = b"Nats-Msg-Id"
#: The ids that the server adds begin so. They are no user properties.
_OWN_ID = b"$MQTT."

_EXPIRES = re.compile(rb"\r\nNmqtt-Expires: ?([0-9]{1,18})\r")
_MESSAGE_IDS = re.compile(rb"\r\nNats-Msg-Id:([^\r]*)")
_NAME = re.compile(rb"(?!Nmqtt-|Nats-|Content-Type\Z)[!-9;-~]+|Nats-Msg-Id")
_VALUE = re.compile(rb"(?! )[^\x00-\x1f\x7f]*(?<! )")
_BASE64 = re.compile(rb"[A-Za-z0-9+/]*={0,2}")
_QUOTED = [b"%%%02X" % n if n <= 0x20 or n in b"%=\x7f" else b"%c" % n for n in range(256)]


def _quote(text: bytes) -> bytes:
    return b"".join(map(_QUOTED.__getitem__, text))


def _from_base64(text: bytes) -> bytes | None:
    return b64decode(text) if len(text) % 4 == 0 and _BASE64.fullmatch(text) else None


def to_headers(qos: int, retain: bool, properties: Properties, now: float) -> bytes:
    """The header block of a PUBLISH or a will; ``now`` is in seconds since the epoch."""
    lines = [_STARTS[qos], _RETAIN if retain else b""]
    for key, value in properties.items():
        if key == Property.PAYLOAD_FORMAT_INDICATOR:
            lines.append(b"Nmqtt-Format:%d\r\n" % value)
        elif key == Property.MESSAGE_EXPIRY_INTERVAL:
            lines.append(b"Nmqtt-Expires:%d\r\n" % (int(now) + value))
        elif key == Property.CONTENT_TYPE and _VALUE.fullmatch(value):
            lines.append(b"Content-Type: %b\r\n" % value)
        elif key == Property.CONTENT_TYPE:
            lines.append(b"Nmqtt-Type:%b\r\n" % _quote(value))
        elif key == Property.RESPONSE_TOPIC:
            lines.append(b"Nmqtt-Response:%b\r\n" % _quote(value))
        elif key == Property.CORRELATION_DATA:
            lines.append(correlation_line(value))
    for name, value in properties.get(Property.USER_PROPERTY, ()):
        if _NAME.fullmatch(name) and _VALUE.fullmatch(value) and not value.startswith(_OWN_ID):
            lines.append(b"%b: %b\r\n" % (name, value))
        else:
            lines.append(b"Nmqtt-Property:%b=%b\r\n" % (_quote(name), _quote(value)))
    return b"".join(lines) + b"\r\n"


def to_properties(headers: bytes) -> Properties:
    """The properties for any header block, without the expiry.

    A header that would make the packet invalid is left out: NATS clients can write any bytes.
    """
    found: Properties = {}
    pairs = []
    for line in headers.split(b"\n")[1:]:
        name, colon, value = line.partition(b":")
        value = value.strip(b" \t\r")
        if not colon or (name == _MESSAGE_ID and value.startswith(_OWN_ID)):
            continue
        if name == b"Nmqtt-Property":
            name, _, value = value.partition(b"=")
            pairs.append((unquote_to_bytes(name), unquote_to_bytes(value)))
        elif name != b"Content-Type" and not name.startswith(b"Nmqtt-"):
            pairs.append((name, value))
        elif single := _single_property(name, value):
            found.setdefault(*single)
    if pairs:
        found[Property.USER_PROPERTY] = [pair for pair in pairs if all(map(is_text, pair))]
    return found


def _single_property(name: bytes, value: bytes) -> tuple[Property, int | bytes] | None:
    if name == b"Nmqtt-Format" and value in (b"0", b"1"):
        return Property.PAYLOAD_FORMAT_INDICATOR, int(value)
    if name == b"Nmqtt-Correlation":
        data = _from_base64(value)
        return None if data is None or len(data) > MAX_STRING else (Property.CORRELATION_DATA, data)
    text = value if name == b"Content-Type" else unquote_to_bytes(value)
    if name in (b"Content-Type", b"Nmqtt-Type") and is_text(text):
        return Property.CONTENT_TYPE, text
    if name == b"Nmqtt-Response" and is_text(text) and is_topic(text):
        return Property.RESPONSE_TOPIC, text
    return None


def is_from_mqtt(headers: bytes) -> bool:
    """Whether a block begins as those of :func:`to_headers` do."""
    return headers[:_START] in _QOS


def qos_of(headers: bytes) -> int:
    """The QoS of a message; 0 for that of a NATS client."""
    return _QOS.get(headers[:_START], 0)


def is_retained(headers: bytes) -> bool:
    """Whether a message was published with RETAIN."""
    return headers.startswith(_RETAIN, _START) and is_from_mqtt(headers)


def is_passed_on(headers: bytes) -> bool:
    """Whether a stream or a service import has published a message again, which makes no copy for
    sessions. The headers of a PUBLISH, or from ``$MQTT.pub.``, never have these lines."""
    return b"\r\nNats-Stream: " in headers or b"\r\nNats-Request-Info: " in headers


def expires_at(headers: bytes) -> int:
    """The last second, since the epoch, in which a message is delivered; 0 for no limit."""
    found = _EXPIRES.search(headers)
    return int(found[1]) if found else 0


def with_lines(headers: bytes, lines: bytes) -> bytes:
    """A block, which may be ``b""``, with more lines at its end."""
    return b"%b%b\r\n" % (headers[:-2] or b"NATS/1.0\r\n", lines)


def with_message_id(headers: bytes, session: bytes, packet_id: int, number: int) -> bytes:
    """A block with an id by which a stream knows a repeated message, unless it has one."""
    if _MESSAGE_IDS.search(headers):
        return headers
    line = b"%b: %b%b.%d.%d\r\n" % (_MESSAGE_ID, _OWN_ID, session, packet_id, number)
    return with_lines(headers, line)


def retained_headers(headers: bytes, subject: bytes, is_empty: bool) -> bytes:
    """The block of a message in ``$MQTT_rmsgs``: with nats-server's headers."""
    # That stream must not drop the message as a duplicate of one on another topic.
    headers = _MESSAGE_IDS.sub(
        lambda found: b"\r\nNmqtt-Property:%b=%b" % (_MESSAGE_ID, _quote(found[1].strip())), headers
    )
    topic = to_topic(subject)
    named = b"Nmqtt-RTopic:%b\r\n" % topic if topic and _VALUE.fullmatch(topic) else b""
    flags = b"Nmqtt-RFlags:%b%x\r\n" % (b"-" if is_empty else b"", qos_of(headers) << 1 | 1)
    return with_lines(headers, named + flags)


def correlation_line(data: bytes) -> bytes:
    """The header line for Correlation Data."""
    return b"Nmqtt-Correlation:%b\r\n" % b64encode(data)


def reply_token(topic: bytes, correlation: bytes | None) -> bytes:
    """The last token of a request's reply subject: NATS services echo nothing else."""
    return b64encode(topic) + (b"" if correlation is None else b"-" + b64encode(correlation))


def parse_reply(token: bytes) -> tuple[bytes, bytes | None] | None:
    """The arguments of :func:`reply_token`; ``None`` for any other token."""
    first, dash, second = token.partition(b"-")
    topic, correlation = _from_base64(first), _from_base64(second)
    if topic is None or correlation is None or not (is_topic(topic) and is_text(topic)):
        return None
    return topic, correlation if dash else None
