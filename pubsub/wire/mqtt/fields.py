"""The data types in packets (MQTT 5, section 1.5). Strings stay bytes, checked to be UTF-8."""

from __future__ import annotations

import re

from pubsub.wire.mqtt.reasons import malformed

__all__ = ["MAX_STRING", "MAX_VARINT", "FieldReader", "is_text", "prefixed", "varint"]

#: What two bytes of length, and four times seven bits, can say.
MAX_STRING = 0xFFFF
MAX_VARINT = 0xFFFFFFF

#: Control characters and non-characters. Clients may disconnect when they receive one, as those of
#: mosquitto do, so one publisher could lock others out (MQTT 5, sections 1.5.4 and 5.4.9).
_DISALLOWED = re.compile(
    "[\0-\x1f\x7f-\x9f\ufdd0-\ufdef"
    + "".join(chr(plane << 16 | low) for plane in range(17) for low in (0xFFFE, 0xFFFF))
    + "]"
)


def is_text(data: bytes) -> bool:
    """Whether a packet can have these bytes as a string."""
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return False
    return len(data) <= MAX_STRING and (text.isprintable() or not _DISALLOWED.search(text))


def prefixed(data: bytes) -> bytes:
    """A string or binary data, with its length."""
    return len(data).to_bytes(2, "big") + data


def varint(value: int) -> bytes:
    """A Variable Byte Integer."""
    if value < 0x80:
        return b"%c" % value
    return b"%c%b" % (value & 0x7F | 0x80, varint(value >> 7))


class FieldReader:
    """Reads the fields of a packet in order. Each method can raise ``MqttFault``."""

    __slots__ = ("_at", "_data")

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def __bool__(self) -> bool:
        """Whether bytes are left."""
        return self._at < len(self._data)

    def take(self, size: int) -> bytes:
        """So many bytes."""
        start = self._at
        self._at = end = start + size
        if end > len(self._data):
            raise malformed("a field is incomplete")
        return self._data[start:end]

    def number(self, size: int) -> int:
        """An integer of so many bytes."""
        return int.from_bytes(self.take(size), "big")

    def varint(self) -> int:
        """A Variable Byte Integer, which must have its shortest form."""
        value = 0
        for shift in (0, 7, 14, 21):
            byte = self.take(1)[0]
            if shift and not byte:
                break
            value |= (byte & 0x7F) << shift
            if byte < 0x80:
                return value
        raise malformed("an integer has too many bytes")

    def binary(self) -> bytes:
        """Bytes behind their length."""
        data, start = self._data, self._at + 2
        self._at = end = start + int.from_bytes(data[start - 2 : start], "big")
        if end > len(data):
            raise malformed("a field is incomplete")
        return data[start:end]

    def text(self) -> bytes:
        """A string."""
        data = self.binary()
        if not is_text(data):
            raise malformed("a string is not UTF-8, or has a control character or a non-character")
        return data

    def rest(self) -> bytes:
        """All that is left."""
        return self.take(len(self._data) - self._at)

    def finish(self) -> None:
        """Check that nothing is left."""
        if self._at < len(self._data):
            raise malformed("bytes follow the last field")
