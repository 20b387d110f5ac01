"""Header blocks: ``NATS/1.0[ status[ description]]``, ``Key: Value`` lines, a blank line.

The rules are those of nats-server and its clients: keys are case-sensitive, the first of several
equal keys applies, and the status is in the first line. The blank line belongs to the block.

A header begins after CR LF, and its key ends at the first colon. Its value ends at the next CR LF,
or with the block, and whitespace around it does not count. Read values with these functions, and
never compare a whole line: clients write ``Key:Value``, too. ``jetstream/native/headers.pyx`` and
``stored_headers.pyx`` are their compiled twins.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache
from operator import itemgetter
from typing import NamedTuple

__all__ = [
    "HeaderBlock",
    "build_headers",
    "get_header",
    "get_headers",
    "get_of_each",
    "parse_headers",
]

PREAMBLE = b"NATS/1.0"
END = b"\r\n\r\n"


class HeaderBlock(NamedTuple):
    """A parsed header block."""

    #: 0 if there is none
    status: int
    description: bytes
    #: keys and values in order, equal keys included
    fields: tuple[tuple[bytes, bytes], ...]


def build_headers(
    fields: Iterable[tuple[bytes, bytes]] = (), status: int = 0, description: bytes = b""
) -> bytes:
    """Format a header block.

    :raises ValueError: for an empty key, a colon in a key, or CR or LF in any text, since the block
        would be parsed differently.
    """
    first = PREAMBLE
    if status:
        first += b" %d" % status
        if description:
            first += b" " + description
    lines = [first]
    for key, value in fields:
        if not key or b":" in key:
            raise ValueError(f"not a header key: {key!r}")
        lines.append(b"%b: %b" % (key, value))
    if any(b"\r" in line or b"\n" in line for line in lines):
        raise ValueError("CR or LF in a header")
    return b"\r\n".join(lines) + END


def parse_headers(block: bytes) -> HeaderBlock:
    """Parse ``block``; whitespace around values is removed.

    :raises ValueError: if the block does not begin with ``NATS/1.0`` or contains a line without a
        colon.
    """
    if not block.startswith(PREAMBLE):
        raise ValueError("a header block must begin with NATS/1.0")
    first, *lines = block.split(b"\r\n")
    status, description = 0, b""
    words = first[len(PREAMBLE) :].strip().split(b" ", 1)
    if words[0]:
        if not words[0].isdigit():
            raise ValueError(f"not a status: {words[0]!r}")
        status = int(words[0])
        description = words[1].strip() if len(words) > 1 else b""
    fields = []
    for line in lines:
        if not line:
            break
        key, colon, value = line.partition(b":")
        if not colon or not key:
            raise ValueError(f"not a header line: {line!r}")
        fields.append((key, value.strip()))
    return HeaderBlock(status, description, tuple(fields))


def get_header(block: bytes, key: bytes) -> bytes | None:
    """Return the value of the first header with exactly this key, ``None`` without one.

    The rest of the block is not parsed, since this function is called for each message.
    """
    start = block.find(b"\r\n%b:" % key)
    if start < 0:
        return None
    start += len(key) + 3
    end = block.find(b"\r\n", start)
    return block[start : end if end >= 0 else len(block)].strip()


def get_headers(block: bytes, prefix: bytes) -> dict[bytes, bytes]:
    """Return the result of :func:`get_header` for each key that begins with a prefix."""
    found: dict[bytes, bytes] = {}
    for rest in block.split(b"\r\n" + prefix)[1:]:
        key, colon, value = rest.partition(b"\r\n")[0].partition(b":")
        if colon:
            found.setdefault(prefix + key, value.strip())
    return found


@lru_cache(maxsize=16)
def _pattern_of(key: bytes) -> re.Pattern[bytes]:
    return re.compile(rb"(?s)\r\n%b:(.*?)(?:\r\n|\Z)" % re.escape(key))


def get_of_each(blocks: Iterable[bytes], key: bytes) -> tuple[list[bool], list[bytes]]:
    """Return whether each block has a header, and the results of :func:`get_header` for those that
    do. There is no Python code for each block."""
    found = [*map(_pattern_of(key).search, blocks)]
    return [*map(bool, found)], [*map(bytes.strip, map(itemgetter(1), filter(None, found)))]
