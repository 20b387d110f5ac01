"""The bytes between two servers.

A frame is a version, a checksum of the rest, a header, and records. A record is a kind, a size, and
that many bytes. Numbers are little-endian.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import Final

from pubsub.consensus.interfaces import ConsensusError
from pubsub.wire.crc32 import crc32

Buffer = bytes | memoryview

VERSION: Final = 1
#: No frame is longer, whatever limits its sender has.
MAX_FRAME: Final = 1 << 20

#: version, checksum
_PREFIX: Final = struct.Struct("<BI")
#: Sender; receiver; whether the sender has not heard the receiver for a while; the position of the
#: first record among all bytes of records that the sender has sent this way; the position up to
#: which it has received, or given up, those of the other way.
_HEADER: Final = struct.Struct("<II?QQ")
OVERHEAD: Final = _PREFIX.size + _HEADER.size
#: kind, size
RECORD_HEAD: Final = struct.Struct("<BI")


class RecordKind:
    """The kinds of records, and what they contain."""

    #: small messages of any groups, which only the engine reads
    MESSAGES: Final = 1
    #: :data:`APPEND_HEAD`, a message for the engine, and the bodies of its entries
    APPEND: Final = 2
    #: :data:`FRAGMENT_HEAD`, and a part of a record that is too large for a frame
    FRAGMENT: Final = 3
    #: :data:`CALL`, and a request to a state machine
    REQUEST: Final = 4
    #: :data:`CALL`, and the answer
    ANSWER: Final = 5
    #: :data:`CALL`, and the reason why there is no answer
    REFUSAL: Final = 6
    #: :data:`MEMBERSHIP` of a replica that has no leader, or is no member
    ANNOUNCEMENT: Final = 7
    #: :data:`MEMBERSHIP` from a leader: that replica is not a member, nor wanted
    DISMISSAL: Final = 8
    #: :data:`MEMBERSHIP` of a leader that waits for the announcement of a replica on that server
    INVITATION: Final = 9


#: the engine's envelope: group, two bytes of its own, size of the message
APPEND_HEAD: Final = struct.Struct("<QxxI")
#: size of the whole record, offset of this part
FRAGMENT_HEAD: Final = struct.Struct("<II")
#: group, requesting replica, number
CALL: Final = struct.Struct("<QQQ")
#: group, replica, the sender's applied index
MEMBERSHIP: Final = struct.Struct("<QQQ")


class BadFrame(ConsensusError):
    """A frame is damaged, malformed, or of another version."""


def encode_frame(
    sender: int, receiver: int, deaf: bool, position: int, received: int, parts: Sequence[Buffer]
) -> bytes:
    """Join the fields of the header, and the parts of whole records."""
    header = _HEADER.pack(sender, receiver, deaf, position, received)
    checksum = crc32(header)
    for part in parts:
        checksum = crc32(part, checksum)
    return b"".join((_PREFIX.pack(VERSION, checksum), header, *parts))


def decode_frame(frame: bytes) -> tuple[tuple[int, int, bool, int, int], memoryview]:
    """The fields of the header, and the records.

    :raises BadFrame: see there.
    """
    if frame and frame[0] != VERSION:
        raise BadFrame(f"a frame has version {frame[0]}, and this server has {VERSION}")
    if not OVERHEAD <= len(frame) <= MAX_FRAME:
        raise BadFrame(f"a frame has {len(frame)} bytes")
    view = memoryview(frame)
    if crc32(view[_PREFIX.size :]) != _PREFIX.unpack_from(frame)[1]:
        raise BadFrame("a frame has a wrong checksum")
    return _HEADER.unpack_from(frame, _PREFIX.size), view[OVERHEAD:]


def decode_records(data: memoryview) -> list[tuple[int, memoryview]]:
    """The kinds and contents of records.

    :raises BadFrame: one is cut off.
    """
    records = []
    end, total = 0, len(data)
    while end + RECORD_HEAD.size <= total:
        kind, size = RECORD_HEAD.unpack_from(data, end)
        end += RECORD_HEAD.size + size
        records.append((kind, data[end - size : end]))
    if end != total:
        raise BadFrame("a record is cut off")
    return records
