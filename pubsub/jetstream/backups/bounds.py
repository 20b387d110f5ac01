"""The limits for what a backup, or a file of nats-server, may expand to.

A few kilobytes of compressed data can stand for gigabytes. Messages are stored one after the other,
so the limits of the account apply to them. These limits are for the memory that a single entry
takes, for what is kept in memory until the end, and for the work on what is not stored at all.
"""

from __future__ import annotations

from pubsub.jetstream.backups.contents import InvalidArchive
from pubsub.wire.gojson import JsonObject, decode_object

__all__ = ["LARGEST_JSON", "PER_DELIVERY", "Bounds", "TooLarge", "check_size", "decode_bounded"]

_MIB = 1024 * 1024
#: A message: the highest ``max_payload`` that nats-server recommends, and that it accepts.
_USUAL_MESSAGE, _LARGEST_MESSAGE = 8 * _MIB, 64 * _MIB
#: A file of nats-server: usual ones have up to 8 MiB, and one message more.
_USUAL_FILE, _LARGEST_FILE = 16 * _MIB, 64 * _MIB
#: A configuration or a state, without the lists of a consumer's messages.
LARGEST_JSON = 4 * _MIB
#: Its arrays and objects, and all its values: decoded, each takes a hundred bytes or more.
_MOST_OBJECTS, _MOST_VALUES = 20_000, 200_000
#: The memory for each pending or redelivered message of a consumer, about.
PER_DELIVERY = 256
#: What is kept until the end: at least, and at most. In between, so much for each byte that may be
#: stored (a message has at least 30), and for each byte of the backup (a delivery has at least 2).
_HELD, _MOST_HELD, _HELD_PER_SPACE, _HELD_PER_BYTE = 32 * _MIB, 1024 * _MIB, 8, 500
#: The bytes of all files: at least, for each byte of the backup, and for each byte of a message.
_FILES, _FILES_PER_BYTE, _FILES_PER_MESSAGE = 256 * _MIB, 1000, 4
#: Files and deleted records, and one more for each byte of the backup: each has a checksum.
_SKIPPED = 100_000


class TooLarge(InvalidArchive):
    """The data exceeds a limit, which the text names."""


def check_size(what: str, size: int, most: int) -> None:
    """Check a size in bytes.

    :raises TooLarge: it is above the limit.
    """
    if size > most:
        raise TooLarge(f"{what} is too large: {size} bytes, and the limit is {most}")


def decode_bounded(what: str, text: bytes) -> JsonObject:
    """Decode a JSON object that takes little time and memory.

    :raises TooLarge: it would not.
    :raises pubsub.wire.gojson.InvalidJson: it is invalid.
    """
    check_size(what, len(text), LARGEST_JSON)
    if text.count(b"[") + text.count(b"{") > _MOST_OBJECTS or text.count(b",") > _MOST_VALUES:
        raise TooLarge(
            f"{what} is too large: the limits are {_MOST_OBJECTS} objects and {_MOST_VALUES} values"
        )
    return decode_object(text)


class Bounds:
    """The limits of one backup, and what it has used. All methods raise :class:`TooLarge`.

    :param space: the bytes that the stream may store.
    :ivar message: the maximum bytes of a message; ``file``: of a file of nats-server.
    :ivar received: the bytes of the backup so far, before decompression.
    :ivar used: the bytes of the messages that were found in files.
    """

    def __init__(self, space: int = 2**63) -> None:
        space = max(space, 0)
        self.message = min(_LARGEST_MESSAGE, _USUAL_MESSAGE + space)
        self.file = min(_LARGEST_FILE, _USUAL_FILE + space)
        self.received = self.used = 0
        self._most_held = min(_MOST_HELD, _HELD + _HELD_PER_SPACE * space)
        self._held = self._expanded = self._skipped = 0

    def check_held(self, size: int) -> None:
        """Check that so many more bytes may be kept in memory."""
        most = min(self._most_held, _HELD + _HELD_PER_BYTE * self.received)
        check_size("the part with consumers and indexes", self._held + size, most)

    def hold(self, size: int) -> None:
        """Count bytes that are kept in memory until the end."""
        self.check_held(size)
        self._held += size

    def expand(self, size: int) -> None:
        """Count the bytes of a file."""
        self._expanded += size
        most = _FILES + _FILES_PER_BYTE * self.received + _FILES_PER_MESSAGE * self.used
        check_size("the part without messages", self._expanded, most)

    def skip(self) -> None:
        """Count a file, or a record that is no message."""
        self._skipped += 1
        if self._skipped > _SKIPPED + self.received:
            most = _SKIPPED + self.received
            raise TooLarge(f"there are too many files and deleted records: the limit is {most}")
