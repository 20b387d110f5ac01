"""Writes the stamps into a header block, and removes those that a client has written.

Clients differ in how they read headers: in letter case, in white space, and in whether CR or LF
alone ends a line. So a block is brought into the one form that all read alike.
"""

from __future__ import annotations

import re
from functools import lru_cache
from urllib.parse import quote, unquote_to_bytes

from pubsub.errors import MaximumPayloadViolation
from pubsub.wire.headers import END, PREAMBLE

__all__ = ["MARKERS", "stamp_lines", "with_stamps"]

#: An MQTT 5 subscriber gets ``Nmqtt-Property: NAME=VALUE``, which is percent-encoded, as a header.
MARKERS = _OWN, _PROPERTY = b"pubsub-", b"nmqtt-property"
_NAMES = ("Pubsub-User", "Pubsub-Account", "Pubsub-Client-Id")
_STAMP = re.compile(rb"\W*pubsub-(?:user|account|client-id)\W*", re.IGNORECASE)
#: The longest block that is examined line by line, which then takes up to 10 ms. Streams store no
#: longer one.
_LONGEST = 65_535


def _as_text(name: str) -> str:
    """Percent-encode what a reader would trim, take for the end of a line, or not see."""
    ends = (0, len(name) - 1)
    return "".join(
        each
        if each.isprintable() and each != "%" and (each != " " or at not in ends)
        else quote(each, errors="surrogatepass")
        for at, each in enumerate(name)
    )


@lru_cache(maxsize=4096)
def stamp_lines(user: str, account: str, client_id: str) -> bytes:
    """Return the header lines for the names that are not empty."""
    stamps = zip(_NAMES, (user, account, client_id), strict=True)
    return "".join(f"{key}: {_as_text(name)}\r\n" for key, name in stamps if name).encode()


def _is_stamp(line: bytes) -> bool:
    key, _, value = line.partition(b":")
    if key.lower() == _PROPERTY:
        key = unquote_to_bytes(value.partition(b"=")[0])
    return _STAMP.fullmatch(key) is not None


def _is_whole(headers: bytes) -> bool:
    """Whether a reader would find further lines at the end of a block."""
    ends = headers.find(b"\n\r\n") == len(headers) - 3 and headers.find(b"\n\n") < 0
    return ends and headers[:8] == PREAMBLE and headers[-4:] == END


def with_stamps(headers: bytes, stamps: bytes) -> bytes:
    """Return a block whose only stamps are these lines, which may be none.

    :raises pubsub.errors.MaximumPayloadViolation: it is too long to be examined.
    """
    if not headers:
        return b"%b\r\n%b\r\n" % (PREAMBLE, stamps) if stamps else headers
    lowered = headers.lower()
    if lowered.find(_OWN) == lowered.find(_PROPERTY) == -1 and _is_whole(headers):
        return b"%b%b\r\n" % (headers[:-2], stamps)
    if len(headers) > _LONGEST:
        raise MaximumPayloadViolation(f"{len(headers)} vs {_LONGEST}, headers that may have stamps")
    lines = headers.splitlines()
    first = lines.pop(0) if headers.startswith(PREAMBLE) else PREAMBLE
    # some clients read the rest of the first line as a header
    first = PREAMBLE if _OWN in first.lower() else first
    kept = [line for line in lines if line and (b"-" not in line or not _is_stamp(line))]
    return b"%b\r\n%b\r\n" % (b"\r\n".join([first, *kept]), stamps)
