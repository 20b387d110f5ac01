"""Acknowledgements: the subjects to which clients publish them, and their payloads.

``$JS.ACK.<stream>.<consumer>.<deliveries>.<stream seq>.<consumer seq>.<time>.<pending>`` is the
reply subject of each message. Servers with several domains put the domain and a hash of the account
in front of the stream.
"""

from __future__ import annotations

import enum
from typing import NamedTuple

from pubsub.config.durations import parse_duration
from pubsub.values.jetstream import WITHHELD
from pubsub.wire.gojson import InvalidJson, decode_object
from pubsub.wire.long_json import LONG

__all__ = ["Ack", "AckKind", "Delivery", "read_ack", "read_delivery", "write_delivery"]

_SECOND = 1_000_000_000
#: number of tokens in the two forms
_SHORT, _LONG = 9, 11


class Delivery(NamedTuple):
    """The delivery that an acknowledgement refers to."""

    stream_seq: int
    consumer_seq: int
    #: how many times the message had been delivered
    times: int


def read_delivery(subject: bytes) -> Delivery | None:
    """Parse the subject of an acknowledgement; ``None`` if it is not valid."""
    tokens = subject.split(b".")
    if len(tokens) != _SHORT and len(tokens) < _LONG:
        return None
    start = 4 if len(tokens) == _SHORT else 6
    numbers = [each.lstrip(b"0") or each[:1] for each in tokens[start : start + 3]]
    if not all(number.isdigit() and len(number) <= 20 for number in numbers):
        return None
    count, stream_seq, consumer_seq = map(int, numbers)
    return Delivery(stream_seq, consumer_seq, count) if stream_seq else None


def write_delivery(delivery: Delivery, time: int, pending: int, zeros: bytes = b"") -> bytes:
    """The tokens that :func:`read_delivery` reads: the end of the reply subject of a message.

    :param time: when the message was stored, in nanoseconds since 1970.
    :param pending: the number of messages that follow.
    :param zeros: the number of leading zeros for each number but the time.
    """
    seq, consumer_seq, times = delivery
    if zeros:
        numbers = zip(zeros, (times, seq, consumer_seq, pending), strict=True)
        *first, last = (b"0" * count + b"%d" % number for count, number in numbers)
        return b".".join([*first, b"%d" % time, last])
    return b"%d.%d.%d.%d.%d" % (times, seq, consumer_seq, time, pending)


class AckKind(enum.Enum):
    """The kinds of acknowledgements."""

    #: the message is processed
    ACK = enum.auto()
    #: deliver the message again
    NAK = enum.auto()
    #: the client is still processing the message: restart ``ack_wait``
    PROGRESS = enum.auto()
    #: the message is processed; the acknowledgement is also a pull request
    NEXT = enum.auto()
    #: never deliver the message again
    TERM = enum.auto()
    #: from the server of the subscriber: a deny list has stopped the delivery
    WITHHELD = enum.auto()
    #: any other payload: it has no effect
    UNKNOWN = enum.auto()


class Ack(NamedTuple):
    """The payload of an acknowledgement."""

    kind: AckKind
    #: with NAK: nanoseconds until the next delivery, 0 to deliver immediately
    delay: int = 0
    #: with NEXT: the pull request; with TERM: the reason
    text: bytes = b""

    @property
    def is_final(self) -> bool:
        """Whether the message is not delivered again."""
        return self.kind in (AckKind.ACK, AckKind.NEXT, AckKind.TERM)


_PLAIN = {
    b"": Ack(AckKind.ACK),
    b"+ACK": Ack(AckKind.ACK),
    b"+OK": Ack(AckKind.ACK),
    b"+WPI": Ack(AckKind.PROGRESS),
    b"-NAK": Ack(AckKind.NAK),
    WITHHELD: Ack(AckKind.WITHHELD),
}


def read_ack(payload: bytes) -> Ack:
    """Parse the payload of an acknowledgement.

    An invalid delay counts as no delay, and so does one of more than
    :data:`~pubsub.wire.long_json.LONG` bytes. A longer reason is cut.
    """
    plain = _PLAIN.get(payload)
    if plain is not None:
        return plain
    if payload.startswith(b"+NXT"):
        return Ack(AckKind.NEXT, text=payload[4:])
    if payload.startswith(b"+TERM"):
        end = LONG + 5
        # A character of UTF-8 has up to three continuation bytes.
        while LONG + 2 < end < len(payload) and payload[end] & 0xC0 == 0x80:
            end -= 1
        return Ack(AckKind.TERM, text=payload[5:end].strip())
    if payload.startswith(b"-NAK"):
        return Ack(AckKind.NAK, _delay(payload[4:].strip()) if len(payload) <= LONG else 0)
    return Ack(AckKind.UNKNOWN)


def _delay(text: bytes) -> int:
    try:
        if text.startswith(b"{"):
            delay = decode_object(text).fields.get("delay", 0)
            return delay if type(delay) is int and delay > 0 else 0
        return max(0, round(parse_duration(text.decode("ascii", "replace")) * _SECOND))
    except InvalidJson, ValueError:
        return 0
