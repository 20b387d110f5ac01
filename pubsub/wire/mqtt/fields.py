"""The data types in packets (MQTT 5, section 1.5). Strings stay bytes, checked to be UTF-8."""

from __future__ import annotations

from pubsub.wire.mqtt.reasons import malformed

__all__ = ["MAX_STRING", "MAX_VARINT", "FieldReader", "is_text", "prefixed", "varint"]

#: What two bytes of length, and four times seven bits, can say.
MAX_STRING = 0xFFFF
MAX_VARINT = 0xFFFFFFF


def is_text(data: bytes) -> bool:
    """Whether a packet can have these bytes as a string."""
    try:
        data.decode()
    except UnicodeDecodeError:
        return False
    return 0 not in data and len(data) <= MAX_STRING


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
        high, low = self.take(2)
        return self.take(high << 8 | low)

    def text(self) -> bytes:
        """A string."""
        data = self.binary()
        if not is_text(data):
            raise malformed("a string is not UTF-8, or contains U+0000")
        return data

    def rest(self) -> bytes:
        """All that is left."""
        return self.take(len(self._data) - self._at)

    def finish(self) -> None:
        """Check that nothing is left."""
        if self:
            raise malformed("bytes follow the last field")
