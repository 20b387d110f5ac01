"""The headers of published messages that contain instructions for the stream."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import lru_cache

from pubsub.config.durations import parse_duration
from pubsub.jetstream import errors
from pubsub.jetstream.errors import ApiError
from pubsub.wire.headers import get_header, get_headers
from pubsub.wire.message_ids import MSG_ID, id_key

__all__ = [
    "BATCH_COMMIT",
    "BATCH_ID",
    "BATCH_SEQUENCE",
    "EXPECTED_LAST_MSG_ID",
    "EXPECTED_LAST_SEQ",
    "EXPECTED_LAST_SUBJECT_SEQ",
    "EXPECTED_LAST_SUBJECT_SEQ_SUBJECT",
    "EXPECTED_STREAM",
    "INCREMENT",
    "LARGEST",
    "MAX_HEADERS",
    "MAX_SUBJECT",
    "MSG_ID",
    "NOT_A_NUMBER",
    "NO_EXPIRY",
    "PURGE",
    "REQUIRED_API_LEVEL",
    "ROLLUP",
    "SCHEDULE",
    "SCHEDULER",
    "SCHEDULE_NEXT",
    "TTL",
    "add_headers",
    "is_ttl",
    "read_headers",
    "read_number",
    "read_ttl",
    "set_header",
    "without_headers",
    "without_prefixes",
]

EXPECTED_STREAM = b"Nats-Expected-Stream"
EXPECTED_LAST_SEQ = b"Nats-Expected-Last-Sequence"
EXPECTED_LAST_SUBJECT_SEQ = b"Nats-Expected-Last-Subject-Sequence"
EXPECTED_LAST_SUBJECT_SEQ_SUBJECT = b"Nats-Expected-Last-Subject-Sequence-Subject"
EXPECTED_LAST_MSG_ID = b"Nats-Expected-Last-Msg-Id"
ROLLUP = b"Nats-Rollup"
TTL = b"Nats-TTL"
SOURCE = b"Nats-Stream-Source"
MARKER_REASON = b"Nats-Marker-Reason"
REQUEST_INFO = b"Nats-Request-Info"
REQUIRED_API_LEVEL = b"Nats-Required-Api-Level"
BATCH_ID = b"Nats-Batch-Id"
BATCH_SEQUENCE = b"Nats-Batch-Sequence"
BATCH_COMMIT = b"Nats-Batch-Commit"
INCREMENT = b"Nats-Incr"
SCHEDULE = b"Nats-Schedule"
SCHEDULER = b"Nats-Scheduler"
SCHEDULE_NEXT = b"Nats-Schedule-Next"
#: the value of ``Nats-Schedule-Next`` that ends a schedule
PURGE = b"purge"

_FIRST_LINE = b"NATS/1.0"
_ONE_LINE = bytes.maketrans(b"\r\n", b"  ")
_SECOND = 1_000_000_000
#: Recovery rejects records above this size (nats-server: rlBadThresh)
LARGEST = 32 * 1024 * 1024
#: the maximum bytes of all headers of a message
MAX_HEADERS = 65_535
#: A stored message has two bytes for the length of its subject.
MAX_SUBJECT = 65_535
#: the value of an invalid number: it equals no sequence
NOT_A_NUMBER = 2**64 - 1
#: ``Nats-TTL: never``
NO_EXPIRY = -1


# Several checks read the headers of one message in a row.
@lru_cache(1)
def read_headers(block: bytes) -> Mapping[bytes, bytes]:
    """The headers that begin with ``Nats-``, the first of each name; most messages have none.
    ``MSG_ID`` has the key for duplicates: see :mod:`pubsub.wire.message_ids`."""
    if len(block) > 2 * MAX_HEADERS:
        # Too long even without the request info. The refusal needs only the message's batch.
        names = BATCH_ID, BATCH_SEQUENCE, BATCH_COMMIT
        return {name: value for name in names if (value := get_header(block, name)) is not None}
    given = get_headers(block, b"Nats-") if b"\r\nNats-" in block else {}
    if message_id := given.get(MSG_ID):
        given[MSG_ID] = id_key(block, message_id)
    return given


def read_number(value: bytes) -> int:
    """Parse a sequence; an invalid one gives a number that equals no sequence."""
    return int(value) if value.isdigit() and len(value) <= 20 else NOT_A_NUMBER


# Most applications use a few TTLs. Only valid values are kept, and those are short.
@lru_cache(256)
def read_ttl(value: bytes) -> int:
    """Parse a TTL into nanoseconds, without fractions of a second; 0 stands for no TTL,
    :data:`NO_EXPIRY` for ``never``.

    :raises ApiError: the value is neither a number of seconds, a Go duration, nor ``never``.
    """
    if value.lower() == b"never":
        return NO_EXPIRY
    # Go parses "0" as a duration, which is too short, and "00" as a number
    if value.isdigit() and len(value) < 19 and value != b"0":
        return int(value) * _SECOND
    try:
        nanos = round(parse_duration(value.decode("ascii", "replace")) * _SECOND)
    except ValueError:
        nanos = 0
    if nanos < _SECOND:
        raise ApiError(errors.MESSAGE_TTL_INVALID)
    return nanos - nanos % _SECOND


def is_ttl(value: bytes) -> bool:
    """Whether a value is a valid TTL other than 0."""
    try:
        return bool(value and read_ttl(value))
    except ApiError:
        return False


def without_headers(block: bytes, names: Iterable[bytes]) -> bytes:
    """Remove the headers of these names from a block; ``b""`` if no header is left."""
    return without_prefixes(block, tuple(name + b":" for name in names))


def without_prefixes(block: bytes, unwanted: tuple[bytes, ...]) -> bytes:
    """Remove the headers whose names begin with one of these; ``b""`` if no header is left."""
    lines = [line for line in block.split(b"\r\n") if not line.startswith(unwanted)]
    return b"" if not any(lines[1:]) else b"\r\n".join(lines)


def set_header(block: bytes, name: bytes, value: bytes) -> bytes:
    """Replace the value of a header, or append the header if the block does not have it."""
    start = block.find(b"\r\n%b:" % name)
    if start < 0:
        return add_headers(block, [(name, value)])
    start += len(name) + 3
    if block[start : start + 1] == b" ":
        start += 1
    _, end, rest = block[start:].partition(b"\r\n")
    return block[:start] + value + end + rest


def add_headers(block: bytes, fields: Iterable[tuple[bytes, bytes]]) -> bytes:
    """Append headers to a block; an empty block gives a new one.

    Line breaks in values become spaces: some values are texts of clients, which could add other
    headers that way.
    """
    start = block[:-2] if block else _FIRST_LINE + b"\r\n"
    lines = [(b"%b: %b" % field).translate(_ONE_LINE) + b"\r\n" for field in fields]
    return start + b"".join(lines) + b"\r\n"
